//! [`Place`]: where a record of the schemas' topic was written.
//!
//! A copy of the topic may lack its last records, whose ids live on in other topics. A record that is not at
//! its own place shows such a copy, and one before a gap shows a recovery.

use dlog_client::{ClusterId, ConsumedRecord, Header, Offset};
use dlog_core::TopicId;

const HEADER: &str = "dlog.registry";

#[derive(Clone, Copy)]
pub struct Place {
    pub cluster: Option<ClusterId>,
    pub topic: Option<TopicId>,
    pub offset: Offset,
}

/// The newest record of the topic.
pub struct Newest {
    offset: Offset,
    /// Versions before 0.7 wrote none.
    place: Option<Header>,
}

impl Place {
    pub fn header(self) -> Header {
        let cluster = self.cluster.map(|id| id.to_string()).unwrap_or_default();
        let text = format!("{cluster}/{}/{}", self.topic.map_or(0, |id| id.0), self.offset.0);
        Header { key: HEADER.to_owned(), value: Some(text.into()) }
    }
}

impl Newest {
    pub fn of(ConsumedRecord { offset, record, .. }: &ConsumedRecord) -> Newest {
        Newest { offset: *offset, place: record.headers.iter().find(|header| header.key == HEADER).cloned() }
    }

    /// Whether it was written directly before this place, so that no later record can be lost.
    pub fn is_just_before(&self, next: Place) -> bool {
        self.offset.plus(1) == next.offset && self.place == Some(Place { offset: self.offset, ..next }.header())
    }
}
