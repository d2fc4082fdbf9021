//! A dead job's letter waits until it is sent back or discarded, and is not sent once it is
//! settled. Times are in nanoseconds.

use super::jobs::Job;
use std::collections::BTreeSet;

/// A queue's dead-letter topic, and what its retries have done.
#[derive(Debug, Default)]
pub struct Letters {
    /// By offset.
    all: Vec<History>,
    /// The jobs of which a letter was written to their topic, or was discarded.
    handled: BTreeSet<Job>,
}

#[derive(Debug)]
struct History {
    /// `None` for another queue's letter.
    job: Option<Job>,
    /// When its settling was first answered.
    settled_at: Option<u64>,
}

impl Letters {
    /// The topic gets a letter.
    pub fn append(&mut self, job: Option<Job>) {
        self.all.push(History { job, settled_at: None });
    }

    /// The offset after the last letter.
    pub fn end(&self) -> u64 {
        self.all.len() as u64
    }

    /// The job that a letter's headers name.
    pub fn job(&self, letter: u64) -> Option<Job> {
        self.all[letter as usize].job
    }

    /// A retry that has asked for its claim at `claimed_at` writes a letter's job to its topic.
    ///
    /// # Errors
    /// If the letter was settled before.
    pub fn written(&mut self, letter: u64, claimed_at: u64) -> Result<(), String> {
        let History { job, settled_at } = self.all[letter as usize];
        if settled_at.is_some_and(|at| at < claimed_at) {
            return Err(format!(
                "the letter {letter} of the job {job:?} is sent after it was settled"
            ));
        }
        self.handled.extend(job);
        Ok(())
    }

    /// An operator gives a letter up.
    pub fn discarding(&mut self, letter: u64) {
        self.handled.extend(self.job(letter));
    }

    /// The settling of a letter was answered.
    pub fn settled(&mut self, letter: u64, now: u64) {
        self.all[letter as usize].settled_at.get_or_insert(now);
    }

    /// The coordinator lists the letters that may wait. The `dead` jobs were finished before it was
    /// asked.
    ///
    /// # Errors
    /// If no retry could find one of those.
    pub fn listed(&self, waiting: &[u64], dead: &[Job]) -> Result<(), String> {
        let found = BTreeSet::from_iter(waiting.iter().filter_map(|letter| self.job(*letter)));
        match dead.iter().find(|job| !found.contains(job) && !self.handled.contains(job)) {
            Some(job) => {
                Err(format!("the dead job {job:?} was not sent back, and no letter of it waits"))
            }
            None => Ok(()),
        }
    }
}
