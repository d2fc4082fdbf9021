//! For tests: a node whose shard is played by the test. It has the real API and real segments, and
//! no consensus.

pub mod groups;

pub use dlog_node_runtime::testing::{apply, catalogue};

use crate::cluster::readiness::{Readiness, Running};
use crate::state::context::NodeContext;
use crate::state::coordinator_states::States;
use crate::state::coordinators::Coordinators;
use crate::state::group_zero::GroupZero;
use crate::state::ids::Ids;
use bytes::Bytes;
use dlog_consensus::{Appended, Proposal, Reply, Role};
use dlog_core::error::ErrorDetail;
use dlog_core::write::LogPoint;
use dlog_core::{
    Frame, FrameKind, LogId, LogIndex, NodeId, Offset, PartitionIndex, ReplicaId, Term, batch,
};
use dlog_memory::{Memory, Pool, Reservation};
use dlog_node_runtime::auth::Auth;
use dlog_node_runtime::base::clock::Clock;
use dlog_node_runtime::base::config::{ClientListener, DISK_STALL, NodeConfig};
use dlog_node_runtime::base::names::Names;
use dlog_node_runtime::peer::pool::PeerPool;
use dlog_node_runtime::shard::ShardHandle;
use dlog_node_runtime::shard::inbox::{Inbox, ShardMessage};
use dlog_node_runtime::shard::replicas::current::CatalogueReads;
use dlog_node_runtime::shard::replicas::{ReplicaHandle, ReplicaProgress, Replicas};
use dlog_node_runtime::tier::Tier;
use dlog_replication::Catalogue;
use dlog_storage::state_store::rocks::StateDatabase;
use dlog_storage::{
    ClusterId, DirectoryId, Identity, Log, LogIdentity, LogOptions, OsDisk, TailCache,
};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, mpsc};
use tokio::sync::watch;

pub const CLUSTER: ClusterId = ClusterId([7; 16]);
const TERM: Term = Term(3);

/// The shard's side of partition 0 of topic `a`.
struct Shard {
    log: Log<OsDisk>,
    at: LogPoint,
    progress: Option<watch::Sender<ReplicaProgress>>,
    hold: bool,
    held: Vec<ShardMessage>,
    /// The errors for the next proposals; `None` lets one pass.
    refusals: VecDeque<Option<ErrorDetail>>,
}

/// Node 1 of three; the other two don't answer.
pub struct PlayedNode {
    pub context: Arc<NodeContext>,
    pub readiness: Arc<Readiness>,
    pub catalogue: watch::Sender<Arc<Catalogue>>,
    shard: Arc<Mutex<Shard>>,
}

impl Shard {
    /// Answers what is asked of a shard, on a thread of its own.
    fn play(
        shard: Arc<Mutex<Shard>>,
        mut queue: tokio::sync::mpsc::UnboundedReceiver<ShardMessage>,
    ) {
        std::thread::spawn(move || {
            while let Some(message) = queue.blocking_recv() {
                shard.lock().expect("no holder panics").take(message);
            }
        });
    }

    fn admit(&mut self, proposal: &Proposal) -> Result<(), ErrorDetail> {
        let chain = proposal.chain.clone().unwrap_or_default();
        let refusal = chain.refusal().cloned().or_else(|| self.refusals.pop_front().flatten());
        refusal.inspect(|error| chain.note(error)).map_or(Ok(()), Err)
    }

    fn append(&mut self, proposal: &Proposal) -> Appended {
        let base = self.at.next_offset;
        let payload = batch::stamp(&proposal.batch, base, TERM, proposal.append_time);
        let count = batch::BatchHeader::decode(&proposal.batch)
            .expect("the service validates")
            .record_count;
        let log = self.log.reader().identity().log;
        let index = self.at.index.next();
        let frame =
            Frame::new(log, FrameKind::Records, TERM, index, base, count, self.at.crc, payload);
        self.at =
            LogPoint { index, term: TERM, next_offset: base.plus(count.into()), crc: frame.crc };
        self.log.append(&[frame]).expect("there is space");
        let appended = Appended {
            base_offset: base,
            last_offset: base.plus(u64::from(count) - 1),
            duplicate: false,
        };
        let index = self.at.index;
        let end = self.at.next_offset;
        self.change(|p| {
            (p.commit, p.high_watermark, p.read_bound, p.durable_bound, p.log_end) =
                (index, end, end, end, end);
            p.durable_bytes += proposal.batch.len() as u64;
        });
        appended
    }

    fn change(&self, change: impl FnOnce(&mut ReplicaProgress)) {
        self.progress.as_ref().expect("not removed").send_modify(change);
    }

    fn take(&mut self, message: ShardMessage) {
        match message {
            ShardMessage::Propose { .. } if self.hold => self.held.push(message),
            ShardMessage::Propose { proposal, reply, .. } => {
                let _ = reply
                    .send(self.admit(&proposal).map(|()| Reply::Appended(self.append(&proposal))));
            }
            ShardMessage::ReadIndex { reply, .. } => {
                let high_watermark = self.at.next_offset;
                let _ = reply.send(Ok(Reply::ReadIndex { high_watermark, index: self.at.index }));
            }
            ShardMessage::MoveLogStart { to, reply, .. } => {
                let to = to.bound().offset;
                self.log.set_log_start(to);
                self.change(|p| p.log_start = p.log_start.max(to));
                let log_start = self.progress.as_ref().expect("not removed").borrow().log_start;
                let _ = reply.send(Ok(Reply::LogStart { log_start }));
            }
            _ => {}
        }
    }
}

fn identity() -> Identity {
    let mut identity = Identity::new("n1", 1, DirectoryId([1; 16]));
    identity.node = NodeId(1);
    identity.cluster = CLUSTER;
    identity.begin_boot(5);
    identity
}

/// The settings of a node with two listeners for clients.
pub fn config(data_dir: &Path) -> NodeConfig {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    NodeConfig {
        name: "n1".into(),
        data_dir: data_dir.into(),
        clients: vec![
            ClientListener {
                listen: any.into(),
                advertise: any.to_string(),
                without_tls: Default::default()
            };
            2
        ],
        peer_listen: any.into(),
        peer_advertise: any.to_string(),
        ops_listen: None,
        initial_cluster: BTreeMap::new(),
        join: Vec::new(),
        rack: String::new(),
        cluster_name: String::new(),
        shards: 1,
        topic_defaults: None,
        create_topics: Default::default(),
        create_users: None,
        auto_create_topics: None,
        certificates: None,
        insecure: false,
        single: false,
        disk_reserve: None,
        journal_dir: None,
        disk_stall: DISK_STALL,
        disk_direct_trial: true,
        transaction_timeout_max: dlog_node_runtime::base::config::TRANSACTION_TIMEOUT_MAX,
        expiry_check_interval: dlog_node_runtime::base::config::EXPIRY_CHECK_INTERVAL,
        memory: dlog_memory::Budget::new(u64::MAX),
        kafka_members: dlog_node_runtime::base::config::KAFKA_MEMBERS,
        tier: None,
        oidc: None,
        user_rules: Default::default(),
        file_handles: u64::MAX,
    }
}

/// A leader with an empty log.
pub fn leading(replica: ReplicaId) -> ReplicaProgress {
    ReplicaProgress {
        term: TERM,
        role: Role::Leader,
        leader: Some(replica),
        ..ReplicaProgress::default()
    }
}

/// Only a replica of group 0, which confirms each read, and knows no leader for commands.
fn with_group_zero(catalogue: watch::Receiver<Arc<Catalogue>>) -> Arc<Replicas> {
    let (inbox, mut queue) = Inbox::new();
    std::thread::spawn(move || {
        while let Some(message) = queue.blocking_recv() {
            if let ShardMessage::ReadIndex { reply, .. } = message {
                let _ = reply.send(Ok(Reply::ReadIndex {
                    high_watermark: Offset::ZERO,
                    index: LogIndex::ZERO,
                }));
            }
        }
    });
    let progress = watch::channel(ReplicaProgress::default()).1;
    let reads = CatalogueReads::new(catalogue, watch::channel(LogIndex::ZERO).1);
    let replicas = Replicas::new(Names::default(), reads, Tier::default());
    replicas.insert(Arc::new(ReplicaHandle::new(
        LogId::GROUP_ZERO,
        ReplicaId::new(NodeId(1), 0),
        inbox,
        progress,
        None,
    )));
    Arc::new(replicas)
}

/// For tests that use no group, queue or transaction.
struct NoCoordinators;

impl Coordinators for NoCoordinators {
    fn start(self: Arc<Self>, _: &Arc<NodeContext>) -> Vec<tokio::task::JoinHandle<()>> {
        Vec::new()
    }

    fn issues(&self, _: &NodeContext) -> Vec<dlog_protocol::v1::NodeTrouble> {
        Vec::new()
    }

    fn add_metrics(&self, _: &NodeContext, _: &mut dlog_metrics::render::Samples) {}

    fn lag_by_group(&self) -> BTreeMap<String, i64> {
        BTreeMap::new()
    }

    fn is_in_all_lists(&self, _: LogId, _: dlog_core::MonotonicTime) -> bool {
        false
    }
}

impl PlayedNode {
    /// Starts it, leading partition 0 of topic `a`.
    pub fn start(dir: &Path) -> PlayedNode {
        PlayedNode::start_with(dir, Arc::new(NoCoordinators))
    }

    /// The same with coordinators, whose background tasks don't run.
    pub fn start_with(dir: &Path, coordinators: Arc<dyn Coordinators>) -> PlayedNode {
        let states = StateDatabase::open(&dir.join("state")).expect("a state store");
        let known = catalogue();
        let topic = known.topic_by_name("a").expect("made").topic;
        let partition = known.partition(topic, PartitionIndex(0)).expect("made").clone();
        let replica = partition.replica_on(NodeId(1)).expect("three nodes, three replicas");
        let log_identity = LogIdentity { cluster: CLUSTER, log: partition.log, replica };
        let options = LogOptions { segment_bytes: 1 << 20, index_interval_bytes: 4096 };
        let disk = OsDisk::new(dir).expect("a folder");
        let log = Log::create(
            disk,
            "log",
            log_identity,
            LogPoint::default(),
            options,
            TailCache::new(1 << 20),
        )
        .expect("there is space");

        let (inbox, queue) = Inbox::new();
        let (progress, progress_watch) = watch::channel(leading(replica));
        let (catalogue, catalogue_watch) = watch::channel(Arc::new(known));
        let replicas = with_group_zero(catalogue_watch.clone());
        let handle = ReplicaHandle::new(
            partition.log,
            replica,
            inbox.clone(),
            progress_watch,
            Some(log.reader()),
        );
        replicas.insert(Arc::new(handle));
        let (at, held, refusals) = Default::default();
        let shard = Arc::new(Mutex::new(Shard {
            log,
            at,
            progress: Some(progress),
            hold: false,
            held,
            refusals,
        }));
        Shard::play(Arc::clone(&shard), queue);

        let peers = Arc::new(PeerPool::new(
            CLUSTER,
            NodeId(1),
            Arc::default(),
            Auth::new(None, None, Default::default()),
        ));
        let handle = ShardHandle {
            inbox,
            status: Arc::default(),
            disk: mpsc::channel().0,
            sync_times: Arc::default(),
            disk_health: Arc::default(),
        };
        let context = Arc::new(NodeContext {
            config: config(dir),
            identity: identity(),
            clock: Clock::start(),
            clock_agreement: Arc::default(),
            shards: vec![handle],
            group_zero: GroupZero::new(
                NodeId(1),
                Arc::clone(&replicas),
                Arc::clone(&peers),
                catalogue_watch.clone(),
                watch::channel(LogIndex::ZERO).1,
            ),
            replicas,
            catalogue: catalogue_watch,
            links: peers.links(),
            peers,
            presence: Arc::default(),
            running_since: std::time::Instant::now() - crate::state::context::FIRST_MOMENTS,
            registered: watch::channel(true).1,
            auth: Auth::new(None, None, Default::default()),
            coordinator_states: States::new(states),
            coordinators,
            producer_ids: Arc::default(),
            tables: Arc::default(),
            oversized: Arc::default(),
            leaderships: Arc::default(),
            placing: Arc::default(),
            lost_nodes: Arc::default(),
            rack_read_at: Arc::default(),
            ids: Arc::new(Ids::new(NodeId(1), OsDisk::new(dir).expect("a folder"), Clock::start())),
            memory: Arc::new(Memory::new(1)),
            metrics: Arc::default(),
            shared_snapshot: Arc::default(),
            grouped_log: Arc::default(),
            stopping: Arc::default(),
            listener: 0,
            has_declared_topics: Arc::default(),
        });
        let readiness = Arc::<Readiness>::default();
        readiness.set_running(Running { context: Arc::clone(&context), outboxes: Arc::default() });
        PlayedNode { context, readiness, catalogue, shard }
    }

    /// From now on proposals wait for [`PlayedNode::release`].
    pub fn hold(&self) {
        self.shard.lock().expect("no holder panics").hold = true;
    }

    /// The number of proposals that wait.
    pub fn held(&self) -> usize {
        self.shard.lock().expect("no holder panics").held.len()
    }

    /// The shard refuses the next proposals with these errors; `None` lets one pass.
    pub fn refuse(&self, refusals: impl IntoIterator<Item = Option<ErrorDetail>>) {
        self.shard.lock().expect("no holder panics").refusals = refusals.into_iter().collect();
    }

    /// Appends what was held, in order.
    pub fn release(&self) {
        let mut shard = self.shard.lock().expect("no holder panics");
        shard.hold = false;
        for message in std::mem::take(&mut shard.held) {
            shard.take(message);
        }
    }

    pub fn change(&self, change: impl FnOnce(&mut ReplicaProgress)) {
        self.shard.lock().expect("no holder panics").change(change);
    }

    /// The replica follows node 2.
    pub fn follow(&self) {
        self.change(|p| (p.role, p.leader) = (Role::Follower, Some(ReplicaId::new(NodeId(2), 2))));
    }

    /// How many wait for news of the replica, or could.
    pub fn watching(&self) -> usize {
        self.shard
            .lock()
            .expect("no holder panics")
            .progress
            .as_ref()
            .map_or(0, watch::Sender::receiver_count)
    }

    /// The replica leaves the node.
    pub fn remove_replica(&self) {
        let mut shard = self.shard.lock().expect("no holder panics");
        let identity = shard.log.reader().identity();
        self.context.replicas.remove(identity.log, identity.replica);
        shard.progress = None;
    }

    /// Takes all memory of a pool that requests or answers above 256 KiB could have.
    pub fn fill(pool: &Pool) -> Vec<Reservation> {
        let take = || {
            let mut reservation = pool.reservation();
            reservation.try_resize(512 << 10).ok().map(|()| reservation)
        };
        std::iter::from_fn(take).collect()
    }

    /// The node begins to stop.
    pub fn begin_stop(&self) {
        self.context.stopping.store(true, Ordering::Release);
    }

    /// The bytes of batches that wait for their acks.
    pub fn admitted_bytes(&self) -> usize {
        self.context.shards[0].inbox.admitted_bytes()
    }

    /// The stored batches of a range.
    pub fn stored(&self, start: Offset, end: Offset) -> Vec<Bytes> {
        let reader = self.shard.lock().expect("no holder panics").log.reader();
        reader.read_batches(start, end, 1 << 20).expect("readable").batches
    }

    /// Gives the node a replica of the metadata group with this progress.
    pub fn add_group_zero(&self, replica: ReplicaId, progress: watch::Receiver<ReplicaProgress>) {
        let inbox = self.context.shards[0].inbox.clone();
        self.context.replicas.insert(Arc::new(ReplicaHandle::new(
            LogId::GROUP_ZERO,
            replica,
            inbox,
            progress,
            None,
        )));
    }
}

/// Waits until a condition holds.
pub async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
}

/// A batch of one record of 400 KiB.
pub fn large_batch() -> Bytes {
    let mut builder = dlog_core::BatchBuilder::new(dlog_core::Codec::None);
    builder
        .push(&dlog_core::Record::new(dlog_core::TimestampMs(1), vec![7; 400 << 10]))
        .expect("fits");
    builder.build().expect("a record")
}

/// A batch of `records` records, all of this time.
pub fn batch_of(records: u32, time: i64) -> Bytes {
    let mut builder = dlog_core::BatchBuilder::new(dlog_core::Codec::None);
    for _ in 0..records {
        builder
            .push(&dlog_core::Record::new(dlog_core::TimestampMs(time), &b"value"[..]))
            .expect("fits");
    }
    builder.build().expect("records")
}
