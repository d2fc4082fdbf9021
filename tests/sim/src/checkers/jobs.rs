//! A job has one valid lock at a time, never comes after its accept, and ends accepted or copied.
//! In an ordered queue, it never comes beside or after a later job of its partition.
//! A delayed job is never delivered early, unless it was hurried; then it never waits again.
//! Times are in nanoseconds.

use std::collections::BTreeMap;

/// A partition's number and an offset.
pub type Job = (u32, u64);

/// What the workers of a queue were told.
#[derive(Debug, Default)]
pub struct Jobs {
    seen: BTreeMap<Job, History>,
    /// By partition, the start that the coordinator has last reported.
    starts: BTreeMap<u32, u64>,
    /// The times that producers have set.
    pub due: BTreeMap<Job, Option<u64>>,
    /// Whether the queue is ordered.
    pub is_ordered: bool,
}

#[derive(Debug, Default)]
struct History {
    /// By holder: until when it may rely on its lock.
    locks: BTreeMap<u64, u64>,
    /// When a lock was first answered.
    locked_at: Option<u64>,
    /// When an accept was first answered.
    accepted_at: Option<u64>,
    has_sent_accept: bool,
    has_sent_hurry: bool,
    /// When a hurry of it was first confirmed.
    hurried_at: Option<u64>,
    /// Whether the dead-letter topic has a copy.
    is_copied: bool,
}

impl Jobs {
    /// A holder has got or renewed a lock, which lasts at least for `lock` from when it `asked`.
    ///
    /// # Errors
    /// If another holder's lock is valid too, the job was accepted before the request, or it is out
    /// of order.
    pub fn locked(
        &mut self,
        job: Job,
        holder: u64,
        asked: u64,
        lock: u64,
        now: u64,
    ) -> Result<(), String> {
        let history = self.seen.entry(job).or_default();
        if history.accepted_at.is_some_and(|at| at < asked) {
            return Err(format!("the job {job:?} is locked for {holder} after its accept"));
        }
        history.locked_at.get_or_insert(now);
        history.locks.insert(holder, asked + lock);
        history.locks.retain(|_, until| *until > now);
        if history.locks.len() > 1 {
            return Err(format!("the job {job:?} has two valid locks: {:?}", history.locks));
        }
        if self.is_ordered { self.check_order(job, asked, now) } else { Ok(()) }
    }

    fn check_order(&self, job: Job, asked: u64, now: u64) -> Result<(), String> {
        let is_locked = |history: &History| history.locks.values().any(|until| *until > now);
        for (other, history) in
            self.seen.range((job.0, 0)..(job.0 + 1, 0)).filter(|(other, _)| **other != job)
        {
            if *other > job && history.locked_at.is_some_and(|at| at < asked) {
                return Err(format!("the job {job:?} is locked after the later job {other:?}"));
            }
            if is_locked(history) && is_locked(&self.seen[&job]) {
                return Err(format!(
                    "the jobs {job:?} and {other:?} of an ordered queue are locked together"
                ));
            }
        }
        Ok(())
    }

    /// A leader gives a locked job to its worker.
    ///
    /// # Errors
    /// If its time has not come.
    pub fn delivered(&self, job: Job, now: u64) -> Result<(), String> {
        let may_be_early = self.seen.get(&job).is_some_and(|history| history.has_sent_hurry);
        match self.due.get(&job) {
            Some(Some(due)) if now < *due && !may_be_early => {
                Err(format!("the job {job:?} is delivered {} ns early", due - now))
            }
            _ => Ok(()),
        }
    }

    /// A leader keeps a locked job from its worker, which has `asked` then.
    ///
    /// # Errors
    /// If the job was hurried before.
    pub fn withheld(&self, job: Job, asked: u64) -> Result<(), String> {
        if self.seen.get(&job).and_then(|history| history.hurried_at).is_some_and(|at| at < asked) {
            return Err(format!("the job {job:?} waits for its time after it was hurried"));
        }
        Ok(())
    }

    /// An operator asks to run a job now.
    pub fn hurrying(&mut self, job: Job) {
        self.seen.entry(job).or_default().has_sent_hurry = true;
    }

    /// The coordinator has made it due.
    pub fn hurried(&mut self, job: Job, now: u64) {
        self.seen.entry(job).or_default().hurried_at.get_or_insert(now);
    }

    /// A holder sends a verdict that ends its lock.
    pub fn settling(&mut self, job: Job, holder: u64, accepts: bool) {
        let history = self.seen.entry(job).or_default();
        history.locks.remove(&holder);
        history.has_sent_accept |= accepts;
    }

    /// An accept was answered.
    pub fn accepted(&mut self, job: Job, now: u64) {
        self.seen.entry(job).or_default().accepted_at.get_or_insert(now);
    }

    /// The dead-letter topic has a copy.
    pub fn copied(&mut self, job: Job) {
        self.seen.entry(job).or_default().is_copied = true;
    }

    /// The coordinator says that a partition's jobs below `start` are finished.
    ///
    /// # Errors
    /// If one of them was neither accepted nor copied.
    pub fn finished(&mut self, partition: u32, start: u64) -> Result<(), String> {
        self.starts.insert(partition, start);
        let is_lost = |job: &Job| {
            !self.seen.get(job).is_some_and(|history| history.has_sent_accept || history.is_copied)
        };
        match (0..start).map(|offset| (partition, offset)).find(is_lost) {
            Some(job) => Err(format!("the job {job:?} is finished without an accept or a copy")),
            None => Ok(()),
        }
    }

    /// The jobs that are known to be finished, and that no worker has accepted.
    pub fn dead(&self) -> Vec<Job> {
        let finished = self
            .starts
            .iter()
            .flat_map(|(partition, start)| self.seen.range((*partition, 0)..(*partition, *start)));
        finished.filter(|(_, history)| !history.has_sent_accept).map(|(job, _)| *job).collect()
    }
}
