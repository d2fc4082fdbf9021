//! [`Listing`]: merges the pages of a table's partitions.

use super::{Entry, Table, invalid, selector, wait_ms};
use crate::admin::leader::Target;
use crate::connection::Connection;
use crate::{Error, ReadLevel};
use bytes::Bytes;
use dlog_core::PartitionIndex;
use dlog_core::limits::MIB;
use dlog_core::table::check_prefix;
use dlog_protocol::{services, v1};
use std::collections::BTreeMap;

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

/// A table's entries in the byte order of their keys. It is no snapshot: each entry was current when its
/// page was read.
#[derive(Debug)]
pub struct Listing {
    table: Table,
    options: ListOptions,
    /// The partitions whose next page must be read first, each with its `after`.
    due: Vec<(u32, Bytes)>,
    /// By key. The last entry of a page has the `after` of the next one.
    entries: BTreeMap<Bytes, (Entry, Option<Bytes>)>,
    misplaced: u64,
}

impl Table {
    /// Lists entries. Nothing is read before the first call of [`Listing::next`].
    pub fn list(&self, options: ListOptions) -> Listing {
        let due = (0..self.partitions()).map(|partition| (partition, options.after.clone())).collect();
        Listing { table: self.clone(), options, due, entries: BTreeMap::new(), misplaced: 0 }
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
    /// The next entry; `None` after the last. It is safe to cancel, and to call again after an error.
    ///
    /// # Errors
    /// As [`Table::get`]; `invalid_argument` for the prefix.
    pub async fn next(&mut self) -> Result<Option<Entry>, Error> {
        if self.options.limit == Some(0) {
            return Ok(None);
        }
        while let Some((partition, after)) = self.due.last().cloned() {
            let mut page = self.table.page(partition, &self.options, after).await?;
            self.due.pop();
            self.misplaced += u64::from(page.misplaced);
            for entry in page.entries.into_iter().rev() {
                self.entries.insert(entry.key.clone(), (Entry::new(partition, entry), page.next.take()));
            }
            self.due.extend(page.next.map(|after| (partition, after)));
        }
        let Some((_, (entry, next))) = self.entries.pop_first() else { return Ok(None) };
        self.due.extend(next.map(|after| (entry.partition, after)));
        self.options.limit = self.options.limit.map(|limit| limit - 1);
        Ok(Some(entry))
    }

    /// How many keys were left out so far, because they were written to the wrong partition before the
    /// topic became a table.
    pub fn misplaced(&self) -> u64 {
        self.misplaced
    }
}
