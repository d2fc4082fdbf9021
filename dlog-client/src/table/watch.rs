//! [`Watch`]: a table's entries, and then its changes. Each partition has a task, a [`Follower`].

mod follower;

use super::{Entry, Table, invalid};
use crate::bookmark::Bookmark;
use crate::{Error, OffsetsQuery, ReadLevel};
use bytes::Bytes;
use dlog_core::table::{Coverage, check_prefix};
use dlog_core::{ErrorCode, Offset, PartitionIndex};
use follower::{Follower, Update};
use std::collections::BTreeSet;
use std::fmt;
use std::pin::Pin;
use std::str::FromStr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_stream::Stream;

/// How many updates wait for the caller.
const UPDATES_AHEAD: usize = 16;

/// Where a watch goes on. Its text is for storing it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor(Bookmark);

/// Where a watch begins. The texts are `snapshot`, `latest`, and that of a cursor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchFrom {
    /// With the present entries.
    #[default]
    Snapshot,
    /// With the next change.
    Latest,
    /// Where an earlier watch with the same prefix was.
    Cursor(Cursor),
}

/// What a watcher must do to keep a copy of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// Set the key. A slow watcher may miss versions, but never the newest.
    Put(Entry),
    /// Remove the key, if the copy has it.
    Delete(Entry),
    /// The copy is complete.
    Synced,
    /// Remove all keys of this partition, since deletes may have been missed, or a forced recovery
    /// has lost changes. Its entries follow, and then [`Event::Synced`].
    Reset(u32),
}

/// The events of a table, in order for each key. It waits out failures of nodes. Dropping it ends
/// it.
#[derive(Debug)]
pub struct Watch {
    updates: mpsc::Receiver<(u32, Result<Update, Error>)>,
    position: Bookmark,
    unsynced: BTreeSet<u32>,
    failure: Option<Error>,
    /// With its partition. Its turn stays until the next call, as the caller holds its event.
    current: (u32, Update),
    _followers: JoinSet<()>,
}

impl Table {
    /// Watches the keys with a prefix, which may be empty.
    ///
    /// # Errors
    /// As [`Table::get`]; `invalid_argument` for the prefix or the cursor; `unknown_topic` for a
    /// cursor of another table.
    pub async fn watch(&self, prefix: impl Into<Bytes>, from: WatchFrom) -> Result<Watch, Error> {
        self.watch_in_turns(prefix, from, None).await
    }

    /// As [`Table::watch`], for dlog's own gateway. Each page or large response takes a permit of
    /// `turns`. The permit is free again when the caller has taken all its events, and asks for
    /// more.
    #[doc(hidden)]
    pub async fn watch_in_turns(
        &self,
        prefix: impl Into<Bytes>,
        from: WatchFrom,
        turns: Option<Arc<Semaphore>>,
    ) -> Result<Watch, Error> {
        let prefix = prefix.into();
        let table = self.clone().with_read(ReadLevel::Linearizable);
        check_prefix(&prefix).map_err(invalid)?;
        // Offsets need less permission than keys.
        self.clone().with_read(ReadLevel::Committed).get("?").await?;
        let starts = self.starts(&from).await?;
        let (sender, updates) = mpsc::channel(UPDATES_AHEAD);
        let mut followers = JoinSet::new();
        for (partition, start) in (0..).zip(starts) {
            followers.spawn(
                Follower {
                    table: table.clone(),
                    partition,
                    prefix: prefix.clone(),
                    updates: sender.clone(),
                    turns: turns.clone(),
                }
                .run(start),
            );
        }
        followers.spawn(follower::keep_layout(table, sender));
        let position =
            Bookmark { is_of_all: true, topic: Some(self.topic.id), ..Bookmark::default() };
        Ok(Watch {
            updates,
            position,
            unsynced: (0..self.partitions()).collect(),
            failure: None,
            current: Default::default(),
            _followers: followers,
        })
    }

    /// What the watcher has of each partition; `None` for nothing.
    async fn starts(&self, from: &WatchFrom) -> Result<Vec<Option<Coverage>>, Error> {
        let name = &self.topic.name;
        let partitions = Vec::from_iter((0..self.partitions()).map(PartitionIndex));
        let cursor = match from {
            WatchFrom::Snapshot => return Ok(vec![None; partitions.len()]),
            WatchFrom::Latest => None,
            WatchFrom::Cursor(Cursor(cursor)) => Some(cursor),
        };
        if cursor.is_some_and(|cursor| cursor.topic.is_some_and(|id| id != self.topic.id)) {
            let text = format!(
                "the cursor is of another table, or of an earlier {name}; watch from a snapshot"
            );
            return Err(Error::rejected(ErrorCode::UnknownTopic, text));
        }
        let ends = self.client.leader_offsets(
            &self.topic,
            &partitions,
            OffsetsQuery::default(),
            self.client.deadline(),
        );
        let starts = ends.await?.into_iter().map(|marks| {
            let next = cursor
                .map_or(Some(&marks.high_watermark), |cursor| cursor.offsets.get(&marks.partition));
            let next = next.filter(|next| **next <= marks.uncommitted_end);
            let next = next.ok_or_else(|| {
                invalid(format!("the cursor has no valid offset for {name}/{}", marks.partition))
            })?;
            Ok(Some(Coverage {
                indexed_to: Offset(*next),
                complete_at: Offset(marks.high_watermark),
                ..Coverage::default()
            }))
        });
        starts.collect()
    }
}

impl Watch {
    /// Waits for the next event. Safe to cancel.
    ///
    /// # Errors
    /// If the table is deleted, its partitioner or partitions change, another cluster has taken all
    /// addresses, or the login has lost its right. All later calls fail too.
    pub async fn next(&mut self) -> Result<Event, Error> {
        std::future::poll_fn(|context| self.poll_event(context)).await
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Result<Event, Error>> {
        loop {
            let partition = self.current.0;
            let Some((event, next)) = self.current.1.steps.pop_front() else {
                self.current.1.turn = None;
                self.failure.clone().map_or(Ok(()), Err)?;
                let ended =
                    || Error::rejected(ErrorCode::Unavailable, "the watch's runtime has ended");
                let (partition, update) =
                    ready!(self.updates.poll_recv(context)).unwrap_or_else(|| (0, Err(ended())));
                let update = update.inspect_err(|error| self.failure = Some(error.clone()))?;
                self.current = (partition, update);
                continue;
            };
            self.position.offsets.insert(partition, next.0);
            match event {
                Some(Event::Synced)
                    if !self.unsynced.remove(&partition) || !self.unsynced.is_empty() => {}
                Some(event) => {
                    self.unsynced.extend((event == Event::Reset(partition)).then_some(partition));
                    return Poll::Ready(Ok(event));
                }
                None => {}
            }
        }
    }

    /// The place after the events so far. `None` before [`Event::Synced`], and from a reset to the
    /// next.
    pub fn cursor(&self) -> Option<Cursor> {
        self.unsynced.is_empty().then(|| Cursor(self.position.clone()))
    }
}

/// The events of [`Watch::next`]. The stream ends only after an error.
impl Stream for Watch {
    type Item = Result<Event, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.failure.is_some() { Poll::Ready(None) } else { self.poll_event(context).map(Some) }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for WatchFrom {
    type Err = String;

    fn from_str(text: &str) -> Result<WatchFrom, String> {
        match (text, Bookmark::parse(text)) {
            ("snapshot", _) => Ok(WatchFrom::Snapshot),
            ("latest", _) => Ok(WatchFrom::Latest),
            (_, Some(cursor)) => Ok(WatchFrom::Cursor(Cursor(cursor))),
            _ => Err(format!("{text:?} is not snapshot, latest, or the cursor of an event")),
        }
    }
}
