//! The page `/metrics`: the node's counters, and its present state.

use super::lookup;
use crate::cluster::health_issues::{compacted_here, fullness, mirrors};
use crate::cluster::readiness::{Readiness, Running};
use crate::state::context::NodeContext;
use dlog_consensus::{Role, Standing, Status};
use dlog_core::{LogId, Offset, ReplicaId, limits};
use dlog_metrics::connections::{ConnectionStats, RejectReason};
use dlog_metrics::families::{self, PARTITIONS_MAX};
use dlog_metrics::render::{Format, Labels, Samples, Value, render};
use dlog_metrics::tier::Request;
use dlog_metrics::{ACKS, Metrics, process};
use dlog_node_runtime::auth::Auth;
use dlog_node_runtime::base::clock::Clock;
use dlog_node_runtime::base::clock::agreement::Verdict;
use dlog_node_runtime::base::version;
use dlog_node_runtime::shard::outbox::{Outboxes, Priority};
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_replication::Catalogue;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The topic in the labels of the metadata group.
const GROUP_ZERO_TOPIC: &str = "__catalogue";

/// The sources of one node's metrics. While the node starts, only the process and the listeners
/// have metrics.
pub struct Page {
    /// The node, once it runs, and whether it takes writes.
    pub readiness: Arc<Readiness>,
    pub clock: Clock,
    pub metrics: Arc<Metrics>,
    pub data_dir: PathBuf,
    /// Whether clients on other machines can reach it.
    pub beyond_loopback: bool,
    /// Has the certificates, and counts logins.
    pub auth: Arc<Auth>,
}

impl Page {
    pub fn text(&self, format: Format) -> String {
        let mut samples = Samples::default();
        self.process(&mut samples);
        connections(&mut samples, &self.metrics);
        logins(&mut samples, &self.auth);
        traffic(&mut samples, &self.metrics);
        if let Some(Running { context, outboxes, .. }) = self.readiness.running() {
            let agrees = context.clock_agreement.verdict() == Verdict::Agrees;
            samples.whole(families::CLOCK_AGREES, agrees.into());
            queues(&mut samples, context, outboxes);
            disks(&mut samples, context);
            replicas(&mut samples, context);
            context.coordinators.add_metrics(context, &mut samples);
            tier(&mut samples, context);
            copies(&mut samples, context);
        }
        render(samples.0, format)
    }

    fn process(&self, samples: &mut Samples) {
        samples.labelled(families::BUILD_INFO, "version", version::VERSION, 1);
        let uptime = self.clock.now().0 as f64 / 1e9;
        samples.add(families::UPTIME, Vec::new(), Value::Real(uptime));
        samples.whole(families::READY, self.readiness.check().is_ok().into());
        samples.whole(families::INSECURE, (self.beyond_loopback && self.auth.is_open()).into());
        for (family, value) in [
            (families::RESIDENT, process::resident_bytes()),
            (families::OPEN_FDS, process::open_fds()),
            (families::MAX_FDS, process::max_fds()),
        ] {
            if let Some(value) = value {
                samples.whole(family, value);
            }
        }
        if let Some(seconds) = process::cpu_seconds() {
            samples.add(families::CPU, Vec::new(), Value::Real(seconds));
        }
        if let Some((free, size)) = process::disk(&self.data_dir) {
            samples.whole(families::DISK_FREE, free);
            samples.whole(families::DISK_SIZE, size);
        }
    }
}

fn queues(samples: &mut Samples, context: &NodeContext, outboxes: &Outboxes) {
    if let Some(consumers) = context.metrics.consumers.get() {
        samples.whole(
            families::CONSUME_STREAMS,
            (limits::CONSUME_STREAMS_MAX - consumers.available_permits()) as u64,
        );
    }
    samples.whole(
        families::IN_FLIGHT,
        context.shards.iter().map(|shard| shard.inbox.admitted_bytes() as u64).sum(),
    );
    samples.whole(families::MEMORY_BUDGET, context.config.memory.bytes());
    for (name, pool) in context.memory.pools() {
        samples.labelled(families::CLIENT_MEMORY, "pool", name.to_owned(), pool.used() as u64);
        samples.labelled(
            families::CLIENT_MEMORY_WAITERS,
            "pool",
            name.to_owned(),
            pool.waiting() as u64,
        );
    }
    for (number, shard) in context.shards.iter().enumerate() {
        let number = number.to_string();
        samples.labelled(
            families::ADMITTED,
            "shard",
            number.clone(),
            shard.inbox.admitted_bytes() as u64,
        );
        samples.labelled(
            families::RECEIVED,
            "shard",
            number,
            shard.inbox.received().bytes() as u64,
        );
    }
    let catalogue = context.catalogue();
    for (node, priority, bytes) in outboxes.queued() {
        let name = catalogue.node_name(node);
        let stream = match priority {
            Priority::Consensus => "consensus",
            Priority::Bulk => "bulk",
        };
        let labels = vec![("peer", name), ("stream", stream.to_string())];
        samples.add(families::PEER_QUEUE, labels, Value::Whole(bytes as u64));
    }
    for peer in catalogue.nodes().filter(|info| info.node != context.node_id()) {
        let bytes = context.links.bytes(peer.node);
        samples.labelled(
            families::PEER_SENT,
            "peer",
            peer.name.clone(),
            bytes.sent.load(Ordering::Relaxed),
        );
        samples.labelled(
            families::PEER_RECEIVED,
            "peer",
            peer.name.clone(),
            bytes.received.load(Ordering::Relaxed),
        );
        if let Some(time) = context.links.round_trip(peer.node) {
            samples.add(
                families::PEER_ROUND_TRIP,
                vec![("peer", peer.name.clone())],
                Value::Real(time.as_secs_f64()),
            );
        }
    }
}

fn copies(samples: &mut Samples, context: &NodeContext) {
    for mirror in mirrors::led_here(context).into_iter().take(PARTITIONS_MAX) {
        let labels = || vec![("topic", mirror.topic.to_string())];
        samples.add(families::MIRROR_AGE, labels(), Value::Real(mirror.age_ms as f64 / 1000.0));
        samples.add(families::MIRROR_LOST, labels(), Value::Whole(mirror.lost_offsets));
    }
}

fn tier(samples: &mut Samples, context: &NodeContext) {
    for (kind, name) in Request::ALL {
        let counts = context.metrics.tier.of(kind);
        samples.labelled(families::TIER_REQUESTS, "kind", name, counts.sent.get());
        samples.labelled(families::TIER_ERRORS, "kind", name, counts.failed.get());
    }
    let replicas = context.replicas.all();
    samples.whole(
        families::TIER_BEHIND,
        replicas.iter().map(|handle| handle.tier_status().behind_bytes).sum(),
    );
}

fn disks(samples: &mut Samples, context: &NodeContext) {
    if let Some((free, _)) =
        process::disk(context.config.journal_dir.as_ref().unwrap_or(&context.config.data_dir))
    {
        samples.whole(families::JOURNAL_DISK_FREE, free);
    }
    for (number, shard) in context.shards.iter().enumerate() {
        let number = number.to_string();
        let sizes = shard.sync_times.sizes();
        samples.labelled(families::JOURNAL_BYTES, "shard", number.clone(), sizes.journal_bytes);
        samples.labelled(
            families::JOURNAL_FILES,
            "shard",
            number.clone(),
            sizes.journal_files as u64,
        );
        samples.labelled(families::DATA_BYTES, "shard", number.clone(), sizes.segments.data_bytes);
        let state = shard.disk_health.state();
        let load = shard.disk_health.load();
        samples.add(
            families::DISK_SATURATION,
            vec![("shard", number.clone())],
            Value::Real(load.saturation),
        );
        samples.labelled(
            families::DISK_LIMITED,
            "shard",
            number.clone(),
            load.is_the_limit().into(),
        );
        samples.labelled(
            families::WRITTEN_ONCE,
            "shard",
            number.clone(),
            load.logs_written_once as u64,
        );
        samples.labelled(families::DISK_FULL, "shard", number.clone(), state.space.level as u64);
        samples.labelled(families::DISK_STUCK, "shard", number.clone(), state.stuck.into());
        samples.labelled(families::DISK_RESERVE, "shard", number, state.space.reserve_bytes);
    }
}

fn replicas(samples: &mut Samples, context: &NodeContext) {
    let mut statuses: BTreeMap<ReplicaId, Status> = BTreeMap::new();
    for shard in &context.shards {
        statuses.extend(shard.status.lock().expect("no holder panics").clone());
    }
    let catalogue = context.catalogue();
    let all = context.replicas.all();
    let mut led = 0;
    let mut leaderless = 0;
    let mut under_replicated = 0;
    for (place, handle) in all.iter().enumerate() {
        let progress = handle.progress();
        led += u64::from(progress.role == Role::Leader);
        leaderless += u64::from(progress.leader.is_none());
        // A status from another term has outdated information about the followers.
        let status = statuses
            .get(&handle.replica)
            .filter(|s| s.progress.role == Role::Leader && s.progress.term == progress.term);
        let members = status.map(members);
        under_replicated += u64::from(members.is_some_and(|(voters, in_sync)| in_sync < voters));
        if place < PARTITIONS_MAX {
            partition(samples, &catalogue, handle, status);
        }
    }
    samples.whole(families::REPLICAS, all.len() as u64);
    samples.whole(families::LED, led);
    samples.whole(families::LEADERLESS, leaderless);
    samples.whole(
        families::WRITES_STALLED,
        crate::cluster::health_issues::stalls::stalled_here(context).len() as u64,
    );
    samples.whole(
        families::LINKS_BLOCKED,
        context.links.links().blocked(context.clock.now()).len() as u64,
    );
    samples.whole(families::LINKS_DOWN, context.links.cut().len() as u64);
    samples.whole(families::METADATA_BEHIND, context.links.is_behind().into());
    samples.whole(families::DELETIONS_WAIT, context.replicas.deletions_wait().into());
    samples.whole(families::UNDER_REPLICATED, under_replicated);
    let stalled = compacted_here(context).filter(|(_, status)| status.stalled.is_some());
    samples.whole(families::COMPACTION_STALLED, stalled.count() as u64);
    let full = fullness::bounded_here(context)
        .into_iter()
        .filter(|partition| partition.held >= partition.bound);
    samples.whole(families::FULL, full.count() as u64);
    samples.whole(families::UNLISTED, all.len().saturating_sub(PARTITIONS_MAX) as u64);
}

/// The number of voters that aren't leaving, and how many of them the leader considers in sync.
fn members(status: &Status) -> (u64, u64) {
    let voters = status.peers.iter().filter(|peer| peer.standing == Standing::Voter);
    (voters.clone().count() as u64, voters.filter(|peer| peer.in_sync).count() as u64)
}

/// The series of one replica. `leads` is its status if it is the leader.
fn partition(
    samples: &mut Samples,
    catalogue: &Catalogue,
    handle: &ReplicaHandle,
    leads: Option<&Status>,
) {
    let labels = labels_of(catalogue, handle.log);
    let progress = handle.progress();
    let reader = handle.reader();
    let log_start = reader.map_or(Offset::ZERO, |reader| reader.log_start());
    let whole = [
        (families::LEADER, u64::from(progress.role == Role::Leader)),
        (families::TERM, progress.term.0),
        (families::LOG_START, log_start.0),
        (families::LOG_END, progress.log_end.0),
        (families::SIZE, reader.map_or(0, |reader| reader.bytes())),
        (families::READ_RECORDS, handle.reads.records.get()),
        (families::READ_BYTES, handle.reads.bytes.get()),
    ];
    for (family, value) in whole {
        samples.add(family, labels.clone(), Value::Whole(value));
    }
    if progress.is_stopped {
        // It doesn't know its high watermark, and a lag of 0 would look fine.
        return;
    }
    let lag = progress.high_watermark.0.saturating_sub(progress.durable_bound.0);
    samples.add(families::HIGH_WATERMARK, labels.clone(), Value::Whole(progress.high_watermark.0));
    samples.add(families::LAG, labels.clone(), Value::Whole(lag));
    if lookup::table_of(catalogue, handle.log).is_some() {
        let indexed_to = handle.indexed.borrow().map_or(log_start, |coverage| coverage.indexed_to);
        samples.add(
            families::INDEX_LAG,
            labels.clone(),
            Value::Whole(progress.high_watermark.0.saturating_sub(indexed_to.0)),
        );
    }
    let Some(status) = leads else { return };
    let (voters, in_sync) = members(status);
    samples.add(families::MEMBERS, labels.clone(), Value::Whole(voters));
    samples.add(families::IN_SYNC, labels.clone(), Value::Whole(in_sync));
    if let Some(held) = status.held_bytes {
        samples.add(families::HELD, labels.clone(), Value::Whole(held));
    }
    for peer in status.peers.iter().filter(|peer| peer.replica != handle.replica) {
        let node = peer.replica.node();
        let name = catalogue.node_name(node);
        let mut labels = labels.clone();
        labels.push(("node", name));
        let behind = status.last.0.saturating_sub(peer.matched.0);
        samples.add(families::FOLLOWER_LAG, labels, Value::Whole(behind));
    }
}

/// The topic and partition of a log, or the log's id if the catalogue doesn't know it.
fn labels_of(catalogue: &Catalogue, log: LogId) -> Labels {
    if log == LogId::GROUP_ZERO {
        return vec![("topic", GROUP_ZERO_TOPIC.to_string()), ("partition", "0".to_string())];
    }
    let known = catalogue.partition_of_log(log);
    let named = known
        .and_then(|p| Some((catalogue.topic(p.topic)?.name.to_string(), p.index.0.to_string())));
    let (topic, partition) = named.unwrap_or_else(|| (format!("__log_{log}"), "0".to_string()));
    vec![("topic", topic), ("partition", partition)]
}

fn connections(samples: &mut Samples, metrics: &Metrics) {
    let connections: [(&str, &ConnectionStats); 3] = [
        ("client", &metrics.connections.client),
        ("peer", &metrics.connections.peer),
        ("ops", &metrics.connections.ops),
    ];
    for (listener, limiter) in connections {
        samples.labelled(families::CONNECTIONS, "listener", listener, limiter.open() as u64);
        samples.labelled(families::ACCEPTED, "listener", listener, limiter.accepted());
        samples.labelled(families::PLAIN, "listener", listener, limiter.plain() as u64);
        for (result, succeeded) in [("ok", true), ("failed", false)] {
            let labels = vec![("listener", listener.to_string()), ("result", result.to_string())];
            samples.add(families::HANDSHAKES, labels, Value::Whole(limiter.handshakes(succeeded)));
        }
        for why in RejectReason::ALL {
            let labels =
                vec![("listener", listener.to_string()), ("reason", why.name().to_string())];
            samples.add(families::REJECTED, labels, Value::Whole(limiter.rejected(why)));
        }
    }
}

fn traffic(samples: &mut Samples, metrics: &Metrics) {
    let produced = &metrics.produced;
    let consumed = &metrics.consumed;
    for (family, count) in [
        (families::PRODUCE_BATCHES, &produced.batches),
        (families::PRODUCE_RECORDS, &produced.records),
        (families::PRODUCE_BYTES, &produced.bytes),
        (families::PRODUCE_DUPLICATES, &metrics.duplicates),
        (families::CONSUME_BATCHES, &consumed.batches),
        (families::CONSUME_RECORDS, &consumed.records),
        (families::CONSUME_BYTES, &consumed.bytes),
        (families::ELECTIONS_STARTED, &metrics.elections_started),
        (families::FAULTS_FOUND, &metrics.faults_found),
        (families::FAULTS_REPAIRED, &metrics.faults_repaired),
        (families::SCRUB_BYTES, &metrics.scrub_bytes),
        (families::SCRUB_PASSES, &metrics.scrub_passes),
        (families::COMPARED_RANGES, &metrics.compared_ranges),
        (families::COMPACTION_PASSES, &metrics.compaction_passes),
        (families::COMPACTION_COPIED, &metrics.compaction_copied_bytes),
        (families::ELECTIONS_WON, &metrics.elections_won),
        (families::LEADER_CHANGES, &metrics.leader_changes),
    ] {
        samples.whole(family, count.get());
    }
    for (acks, name) in ACKS {
        samples.add(
            families::ACK,
            vec![("acks", name.to_string())],
            Value::Histogram(metrics.ack(acks).read()),
        );
    }
    for (family, histogram) in [
        (families::APPEND, &metrics.append),
        (families::SYNC, &metrics.journal_sync),
        (families::GROUP_BYTES, &metrics.group_bytes),
        (families::GROUP_WRITES, &metrics.group_writes),
    ] {
        samples.add(family, Vec::new(), Value::Histogram(histogram.read()));
    }
    for (stall, count) in metrics.stalls() {
        let labels = vec![("cause", stall.cause.into()), ("beside", stall.beside.into())];
        samples.add(families::STALLS, labels, Value::Whole(count));
    }
    for (code, count) in metrics.errors() {
        samples.labelled(families::ERRORS, "code", code.name(), count);
    }
    for (kind, count) in metrics.kafka.requests() {
        samples.labelled(families::KAFKA_REQUESTS, "api", kind, count);
    }
    for (kind, error, count) in metrics.kafka.errors() {
        samples.add(
            families::KAFKA_ERRORS,
            vec![("api", kind), ("error", error)],
            Value::Whole(count),
        );
    }
}

fn logins(samples: &mut Samples, auth: &Auth) {
    if let Some(certificates) = auth.certificates() {
        samples.whole(families::CERTIFICATE_EXPIRES, certificates.until.as_second().unsigned_abs());
    }
    samples.labelled(families::LOGINS, "result", "ok", auth.logins_accepted.get());
    samples.labelled(families::LOGINS, "result", "refused", auth.logins_refused.get());
    for (operation, count) in &auth.denied {
        samples.labelled(families::DENIED, "operation", operation.name(), count.get());
    }
}
