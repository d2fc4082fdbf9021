//! Checks each record against the topic's batch size limit before sending it. The error can then
//! name the line, and the lines before it are not rejected with it.

use dlog_client::{Admin, Client, Codec, Error, ErrorCode, Record, Stage};
use dlog_core::BatchBuilder;
use dlog_core::error::ErrorDetail;
use dlog_format::cli::similar;
use dlog_format::units;
use std::collections::VecDeque;

/// The topic's `max.batch.bytes`, if it is known.
pub struct Limit {
    admin: Admin,
    topic: String,
    /// With compression or encryption, the size isn't known before the batch is made.
    is_encoded: bool,
    bytes: Option<usize>,
}

impl Limit {
    /// Asks the cluster for the limit. If that fails, only the node enforces it.
    pub async fn find(client: &Client, topic: &str, is_encoded: bool) -> Limit {
        let mut limit =
            Limit { admin: client.admin(), topic: topic.to_owned(), is_encoded, bytes: None };
        limit.ask().await;
        limit
    }

    async fn ask(&mut self) {
        if self.is_encoded {
            return;
        }
        let answer = self.admin.metadata(&[self.topic.as_str()], false).await.ok();
        let topic = answer.and_then(|answer| answer.topics.into_iter().next());
        self.bytes = topic.map(|topic| topic.max_batch_bytes as usize).filter(|bytes| *bytes > 0);
    }

    /// Adds the name of the topic that may have been meant to an `unknown_topic`.
    pub async fn explain(&self, error: Error) -> Error {
        similar::explain::<()>(&self.admin, &self.topic, Err(error.clone()))
            .await
            .err()
            .unwrap_or(error)
    }

    /// How many of the first records a batch can hold, one by one. For the next, there is a
    /// `batch_too_large` with its size, the limit and what can be done.
    pub async fn count_fitting(
        &mut self,
        records: &VecDeque<(Option<u32>, Record)>,
    ) -> (usize, Option<Error>) {
        if self.first_refused(records).is_some() {
            // It may have been raised since.
            self.ask().await;
            if let Some((place, error)) = self.first_refused(records) {
                return (place, Some(error));
            }
        }
        (records.len(), None)
    }

    fn first_refused(&self, records: &VecDeque<(Option<u32>, Record)>) -> Option<(usize, Error)> {
        let mut numbered = records.iter().enumerate();
        numbered.find_map(|(place, (_, record))| Some((place, self.refuse(record)?)))
    }

    fn refuse(&self, record: &Record) -> Option<Error> {
        let limit = self.bytes?;
        // Nearly every record: nothing needs to be counted exactly.
        if rough_bytes(record) <= limit / 2 {
            return None;
        }
        let bytes = BatchBuilder::new(Codec::None).estimated_bytes_with(record);
        (bytes > limit).then(|| too_large(&self.topic, bytes, limit))
    }
}

/// An estimate of a record's size. The rest of a batch takes less than half of the smallest limit.
fn rough_bytes(record: &Record) -> usize {
    let bytes = |field: &Option<bytes::Bytes>| field.as_ref().map_or(0, bytes::Bytes::len);
    let headers: usize =
        record.headers.iter().map(|header| header.key.len() + bytes(&header.value) + 16).sum();
    bytes(&record.key) + bytes(&record.value) + headers
}

fn too_large(topic: &str, bytes: usize, limit: usize) -> Error {
    let shown = [bytes, limit].map(|bytes| units::show_bytes(bytes as u64));
    // Two different sizes may look the same when they are rounded.
    let [size, limit] = if shown[0] == shown[1] {
        [bytes, limit].map(|bytes| format!("{bytes} bytes"))
    } else {
        shown
    };
    let text = format!(
        "its record is {size}, but topic {topic} accepts batches of at most {limit} \
         (max.batch.bytes); raise the limit with `dlog topic alter`, or use --compression"
    );
    ErrorDetail::rejected(ErrorCode::BatchTooLarge, Stage::Client, text).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_has_both_sizes_and_the_way_out() {
        let error = too_large("t", 1_500_070, 1 << 20).to_string();
        for part in
            ["1.4 MiB", "1.0 MiB", "max.batch.bytes", "topic t", "--compression", "not applied"]
        {
            assert!(error.contains(part), "{part}: {error}");
        }
        let error = too_large("t", (1 << 20) + 71, 1 << 20).to_string();
        assert!(
            error.contains("is 1048647 bytes") && error.contains("at most 1048576 bytes"),
            "{error}"
        );
    }
}
