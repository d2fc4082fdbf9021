//! Counts the dead jobs that are dropped with their topics or their letters.
//!
//! A count is written before its jobs go, so a prefix of a step may count them twice, but never
//! misses them.

use super::exchange::Span;
use super::request::Progress;
use super::stored::{Dropped, dropped_key};
use super::{Queue, Turn};
use crate::message::{Fate, Message};
use dlog_core::TopicId;
use prost::Message as _;

impl Dropped {
    /// Those of a partition whose topic is deleted.
    pub fn with_topic(progress: &Progress, now_ms: i64) -> Dropped {
        let at_ms = if progress.kept > 0 { now_ms } else { progress.dropped_ms };
        Dropped { count: progress.dropped + progress.kept, at_ms }
    }

    pub fn plus(self, other: Dropped) -> Dropped {
        Dropped { count: self.count + other.count, at_ms: self.at_ms.max(other.at_ms) }
    }
}

impl Queue {
    /// Counts and logs dead jobs that have lost their letters.
    pub(super) fn drop_jobs(&mut self, turn: &mut Turn<'_>, span: Span, why: &'static str) {
        self.add_dropped(turn, Dropped { count: span.end - span.first, at_ms: turn.now.wall_ms() });
        let fate = Fate::Dropped { why };
        turn.messages.push(Message::GivenUp { queue: self.name.clone(), span, fate });
    }

    /// Deletes all state in deleted topics, but for the number of their dead jobs.
    pub(crate) fn drop_deleted_topics(
        &mut self,
        turn: &mut Turn<'_>,
        is_deleted: impl Fn(TopicId) -> bool,
    ) {
        let ledgers = self.ledgers.iter().filter(|((topic, _), _)| is_deleted(*topic));
        let each = ledgers.map(|(_, it)| {
            Dropped::with_topic(&it.progress(turn.now.monotonic), turn.now.wall_ms())
        });
        let dropped = each.fold(Dropped::default(), Dropped::plus);
        if dropped.count > 0 {
            self.add_dropped(turn, dropped);
        }
        self.drop_topics(turn, &is_deleted);
        self.expire_letter_topics(turn, is_deleted);
    }

    fn add_dropped(&mut self, turn: &mut Turn<'_>, dropped: Dropped) {
        self.dropped = self.dropped.plus(dropped);
        turn.changes.push((dropped_key(&self.name), Some(self.dropped.encode_to_vec())));
    }
}
