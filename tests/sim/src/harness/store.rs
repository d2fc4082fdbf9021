//! [`Store`]: a shard's production committer and flusher on a simulated disk, with queues in the
//! place of their threads. A seed's schedule or a scenario's script gives them their turns.

use dlog_core::write::ReplicaWrite;
use dlog_core::{MonotonicTime, ReplicaId, TimestampMs};
use dlog_shard::{
    Backlog, BudgetOptions, Committer, CommitterMessage, CommitterOptions, CommitterOutput,
    CommitterPort,
};
use dlog_shard::{Flusher, FlusherMessage, FlusherOutput, FlusherPort, Next};
use dlog_storage::{LogReader, ShardStore, SimDisk, SpaceKeeper, StorageError, WrittenOut};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Small and soon, as the files are small and runs short.
const COMMITTER: CommitterOptions = CommitterOptions {
    group_bytes: 64 << 10,
    short_group_time: Duration::from_millis(5),
    short_group_bytes: 4 << 10,
    held_log_bytes: 16 << 10,
    held_bytes_max: BEHIND_BYTES_MAX / 2,
    held_for: Duration::from_millis(50),
    slice_bytes: 64 << 10,
    removal_every: Duration::ZERO,
    idle_checkpoint_rate: 32,
    ballast_after: Duration::ZERO,
    erase_after: Duration::from_secs(1),
    budget: BudgetOptions {
        window: Duration::from_millis(50),
        group_bytes_min: 0,
        time_per_log: Duration::from_micros(200),
        enough_log_bytes: 4 << 10,
        has_journal_disk: false,
        allows_trial: true,
    },
};
/// Bytes that segments may be behind the journal: some groups.
const BEHIND_BYTES_MAX: usize = 128 << 10;

/// What a loop said in a turn, and how the turn ended. What was said before an error counts.
pub type Turn<Output> = (Vec<Output>, Result<Next, StorageError>);

/// The files of a running process.
pub struct Store {
    /// Its journal.
    pub committer: Committer<SimDisk>,
    /// Its segments.
    pub flusher: Flusher<SimDisk>,
    /// What the committer hasn't taken yet.
    pub to_committer: VecDeque<CommitterMessage>,
    /// What the flusher hasn't taken yet.
    pub to_flusher: VecDeque<FlusherMessage>,
    /// Readers of the logs that are written out.
    pub readers: BTreeMap<ReplicaId, LogReader<SimDisk>>,
    /// How long a group seems to take to the committer.
    pub group_time: Duration,
}

impl Store {
    /// Takes over what recovery has opened.
    pub fn new(
        opened: ShardStore<SimDisk>,
        keeper: SpaceKeeper<SimDisk>,
        now: MonotonicTime,
        wall: TimestampMs,
    ) -> Store {
        let readers = opened
            .replicas()
            .filter_map(|replica| Some((replica, opened.reader(replica)?)))
            .collect();
        let (journal, segments) = opened.split();
        let backlog = Arc::new(Backlog::new(BEHIND_BYTES_MAX));
        Store {
            committer: Committer::new((journal, keeper), Arc::clone(&backlog), COMMITTER, now),
            flusher: Flusher::new(segments, backlog, now, wall),
            to_committer: VecDeque::new(),
            to_flusher: VecDeque::new(),
            readers,
            group_time: Duration::ZERO,
        }
    }

    /// The writes that the committer hasn't taken yet.
    pub fn queued_writes(&self) -> impl Iterator<Item = &ReplicaWrite> {
        let writes = self.to_committer.iter().filter_map(|message| match message {
            CommitterMessage::Writes { writes, .. } => Some(writes),
            _ => None,
        });
        writes.flatten().map(|(_, write)| write)
    }

    /// The committer's turn. `is_awaited` and `owed` are what its [`CommitterPort`] answers.
    pub fn commit(
        &mut self,
        now: MonotonicTime,
        is_awaited: bool,
        owed: usize,
    ) -> Turn<CommitterOutput> {
        let mut port = JournalPort {
            queue: &mut self.to_committer,
            outputs: Vec::new(),
            now,
            group_time: self.group_time,
            is_awaited,
            owed,
        };
        let next = self.committer.turn(now, &mut port);
        (port.outputs, next)
    }

    /// The flusher's turn, in which it takes at most `most` messages.
    pub fn flush(
        &mut self,
        now: MonotonicTime,
        wall: TimestampMs,
        most: usize,
    ) -> Turn<FlusherOutput> {
        let (queue, readers) = (&mut self.to_flusher, &mut self.readers);
        let mut port = SegmentsPort { queue, most, outputs: Vec::new(), readers };
        let next = self.flusher.turn(now, wall, &mut port);
        (port.outputs, next)
    }
}

/// What surrounds a committer in its turn.
struct JournalPort<'a> {
    queue: &'a mut VecDeque<CommitterMessage>,
    outputs: Vec<CommitterOutput>,
    now: MonotonicTime,
    group_time: Duration,
    is_awaited: bool,
    owed: usize,
}

impl CommitterPort for JournalPort<'_> {
    fn receive(&mut self) -> Option<CommitterMessage> {
        self.queue.pop_front()
    }

    fn send(&mut self, output: CommitterOutput) {
        if matches!(output, CommitterOutput::Committed(_)) {
            self.now = self.now.plus(self.group_time);
        }
        self.outputs.push(output);
    }

    fn now(&self) -> MonotonicTime {
        self.now
    }

    fn is_awaited(&self) -> bool {
        self.is_awaited
    }

    fn owed_bytes(&self) -> u64 {
        self.owed as u64
    }
}

/// What surrounds a flusher in its turn.
struct SegmentsPort<'a> {
    queue: &'a mut VecDeque<FlusherMessage>,
    /// How many messages it takes at most.
    most: usize,
    outputs: Vec<FlusherOutput>,
    readers: &'a mut BTreeMap<ReplicaId, LogReader<SimDisk>>,
}

impl FlusherPort<SimDisk> for SegmentsPort<'_> {
    fn receive(&mut self) -> Option<FlusherMessage> {
        self.most = self.most.checked_sub(1)?;
        self.queue.pop_front()
    }

    fn send(&mut self, output: FlusherOutput) {
        self.outputs.push(output);
    }

    fn add_readers(
        &mut self,
        written: &[WrittenOut],
        open: impl Fn(ReplicaId) -> Option<LogReader<SimDisk>>,
    ) {
        for replica in written.iter().map(|written| written.replica) {
            if !self.readers.contains_key(&replica)
                && let Some(reader) = open(replica)
            {
                self.readers.insert(replica, reader);
            }
        }
    }
}
