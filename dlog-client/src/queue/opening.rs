//! Verifies and decrypts jobs. Those that fail are released.

use super::{Queue, TakenJob, Verdict, as_reason, invalid};
use crate::encryption::{Decryption, Opener, Unverified};
use crate::{ConsumedRecord, Error};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

#[derive(Debug)]
pub(super) struct Openers {
    decryption: Decryption,
    by_topic: Mutex<BTreeMap<String, Opener>>,
}

impl Openers {
    pub(super) fn new(decryption: Decryption) -> Result<Openers, Error> {
        decryption.check()?;
        if decryption.has_filter() {
            return Err(invalid(
                "a queue's workers must get all jobs, so their decryption has no filter",
            ));
        }
        Ok(Openers { decryption, by_topic: Mutex::default() })
    }

    /// `None` if the job fails, and the decryption's own function has reported that.
    fn open(&self, job: &TakenJob) -> Result<Option<TakenJob>, Unverified> {
        let mut by_topic = self.by_topic.lock().unwrap_or_else(PoisonError::into_inner);
        let new = || Opener::new(self.decryption.clone(), &job.topic).unordered();
        let found = ConsumedRecord {
            partition: job.partition,
            offset: job.offset,
            record: job.record.clone(),
        };
        let opened = by_topic.entry(job.topic.clone()).or_insert_with(new).open(found)?;
        Ok(opened.map(|opened| TakenJob { record: opened.record, ..job.clone() }))
    }
}

impl Queue {
    /// The jobs that a caller may get.
    pub(super) async fn open(&self, jobs: Vec<TakenJob>) -> Result<Vec<TakenJob>, Error> {
        let Some(openers) = &self.openers else { return Ok(jobs) };
        let mut opened = Vec::new();
        let mut failed = Vec::new();
        let mut errors = Vec::new();
        for job in jobs {
            match openers.open(&job) {
                Ok(Some(job)) => opened.push(job),
                Ok(None) => failed.push((
                    job.receipt,
                    Verdict::Fail("its record could not be verified".to_owned()),
                )),
                Err(unverified) => {
                    failed.push((job.receipt, Verdict::Fail(as_reason(&unverified.to_string()))));
                    errors.push(unverified);
                }
            }
        }
        if !failed.is_empty() {
            // If this fails, their locks run out.
            drop(self.settle(failed).await);
        }
        if let Some(unverified) = errors.first()
            && opened.is_empty()
        {
            return Err(unverified.clone().into());
        }
        errors.iter().for_each(|unverified| tracing::warn!(%unverified, "a job was released"));
        Ok(opened)
    }
}
