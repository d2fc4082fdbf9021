//! [`Listing`]: merges the pages of a table's partitions.

use super::{Entry, Table, invalid, selector, wait_ms};
use crate::admin::leader::Target;
use crate::connection::Connection;
use crate::{Error, ReadLevel};
use bytes::Bytes;
use dlog_core::limits::MIB;
use dlog_core::table::check_prefix;
use dlog_core::{ErrorCode, PartitionIndex};
use dlog_protocol::{services, v1};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::task::JoinSet;
use tokio_stream::Stream;

/// The bytes of one page of every partition. Each has at least one entry.
const PAGES_BYTES: u32 = 4 * MIB as u32;

/// What [`Table::list`] returns. The default is all keys, without their values.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ListOptions {
    /// Only keys that begin with these bytes, of which there may be 1,024.
    pub prefix: Bytes,
    /// Only keys above this one.
    pub after: Bytes,
    /// The most entries.
    pub limit: Option<u64>,
    /// Whether entries have their values and headers.
    pub values: bool,
}

/// A table's entries in the byte order of their keys. It is no snapshot: each entry was current
/// when its page was read.
#[derive(Debug)]
pub struct Listing {
    table: Table,
    options: ListOptions,
    /// The partitions whose next page must be read first, each with its `after`.
    due: Vec<(u32, Bytes)>,
    /// The pages that have entries left, by the next key of each.
    pages: BTreeMap<Bytes, Page>,
    misplaced: u64,
    /// The call for the last page of `due`, once it is made.
    reading: JoinSet<Result<v1::ListKeysResponse, Error>>,
    has_stream_failed: bool,
}

/// What is left of a partition's page.
#[derive(Debug)]
struct Page {
    partition: u32,
    entries: std::vec::IntoIter<v1::KeyEntry>,
    /// The `after` of the next page.
    next: Option<Bytes>,
}

impl Table {
    /// Lists entries. Nothing is read before the first call of [`Listing::next`].
    pub fn list(&self, options: ListOptions) -> Listing {
        let due =
            (0..self.partitions()).map(|partition| (partition, options.after.clone())).collect();
        let (pages, misplaced, reading, has_stream_failed) = Default::default();
        Listing { table: self.clone(), options, due, pages, misplaced, reading, has_stream_failed }
    }

    pub(super) async fn page(
        &self,
        partition: u32,
        options: &ListOptions,
        after: Bytes,
    ) -> Result<v1::ListKeysResponse, Error> {
        check_prefix(&options.prefix).map_err(invalid)?;
        let client = &self.client;
        let call = |connection: Connection, within, _| {
            let request = v1::ListKeysRequest {
                topic: selector(&self.topic),
                partition,
                prefix: options.prefix.clone(),
                after: after.clone(),
                limit: options.limit.and_then(|limit| limit.try_into().ok()).unwrap_or_default(),
                max_bytes: PAGES_BYTES / self.partitions(),
                values: options.values,
                committed: self.read == ReadLevel::Committed,
                timeout_ms: wait_ms(within),
            };
            let request = client.timed_request(request, within);
            async move { services::kv_client(connection.channel).list(request).await }
        };
        let target = (PartitionIndex(partition), Target::Any);
        client
            .ask_partition(&self.topic, target, "listing the keys of", client.deadline(), call)
            .await
            .map_err(Error::of_read)
    }
}

impl Listing {
    /// The next entry; `None` after the last. It is safe to cancel, and to call again after an
    /// error.
    ///
    /// # Errors
    /// As [`Table::get`]; `invalid_argument` for the prefix.
    pub async fn next(&mut self) -> Result<Option<Entry>, Error> {
        std::future::poll_fn(|context| self.poll_entry(context)).await
    }

    fn poll_entry(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Entry>, Error>> {
        if self.options.limit == Some(0) {
            return Poll::Ready(Ok(None));
        }
        while let Some((partition, after)) = self.due.last().cloned() {
            if self.reading.is_empty() {
                let table = self.table.clone();
                let options = self.options.clone();
                self.reading.spawn(async move { table.page(partition, &options, after).await });
            }
            let page = ready!(self.reading.poll_join_next(context)).and_then(Result::ok);
            let page = page.ok_or_else(|| {
                Error::rejected(ErrorCode::Unavailable, "the runtime has ended")
            })??;
            self.due.pop();
            self.misplaced += u64::from(page.misplaced);
            self.keep(Page { partition, entries: page.entries.into_iter(), next: page.next });
        }
        let Some((_, mut page)) = self.pages.pop_first() else { return Poll::Ready(Ok(None)) };
        let entry = Entry::new(page.partition, page.entries.next().expect("it has a next key"));
        self.keep(page);
        self.options.limit = self.options.limit.map(|limit| limit - 1);
        Poll::Ready(Ok(Some(entry)))
    }

    /// Keeps a page for its next key, or makes the next page due.
    fn keep(&mut self, page: Page) {
        match page.entries.as_slice().first() {
            Some(first) => _ = self.pages.insert(first.key.clone(), page),
            None => self.due.extend(page.next.map(|after| (page.partition, after))),
        }
    }

    /// How many keys were left out so far, because they were written to the wrong partition before
    /// the topic became a table.
    pub fn misplaced(&self) -> u64 {
        self.misplaced
    }
}

/// The entries of [`Listing::next`]. The stream ends after an error.
impl Stream for Listing {
    type Item = Result<Entry, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.has_stream_failed {
            return Poll::Ready(None);
        }
        let next = ready!(self.poll_entry(context));
        self.has_stream_failed = next.is_err();
        Poll::Ready(next.transpose())
    }
}
