//! Streams of records: all that there are as NDJSON, or all that come as Server-Sent Events. A
//! stream is one page after the other, and keeps only its positions in between.

use super::answer::{Answer, Answered, EVENTS, LINES, Sink};
use super::cursor::Wish;
use super::header;
use super::page::{Page, Ranges, left};
use super::problem::Problem;
use super::routes::Call;
use super::span::{POSITIONS_MAX, Span, positions, token};
use crate::records::range::From;
use bytes::Bytes;
use dlog_client::OffsetsQuery;
use dlog_core::TopicId;
use dlog_core::error::ErrorCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::codegen::http::StatusCode;

/// The most records in one event.
const EVENT_RECORDS: usize = 100;
/// The most records that are read at once for NDJSON.
const LINES_AT_ONCE: usize = 10_000;
/// How often the followers of a topic ask together for its ends, while nothing comes.
const ASK_EVERY: Duration = Duration::from_millis(50);
/// The longest pause between two messages. Without messages, neither side would notice a broken
/// connection.
const BEAT_EVERY: Duration = Duration::from_secs(15);

struct Stream {
    call: Call,
    wish: Arc<Wish>,
    span: Span,
    topic: TopicId,
    ranges: Ranges,
    /// How many more records are wanted.
    count: usize,
}

/// Streams all records of a span, one a line.
pub async fn lines(mut call: Call, wish: Wish) -> Answered {
    let span = Span::take(&mut call.query, From::Earliest)?;
    start(call, wish, span, LINES).await
}

/// Streams records until the client disconnects. Each event has the next offsets as its id. So a
/// browser that reconnects misses no record and gets none twice.
pub async fn events(mut call: Call, wish: Wish) -> Answered {
    let mut span = Span::take(&mut call.query, From::Latest)?;
    if span.to.is_some() || !span.ends.is_empty() {
        return Err(Problem::wrong("events have no end: leave out `to`, or accept application/x-ndjson"));
    }
    if let Some(last) = header(&call.headers, "last-event-id").and_then(positions) {
        // A partition that the id lacks was added since.
        (span.starts, span.from) = (last, From::Earliest);
    }
    start(call, wish, span, EVENTS).await
}

async fn start(mut call: Call, wish: Wish, span: Span, kind: &'static str) -> Answered {
    let count = call.query.number("count", 1..=usize::MAX)?.unwrap_or(usize::MAX);
    call.query.end()?;
    let place = Arc::clone(&call.gateway.followers).try_acquire_owned().map_err(|_| Problem::busy("streams"))?;
    let ranges = span.find(&call, if kind == EVENTS { POSITIONS_MAX } else { usize::MAX }).await?;
    let (topic, closing) = (call.admin().topic_id(call.name()).await?, call.gateway.closing.clone());
    let mut stream = Stream { call, wish: Arc::new(wish), span, topic, ranges, count };
    let (answer, sink) = Answer::stream(kind);
    tokio::spawn(async move {
        let _place = place;
        let send =
            async { if kind == EVENTS { stream.send_events(&sink).await } else { stream.send_lines(&sink).await } };
        tokio::select! {
            () = sink.closed() => {}
            () = closing.cancelled() => {}
            () = send => {}
        }
    });
    Ok(answer)
}

impl Stream {
    /// The text of the next page; empty if it has no records. After an error, the stream stands
    /// where it stood.
    async fn next(&mut self, kind: &str) -> Result<Bytes, Problem> {
        let (most, mut rest) = (if kind == EVENTS { EVENT_RECORDS } else { LINES_AT_ONCE }, self.ranges.clone());
        let page = Page::read(&self.call, &self.wish, &mut rest, most.min(self.count)).await?;
        if self.call.admin().topic_id(self.call.name()).await? != self.topic {
            return Err(Problem::new(
                StatusCode::NOT_FOUND,
                ErrorCode::UnknownTopic,
                "the topic was deleted and made again",
            ));
        }
        let count = page.records.len();
        let text = match kind {
            _ if count == 0 => Bytes::new(),
            EVENTS => page.join(&self.call, [&format!("{}data: [", id(&rest)), ",", "]\n\n"]).await?,
            _ => page.join(&self.call, ["", "\n", "\n"]).await?,
        };
        (self.ranges, self.count) = (rest, self.count - count);
        Ok(text)
    }

    async fn send_lines(&mut self, sink: &Sink) {
        while self.count > 0 && left(&self.ranges) > 0 {
            // The status is sent already, so only a broken stream can tell of an error.
            let Ok(text) = self.next(LINES).await else { return };
            if !sink.send(&text).await {
                return;
            }
        }
        sink.finish().await;
    }

    /// Waits a moment, and extends the ranges to the present ends of the partitions.
    async fn look_for_more(&mut self) -> Result<(), Problem> {
        tokio::time::sleep(ASK_EVERY).await;
        let (call, partitions) = (&self.call, &self.span.partitions);
        let ask = async { Ok(call.admin().offsets(call.name(), partitions, OffsetsQuery::default()).await?.into()) };
        for one in call.caller.ends.get(&format!("{} {partitions:?}", self.topic.0), ASK_EVERY, ask).await?.iter() {
            let range = self.ranges.entry(one.partition).or_insert(one.log_start..one.log_start);
            range.end = range.end.max(one.high_watermark);
        }
        Ok(())
    }

    async fn send_events(&mut self, sink: &Sink) {
        // The first beat is due at once: a browser needs an id before it loses its connection.
        let mut beat_at = Instant::now();
        let mut next = self.next(EVENTS).await;
        loop {
            let mut text = match next {
                Ok(text) => text,
                Err(problem) if problem.status == StatusCode::SERVICE_UNAVAILABLE => {
                    tokio::time::sleep(ASK_EVERY).await;
                    Bytes::new()
                }
                Err(problem) => {
                    sink.send(format!("event: problem\ndata: {}\n\n", problem.to_json()).as_bytes()).await;
                    break;
                }
            };
            if text.is_empty() && Instant::now() >= beat_at {
                text = (id(&self.ranges) + "\n").into();
            }
            if !text.is_empty() {
                beat_at = Instant::now() + BEAT_EVERY;
            }
            if !sink.send(&text).await {
                return;
            }
            drop(text);
            if self.count == 0 {
                break;
            }
            let more = if left(&self.ranges) == 0 { self.look_for_more().await } else { Ok(()) };
            next = match more {
                Ok(()) => self.next(EVENTS).await,
                Err(problem) => Err(problem),
            };
        }
        sink.finish().await;
    }
}

fn id(ranges: &Ranges) -> String {
    format!("id: {}\n", token(ranges, |range| range.start))
}
