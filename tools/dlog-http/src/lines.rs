//! Appends a body of any length with one record a line, while it arrives. It stops at the first
//! line that fails, and answers with the report of `dlog produce -o json`.

use super::body::{self, Upload};
use super::input::LineFormat;
use super::problem::{Extension, Problem};
use super::response::{HttpResponse, HttpResult};
use super::routes::Call;
use super::write;
use bytes::{Bytes, BytesMut};
use dlog_core::limits::{KIB, MIB};
use dlog_format::records::ranges::Ranges;
use dlog_format::records::report::Tally;
use dlog_format::records::text::Decoder;
use dlog_memory::heavy;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The most bytes of one line.
const LINE_BYTES_MAX: usize = 16 * MIB;
/// Bytes of lines that are received together.
const CHUNK_BYTES: usize = 512 * KIB;
/// How long a line waits for others.
const LINGER: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Progress {
    decoder: Decoder,
    /// Whole lines that weren't appended yet.
    ready: Bytes,
    /// The text that has arrived after them.
    waiting: BytesMut,
    has_ended: bool,
    /// The number of lines that were processed.
    lines: u64,
    tally: Tally,
    has_written: bool,
}

/// The text of a whole body, in which newlines end the lines.
pub async fn whole(body: &mut Upload) -> Result<Bytes, Problem> {
    let bytes = body.whole().await?;
    body.reserve_decoded(bytes.len()).await?;
    Ok(heavy::run_if(heavy::is_heavy(bytes.len()), async move { Decoder::whole(&bytes) }).await?)
}

pub async fn records(mut call: Call, mut format: LineFormat, common: write::Common) -> HttpResult {
    let begun = Instant::now();
    let mut progress = Progress::default();
    let problem = loop {
        if progress.has_ended && progress.ready.is_empty() {
            return Ok(HttpResponse::json(&progress.tally.report(begun.elapsed())));
        }
        let (text, decoded) = match progress.receive_counted(&mut call.body, &format).await {
            Ok(received) => received,
            Err(problem) => break problem,
        };
        let work = async move {
            let appended = progress.append(&call, &format, &text, common).await;
            if progress.ready.is_empty() {
                call.body.release_all_but(progress.waiting_bytes());
            }
            (call, format, progress, appended)
        };
        let appended;
        (call, format, progress, appended) = heavy::run_if(heavy::is_heavy(decoded), work).await;
        if let Err(problem) = appended {
            break problem;
        }
    };
    progress.tally.unsent(&Ranges::all_from(1), progress.lines + 1, None);
    Err(problem
        .after_writing(progress.has_written)
        .with(Extension::Report(progress.tally.report(begun.elapsed()))))
}

impl Progress {
    fn waiting_bytes(&self) -> usize {
        self.waiting.len() + self.decoder.held_bytes()
    }

    /// Waits for the lines that are appended next, and for the memory that their records take,
    /// which it returns with them.
    async fn receive_counted(
        &mut self,
        body: &mut Upload,
        format: &LineFormat,
    ) -> Result<(Bytes, usize), Problem> {
        if self.ready.is_empty() && body.has_parts() {
            self.ready = self.receive(body).await?;
        } else if self.ready.is_empty() {
            (self.ready, self.has_ended) = (whole(body).await?, true);
        }
        let end = memchr::memchr_iter(b'\n', &self.ready).nth(format.records_max() - 1);
        let text = self.ready.split_to(end.map_or(self.ready.len(), |at| at + 1));
        let decoded = format.decoded_bytes(&text);
        body.reserve_decoded(decoded).await?;
        Ok((text, decoded))
    }

    /// Waits for the next whole lines.
    async fn receive(&mut self, upload: &mut Upload) -> Result<Bytes, Problem> {
        let mut whole = 0;
        let mut until = Instant::now() + body::TIME_MAX;
        while whole == 0 || self.waiting.len() < CHUNK_BYTES {
            let part = match timeout_at(until, upload.part()).await {
                Ok(part) => part?,
                Err(_) if whole > 0 => break,
                // A client that holds little memory may pause as long as it likes, as `tail -f`
                // does.
                Err(_) if self.waiting_bytes() < body::UNCOUNTED_BYTES => {
                    until += body::TIME_MAX;
                    continue;
                }
                Err(_) => return Err(body::too_slow()),
            };
            let Some(part) = part else {
                self.decoder.finish(&mut self.waiting)?;
                (self.has_ended, whole) = (true, self.waiting.len());
                break;
            };
            let before = self.waiting.len();
            let is_first = self.waiting_bytes() == 0;
            self.decoder.push(&part, &mut self.waiting)?;
            if let Some(at) = memchr::memrchr(b'\n', &self.waiting[before..]) {
                (whole, until) = (before + at + 1, until.min(Instant::now() + LINGER));
            } else if is_first {
                until = Instant::now() + body::TIME_MAX;
            }
            if self.waiting.len() - whole > LINE_BYTES_MAX {
                return Err(Problem::too_large("a line has at most 16 MiB"));
            }
        }
        // The rest is copied, or it would keep the whole buffer.
        let rest = BytesMut::from(&self.waiting[whole..]);
        self.waiting.truncate(whole);
        Ok(std::mem::replace(&mut self.waiting, rest).freeze())
    }

    async fn append(
        &mut self,
        call: &Call,
        format: &LineFormat,
        text: &[u8],
        common: write::Common,
    ) -> Result<(), Problem> {
        let common = common.timed(call).await?;
        let mut given = Vec::new();
        let mut numbers = Vec::new();
        let mut wrong = None;
        for line in text.split_inclusive(|byte| *byte == b'\n') {
            if !line.trim_ascii().is_empty() {
                match format.record(line) {
                    Ok(record) => given.push(record),
                    Err(why) => {
                        wrong = Some(Problem::invalid(format!("line {}: {why}", self.lines + 1)));
                        break;
                    }
                }
                numbers.push(self.lines + 1);
            }
            self.lines += 1;
        }
        self.tally.warn(common.apply(&mut given));
        let results = write::append(call, &given).await;
        for ((result, line), (_, record)) in results.iter().zip(numbers).zip(&given) {
            let bytes: usize = record.key.iter().chain(&record.value).map(Bytes::len).sum();
            self.has_written |= write::may_be_written(result);
            match result {
                Ok(at) => self.tally.acked(at.partition, at.offset.0, bytes as u64),
                Err(_) if write::may_be_written(result) => self.tally.unknown(line),
                Err(_) => self.tally.rejected(line),
            }
        }
        let problems = results.iter().filter_map(|result| result.as_ref().err()).chain(&wrong);
        Problem::of_request(problems).map_or(Ok(()), Err)
    }
}
