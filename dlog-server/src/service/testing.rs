//! A node whose shard is played by the test: real services, a real listener and real segments,
//! without consensus.

use super::listener::limiter::{Bounds, ConnectionLimiter};
use super::lookup::tests::catalogue;
use crate::clock::Clock;
use crate::config::{NodeConfig, ServeArgs};
use crate::context::NodeContext;
use crate::gate::Gate;
use crate::groups::Groups;
use crate::groups::states::States;
use crate::memory::{Memory, Pool, Reservation};
use crate::metadata::group_zero::GroupZero;
use crate::peer::pool::PeerPool;
use crate::readiness::{Readiness, Running};
use crate::replicas::{ReplicaHandle, ReplicaProgress, Replicas};
use crate::shard::ShardHandle;
use crate::shard::inbox::{Inbox, ShardMessage};
use bytes::Bytes;
use dlog_consensus::{Appended, Proposal, Reply, Role};
use dlog_core::write::LogPoint;
use dlog_core::{Frame, FrameKind, LogIndex, NodeId, Offset, PartitionIndex, ReplicaId, Term, batch};
use dlog_protocol::services;
use dlog_protocol::v1::log_client::LogClient;
use dlog_replication::Catalogue;
use dlog_storage::state_store::rocks::StateDatabase;
use dlog_storage::{ClusterId, DirectoryId, Identity, Log, LogIdentity, LogOptions, OsDisk, TailCache};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, mpsc};
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tonic::transport::Channel;

pub(crate) const CLUSTER: ClusterId = ClusterId([7; 16]);
const TERM: Term = Term(3);

/// The shard's side of partition 0 of topic `a`.
struct Shard {
    log: Log<OsDisk>,
    at: LogPoint,
    progress: Option<watch::Sender<ReplicaProgress>>,
    hold: bool,
    held: Vec<ShardMessage>,
}

/// Node 1 of three; the other two don't answer.
pub(crate) struct TestNode {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) readiness: Arc<Readiness>,
    pub(crate) catalogue: watch::Sender<Arc<Catalogue>>,
    shard: Arc<Mutex<Shard>>,
    /// Of each listener.
    addresses: [String; 2],
    shutdown: Option<oneshot::Sender<()>>,
    pub(crate) server: tokio::task::JoinHandle<anyhow::Result<()>>,
    _dir: tempfile::TempDir,
}

impl Shard {
    /// Answers what is asked of a shard, on a thread of its own.
    fn play(shard: Arc<Mutex<Shard>>, mut queue: tokio::sync::mpsc::UnboundedReceiver<ShardMessage>) {
        std::thread::spawn(move || {
            while let Some(message) = queue.blocking_recv() {
                shard.lock().expect("no holder panics").take(message);
            }
        });
    }

    fn append(&mut self, proposal: &Proposal) -> Appended {
        let base = self.at.next_offset;
        let payload = batch::stamp(&proposal.batch, base, TERM, proposal.append_time);
        let count = batch::BatchHeader::decode(&proposal.batch).expect("the service validates").record_count;
        let log = self.log.reader().identity().log;
        let index = self.at.index.next();
        let frame = Frame::new(log, FrameKind::Records, TERM, index, base, count, self.at.crc, payload);
        self.at = LogPoint { index, term: TERM, next_offset: base.plus(count.into()), crc: frame.crc };
        self.log.append(&[frame]).expect("there is space");
        let appended = Appended { base_offset: base, last_offset: base.plus(u64::from(count) - 1), duplicate: false };
        let (index, end) = (self.at.index, self.at.next_offset);
        self.change(|p| (p.commit, p.high_watermark, p.read_bound, p.log_end) = (index, end, end, end));
        appended
    }

    fn change(&self, change: impl FnOnce(&mut ReplicaProgress)) {
        self.progress.as_ref().expect("not removed").send_modify(change);
    }

    fn take(&mut self, message: ShardMessage) {
        match message {
            ShardMessage::Propose { .. } if self.hold => self.held.push(message),
            ShardMessage::Propose { proposal, reply, .. } => {
                let _ = reply.send(Ok(Reply::Appended(self.append(&proposal))));
            }
            ShardMessage::ReadIndex { reply, .. } => {
                let high_watermark = self.at.next_offset;
                let _ = reply.send(Ok(Reply::ReadIndex { high_watermark, index: self.at.index }));
            }
            ShardMessage::MoveLogStart { to, reply, .. } => {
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

/// With two listeners for clients.
fn config(data_dir: &Path) -> NodeConfig {
    let args = ServeArgs {
        name: Some("n1".into()),
        data_dir: Some(data_dir.into()),
        listen: Some(vec!["127.0.0.1:0".into(); 2]),
        ..ServeArgs::default()
    };
    args.into_config().expect("valid")
}

async fn listen() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.expect("loopback")
}

/// A leader with an empty log.
pub(crate) fn leading(replica: ReplicaId) -> ReplicaProgress {
    ReplicaProgress {
        high_watermark: Offset::ZERO,
        commit: LogIndex::ZERO,
        read_bound: Offset::ZERO,
        log_end: Offset::ZERO,
        log_start: Offset::ZERO,
        term: TERM,
        role: Role::Leader,
        leader: Some(replica),
    }
}

/// Coordinators with a state store of their own.
fn groups_in(dir: &Path) -> Arc<Groups> {
    let database = StateDatabase::open(&dir.join("state")).expect("a state store");
    Arc::new(Groups::new(States::new(database)))
}

impl TestNode {
    /// Starts it, leading partition 0 of topic `a`.
    pub(crate) async fn start() -> TestNode {
        let dir = tempfile::tempdir().expect("a folder");
        let known = catalogue();
        let topic = known.topic_by_name("a").expect("made").topic;
        let partition = known.partition(topic, PartitionIndex(0)).expect("made").clone();
        let replica = partition.replica_on(NodeId(1)).expect("three nodes, three replicas");
        let log_identity = LogIdentity { cluster: CLUSTER, log: partition.log, replica };
        let options = LogOptions { segment_bytes: 1 << 20, index_interval_bytes: 4096 };
        let disk = OsDisk::new(dir.path()).expect("a folder");
        let log = Log::create(disk, "log", log_identity, LogPoint::default(), options, TailCache::new(1 << 20))
            .expect("there is space");

        let (inbox, queue) = Inbox::new();
        let (progress, progress_watch) = watch::channel(leading(replica));
        let replicas = Arc::new(Replicas::default());
        let handle = ReplicaHandle::new(partition.log, replica, inbox.clone(), progress_watch, Some(log.reader()));
        replicas.insert(Arc::new(handle));
        let shard = Shard { log, at: LogPoint::default(), progress: Some(progress), hold: false, held: Vec::new() };
        let shard = Arc::new(Mutex::new(shard));
        Shard::play(Arc::clone(&shard), queue);

        let (catalogue, catalogue_watch) = watch::channel(Arc::new(known));
        let peers = Arc::new(PeerPool::new(CLUSTER, NodeId(1), Arc::default(), Gate::new(None)));
        let handle = ShardHandle {
            inbox,
            status: Arc::default(),
            disk: mpsc::channel().0,
            sync_times: Arc::default(),
            disk_health: Arc::default(),
        };
        let context = Arc::new(NodeContext {
            config: config(dir.path()),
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
            peers,
            presence: Arc::default(),
            gate: Gate::new(None),
            groups: groups_in(dir.path()),
            producer_ids: Arc::default(),
            memory: Arc::new(Memory::new(1)),
            metrics: Arc::default(),
            looks: Arc::default(),
            grouped_log: Arc::default(),
            stopping: Arc::default(),
            listener: 0,
        });
        let listeners = [listen().await, listen().await];
        let addresses = listeners.each_ref().map(|socket| socket.local_addr().expect("bound").to_string());
        let listeners = listeners.map(|socket| vec![socket]).into();
        let (shutdown, down) = oneshot::channel();
        let readiness = Arc::<Readiness>::default();
        let limiter = ConnectionLimiter::new(Bounds::of_clients(), Arc::clone(&context.metrics.connections.client));
        let registered = watch::channel(true).1;
        readiness.set_running(Running { context: Arc::clone(&context), outboxes: Arc::default(), registered });
        let (gate, down) = (Arc::clone(&context.gate), async { drop(down.await) });
        let server = tokio::spawn(super::listener::serve(listeners, Arc::clone(&readiness), limiter, gate, down));
        TestNode { context, readiness, catalogue, shard, addresses, shutdown: Some(shutdown), server, _dir: dir }
    }

    /// Where one of its two listeners for clients listens.
    pub(crate) fn address(&self, listener: usize) -> &str {
        &self.addresses[listener]
    }

    pub(crate) async fn channel(&self) -> Channel {
        self.channel_at(0).await
    }

    pub(crate) async fn channel_at(&self, listener: usize) -> Channel {
        let address = format!("http://{}", self.address(listener));
        Channel::from_shared(address).expect("an address").connect().await.expect("it listens")
    }

    pub(crate) async fn log(&self) -> LogClient<Channel> {
        services::log_client(self.channel().await)
    }

    /// From now on proposals wait for [`TestNode::release`].
    pub(crate) fn hold(&self) {
        self.shard.lock().expect("no holder panics").hold = true;
    }

    /// Appends what was held, in order.
    pub(crate) fn release(&self) {
        let mut shard = self.shard.lock().expect("no holder panics");
        shard.hold = false;
        for message in std::mem::take(&mut shard.held) {
            shard.take(message);
        }
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut ReplicaProgress)) {
        self.shard.lock().expect("no holder panics").change(change);
    }

    /// The replica follows node 2.
    pub(crate) fn follow(&self) {
        self.change(|p| (p.role, p.leader) = (Role::Follower, Some(ReplicaId::new(NodeId(2), 2))));
    }

    /// How many wait for news of the replica, or could.
    pub(crate) fn watching(&self) -> usize {
        self.shard.lock().expect("no holder panics").progress.as_ref().map_or(0, watch::Sender::receiver_count)
    }

    /// The replica leaves the node.
    pub(crate) fn remove_replica(&self) {
        let mut shard = self.shard.lock().expect("no holder panics");
        self.context.replicas.remove(shard.log.reader().identity().replica);
        shard.progress = None;
    }

    /// Takes all memory of a pool that requests or answers above 256 KiB could have.
    pub(crate) fn fill(pool: &Pool) -> Vec<Reservation> {
        let take = || {
            let mut reservation = pool.reservation();
            reservation.try_resize(512 << 10).ok().map(|()| reservation)
        };
        std::iter::from_fn(take).collect()
    }

    /// Stops as a node does.
    pub(crate) fn stop(&mut self) {
        self.context.stopping.store(true, Ordering::Release);
        if let Some(shutdown) = self.shutdown.take() {
            let _ = shutdown.send(());
        }
    }
}

/// Waits until a condition holds.
pub(crate) async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
}

/// A batch of one record of 400 KiB.
pub(crate) fn large_batch() -> Bytes {
    let mut builder = dlog_core::BatchBuilder::new(dlog_core::Codec::None);
    builder.push(&dlog_core::Record::new(dlog_core::TimestampMs(1), vec![7; 400 << 10])).expect("fits");
    builder.build().expect("a record")
}

/// A batch of `records` records, all of this time.
pub(crate) fn batch_of(records: u32, time: i64) -> Bytes {
    let mut builder = dlog_core::BatchBuilder::new(dlog_core::Codec::None);
    for _ in 0..records {
        builder.push(&dlog_core::Record::new(dlog_core::TimestampMs(time), &b"value"[..])).expect("fits");
    }
    builder.build().expect("records")
}
