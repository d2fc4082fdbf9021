//! Streams of records: all that there are as NDJSON, or all that come as Server-Sent Events. A
//! stream is one page after the other, and keeps only its positions in between.

use super::cursor::ReadOptions;
use super::ends::Ends;
use super::header;
use super::outage::Outage;
use super::page::{Page, Ranges, left};
use super::problem::Problem;
use super::recoveries::Recoveries;
use super::response::{
    EVENTS, HttpResponse, HttpResult, LINES, Sink, Text, json_line, warning_event,
};
use super::routes::Call;
use super::span::{BOOKMARK_PARTITIONS_MAX, Bookmark, Source, Span};
use dlog_client::OffsetsQuery;
use dlog_format::records::range::From;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tonic::codegen::http::StatusCode;

/// The most records in one event.
const EVENT_RECORDS: usize = 100;
/// The most records that are read at once for NDJSON.
const LINES_AT_ONCE: usize = 10_000;
/// The shortest time between two reads of an event stream that has caught up. Without it, every
/// append would cost a read for each stream.
const READ_INTERVAL: Duration = Duration::from_millis(50);
/// How often the id is sent while it moves past records that don't match.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The longest pause between two messages. Without messages, neither side would notice a broken
/// connection.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);
/// The header that announces the number of records in an export.
const RECORDS: &str = "dlog-records";
/// The header that tells of lost records before the start, or of those that are held back.
const WARNING: &str = "dlog-warning";
/// The last bytes of a record's line.
const LINE_END: &str = "}\n";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Events,
    Lines {
        /// Whether a last line says that the export is complete.
        with_summary: bool,
    },
}

/// The last line of an export with `?summary`.
#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Trailer {
    Summary {
        records: usize,
        next: String,
        /// The partitions that an open transaction has ended early.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        held_back: Vec<u32>,
    },
}

struct Stream {
    call: Call,
    options: Arc<ReadOptions>,
    span: Span,
    source: Source,
    ranges: Ranges,
    /// How many more records are wanted.
    count: usize,
}

/// Streams all records of a span, one a line.
pub async fn lines(mut call: Call, options: ReadOptions) -> HttpResult {
    let span = Span::take(&mut call.query, From::Earliest)?;
    let with_summary = call.query.switch("summary")?;
    start(call, options, span, Form::Lines { with_summary }).await
}

/// Streams records until the client disconnects. Each event has the next offsets as its id. So a
/// browser that reconnects misses no record and gets none twice.
pub async fn events(mut call: Call, options: ReadOptions) -> HttpResult {
    let mut span = Span::take(&mut call.query, From::Latest)?;
    // It gets the records of open transactions when they come.
    span.is_linearizable = false;
    if span.has_end() {
        return Err(Problem::invalid(
            "an event stream has no end: leave out `to`, or accept application/x-ndjson",
        ));
    }
    if let Some(last) = header(&call.headers, "last-event-id").filter(|last| !last.is_empty()) {
        let last = Bookmark::parse(last)
            .ok_or_else(|| Problem::invalid("Last-Event-ID isn't the id of an event"))?;
        // A partition that the id lacks was added since.
        (span.starts, span.from) = (last, From::Earliest);
    }
    start(call, options, span, Form::Events).await
}

async fn start(mut call: Call, options: ReadOptions, span: Span, form: Form) -> HttpResult {
    let count = call.query.number("count", 1..=usize::MAX)?.unwrap_or(usize::MAX);
    call.query.end()?;
    let permit = Arc::clone(&call.gateway.followers)
        .try_acquire_owned()
        .map_err(|_| Problem::busy("streams"))?;
    let (source, ranges) = span
        .find(&call, if form == Form::Events { BOOKMARK_PARTITIONS_MAX } else { usize::MAX })
        .await?;
    let (mut answer, sink) = HttpResponse::stream(
        if form == Form::Events { EVENTS } else { LINES },
        &call.gateway.memory,
    );
    // HTTP/1.0, which proxies often speak, can't tell the end of an answer from a broken
    // connection. The number of records is known unless they are filtered or have gaps.
    let is_known = form != Form::Events && !options.is_search() && !source.may_have_gaps(&ranges);
    let announced = is_known.then(|| left(&ranges).min(count as u64));
    if let Some(records) = announced {
        answer = answer.with(RECORDS, records);
    }
    let warnings = Recoveries::find(&call, &ranges).await?.warnings(call.name(), &ranges);
    let held_back = match (form, source.held_back.first()) {
        (Form::Lines { .. }, Some(partition)) => Some(format!(
            "an open transaction holds back the last records of {}/{partition}",
            call.name()
        )),
        _ => None,
    };
    if let Some(first) = warnings.first().or(held_back.as_ref()) {
        answer = answer.with(WARNING, first);
    }
    let closing = call.gateway.closing.clone();
    let mut stream = Stream { call, options: Arc::new(options), span, source, ranges, count };
    tokio::spawn(async move {
        let _permit = permit;
        let send = async {
            match form {
                Form::Events => stream.send_events(&sink, &warnings).await,
                Form::Lines { with_summary } => {
                    stream.send_lines(&sink, with_summary, announced).await
                }
            }
        };
        tokio::select! {
            () = sink.closed() => {}
            () = closing.cancelled() => {}
            () = send => {}
        }
    });
    Ok(answer)
}

impl Stream {
    /// The text of the next page of up to `most` records; empty if it has none. `frame` gets the
    /// ranges behind the page, and returns what [`Page::join`] needs. An error leaves the
    /// stream's position unchanged.
    async fn next(
        &mut self,
        most: usize,
        frame: impl FnOnce(&Self, &Ranges) -> [String; 3],
    ) -> Result<Text, Problem> {
        let mut rest = self.ranges.clone();
        let page = Page::read(&self.call, &self.options, &mut rest, most.min(self.count)).await;
        let page = self.source.confirm(&self.call, page).await?;
        let count = page.records.len();
        let text = match count {
            0 => Text::default(),
            _ => page.join(&self.call, frame(self, &rest).each_ref().map(String::as_str)).await?,
        };
        (self.ranges, self.count) = (rest, self.count - count);
        Ok(text)
    }

    async fn next_event(&mut self) -> Result<Text, Problem> {
        self.next(EVENT_RECORDS, |stream, rest| {
            [stream.id(rest) + "data: [", ",".into(), "]\n\n".into()]
        })
        .await
    }

    fn bookmark(&self, ranges: &Ranges) -> String {
        self.source.bookmark(ranges, |range| range.start)
    }

    fn id(&self, ranges: &Ranges) -> String {
        format!("id: {}\n", self.bookmark(ranges))
    }

    /// The end of each page's last line is sent only with what follows it. So an export that is cut
    /// between two pages ends with invalid JSON, which even a reader that checks nothing notices.
    async fn send_lines(&mut self, sink: &Sink, with_summary: bool, announced: Option<u64>) {
        let wanted = self.count;
        let mut withheld = "";
        // The status is sent already, so only a broken stream can report an error.
        while self.count > 0 {
            if left(&self.ranges) == 0 {
                let lacks_none = announced == Some((wanted - self.count) as u64);
                if !lacks_none && !self.span.has_end() && self.pass_compacted().await.is_err() {
                    return;
                }
                if left(&self.ranges) == 0 {
                    break;
                }
            }
            let frame = move |_: &Stream, _: &Ranges| [withheld, "\n", "\n"].map(String::from);
            let Ok(mut text) = self.next(LINES_AT_ONCE, frame).await else { return };
            let Some(length) = text.bytes.strip_suffix(LINE_END.as_bytes()).map(<[u8]>::len) else {
                continue;
            };
            text.bytes.truncate(length);
            if !sink.send(text).await {
                return;
            }
            withheld = LINE_END;
        }
        let mut end = withheld.to_owned();
        if with_summary {
            end += &json_line(&Trailer::Summary {
                records: wanted - self.count,
                next: self.bookmark(&self.ranges),
                held_back: self.source.held_back.clone(),
            });
        }
        if sink.send(end).await {
            sink.finish();
        }
    }

    /// Extends the ranges to the ends of the compacted records. A record that an export has missed
    /// may have been replaced by one after the end that the partition had at the start.
    async fn pass_compacted(&mut self) -> Result<(), Problem> {
        let call = &self.call;
        let partitions = Vec::from_iter(self.ranges.keys().copied());
        let offsets = call.admin().offsets(call.name(), &partitions, OffsetsQuery::default()).await;
        for one in self.source.confirm(call, offsets.map_err(Problem::from)).await? {
            self.ranges
                .entry(one.partition)
                .and_modify(|range| range.end = range.end.max(one.compacted_to));
        }
        Ok(())
    }

    /// Waits for new records, at most `until` then, and extends the ranges to them.
    async fn extend(&mut self, ends: &mut Ends, until: Instant) -> Result<(), Problem> {
        let Ok(news) = timeout_at(until, ends.changed()).await else { return Ok(()) };
        for (partition, log) in self.source.confirm(&self.call, news).await? {
            let range = self.ranges.entry(partition).or_insert(log.start..log.start);
            range.end = range.end.max(log.end);
        }
        Ok(())
    }

    async fn send_events(&mut self, sink: &Sink, warnings: &[String]) {
        // A browser's `EventSource` shows no headers.
        if !warnings.is_empty() && !sink.send(warning_event(warnings)).await {
            return;
        }
        let mut ends = Ends::of(&self.call, self.source.topic, &self.span.partitions);
        // A browser needs an id before it loses its connection, so the first is due at once.
        let mut sent = None;
        let mut extended_at = None;
        let mut outage = Outage::new(self.call.caller.client.clone());
        let mut next = self.next_event().await;
        loop {
            let mut text = match next {
                Ok(text) => text,
                Err(problem) if problem.status == StatusCode::SERVICE_UNAVAILABLE => {
                    tokio::time::sleep(READ_INTERVAL).await;
                    Text::default()
                }
                Err(problem) => {
                    sink.send(format!("event: problem\ndata: {}\n", json_line(&problem.to_json())))
                        .await;
                    break;
                }
            };
            let id = self.id(&self.ranges);
            if text.bytes.is_empty() && id_due(sent.as_ref(), &id) <= Instant::now() {
                text = format!("{id}\n").into();
            }
            if !text.bytes.is_empty() {
                sent = Some((id.clone(), Instant::now()));
            }
            if !sink.send(text).await {
                return;
            }
            if let Some(warning) = outage.warning()
                && !sink.send(warning).await
            {
                return;
            }
            if self.count == 0 {
                break;
            }
            let mut extended = Ok(());
            if left(&self.ranges) == 0 {
                if let Some(at) = extended_at {
                    tokio::time::sleep_until(at + READ_INTERVAL).await;
                }
                extended = self.extend(&mut ends, id_due(sent.as_ref(), &id)).await;
                extended_at = Some(Instant::now());
            }
            next = match extended {
                Ok(()) => self.next_event().await,
                Err(problem) => Err(problem),
            };
        }
        sink.finish();
    }
}

/// When `id` is to be sent without records. `sent` is the id and the time of the last message.
fn id_due(sent: Option<&(String, Instant)>, id: &str) -> Instant {
    match sent {
        None => Instant::now(),
        Some((last, at)) => *at + if last == id { HEARTBEAT_INTERVAL } else { PROGRESS_INTERVAL },
    }
}
