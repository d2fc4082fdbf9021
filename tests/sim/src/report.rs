//! How a run ended, and the exit codes that tell it.

use dlog_core::LogId;
use std::fmt;

/// What kind of failure it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The code under test panicked, or gave up without a fault that explains it.
    Crash,
    /// After everything was healed, something didn't go on within its time.
    Liveness,
    /// A promise was broken.
    Correctness,
}

impl Kind {
    /// The process's exit code.
    pub const fn exit_code(self) -> u8 {
        match self {
            Kind::Crash => 10,
            Kind::Liveness => 11,
            Kind::Correctness => 12,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Crash => "crash",
            Kind::Liveness => "liveness",
            Kind::Correctness => "correctness",
        })
    }
}

/// Why a run failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The kind.
    pub kind: Kind,
    /// What was seen.
    pub what: String,
    /// The log that it is about, if it is about one.
    pub log: Option<LogId>,
}

impl Failure {
    /// The code under test gave up.
    pub fn crash(what: impl Into<String>) -> Failure {
        Failure { kind: Kind::Crash, what: what.into(), log: None }
    }

    /// Something didn't go on.
    pub fn liveness(what: impl Into<String>) -> Failure {
        Failure { kind: Kind::Liveness, what: what.into(), log: None }
    }

    /// The same, about this log.
    #[must_use]
    pub fn about(self, log: impl Into<Option<LogId>>) -> Failure {
        Failure { log: self.log.or(log.into()), ..self }
    }

    /// A promise was broken.
    pub fn correctness(what: impl Into<String>) -> Failure {
        Failure { kind: Kind::Correctness, what: what.into(), log: None }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.what)
    }
}

/// What happened in a run, for people and for tests that want to know that something happened at
/// all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Batches that were acked.
    pub acked: u64,
    /// Acks of retries that found their first append.
    pub duplicates: u64,
    /// Times at which a node lost power.
    pub power_losses: u64,
    /// Times at which all nodes lost power at once.
    pub all_power_losses: u64,
    /// Times at which a process died, for whatever reason.
    pub deaths: u64,
    /// Orderly restarts.
    pub graceful_stops: u64,
    /// Disks that were full for a while.
    pub full_disks: u64,
    /// Times at which a store wanted room that its disk didn't have.
    pub no_room: u64,
    /// Times at which replicas were told that there is no room, or less.
    pub less_room: u64,
    /// Times at which they were told that there is room again.
    pub room_again: u64,
    /// Requests refused for want of room.
    pub disk_full: u64,
    /// Ballasts given back.
    pub ballasts: u64,
    /// Windows in which a log skipped the journal, because its disk seemed saturated.
    pub written_once: u64,
    /// Times at which replicas were told that their disk is stuck.
    pub stuck: u64,
    /// Processes that ended because their disk didn't answer.
    pub hopeless: u64,
    /// Jumps of wall clocks.
    pub clock_jumps: u64,
    /// Times that links were half broken.
    pub half_broken: u64,
    /// Transfers away from a leader with a fault.
    pub fitter: u64,
    /// Steps of the planner.
    pub planned: u64,
    /// Times that a read for a lagging peer had to wait.
    pub throttled: u64,
    /// Committed batches with an earlier append time than the one before.
    pub stamps_back: u64,
    /// Elections won.
    pub elections: u64,
    /// Partitions of the network.
    pub partitions: u64,
    /// Committed frames over all logs.
    pub frames: u64,
    /// Checkpoints written.
    pub checkpoints: u64,
    /// Batches that readers were given.
    pub batches_read: u64,
    /// Reads of records that were not in their segments yet.
    pub tail_reads: u64,
    /// Reads for followers that lag.
    pub catch_up_reads: u64,
    /// Ends of logs told after a majority confirmed the leader.
    pub ends_told: u64,
    /// Records, acked before somebody asked a replica for its end, that were read there when it had
    /// told it.
    pub ends_read: u64,
    /// Conflicting suffixes cut.
    pub cuts: u64,
    /// Log starts that were moved, as clients were told.
    pub log_start_moves: u64,
    /// Logs whose first segments were dropped.
    pub drops: u64,
    /// Passes of compaction that have ended.
    pub passes: u64,
    /// Those that a later leader has continued.
    pub resumed_passes: u64,
    /// Tombstones that passes have removed.
    pub tombstones_removed: u64,
    /// Reads from the clean part of a log.
    pub clean_reads: u64,
    /// Objects that were put into the store.
    pub uploads: u64,
    /// Requests to it that failed, or changed a bit.
    pub store_faults: u64,
    /// Objects that it lost.
    pub objects_lost: u64,
    /// Objects that leaders deleted.
    pub objects_deleted: u64,
    /// Reads that went to the store, because the replica had dropped the records.
    pub tiered_reads: u64,
    /// Log starts that the limits of a tiered log asked for.
    pub expiries: u64,
    /// Logs that were reset to a snapshot.
    pub installs: u64,
    /// Readers that had to skip what is no longer kept.
    pub skips: u64,
    /// Batches that were rejected, each time, until their producer gave up.
    pub rejected: u64,
    /// Batches that a full topic refused.
    pub topic_full: u64,
    /// Refusals that also stopped later requests of their connection.
    pub runs_stopped: u64,
    /// Commands for the catalogue whose outcome was told.
    pub commands: u64,
    /// Catalogues that nodes published.
    pub published: u64,
    /// Replicas deleted with their topics.
    pub deletions: u64,
    /// States of group 0 that came with a snapshot.
    pub states_installed: u64,
    /// States of coordinators' logs that came with a snapshot.
    pub group_states_installed: u64,
    /// Those that went with their replica.
    pub group_states_forgotten: u64,
    /// Commits of offsets that were acked.
    pub offset_commits: u64,
    /// Fetches of committed offsets that were answered.
    pub offset_fetches: u64,
    /// Partitions that members of groups were given, and their commits that had to be refused.
    pub grants: u64,
    pub fenced_commits: u64,
    /// Jobs of a queue that were accepted, copied as dead letters, and settled after a lost lock.
    pub jobs_accepted: u64,
    pub dead_letters: u64,
    pub locks_lost: u64,
    /// Dead letters that were sent back, and retries that were killed in the middle of a batch.
    pub letters_sent: u64,
    pub redrives_killed: u64,
    /// Accepted jobs of an ordered queue.
    pub ordered_jobs: u64,
    /// How often a leader has locked a job that wasn't due.
    pub jobs_withheld: u64,
    /// Delayed jobs that an operator has made due.
    pub jobs_hurried: u64,
    /// Transactions that coordinators have committed.
    pub commits: u64,
    /// Those that they have aborted on request, or for a new epoch.
    pub aborts: u64,
    /// Those that have timed out.
    pub timeouts: u64,
    /// Instances of a transactional id that have ended because a newer one fenced them.
    pub fenced: u64,
    /// Cuts of the topics that a reader has taken.
    pub cuts_read: u64,
    /// Times at which a transactional id was out of epochs.
    pub new_producer_ids: u64,
    /// Lists of aborts in logs.
    pub abort_lists: u64,
    /// Aborted batches that committed readers have left out.
    pub aborted_reads: u64,
    /// Writes whose condition held, and those whose condition failed.
    pub swaps: u64,
    pub conflicts: u64,
    /// Operations on keys that were checked for linearizability.
    pub operations_judged: u64,
    /// Indexes that began again because they may have missed a deletion.
    pub indexes_restarted: u64,
    /// Entries that changed a log's members.
    pub changes: u64,
    /// Intents that a log's leader confirmed.
    pub confirmed: u64,
    /// Copies taken of directories.
    pub copies: u64,
    /// Old copies put back.
    pub restored: u64,
    /// Disks that were emptied.
    pub wiped: u64,
    /// Partitions that a recovery has kept, forced, and emptied.
    pub recovered: [u64; 3],
    /// Transactions that it has ended.
    pub recovered_transactions: u64,
    /// Power losses in the middle of it.
    pub recoveries_resumed: u64,
    /// Disks of which synced bytes were changed.
    pub decayed: u64,
    /// Faults found in segments.
    pub faults: u64,
    /// Replicas that got back all that their disks had lost.
    pub repaired: u64,
    /// Replicas that couldn't start before they had.
    pub starts_held: u64,
    /// Nodes that were lost for good.
    pub lost: u64,
    /// Starts that a node refused to believe.
    pub refused_starts: u64,
}

/// The end of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// Of all lines of the trace.
    pub hash: u64,
    /// Lines of the trace.
    pub lines: u64,
    /// Events of the schedule.
    pub events: u64,
    /// Virtual time, in nanoseconds.
    pub virtual_ns: u64,
    /// What happened.
    pub counts: Counts,
    /// Why it failed, if it did.
    pub failure: Option<Failure>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = if self.failure.is_none() { "PASSED" } else { "FAILED" };
        write!(f, "{end} seed={} events={} lines={} ", self.seed, self.events, self.lines)?;
        write!(f, "seconds={:.1} hash={:016x}", self.virtual_ns as f64 / 1e9, self.hash)?;
        let c = &self.counts;
        write!(
            f,
            " acked={} duplicates={} frames={} read={}",
            c.acked, c.duplicates, c.frames, c.batches_read
        )?;
        write!(
            f,
            " elections={} deaths={} power_losses={}",
            c.elections, c.deaths, c.power_losses
        )?;
        write!(
            f,
            " (all at once: {}) partitions={} cuts={}",
            c.all_power_losses, c.partitions, c.cuts
        )?;
        write!(
            f,
            " checkpoints={} catch_up_reads={} ends={}",
            c.checkpoints, c.catch_up_reads, c.ends_told
        )?;
        write!(f, " ends_read={}", c.ends_read)?;
        write!(
            f,
            " log_start_moves={} drops={} installs={}",
            c.log_start_moves, c.drops, c.installs
        )?;
        write!(
            f,
            " passes={} resumed={} clean_reads={}",
            c.passes, c.resumed_passes, c.clean_reads
        )?;
        write!(
            f,
            " uploads={} store_faults={} objects_lost={}",
            c.uploads, c.store_faults, c.objects_lost
        )?;
        write!(
            f,
            " objects_deleted={} tiered_reads={} expiries={}",
            c.objects_deleted, c.tiered_reads, c.expiries
        )?;
        write!(f, " skips={} rejected={}", c.skips, c.rejected)?;
        write!(f, " topic_full={} runs_stopped={}", c.topic_full, c.runs_stopped)?;
        write!(f, " commands={} catalogues={}", c.commands, c.published)?;
        write!(f, " deletions={} changes={} confirmed={}", c.deletions, c.changes, c.confirmed)?;
        write!(
            f,
            " states={} copies={} restored={} wiped={}",
            c.states_installed, c.copies, c.restored, c.wiped
        )?;
        write!(f, " offset_commits={} offset_fetches={}", c.offset_commits, c.offset_fetches)?;
        write!(f, " grants={} fenced_commits={}", c.grants, c.fenced_commits)?;
        write!(
            f,
            " accepted={} dead_letters={} locks_lost={}",
            c.jobs_accepted, c.dead_letters, c.locks_lost
        )?;
        write!(
            f,
            " group_states={} forgotten={}",
            c.group_states_installed, c.group_states_forgotten
        )?;
        write!(
            f,
            " commits={} aborts={} timeouts={} fenced={} cuts_read={}",
            c.commits, c.aborts, c.timeouts, c.fenced, c.cuts_read
        )?;
        write!(f, " faults={} repaired={} starts_held={}", c.faults, c.repaired, c.starts_held)?;
        write!(f, " decayed={} lost={} refused_starts={}", c.decayed, c.lost, c.refused_starts)?;
        write!(f, " full_disks={} no_room={} less_room={}", c.full_disks, c.no_room, c.less_room)?;
        write!(
            f,
            " room_again={} disk_full={} ballasts={}",
            c.room_again, c.disk_full, c.ballasts
        )?;
        write!(f, " stuck={} hopeless={}", c.stuck, c.hopeless)?;
        write!(f, " half_broken={}", c.half_broken)?;
        write!(f, " fitter={} planned={} throttled={}", c.fitter, c.planned, c.throttled)?;
        write!(f, " clock_jumps={} stamps_back={}", c.clock_jumps, c.stamps_back)?;
        match &self.failure {
            Some(failure) => write!(f, "\n  {failure}"),
            None => Ok(()),
        }
    }
}
