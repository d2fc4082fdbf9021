//! Appends a body of any length with one record a line, while it arrives. It stops at the first
//! line that fails, and answers with the report of `dlog produce -o json`.

use super::problem::{Extension, Problem};
use super::response::{HttpResponse, HttpResult};
use super::routes::Call;
use super::{body, input, write};
use crate::format::records::ranges::Ranges;
use crate::format::records::report::Tally;
use bytes::{Bytes, BytesMut};
use dlog_core::limits::{KIB, MIB};
use dlog_memory::heavy;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The most bytes of one line.
const LINE_BYTES_MAX: usize = 8 * MIB;
/// Bytes of lines that are appended together.
const CHUNK_BYTES: usize = 512 * KIB;
/// How long a line waits for others.
const LINGER: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Progress {
    /// Bytes that have arrived and weren't appended yet.
    waiting: BytesMut,
    has_ended: bool,
    /// The number of lines that were processed.
    lines: u64,
    tally: Tally,
    has_written: bool,
}

pub async fn records(mut call: Call, partition: Option<u32>) -> HttpResult {
    call.query.end()?;
    let (begun, mut progress) = (Instant::now(), Progress::default());
    let problem = loop {
        if progress.has_ended {
            return Ok(HttpResponse::json(&progress.tally.report(begun.elapsed())));
        }
        let (text, decoded) = match progress.receive_counted(&mut call).await {
            Ok(received) => received,
            Err(problem) => break problem,
        };
        let work = async move {
            let appended = progress.append(&call, &text, partition).await;
            call.body.release(text.len());
            (call, progress, appended)
        };
        let appended;
        (call, progress, appended) = heavy::run_if(heavy::is_heavy(decoded), work).await;
        if let Err(problem) = appended {
            break problem;
        }
    };
    progress.tally.unsent(&Ranges::all_from(1), progress.lines + 1, None);
    Err(problem.after_writing(progress.has_written).with(Extension::Report(progress.tally.report(begun.elapsed()))))
}

impl Progress {
    /// Waits for the next whole lines, and for the memory that their records take, which it returns
    /// with them.
    async fn receive_counted(&mut self, call: &mut Call) -> Result<(BytesMut, usize), Problem> {
        let text = self.receive(call).await?;
        let decoded = input::decoded_bytes(&text, memchr::memchr_iter(b'\n', &text).count() + 1);
        call.body.reserve_decoded(decoded).await?;
        Ok((text, decoded))
    }

    /// Waits for the next whole lines.
    async fn receive(&mut self, call: &mut Call) -> Result<BytesMut, Problem> {
        let (mut whole, mut until) = (0, Instant::now() + body::TIME_MAX);
        while whole == 0 || self.waiting.len() < CHUNK_BYTES {
            let part = match timeout_at(until, call.body.part()).await {
                Ok(part) => part?,
                Err(_) if whole > 0 => break,
                // A client that holds little memory may pause as long as it likes, as `tail -f` does.
                Err(_) if self.waiting.len() < body::UNCOUNTED_BYTES => {
                    until += body::TIME_MAX;
                    continue;
                }
                Err(_) => return Err(body::too_slow()),
            };
            let Some(part) = part else {
                (self.has_ended, whole) = (true, self.waiting.len());
                break;
            };
            if let Some(at) = memchr::memrchr(b'\n', &part) {
                (whole, until) = (self.waiting.len() + at + 1, until.min(Instant::now() + LINGER));
            } else if self.waiting.is_empty() {
                until = Instant::now() + body::TIME_MAX;
            }
            self.waiting.extend_from_slice(&part);
            if self.waiting.len() - whole > LINE_BYTES_MAX {
                return Err(Problem::too_large("a line has at most 8 MiB"));
            }
        }
        // The rest is copied, or it would keep the whole buffer.
        let rest = BytesMut::from(&self.waiting[whole..]);
        self.waiting.truncate(whole);
        Ok(std::mem::replace(&mut self.waiting, rest))
    }

    async fn append(&mut self, call: &Call, text: &[u8], partition: Option<u32>) -> Result<(), Problem> {
        let (mut given, mut numbers, mut wrong) = (Vec::new(), Vec::new(), None);
        for line in text.split_inclusive(|byte| *byte == b'\n') {
            if !line.trim_ascii().is_empty() {
                match input::record(line) {
                    Ok((own, record)) => given.push((partition.or(own), record)),
                    Err(why) => {
                        wrong = Some(Problem::invalid(format!("line {}: {why}", self.lines + 1)));
                        break;
                    }
                }
                numbers.push(self.lines + 1);
            }
            self.lines += 1;
        }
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
