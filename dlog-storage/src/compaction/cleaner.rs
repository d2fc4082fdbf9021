//! [`Cleaner`]: takes one log through the stages of a pass.

use super::copying::{Collecting, Copied, Copying};
use super::key_map::NUMBERS_MAX;
use super::marking::Marking;
use super::plan::{LogFacts, NOT_STABLE, Occasion, Plan, plan};
use super::source::Source;
use super::spans::Spans;
use super::{CleanerOptions, CompactionSettings, Leader};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::clean_part::CleanPart;
use crate::log::reader::LogReader;
use bytes::Bytes;
use dlog_core::compaction::Pass;
use dlog_core::compaction::entry::{Entry, TIME_UNTRUSTED};
use dlog_core::limits::{MIB, RECORDS_PER_BATCH_MAX};
use dlog_core::write::LogPoint;
use dlog_core::{LogIndex, MonotonicTime, Offset, units};
use std::sync::Arc;
use std::time::Duration;

/// The pause after a refused entry.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// A due pass counts as stalled after this time without progress. A pass that lacked space is
/// estimated again after it.
const STALLED_AFTER: Duration = Duration::from_secs(600);
/// The most bytes of survivors in one log: a little less than a directory can list.
const SURVIVING_BYTES_MAX: u64 = 256 << 30;
const BUSY: &str = "the node is busy with the passes of other partitions";
const TOO_WIDE: &str = "more than 2^40 offsets of the partition were never compacted; trim it";
const TOO_LARGE: &str =
    "more than 256 GiB would survive in the partition; spread the keys over more partitions";

/// What a node can spare for a pass.
pub trait Resources {
    /// Whether a pass over a log of this size may begin beside those that run.
    fn has_turn(&self, bytes: u64) -> bool;
    /// Whether the disk of every reachable replica has this many bytes free above its reserve.
    fn has_room(&self, bytes: u64) -> bool;
}

/// The result of [`Cleaner::step`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// No pass runs. Step again in a few seconds.
    Idle,
    /// It has read this many bytes. Step again.
    Read(usize),
    /// Propose this entry in the leader's term, and report the results to [`Cleaner::answered`] in
    /// the order of the proposals.
    Propose(Bytes),
    /// Step again after an answer, or in a moment.
    Waits,
}

enum Stage<D: Disk> {
    Idle,
    /// The index of the roll, once it is committed.
    Rolling(Option<LogIndex>),
    /// The roll at this index is committed, and an open transaction has records before it. That may
    /// last for an hour, so the pass gives up its turn meanwhile.
    Held(LogIndex),
    Collecting(Box<Job<D>>, Collecting, Spans),
    Marking(Box<Job<D>>, Option<Collecting>, Marking),
    Copying(Box<Job<D>>, Copying),
    /// The finish entry is proposed. With an index it is committed, but not yet applied.
    Finishing(Box<Job<D>>, Copying, Option<LogIndex>),
}

/// A pass that runs.
struct Job<D: Disk> {
    source: Source<D>,
    /// The dirty bytes, if the pass may be given up because it would remove too little.
    optional_at: Option<u64>,
    is_requested: bool,
}

/// Compacts one log, for one term of its leader and one set of settings.
pub struct Cleaner<D: Disk> {
    reader: LogReader<D>,
    settings: CompactionSettings,
    options: CleanerOptions,
    salt: u64,
    stage: Stage<D>,
    /// The log's size when the running pass was planned.
    log_bytes: u64,
    /// A request that no pass has taken yet.
    requested: bool,
    /// A request that came after the roll, and so needs a further pass.
    requested_late: bool,
    passes: u64,
    unanswered: usize,
    retry_at: Option<MonotonicTime>,
    dirty_bytes_min: u64,
    /// The space that the last pass lacked, and when.
    lacked: Option<(u64, MonotonicTime)>,
    /// Why a due pass makes no progress, and since when.
    obstacle: Option<(String, MonotonicTime)>,
}

impl<D: Disk> Cleaner<D> {
    /// `salt` should be random, and unknown to producers.
    pub fn new(
        reader: LogReader<D>,
        settings: CompactionSettings,
        options: CleanerOptions,
        salt: u64,
    ) -> Cleaner<D> {
        Cleaner {
            reader,
            settings,
            options,
            salt,
            stage: Stage::Idle,
            log_bytes: 0,
            requested: false,
            requested_late: false,
            passes: 0,
            unanswered: 0,
            retry_at: None,
            dirty_bytes_min: 0,
            lacked: None,
            obstacle: None,
        }
    }

    pub fn settings(&self) -> CompactionSettings {
        self.settings
    }

    /// Asks for a pass over all committed records that are old enough.
    pub fn request(&mut self) {
        self.requested = true;
        self.requested_late |= matches!(self.stage, Stage::Rolling(_) | Stage::Held(_));
    }

    /// Whether a pass runs, or a request waits.
    pub fn is_running(&self) -> bool {
        self.requested || !matches!(self.stage, Stage::Idle)
    }

    /// The size of the log, while a pass has its turn.
    pub fn pass_bytes(&self) -> Option<u64> {
        (!matches!(self.stage, Stage::Idle | Stage::Held(_))).then_some(self.log_bytes)
    }

    /// How many passes it has finished.
    pub fn passes(&self) -> u64 {
        self.passes
    }

    /// Since when a due pass has made no progress.
    pub fn waits_since(&self) -> Option<MonotonicTime> {
        self.obstacle.as_ref().map(|(_, since)| *since)
    }

    /// Why a due pass has made no progress for ten minutes.
    pub fn stalled(&self, now: MonotonicTime) -> Option<&str> {
        self.obstacle
            .as_ref()
            .filter(|(_, since)| now.since(*since) >= STALLED_AFTER)
            .map(|(reason, _)| &**reason)
    }

    /// Takes the result of the oldest proposal: the index at which it is committed, or why it was
    /// refused.
    pub fn answered(&mut self, now: MonotonicTime, result: Result<LogIndex, String>) {
        self.unanswered -= 1;
        let index = result.as_ref().ok().copied();
        self.stage = match (std::mem::replace(&mut self.stage, Stage::Idle), index) {
            (Stage::Rolling(_), None) => Stage::Idle,
            (Stage::Rolling(_), index) => Stage::Rolling(index),
            (Stage::Copying(job, mut copying), index) => {
                copying.answered(index);
                self.obstacle.take_if(|_| index.is_some());
                Stage::Copying(job, copying)
            }
            (Stage::Finishing(job, copying, _), None) => Stage::Copying(job, copying),
            (Stage::Finishing(job, copying, _), index) => Stage::Finishing(job, copying, index),
            (stage, _) => stage,
        };
        if let Err(reason) = result {
            self.retry_at = Some(now.plus(RETRY_AFTER));
            self.hinder(now, reason);
        }
    }

    /// Does a small piece of work.
    ///
    /// # Errors
    /// If the log can't be read. The pass is given up, and a later one continues it.
    pub fn step(
        &mut self,
        leader: &Leader,
        resources: &impl Resources,
    ) -> Result<Step, StorageError> {
        if self.retry_at.is_some_and(|at| leader.now < at) {
            return Ok(if self.pass_bytes().is_some() { Step::Waits } else { Step::Idle });
        }
        let stage = std::mem::replace(&mut self.stage, Stage::Idle);
        let was_requested = stage.job().is_some_and(|job| job.is_requested);
        let is_final = matches!(stage, Stage::Finishing(..));
        let result = match stage.job() {
            Some(job) if !is_final && !self.reader.compaction().accepts(&job.source.pass) => {
                Ok((Stage::Idle, Step::Idle))
            }
            _ => self.advance(stage, leader, resources),
        };
        let is_given_up = !is_final && !matches!(&result, Ok((stage, _)) if stage.job().is_some());
        self.requested |= was_requested && is_given_up;
        let (stage, step) =
            result.inspect_err(|error| self.hinder(leader.now, error.to_string()))?;
        self.stage = stage;
        self.unanswered += usize::from(matches!(step, Step::Propose(_)));
        Ok(step)
    }

    fn advance(
        &mut self,
        stage: Stage<D>,
        leader: &Leader,
        resources: &impl Resources,
    ) -> Result<(Stage<D>, Step), StorageError> {
        Ok(match stage {
            // Until the segments have an entry of this term, they may hold truncated frames.
            Stage::Idle if self.unanswered > 0 || self.reader.last().term != leader.term => {
                (Stage::Idle, Step::Idle)
            }
            Stage::Idle => self.plan(leader, resources, false)?,
            Stage::Rolling(Some(index)) if self.has_in_segments(index, leader) => {
                self.plan(leader, resources, true)?
            }
            Stage::Collecting(job, mut collecting, spans) => match collecting.step(&job.source)? {
                Some(bytes) => (Stage::Collecting(job, collecting, spans), Step::Read(bytes)),
                None => (self.begin_marking(job, Some(collecting), spans), Step::Read(0)),
            },
            Stage::Marking(job, ..) if job.source.records() > NUMBERS_MAX => {
                self.give_up(leader, u64::MAX, TOO_WIDE.to_owned())
            }
            Stage::Marking(job, collected, mut marking) => match marking.step(&job.source)? {
                Some(bytes) => (Stage::Marking(job, collected, marking), Step::Read(bytes)),
                None => self.begin_copying(job, collected, marking, leader, resources),
            },
            Stage::Copying(_, copying) if copying.is_too_large() => {
                self.give_up(leader, u64::MAX, TOO_LARGE.to_owned())
            }
            Stage::Copying(job, mut copying) => match copying.step(&job.source)? {
                Copied::Read(bytes) => (Stage::Copying(job, copying), Step::Read(bytes)),
                Copied::Propose(chunk) => (Stage::Copying(job, copying), Step::Propose(chunk)),
                Copied::Waits => (Stage::Copying(job, copying), Step::Waits),
                Copied::All => {
                    let finish = copying.finish(&job.source, leader.wall.unwrap_or(TIME_UNTRUSTED));
                    (Stage::Finishing(job, copying, None), Step::Propose(finish))
                }
            },
            Stage::Finishing(job, _, Some(_))
                if !self.reader.compaction().accepts(&job.source.pass) =>
            {
                (self.obstacle, self.dirty_bytes_min, self.passes) = (None, 0, self.passes + 1);
                // Retention waits for the new directory.
                self.reader.load_clean_part()?;
                (Stage::Idle, Step::Idle)
            }
            Stage::Held(index) if self.has_in_segments(index, leader) => {
                if resources.has_turn(self.log_bytes) {
                    self.plan(leader, resources, true)?
                } else {
                    self.hinder(leader.now, BUSY.to_owned());
                    (Stage::Held(index), Step::Waits)
                }
            }
            Stage::Rolling(Some(index)) | Stage::Held(index)
                if self.reader.last().index.min(leader.commit) >= index =>
            {
                self.hinder(leader.now, NOT_STABLE.to_owned());
                (Stage::Held(index), Step::Waits)
            }
            stage @ (Stage::Rolling(_) | Stage::Held(_) | Stage::Finishing(..)) => {
                (stage, Step::Waits)
            }
        })
    }

    /// Whether the segments have a committed entry, and readers may read all records before it.
    fn has_in_segments(&self, index: LogIndex, leader: &Leader) -> bool {
        let is_readable =
            |start: &LogPoint| start.index >= index || start.next_offset <= leader.bound;
        self.reader.last().index.min(leader.commit) >= index
            && self.reader.segment_starts().iter().all(is_readable)
    }

    fn plan(
        &mut self,
        leader: &Leader,
        resources: &impl Resources,
        rolled: bool,
    ) -> Result<(Stage<D>, Step), StorageError> {
        let state = self.reader.compaction();
        let log_start = self.reader.log_start();
        let dated = |(first, segment)| (first, leader.ages.dated(segment, leader.now, leader.wall));
        let clean = self.reader.clean_part()?;
        let segments = self.reader.dirty_segments();
        let segments = Vec::from_iter(segments.into_iter().map(dated));
        if self.reader.compaction() != state {
            return Ok((Stage::Idle, Step::Idle));
        }
        let clean_part = clean.as_deref();
        let dirty_bytes_min = self.dirty_bytes_min;
        let mut log = LogFacts {
            state,
            log_start,
            clean: clean_part,
            segments: &segments,
            active_ms: 0,
            dirty_ms: 0,
            dirty_bytes_min,
        };
        log.active_ms = leader.ages.seen.age_of_first(log.dirty().last(), leader.now);
        let first = log.dirty().next();
        log.dirty_ms = leader.ages.seen.age_of_first(first, leader.now);
        self.log_bytes = log.clean_bytes() + log.dirty_bytes();

        let plan =
            plan(&log, &self.settings, leader, Occasion { requested: self.requested, rolled });
        self.lacked.take_if(|(_, at)| leader.now.since(*at) >= STALLED_AFTER);
        let idle = (Stage::Idle, Step::Idle);
        let late = std::mem::take(&mut self.requested_late) && rolled;
        Ok(match plan {
            Plan::Nothing => {
                (self.requested, self.obstacle) = (late, None);
                idle
            }
            Plan::Waits(reason) => {
                self.hinder(leader.now, reason.to_owned());
                idle
            }
            _ if !rolled
                && self
                    .lacked
                    .is_some_and(|(bytes, _)| bytes == u64::MAX || !resources.has_room(bytes)) =>
            {
                idle
            }
            _ if !rolled && !resources.has_turn(self.log_bytes) => {
                self.hinder(leader.now, BUSY.to_owned());
                idle
            }
            Plan::Roll => (Stage::Rolling(None), Step::Propose(Entry::Roll.encode())),
            Plan::Resume(pass) => {
                let (job, spans) = self.job(&log, clean.clone(), (pass, false), leader);
                let open = state.open.expect("only an open pass is resumed");
                (Stage::Collecting(job, Collecting::new(open), spans), Step::Read(0))
            }
            Plan::Pass { pass, by_ratio } => {
                let (mut job, spans) = self.job(&log, clean.clone(), (pass, by_ratio), leader);
                job.is_requested = std::mem::replace(&mut self.requested, late);
                (self.begin_marking(job, None, spans), Step::Read(0))
            }
        })
    }

    fn job(
        &self,
        log: &LogFacts<'_>,
        clean: Option<Arc<CleanPart>>,
        (pass, by_ratio): (Pass, bool),
        leader: &Leader,
    ) -> (Box<Job<D>>, Spans) {
        let spans = Spans::new(
            clean.as_ref().map_or(&[], |clean| &clean.finish.spans),
            log.dirty(),
            pass.to,
        );
        // The first segment of a copied log may begin far below the batch that holds the log start.
        let earliest = Offset(log.log_start.0.saturating_sub(RECORDS_PER_BATCH_MAX.into()));
        let dirty_from =
            log.dirty().next().map_or(pass.to, |first| first.start.max(earliest).min(pass.to));
        let reader = self.reader.clone();
        let step_bytes = self.options.step_bytes;
        let aborts = Arc::clone(&leader.aborts);
        let source =
            Source { reader, pass, clean, aborts, from: log.log_start, dirty_from, step_bytes };
        let optional_at =
            (by_ratio && self.log_bytes > self.options.large_log_bytes).then(|| log.dirty_bytes());
        (Box::new(Job { source, optional_at, is_requested: false }), spans)
    }

    fn begin_marking(
        &self,
        job: Box<Job<D>>,
        collected: Option<Collecting>,
        spans: Spans,
    ) -> Stage<D> {
        // Several small logs are compacted at once, so their maps are small too.
        let map_bytes = self.options.map_bytes.min(MIB.max(self.log_bytes as usize / 2));
        let marking = Marking::new(&job.source, spans, map_bytes, self.salt);
        Stage::Marking(job, collected, marking)
    }

    fn begin_copying(
        &mut self,
        job: Box<Job<D>>,
        collected: Option<Collecting>,
        Marking { marks, .. }: Marking,
        leader: &Leader,
        resources: &impl Resources,
    ) -> (Stage<D>, Step) {
        let removes_little =
            (marks.gone_bytes as f64) < self.settings.dirty_ratio / 2.0 * marks.bytes as f64;
        if let Some(dirty_bytes) = job.optional_at
            && removes_little
        {
            (self.dirty_bytes_min, self.obstacle) = (2 * dirty_bytes, None);
            return (Stage::Idle, Step::Idle);
        }
        if marks.bytes.saturating_sub(marks.gone_bytes) > SURVIVING_BYTES_MAX {
            return self.give_up(leader, u64::MAX, TOO_LARGE.to_owned());
        }
        let directory =
            collected.map_or_else(Vec::new, |collected| collected.directory(job.source.from));
        let copying = Copying::new(marks, directory, self.options);
        let needed = 2 * copying.bytes_left();
        if !resources.has_room(needed) {
            let needed_text = units::show_bytes(needed);
            let reason = format!(
                "the pass needs {needed_text} of free space above the reserve on each replica's \
                 disk"
            );
            return self.give_up(leader, needed, reason);
        }
        self.lacked = None;
        (Stage::Copying(job, copying), Step::Read(0))
    }

    fn give_up(&mut self, leader: &Leader, lacked: u64, reason: String) -> (Stage<D>, Step) {
        self.lacked = Some((lacked, leader.now));
        self.hinder(leader.now, reason);
        (Stage::Idle, Step::Idle)
    }

    fn hinder(&mut self, now: MonotonicTime, reason: String) {
        self.obstacle = Some((reason, self.waits_since().unwrap_or(now)));
    }
}

impl<D: Disk> Stage<D> {
    fn job(&self) -> Option<&Job<D>> {
        match self {
            Stage::Idle | Stage::Rolling(_) | Stage::Held(_) => None,
            Stage::Collecting(job, ..)
            | Stage::Marking(job, ..)
            | Stage::Copying(job, _)
            | Stage::Finishing(job, ..) => Some(job),
        }
    }
}
