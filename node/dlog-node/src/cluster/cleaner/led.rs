//! [`Led`]: the cleaner of one log that is led here. It gives the cleaner what the node knows, and
//! proposes its entries.

use crate::cluster::report;
use crate::state::context::NodeContext;
use bytes::Bytes;
use dlog_consensus::{PeerStatus, Reply, Role};
use dlog_core::compaction::entry::is_chunk;
use dlog_core::limits::MIB;
use dlog_core::{LogId, MonotonicTime, NodeId, Term, TimestampMs};
use dlog_node_runtime::base::random::random;
use dlog_node_runtime::shard::inbox::{ReplyResult, ShardMessage};
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_node_runtime::shard::replicas::compaction::Cleaning;
use dlog_node_runtime::shard::replicas::deletions::{self, Confirmed, Unconfirmed};
use dlog_protocol::v1::NodeReportRequest;
use dlog_replication::Catalogue;
use dlog_storage::OsDisk;
use dlog_storage::compaction::{
    Cleaner, CleanerOptions, CompactionSettings, Leader, Resources, Step,
};
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// A replica that was heard within this many ticks is reachable: one election timeout. One whose
/// process has ended is always just beyond that.
const REACHABLE_TICKS: u64 = 10;
/// A smaller copy isn't worth asking the other nodes. Full disks refuse its chunks anyway.
const ROOM_ASKED_FROM_BYTES: u64 = MIB as u64;
/// How long a requested pass is tried often. Then it waits for the regular checks.
const EAGER_FOR: Duration = Duration::from_secs(10);

/// What the thread gives a log for one step.
pub struct Turn<'a> {
    pub context: &'a Arc<NodeContext>,
    pub runtime: &'a Handle,
    /// Wakes the thread.
    pub waker: &'a Waker,
    pub wall: Option<TimestampMs>,
    /// Whether the pass of a large log may begin, and up to which size that of a small one.
    pub may_be_large: bool,
    pub small_bytes: u64,
}

pub struct Led {
    cleaner: Cleaner<OsDisk>,
    term: Term,
    /// The pending proposals, each with its bytes of survivors.
    answers: VecDeque<(oneshot::Receiver<ReplyResult>, usize)>,
    /// The entry that ends the pass and so deletes, while it waits for group 0.
    finishing: Option<oneshot::Receiver<Result<Confirmed<Bytes>, Unconfirmed<()>>>>,
    /// The bytes of the log's segments when the pass began, with the chunks proposed since.
    own_bytes: u64,
}

impl Led {
    /// The cleaner for a log's present term and settings; `None` if it isn't compacted here.
    pub fn renewed(
        before: Option<Led>,
        context: &NodeContext,
        handle: &ReplicaHandle,
    ) -> Option<Led> {
        let progress = handle.progress();
        let reader = if progress.role == Role::Leader { handle.reader() } else { None };
        let Some((reader, settings)) = reader
            .and_then(|reader| Some((reader, settings_of(&context.catalogue(), handle.log)?)))
        else {
            *handle.cleaning() = Cleaning::default();
            // Retention needs the clean part, also after the policy has changed.
            let _ = reader
                .map(|reader| reader.load_clean_part().inspect_err(|error| handle.report(error)));
            return None;
        };
        let before = before.filter(|led| led.term == progress.term);
        let was_running = before.as_ref().is_some_and(|led| led.cleaner.is_running());
        before.filter(|led| led.cleaner.settings() == settings).or_else(|| {
            let mut cleaner =
                Cleaner::new(reader.clone(), settings, CleanerOptions::default(), random().u64(..));
            if was_running {
                cleaner.request();
            }
            Some(Led {
                cleaner,
                term: progress.term,
                answers: VecDeque::new(),
                finishing: None,
                own_bytes: 0,
            })
        })
    }

    pub fn pass_bytes(&self) -> Option<u64> {
        self.cleaner.pass_bytes()
    }

    /// Whether the pass may slow down for producers: its log is large, and hasn't grown by a
    /// quarter since the pass began.
    pub fn may_yield(&self, handle: &ReplicaHandle) -> bool {
        let is_large = |bytes: u64| bytes > CleanerOptions::default().large_log_bytes;
        self.pass_bytes().is_some_and(|bytes| {
            is_large(bytes) && handle.stored_bytes() < self.own_bytes + bytes / 4
        })
    }

    pub fn waits_since(&self) -> Option<MonotonicTime> {
        self.cleaner.waits_since()
    }

    /// Whether a requested pass hasn't begun, and hasn't been hindered for long.
    pub fn is_about_to_begin(&self, now: MonotonicTime) -> bool {
        let is_eager = self.waits_since().is_none_or(|since| now.since(since) < EAGER_FOR);
        self.cleaner.is_running() && self.pass_bytes().is_none() && is_eager
    }

    pub fn step(&mut self, handle: &ReplicaHandle, turn: &Turn<'_>) -> Step {
        let context = turn.context;
        let now = turn.context.clock.now();
        self.take_request(handle);
        self.take_answers(now, turn);
        self.take_confirmation(now, handle, turn);
        let Some(peers) = context.peers_of(handle, self.term) else { return Step::Waits };
        let progress = handle.progress();
        let was_idle = self.pass_bytes().is_none();
        let is_lagging = |peer: &&PeerStatus| {
            !peer.in_sync && is_reachable(peer) && peer.replica != handle.replica
        };
        let leader = Leader {
            now,
            wall: turn.wall,
            ages: handle.ages(),
            term: self.term,
            commit: progress.commit,
            bound: progress.stable_bound(),
            aborts: handle.aborts(),
            lagging: peers.iter().filter(is_lagging).map(|peer| peer.matched).min(),
            all_in_sync: peers.iter().all(|peer| peer.in_sync || peer.replica == handle.replica),
        };
        let passes = self.cleaner.passes();
        let step =
            self.cleaner.step(&leader, &Spare { turn, peers: &peers }).unwrap_or_else(|error| {
                handle.report(&error);
                if let Some(times) = context.warns(&error.to_string()) {
                    tracing::warn!(
                        partition = context.name_of_log(handle.log),
                        %error,
                        times,
                        "compaction can't read the log"
                    );
                }
                Step::Idle
            });
        if was_idle && self.pass_bytes().is_some() {
            self.own_bytes = handle.stored_bytes();
            tracing::debug!(
                partition = context.name_of_log(handle.log),
                bytes = self.pass_bytes(),
                "a pass of compaction begins"
            );
        }
        context.metrics.compaction_passes.add(self.cleaner.passes() - passes);
        if let Step::Propose(entry) = &step {
            match Confirmed::unless_it_deletes(entry.clone()) {
                Ok(entry) => self.propose(handle, entry),
                Err(finish) => self.ask_for_confirmation(handle.log, finish, turn),
            }
        }
        let mut cleaning = handle.cleaning();
        (cleaning.running, cleaning.stalled) =
            (self.cleaner.is_running(), self.cleaner.stalled(now).map(str::to_owned));
        step
    }

    fn take_request(&mut self, handle: &ReplicaHandle) {
        let mut cleaning = handle.cleaning();
        if std::mem::take(&mut cleaning.requested) {
            cleaning.running = true;
            self.cleaner.request();
        }
    }

    fn ask_for_confirmation(&mut self, log: LogId, finish: Bytes, turn: &Turn<'_>) {
        let replicas = Arc::clone(&turn.context.replicas);
        let used = self.cleaner.settings();
        let (sender, confirmation) = oneshot::channel();
        turn.runtime.spawn(async move {
            let _ = sender.send(
                replicas
                    .confirm_unchanged(finish, used, |catalogue| settings_of(catalogue, log))
                    .await,
            );
        });
        self.finishing = Some(confirmation);
    }

    /// After a refusal the cleaner keeps its copy, and proposes the same end again.
    fn take_confirmation(&mut self, now: MonotonicTime, handle: &ReplicaHandle, turn: &Turn<'_>) {
        let Some(finishing) = self.finishing.as_mut() else { return };
        if !self.answers.is_empty() {
            return;
        }
        let Poll::Ready(confirmation) =
            Pin::new(finishing).poll(&mut Context::from_waker(turn.waker))
        else {
            return;
        };
        self.finishing = None;
        match confirmation {
            Ok(Ok(finish)) => self.propose(handle, finish),
            Ok(Err(why)) => self.cleaner.answered(now, Err(why.to_string())),
            Err(_) => self.cleaner.answered(now, Err("the node stops".to_owned())),
        }
    }

    fn propose(&mut self, handle: &ReplicaHandle, entry: Confirmed<Bytes>) {
        let (reply, answer) = oneshot::channel();
        let bytes = entry.bound().len();
        self.own_bytes += bytes as u64;
        self.answers.push_back((answer, if is_chunk(entry.bound()) { bytes } else { 0 }));
        handle.inbox.send(ShardMessage::Compaction {
            replica: handle.replica,
            entry,
            term: self.term,
            reply,
        });
    }

    fn take_answers(&mut self, now: MonotonicTime, turn: &Turn<'_>) {
        while let Some((answer, bytes)) = self.answers.front_mut()
            && let Poll::Ready(answer) = Pin::new(answer).poll(&mut Context::from_waker(turn.waker))
        {
            let result = match answer {
                Ok(Ok(Reply::Command { index })) => Ok(index),
                Ok(Err(error)) => Err(error.message),
                Ok(Ok(_)) | Err(_) => Err("the replica has stopped".to_owned()),
            };
            turn.context.metrics.compaction_copied_bytes.add(if result.is_ok() {
                *bytes as u64
            } else {
                0
            });
            self.cleaner.answered(now, result);
            self.answers.pop_front();
        }
    }
}

/// The settings of a partition's topic, if it is to be compacted.
fn settings_of(catalogue: &Catalogue, log: LogId) -> Option<CompactionSettings> {
    let settings = deletions::settings_of(catalogue, log)?;
    let compacts = settings.cleanup_policy().compacts() && !log.has_state();
    compacts.then(|| CompactionSettings {
        dirty_ratio: settings.min_cleanable_dirty_ratio(),
        segment_ms: settings.segment_ms(),
        min_lag_ms: settings.min_compaction_lag_ms(),
        max_lag_ms: settings.max_compaction_lag_ms(),
        delete_retention_ms: settings.delete_retention_ms(),
    })
}

fn is_reachable(peer: &PeerStatus) -> bool {
    peer.silent_ticks.is_some_and(|ticks| ticks <= REACHABLE_TICKS)
}

/// What the nodes of one log can spare.
struct Spare<'a> {
    turn: &'a Turn<'a>,
    peers: &'a [PeerStatus],
}

impl Resources for Spare<'_> {
    fn has_turn(&self, bytes: u64) -> bool {
        let is_large = bytes > CleanerOptions::default().large_log_bytes;
        if is_large { self.turn.may_be_large } else { bytes <= self.turn.small_bytes }
    }

    fn has_room(&self, bytes: u64) -> bool {
        if bytes < ROOM_ASKED_FROM_BYTES {
            return true;
        }
        let nodes: Vec<NodeId> = self
            .peers
            .iter()
            .filter(|peer| is_reachable(peer))
            .map(|peer| peer.replica.node())
            .collect();
        let context = Arc::clone(self.turn.context);
        let (sender, reports) = oneshot::channel();
        self.turn.runtime.spawn(async move {
            let request = NodeReportRequest { totals_only: true, ..NodeReportRequest::default() };
            let _ = sender.send(report::gather_of(&context, nodes, &request).await);
        });
        let reports = reports.blocking_recv().unwrap_or_default();
        reports.values().flatten().all(|report| report.room_bytes.is_none_or(|room| room >= bytes))
    }
}
