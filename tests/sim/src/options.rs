//! What one seed draws: the size of the cluster's work, the network, the disks, and which faults
//! come how often.
//!
//! Each seed leaves out some faults and exaggerates others (a swarm): a run in which everything
//! happens all the time tests little but the first seconds after a start.

mod draws;
mod faults;
mod recovery;
mod shape;

pub use faults::{Fault, StoreFaults};
pub use shape::Shape;

use crate::broken::Broken;
use crate::trace::Focus;
use dlog_consensus::ReplicaOptions;
use dlog_storage::StoreOptions;
use dlog_storage::compaction::{CleanerOptions, CompactionSettings};
use dlog_storage::log::retention::RetentionLimits;
use draws::{
    draw_compaction, draw_faults, draw_network, draw_replica, draw_store, draw_tiering, draw_topics,
};
use std::fmt;
use std::time::Duration;

/// How messages travel.
#[derive(Clone, Copy, Debug)]
pub struct NetworkOptions {
    /// The shortest way, in microseconds.
    pub latency_us_min: u64,
    /// The usual longest, in microseconds: what lies between reorders messages.
    pub latency_us_max: u64,
    /// Lost, of a thousand.
    pub lost_per_mille: u32,
    /// Delivered twice, of a thousand.
    pub twice_per_mille: u32,
    /// Up to fifty times as late, of a thousand.
    pub late_per_mille: u32,
}

/// A topic as an operator asks for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicOptions {
    /// How many partitions.
    pub partitions: u32,
    /// Replicas of each.
    pub replicas: u32,
}

/// How all logs of a run are compacted.
#[derive(Clone, Copy, Debug)]
pub struct CompactionOptions {
    /// How many keys the producers choose from. Those with the client's queue use each key once.
    pub keys: u32,
    /// The topics' settings.
    pub settings: CompactionSettings,
    /// The sizes of a pass.
    pub cleaner: CleanerOptions,
}

/// The transactional producers of a run.
#[derive(Clone, Copy, Debug)]
pub struct TransactionOptions {
    /// How many transactional ids there are.
    pub ids: usize,
    /// Of a hundred instances so many speak Kafka's old protocol.
    pub old_percent: u32,
    /// The timeout of a transaction, in milliseconds.
    pub timeout_ms: u64,
}

/// How all logs of a run are tiered.
#[derive(Clone, Copy, Debug)]
pub struct TieringOptions {
    /// The retention of the whole log.
    pub whole: RetentionLimits,
    /// The retention on the replicas' disks.
    pub local: RetentionLimits,
    /// How long objects outlive their records.
    pub delete_delay: Duration,
    /// The most bytes of frames in an object.
    pub object_bytes_max: usize,
    /// Uploads are turned off or on after so many of a thousand rounds.
    pub switched_per_mille: u32,
    /// What the store does wrong.
    pub faults: StoreFaults,
}

/// All that a seed draws.
#[derive(Clone, Debug)]
pub struct Options {
    /// The seed.
    pub seed: u64,
    /// The kind of run.
    pub shape: Shape,
    /// What is done wrong on purpose.
    pub broken: Broken,
    /// Nodes of the cluster.
    pub nodes: usize,
    /// The rack of each node. Empty if they have none.
    pub racks: Vec<&'static str>,
    /// The topics that there are from the beginning.
    pub topics: Vec<TopicOptions>,
    /// Producers for each partition; one of three isn't idempotent.
    pub producers: u32,
    /// Of the idempotent ones so many of a hundred run the client library's queue.
    pub lanes_percent: u32,
    /// Consumer groups with clients of their own.
    pub groups: u32,
    /// Readers, each of all logs.
    pub readers: u32,
    /// How long faults come, in milliseconds.
    pub safety_ms: u64,
    /// The mean time between two faults, in milliseconds.
    pub fault_ms: u64,
    /// Which faults come, with their weights.
    pub faults: Vec<(Fault, u32)>,
    /// The network.
    pub network: NetworkOptions,
    /// The longest usual sync, in microseconds.
    pub sync_us_max: u64,
    /// The longest time for which segments stand still now and then while groups pile up, in
    /// milliseconds.
    pub segments_still_ms: u64,
    /// The mean time between two batches of one producer, in microseconds.
    pub think_us: u64,
    /// The most bytes of a record's value.
    pub value_bytes_max: usize,
    /// Whether only a core of the nodes is healed at first, and the others when it has shown that
    /// it goes on.
    pub core_first: bool,
    /// The mean time between two moves of a log start, in milliseconds; 0: logs are kept whole.
    pub retention_ms: u64,
    /// `None`: no log is compacted.
    pub compaction: Option<CompactionOptions>,
    /// `None`: there are no transactions.
    pub transactions: Option<TransactionOptions>,
    /// `None`: no log is tiered.
    pub tiering: Option<TieringOptions>,
    /// The size at which a partition refuses records while faults come.
    pub full_at_bytes: Option<u64>,
    /// Whether some connections send overlapping requests without sequence numbers.
    pub overlaps: bool,
    /// The mean time between two changes of the catalogue, in milliseconds; 0: there are only the
    /// first topics.
    pub operate_ms: u64,
    /// Whether those changes are mostly moves of replicas.
    pub moving: bool,
    /// How often the time of faults ends with the loss of nodes, and a forced recovery.
    pub recoveries: u8,
    /// How often group 0's state is synced, in milliseconds.
    pub state_sync_ms: u64,
    /// The store's files.
    pub store: StoreOptions,
    /// The replicas' settings.
    pub replica: ReplicaOptions,
    /// Whether the trace goes to standard error.
    pub trace: bool,
    /// What of the trace is kept as text.
    pub focus: Option<Focus>,
}

impl Options {
    /// What `seed` draws for a run of this shape.
    pub fn draw(seed: u64, shape: Shape) -> Options {
        let mut random = fastrand::Rng::with_seed(seed ^ 0x5eed_0000_0000_0000);
        let value_bytes_max = [200, 2_000, 20_000][random.usize(0..3)];
        let nodes = [1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7, 7][random.usize(0..16)];
        let topics = draw_topics(&mut random, nodes as u32);
        let partitions: u32 = topics.iter().map(|topic| topic.partitions).sum();
        let producers = if partitions > 6 { 1 } else { random.u32(1..=3) };
        let mut options = Options {
            seed,
            shape,
            broken: Broken::No,
            nodes,
            racks: Vec::new(),
            topics,
            producers,
            lanes_percent: 0,
            groups: 0,
            readers: random.u32(1..=2),
            safety_ms: random.u64(6_000..=14_000),
            fault_ms: random.u64(300..=2_000),
            faults: draw_faults(&mut random),
            network: draw_network(&mut random),
            sync_us_max: [300, 2_000, 15_000][random.usize(0..3)],
            segments_still_ms: 0,
            // As many batches in all, however many there are to send them.
            think_us: random.u64(10_000..=80_000) * u64::from((partitions * producers / 6).max(1)),
            value_bytes_max,
            core_first: random.bool(),
            store: draw_store(&mut random, value_bytes_max),
            replica: draw_replica(&mut random, value_bytes_max),
            retention_ms: 0,
            compaction: None,
            transactions: None,
            tiering: None,
            full_at_bytes: None,
            overlaps: false,
            recoveries: 0,
            operate_ms: if random.bool() { random.u64(150..=2_000) } else { 0 },
            moving: random.bool(),
            state_sync_ms: [200, 1_000, 10_000][random.usize(0..3)],
            trace: false,
            focus: None,
        };
        if random.u8(0..3) > 0 {
            options.retention_ms = random.u64(50..=800);
            // Whole segments go: they must end within a short run.
            options.store.log.segment_bytes = (8 << 10).max(8 * value_bytes_max as u64);
        }
        if random.u8(0..4) == 0 {
            options.faults.extend(Fault::LOSSES);
        }
        options.take_shape(&mut random);
        options.lanes_percent = [0, 50, 50, 100][random.usize(0..4)];
        if random.u8(0..4) == 0 && options.takes_groups() {
            options.groups = random.u32(1..=4);
        }
        if matches!(shape, Shape::Mixed | Shape::Compaction | Shape::Transactions | Shape::Tiering)
        {
            options.overlaps = random.u8(0..4) == 0;
            // The catalogue allows no bound with compaction or tiering.
            let is_bounded =
                random.u8(0..4) == 0 && options.compaction.is_none() && options.tiering.is_none();
            options.full_at_bytes =
                is_bounded.then(|| random.u64(5..60) * options.value_bytes_max as u64);
        }
        options
    }

    /// What a shape says instead of the draw.
    fn take_shape(&mut self, random: &mut fastrand::Rng) {
        match self.shape {
            Shape::Mixed => {}
            Shape::PowerLoss => {
                (self.faults, self.core_first) = (vec![(Fault::PowerAll, 1)], false);
                self.safety_ms = random.u64(5_000..=9_000);
                self.fault_ms = random.u64(1_800..=3_000);
            }
            Shape::Splits => {
                let (split, slow) = ((Fault::Partition, 6), (Fault::SlowDisk, 3));
                self.faults = vec![
                    split,
                    slow,
                    (Fault::Transfer, 2),
                    (Fault::Kill, 1),
                    (Fault::PowerSoon, 1),
                ];
                self.store.log.segment_bytes = 4 << 10;
                self.retention_ms = random.u64(100..=400);
                self.fault_ms = random.u64(300..=900);
                self.be_small(1, 3);
                self.think_us = random.u64(5_000..=20_000);
            }
            Shape::Behind => {
                self.faults = vec![(Fault::Partition, 4), (Fault::Transfer, 1)];
                // As long as it takes to elect another leader.
                self.segments_still_ms = 3_000;
                self.fault_ms = random.u64(300..=900);
                self.be_small(1, 3);
                // Little enough for the next group not to wait for them.
                self.think_us = random.u64(20_000..=60_000);
                (self.value_bytes_max, self.sync_us_max) = (200, 300);
            }
            Shape::BadDisks => {
                let error = (Fault::CheckpointError, 4);
                self.faults =
                    vec![error, (Fault::Power, 3), (Fault::PowerSoon, 2), (Fault::SlowDisk, 3)];
                self.be_small(random.u32(1..=3), random.u32(1..=3));
                self.fault_ms = random.u64(200..=600);
                self.think_us = random.u64(5_000..=20_000);
            }
            Shape::Asked => {
                self.faults = vec![(Fault::Partition, 4), (Fault::Transfer, 1)];
                self.fault_ms = random.u64(300..=900);
                self.be_small(1, 3);
                self.think_us = random.u64(2_000..=8_000);
                self.sync_us_max = 300;
                self.network.latency_us_max =
                    self.network.latency_us_min + [1_000, 4_000][random.usize(0..2)];
                (self.network.lost_per_mille, self.network.late_per_mille) = (100, 50);
            }
            Shape::LostDisks => {
                self.nodes = random.usize(3..=5);
                self.topics = vec![TopicOptions { partitions: random.u32(1..=3), replicas: 3 }];
                self.faults = vec![
                    (Fault::Kill, 5),
                    (Fault::Power, 3),
                    (Fault::Partition, 2),
                    (Fault::Graceful, 1),
                ];
                self.faults.extend(Fault::LOSSES);
                // Few copies can be put back so that other nodes notice it.
                self.faults.push((Fault::RestoreDisk, 6));
                self.fault_ms = random.u64(200..=700);
                self.think_us = random.u64(5_000..=30_000);
            }
            Shape::Groups | Shape::Members | Shape::Queues => self.change_coordinators(random),
            Shape::Compaction => self.compact(random),
            Shape::Tables => self.swap_keys(random),
            Shape::Transactions => self.transact(random),
            Shape::Tiering => self.tier(random),
            Shape::Mirror => self.mirror(random),
            Shape::HalfBroken => self.break_by_halves(random),
            Shape::Recovery => self.lose_nodes(random),
            Shape::Moves => self.move_replicas(random),
            Shape::Leaders => self.spread_over_racks(random),
        }
    }

    /// Whether consumer groups are part of such runs: their coordinators have logs enough to keep
    /// everybody busy.
    fn takes_groups(&self) -> bool {
        matches!(self.shape, Shape::Mixed | Shape::PowerLoss | Shape::Moves | Shape::LostDisks)
    }

    fn move_replicas(&mut self, random: &mut fastrand::Rng) {
        self.be_small(random.u32(1..=2), random.u32(1..=2));
        self.nodes = random.usize(3..=5);
        self.topics[0].replicas = [1, 3, 3][random.usize(0..3)];
        let soon = (Fault::PowerSoon, 2);
        self.faults = vec![
            (Fault::Kill, 3),
            (Fault::Power, 3),
            soon,
            (Fault::Pause, 2),
            (Fault::Partition, 3),
        ];
        self.fault_ms = random.u64(200..=900);
        (self.operate_ms, self.moving) = (random.u64(100..=500), true);
        // What a node knows of the catalogue goes far back when its power goes.
        self.state_sync_ms = [200, 10_000][random.usize(0..2)];
        self.think_us = random.u64(5_000..=30_000);
    }

    /// Coordinators lose the lead all the time, and few keep everybody busy.
    fn change_coordinators(&mut self, random: &mut fastrand::Rng) {
        self.be_small(1, 1);
        self.faults = vec![
            (Fault::Transfer, 16),
            (Fault::Pause, 4),
            (Fault::Partition, 1),
            (Fault::Power, 1),
        ];
        self.fault_ms = random.u64(100..=400);
        self.groups = random.u32(1..=2);
    }

    /// Clocks don't jump here: a node would distrust its clock then, and the checker needs the age
    /// of tombstones.
    fn compact(&mut self, random: &mut fastrand::Rng) {
        self.compaction = Some(draw_compaction(random));
        self.faults.retain(|(fault, _)| *fault != Fault::ClockJump);
        self.faults.extend([(Fault::Kill, 3), (Fault::Transfer, 3)]);
        self.topics =
            vec![TopicOptions { partitions: random.u32(1..=2), replicas: self.topics[0].replicas }];
        self.producers = random.u32(2..=3);
        self.think_us = random.u64(10_000..=60_000);
        self.value_bytes_max = 200;
        self.store.log.segment_bytes = [4 << 10, 64 << 10][random.usize(0..2)];
        self.retention_ms = if random.u8(0..3) == 0 { random.u64(500..=4_000) } else { 0 };
    }

    /// Leaders change often, and come back while their indexes lag.
    fn swap_keys(&mut self, random: &mut fastrand::Rng) {
        self.compact(random);
        self.faults.push((Fault::Transfer, 30));
        self.network.latency_us_max = self.network.latency_us_max.min(2_000);
        (self.retention_ms, self.sync_us_max, self.fault_ms) =
            (0, self.sync_us_max.min(2_000), random.u64(100..=600));
    }

    /// Network and disks are fast, since a transaction waits for them a dozen times.
    fn transact(&mut self, random: &mut fastrand::Rng) {
        self.faults.extend([(Fault::Transfer, 12), (Fault::Pause, 16), (Fault::Kill, 2)]);
        (self.value_bytes_max, self.store.log.segment_bytes) = (200, 4 << 10);
        if random.u8(0..3) == 0 {
            self.compact(random);
        }
        self.nodes = [3, 3, 3, 4][random.usize(0..4)];
        self.topics =
            [(); 2].map(|()| TopicOptions { partitions: random.u32(1..=2), replicas: 3 }).into();
        (self.producers, self.readers, self.think_us) = (1, 1, random.u64(100_000..=300_000));
        self.network.latency_us_max = self.network.latency_us_max.min(2_000);
        self.sync_us_max = self.sync_us_max.min(2_000);
        (self.safety_ms, self.fault_ms) = (random.u64(3_000..=5_000), random.u64(400..=1_200));
        self.add_transactions(random);
    }

    fn add_transactions(&mut self, random: &mut fastrand::Rng) {
        self.replica.aborts_per_list = random.usize(1..=4);
        let old_percent = [0, 50, 50, 100][random.usize(0..4)];
        let timeout_ms = random.u64(500..=1_500);
        self.transactions =
            Some(TransactionOptions { ids: random.usize(2..=3), old_percent, timeout_ms });
    }

    /// A short run with few logs, so that thousands can be played. Clocks don't jump, as with
    /// compaction.
    fn tier(&mut self, random: &mut fastrand::Rng) {
        self.be_small(1, random.u32(1..=2));
        self.faults.retain(|(fault, _)| *fault != Fault::ClockJump);
        self.faults.extend([(Fault::Kill, 3), (Fault::Transfer, 8), (Fault::WrongClock, 10)]);
        (self.safety_ms, self.fault_ms) = (random.u64(3_000..=6_000), random.u64(400..=1_200));
        (self.value_bytes_max, self.store.log.segment_bytes) = (200, 2 << 10);
        (self.readers, self.think_us) = (1, random.u64(15_000..=80_000));
        self.network.latency_us_max = self.network.latency_us_max.min(2_000);
        self.sync_us_max = self.sync_us_max.min(2_000);
        self.retention_ms = if random.u8(0..3) == 0 { random.u64(1_000..=4_000) } else { 0 };
        self.tiering = Some(draw_tiering(random, self.store.log.segment_bytes));
        match random.u8(0..6) {
            0 => {
                self.topics.push(self.topics[0]);
                (self.producers, self.think_us) = (1, 100_000);
                self.add_transactions(random);
            }
            1..=3 => {
                (self.nodes, self.operate_ms, self.moving) = (4, random.u64(400..=1_200), true)
            }
            _ => {}
        }
    }

    fn break_by_halves(&mut self, random: &mut fastrand::Rng) {
        self.be_small(random.u32(1..=3), 1);
        self.nodes = [3, 3, 5][random.usize(0..3)];
        self.topics[0].replicas = [3, self.nodes as u32][random.usize(0..2)];
        self.faults = vec![
            (Fault::HalfBroken, 6),
            (Fault::Transfer, 2),
            (Fault::Kill, 1),
            (Fault::SlowDisk, 1),
        ];
        (self.fault_ms, self.core_first) = (random.u64(1_500..=6_000), true);
        self.think_us = random.u64(100_000..=300_000);
        self.value_bytes_max = self.value_bytes_max.min(2_000);
    }

    /// Few records, since the run is long.
    fn spread_over_racks(&mut self, random: &mut fastrand::Rng) {
        self.be_small(random.u32(3..=8), 1);
        self.nodes = random.usize(3..=7);
        self.racks =
            (0..self.nodes).map(|_| ["a", "a", "b", "c", ""][random.usize(0..5)]).collect();
        if self.nodes >= 5 {
            self.topics.push(TopicOptions { partitions: random.u32(1..=3), replicas: 5 });
        }
        self.groups = u32::from(random.u8(0..4) == 0);
        self.faults = vec![(Fault::Partition, 3), (Fault::Kill, 2), (Fault::Graceful, 1)];
        (self.fault_ms, self.core_first) = (random.u64(2_000..=6_000), true);
        self.think_us = random.u64(100_000..=300_000);
        (self.readers, self.value_bytes_max) = (1, 200);
    }

    fn mirror(&mut self, random: &mut fastrand::Rng) {
        if random.bool() {
            self.compact(random)
        } else {
            self.tier(random)
        }
        (self.producers, self.transactions, self.think_us) = (1, None, random.u64(10_000..=30_000));
    }

    /// Whether the run needs the coordinators' logs.
    pub fn has_coordinators(&self) -> bool {
        self.groups > 0 || self.transactions.is_some()
    }

    /// Three nodes, and one topic that stays as it is.
    fn be_small(&mut self, partitions: u32, producers: u32) {
        (self.nodes, self.producers, self.operate_ms) = (3, producers, 0);
        self.topics = vec![TopicOptions { partitions, replicas: 3 }];
    }
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed={} shape={} broken={}", self.seed, self.shape.name(), self.broken)?;
        write!(f, "  nodes={} topics=", self.nodes)?;
        for (number, topic) in self.topics.iter().enumerate() {
            write!(
                f,
                "{}{}x{}",
                if number > 0 { "," } else { "" },
                topic.partitions,
                topic.replicas
            )?;
        }
        write!(f, " producers={} lanes_percent={}", self.producers, self.lanes_percent)?;
        write!(f, " readers={} groups={}", self.readers, self.groups)?;
        write!(f, " think_us={} value_bytes_max={}", self.think_us, self.value_bytes_max)?;
        writeln!(
            f,
            " safety_ms={} core_first={} retention_ms={}",
            self.safety_ms, self.core_first, self.retention_ms
        )?;
        write!(f, "  operate_ms={} moving={}", self.operate_ms, self.moving)?;
        write!(f, " full_at_bytes={:?} overlaps={}", self.full_at_bytes, self.overlaps)?;
        writeln!(f, " state_sync_ms={}", self.state_sync_ms)?;
        if !self.racks.is_empty() {
            writeln!(f, "  racks={:?}", self.racks)?;
        }
        if let Some(compaction) = self.compaction {
            writeln!(f, "  {compaction:?}")?;
        }
        if let Some(transactions) = self.transactions {
            writeln!(f, "  {transactions:?}")?;
        }
        if let Some(tiering) = self.tiering {
            writeln!(f, "  {tiering:?}")?;
        }
        write!(f, "  faults every {} ms:", self.fault_ms)?;
        for (fault, weight) in &self.faults {
            write!(f, " {fault:?}={weight}")?;
        }
        let n = &self.network;
        write!(f, "\n  network: {}..{} us", n.latency_us_min, n.latency_us_max)?;
        write!(
            f,
            ", lost {} twice {} late {} per mille",
            n.lost_per_mille, n.twice_per_mille, n.late_per_mille
        )?;
        writeln!(f, "; sync up to {} us", self.sync_us_max)?;
        let (journal, log) = (&self.store.journal, &self.store.log);
        write!(f, "  store: journal {} x {} bytes", journal.files_max, journal.file_bytes)?;
        writeln!(
            f,
            ", segments {}, tail cache {}",
            log.segment_bytes, self.store.tail_cache_bytes
        )?;
        let replica = &self.replica;
        write!(
            f,
            "  replica: append {} in flight {}",
            replica.append_bytes_max, replica.in_flight_bytes_max
        )?;
        write!(f, " uncommitted {}", replica.uncommitted_bytes_max)
    }
}
