//! What a client's readers get of transactions, and the wait for open ones.

use crate::admin::{Admin, topic_name};
use crate::client::Client;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::metadata::{NodeInfo, Topic};
use crate::offsets::{Marks, OffsetsQuery};
use dlog_core::{ErrorCode, PartitionIndex};
use dlog_protocol::Isolation;
use dlog_protocol::v1::PartitionOffsets;
use std::collections::BTreeMap;
use std::time::Duration;

/// The first and the longest pause between two requests for the last stable offsets.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// The most partitions that a message names.
const NAMED_MAX: usize = 5;

impl Client {
    /// This client with another isolation for its consumers, and for the offsets and batches that
    /// its [`Admin`] reads. The default is [`Isolation::Committed`]. Clones that were made before
    /// keep theirs.
    #[must_use]
    pub fn with_isolation(mut self, isolation: Isolation) -> Client {
        self.isolation = isolation;
        self
    }

    /// Which records of transactions this client reads.
    pub fn isolation(&self) -> Isolation {
        self.isolation
    }
}

/// The partitions in which open transactions keep a read from its end. This is for dlog's own
/// commands, and isn't part of the stable interface.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct HeldBack {
    /// The offset that each partition's last stable offset must reach.
    ends: BTreeMap<PartitionIndex, u64>,
}

impl HeldBack {
    /// How long a read waits unless it is linearizable. Most transactions are shorter.
    pub const WAIT: Duration = Duration::from_secs(1);

    /// Adds a partition if it holds back records that exist now. `until` is the read's own end.
    pub fn note(&mut self, marks: &PartitionOffsets, until: Option<u64>) {
        let end = until.map_or(marks.uncommitted_end, |until| until.min(marks.uncommitted_end));
        if marks.high_watermark < end {
            self.ends.insert(PartitionIndex(marks.partition), end);
        }
    }

    /// Whether no partition is held back.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Waits until no partition is held back, but at most for `wait`.
    ///
    /// # Errors
    /// As [`Admin::offsets`].
    pub async fn wait(&mut self, admin: &Admin, topic: &str, wait: Duration) -> Result<(), Error> {
        let client = &admin.client;
        let topic = client.topic(&topic_name(topic)?, false, client.deadline()).await?;
        self.wait_at(client, &topic, None, wait).await
    }

    /// As [`HeldBack::wait`]. With `replica`, it asks that instead of the leaders.
    pub(crate) async fn wait_at(
        &mut self,
        client: &Client,
        topic: &Topic,
        replica: Option<(&NodeInfo, Marks)>,
        wait: Duration,
    ) -> Result<(), Error> {
        let waiting = Deadline::after(wait);
        let mut pause = PAUSE_MIN;
        while !self.is_empty() && !waiting.has_passed() {
            waiting.sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
            let partitions = Vec::from_iter(self.ends.keys().copied());
            let query = OffsetsQuery::default();
            let deadline = client.deadline();
            let all = match replica {
                Some((node, marks)) => {
                    client.replica_offsets(node, marks, topic, &partitions, query, deadline).await?
                }
                None => client.leader_offsets(topic, &partitions, query, deadline).await?,
            };
            for marks in all {
                let partition = PartitionIndex(marks.partition);
                if self.ends.get(&partition).is_some_and(|end| marks.high_watermark >= *end) {
                    self.ends.remove(&partition);
                }
            }
        }
        Ok(())
    }

    /// The warning of a read that ends early.
    pub fn warning(&self, topic: &str) -> String {
        let mut names = Vec::from_iter(
            self.ends.keys().take(NAMED_MAX).map(|number| format!("{topic}/{number}")),
        );
        if self.ends.len() > NAMED_MAX {
            names.push(format!("and {} more partitions", self.ends.len() - NAMED_MAX));
        }
        format!(
            "an open transaction holds back the last records of {}; see `dlog transaction list`",
            names.join(", ")
        )
    }

    /// The error of a linearizable read that can't reach its end.
    pub fn error(&self, topic: &str) -> Error {
        Error::rejected(ErrorCode::NotYetAvailable, self.warning(topic))
    }
}
