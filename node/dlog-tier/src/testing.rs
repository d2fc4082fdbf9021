//! What this crate's tests share.

use crate::{Object, ObjectName, Origin};
use bytes::Bytes;
use dlog_core::tier::Point;
use dlog_core::write::LogPoint;
use dlog_core::{
    BatchBuilder, ClusterId, Codec, Frame, FrameKind, LogId, LogIndex, Offset, Record, Term,
    TimestampMs, TopicId, batch,
};

pub const TERM: Term = Term(1);

pub fn origin() -> Origin {
    let topic_name = "flights".to_owned();
    Origin {
        cluster: ClusterId([9; 16]),
        log: LogId(5),
        topic: TopicId(2),
        topic_name,
        partition: 1,
        partitions: 3,
    }
}

/// A point of a log with ten records in each frame.
pub fn point(index: u64) -> Point {
    Point { index: LogIndex(index), next_offset: Offset(10 * index), crc: index as u32 }
}

/// An object between two such points.
pub fn object(before: u64, last: u64) -> Object {
    let (greatest_time, arrival, nonce, modified) = Default::default();
    let name =
        ObjectName { last: point(last), before: point(before), greatest_time, arrival, nonce };
    Object { name, bytes: 1, modified }
}

/// Makes frames that follow each other.
#[derive(Default)]
pub struct Frames(LogPoint);

impl Frames {
    pub fn record(&mut self, time: i64, value_bytes: usize) -> Frame {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(&Record::new(TimestampMs(time), vec![7; value_bytes])).expect("fits");
        let batch =
            batch::stamp(&builder.build().expect("a batch"), self.0.next_offset, TERM, None);
        self.next(FrameKind::Records, 1, batch)
    }

    pub fn no_op(&mut self) -> Frame {
        self.next(FrameKind::NoOp, 0, Bytes::new())
    }

    pub fn next(&mut self, kind: FrameKind, records: u32, payload: Bytes) -> Frame {
        let LogPoint { index, next_offset, crc, .. } = self.0;
        let frame =
            Frame::new(origin().log, kind, TERM, index.next(), next_offset, records, crc, payload);
        self.0 = frame.point();
        frame
    }
}
