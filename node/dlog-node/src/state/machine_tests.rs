//! Tests of the catalogue's machine: a state goes out and comes in, and nothing is told of before
//! it is synced.

use super::*;
use dlog_core::limits::STATE_BYTES_MAX;
use dlog_core::{FrameKind, LogId, NodeId, Term};
use dlog_node_runtime::shard::apply::ApplyMessage;
use dlog_replication::command::{Command, CommandBody, CommandId, RegisterNode};
use dlog_shard::StateWork;
use dlog_shard::{CommitterMessage, SegmentCommand};
use dlog_storage::state_store::StateChange;
use dlog_storage::state_store::memory::MemoryStateStore;
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::sync::mpsc::UnboundedReceiver;

type Thread = CatalogueMachine<MemoryStateStore>;

/// The last of what was said.
fn last(shard: &mut UnboundedReceiver<ShardMessage>) -> Option<ShardMessage> {
    std::iter::from_fn(|| shard.try_recv().ok()).last()
}

/// A thread over this store, what it says to its shard, and to its disk.
fn thread(
    store: &MemoryStateStore,
) -> (Thread, UnboundedReceiver<ShardMessage>, mpsc::Receiver<CommitterMessage>) {
    let (inbox, shard) = Inbox::new();
    let (disk, disk_end) = mpsc::channel();
    let (thread, ..) =
        CatalogueMachine::new(store.clone(), inbox, vec![disk]).expect("an empty store");
    (thread, shard, disk_end)
}

fn replica() -> ReplicaId {
    ReplicaId::new(NodeId(1), 1)
}

fn register(node: u32) -> Frame {
    let body = RegisterNode {
        node,
        name: format!("n{node}"),
        rack: String::new(),
        client_address: "a:1".to_owned(),
        peer_address: "a:2".to_owned(),
        version: "0".to_owned(),
        shards: 1,
        boot: 1,
        directory: vec![node as u8; 16],
        further_client_addresses: Vec::new(),
    };
    let payload =
        Command::new(CommandId(u128::from(node)), CommandBody::RegisterNode(body)).encode();
    let index = LogIndex(u64::from(node));
    Frame::new(
        LogId::GROUP_ZERO,
        FrameKind::Command,
        Term(1),
        index,
        dlog_core::Offset(0),
        0,
        0,
        payload,
    )
}

fn taken(
    thread: &mut Thread,
    shard: &mut UnboundedReceiver<ShardMessage>,
) -> (LogIndex, StateImage) {
    thread.take(replica()).expect("readable");
    let Some(ShardMessage::StateTaken { index, state, .. }) = last(shard) else {
        panic!("it says what it has")
    };
    (index, state)
}

#[test]
fn a_state_moves_from_one_node_to_another() {
    let (from, to) = (MemoryStateStore::new(), MemoryStateStore::new());
    let (mut sender, mut sent, _disk) = thread(&from);
    sender.apply(replica(), &[register(1), register(2), register(3)]).expect("applied");
    let (index, state) = taken(&mut sender, &mut sent);
    assert_eq!(index, LogIndex(3));
    let (mut receiver, mut told, disk) = thread(&to);
    receiver.apply(replica(), &[register(1)]).expect("applied");
    receiver.install(replica(), index, &state, Bytes::from_static(b"origin")).expect("installed");
    // A power loss takes nothing of it back.
    to.crash();
    assert_eq!(
        (to.applied(), to.origin().expect("read")),
        (index, Some(Bytes::from_static(b"origin")))
    );
    assert_eq!(to.scan(b"").expect("read"), from.scan(b"").expect("read"));
    assert_eq!(receiver.catalogue, sender.catalogue);
    assert_eq!((receiver.publish.borrow().nodes().len(), *receiver.applied.borrow()), (3, index));
    assert!(matches!(last(&mut told), Some(ShardMessage::StateInstalled { result: Ok(()), .. })));
    assert!(matches!(
        disk.try_iter().last(),
        Some(CommitterMessage::Segments(SegmentCommand::CatalogueSynced(LogIndex(3))))
    ));
    // What it has is not taken back by an older one, and commands that it knows are skipped.
    receiver.apply(replica(), &[register(2), register(3), register(4)]).expect("applied");
    receiver.install(replica(), index, &state, Bytes::new()).expect("nothing to do");
    assert_eq!((to.applied(), to.synced_applied()), (LogIndex(4), LogIndex(4)));
    assert_eq!(receiver.publish.borrow().nodes().len(), 4);
    assert!(matches!(last(&mut told), Some(ShardMessage::StateInstalled { result: Ok(()), .. })));
}

#[test]
fn a_state_that_can_not_be_read_is_refused() {
    let store = MemoryStateStore::new();
    let (mut thread, mut told, _disk) = thread(&store);
    thread.apply(replica(), &[register(1)]).expect("applied");
    let strange = StateImage::of_entries([(Bytes::from_static(b"no such key"), Bytes::new())]);
    thread.install(replica(), LogIndex(9), &strange, Bytes::new()).expect("the thread goes on");
    let Some(ShardMessage::StateInstalled { result: Err(reason), .. }) = last(&mut told) else {
        panic!("taken")
    };
    assert!(reason.contains("no such key"), "{reason}");
    assert_eq!((store.applied(), thread.publish.borrow().nodes().len()), (LogIndex(1), 1));
    assert!(strange.len() < STATE_BYTES_MAX);
}

/// A store on a disk that has no room at first.
#[derive(Clone)]
struct FullStore {
    store: MemoryStateStore,
    refuses: Arc<AtomicU32>,
}

impl FullStore {
    fn room(&self) -> Result<(), StorageError> {
        let left = self
            .refuses
            .try_update(Ordering::AcqRel, Ordering::Acquire, |left| left.checked_sub(1));
        match left {
            Ok(_) => {
                Err(StorageError::io("write", "state", std::io::ErrorKind::StorageFull.into()))
            }
            Err(_) => Ok(()),
        }
    }
}

impl StateStore for FullStore {
    fn applied(&self) -> LogIndex {
        self.store.applied()
    }
    fn synced_applied(&self) -> LogIndex {
        self.store.synced_applied()
    }
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.store.get(key)
    }
    fn scan(&self, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>, StorageError> {
        self.store.scan(prefix)
    }
    fn write(&self, changes: Vec<StateChange>, applied: LogIndex) -> Result<(), StorageError> {
        self.room()?;
        self.store.write(changes, applied)
    }
    fn replace(
        &self,
        entries: Vec<(Vec<u8>, Vec<u8>)>,
        applied: LogIndex,
        origin: Bytes,
    ) -> Result<(), StorageError> {
        self.room()?;
        self.store.replace(entries, applied, origin)
    }
    fn origin(&self) -> Result<Option<Bytes>, StorageError> {
        self.store.origin()
    }
    fn sync(&self) -> Result<LogIndex, StorageError> {
        self.store.sync()
    }
}

#[test]
fn a_full_disk_holds_the_state_back_and_loses_nothing() {
    let store = FullStore { store: MemoryStateStore::new(), refuses: Arc::new(AtomicU32::new(2)) };
    let (inbox, mut shard) = Inbox::new();
    let (disk, disk_end) = mpsc::channel();
    let (thread, catalogue, _) =
        CatalogueMachine::new(store.clone(), inbox, vec![disk.clone()]).expect("an empty store");
    let disks = vec![disk];
    let (messages, queue) = mpsc::channel();
    for node in 1..=3 {
        let frames = vec![register(node)];
        messages.send(ApplyMessage::Work(replica(), StateWork::Commands(frames))).expect("open");
    }
    let running =
        std::thread::spawn(move || dlog_node_runtime::shard::apply::run(thread, &queue, disks));
    let applied =
        std::iter::from_fn(|| shard.blocking_recv()).take(3).map(|message| match message {
            ShardMessage::Applied { index, .. } => index.0,
            _ => panic!("something else was said"),
        });
    assert_eq!(applied.collect::<Vec<_>>(), [1, 2, 3], "in order, once there was room");
    assert_eq!((catalogue.borrow().nodes().len(), store.applied()), (3, LogIndex(3)));
    let asked = disk_end
        .try_iter()
        .filter(|message| matches!(message, CommitterMessage::NoRoom(_)))
        .count();
    assert_eq!(asked, 2, "the shard's disk is asked for its ballast");

    // A node can be stopped all the same; its next start applies what is missing.
    store.refuses.store(u32::MAX, Ordering::Release);
    messages
        .send(ApplyMessage::Work(replica(), StateWork::Commands(vec![register(4)])))
        .expect("open");
    messages.send(ApplyMessage::Stop).expect("open");
    running.join().expect("no panic").expect("a good end");
    assert_eq!(store.applied(), LogIndex(3));
}
