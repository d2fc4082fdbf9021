//! The [`child`] process that decodes for a gateway, and how it is run.

use crate::page::wait_for;
use crate::problem::Problem;
use crate::{Gateway, child};
use dlog_client::{Header, Record, TimestampMs};
use dlog_core::limits::MIB;
use dlog_core::text::cut;
use dlog_format::records::envelope::{Field, HeaderJson};
use dlog_format::records::format::{RecordJson, RecordView};
use dlog_format::records::framing::{Part, UsedSchemas};
use dlog_format::schemas::Compiled;
use dlog_schema::{Forms, Frame, Schema, SchemaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

/// How long a child may run.
const TIME_MAX: Duration = Duration::from_secs(5);
/// The most bytes of decoded JSON in one answer.
const DECODED_BYTES_MAX: usize = 16 * MIB;

/// By its [`label`]: the number and the text of each schema, or why there is none.
pub type Texts = BTreeMap<String, Result<(Option<u32>, Schema), String>>;

/// Keys and values may be in different contexts, each with its own ids.
pub fn label(part: Part, id: SchemaId) -> String {
    format!("{} {id}", part.name())
}

/// What a child gets on standard input. It answers with a line of JSON for each record.
#[derive(Serialize, Deserialize)]
pub struct Job {
    pub topic: String,
    pub value_max: Option<usize>,
    pub proto_path: Option<PathBuf>,
    pub schemas: Texts,
    pub records: Vec<Stored>,
}

/// A record as a page has it.
#[derive(Clone, Serialize, Deserialize)]
pub struct Stored {
    pub partition: u32,
    pub offset: u64,
    timestamp: i64,
    key: Field,
    value: Field,
    headers: Vec<HeaderJson>,
}

impl Stored {
    pub fn record(&self) -> Record {
        let headers = self.headers.iter().cloned().map(Header::from).collect();
        Record {
            timestamp: TimestampMs(self.timestamp),
            key: self.key.0.clone(),
            value: self.value.0.clone(),
            headers,
        }
    }

    pub fn bytes(&self) -> usize {
        let Record { key, value, headers, .. } = self.record();
        let of_headers = headers
            .iter()
            .map(|header| header.key.len() + header.value.as_ref().map_or(0, |it| it.len()));
        key.iter().chain(&value).map(|bytes| bytes.len()).chain(of_headers).sum()
    }
}

impl Job {
    /// The JSON of a record. `decode` gives that of a framed key or value.
    fn answer(
        &self,
        stored: &Stored,
        mut decode: impl FnMut(Part, &Frame<'_>, &mut UsedSchemas) -> Result<Vec<u8>, String>,
    ) -> Vec<u8> {
        let mut record = stored.record();
        let mut schemas = UsedSchemas::default();
        let mut undecodable = None;
        for part in Part::BOTH {
            match part.frame(&record).map(|frame| decode(part, &frame, &mut schemas)) {
                Some(Ok(json)) => *part.of_mut(&mut record) = Some(json.into()),
                Some(Err(why)) if part == Part::Value => undecodable = Some(why),
                _ => {}
            }
        }
        let value =
            record.value.as_ref().map(|value| cut(value, self.value_max.unwrap_or(usize::MAX)));
        let view = RecordView {
            topic: &self.topic,
            partition: stored.partition,
            offset: stored.offset,
            timestamp_ms: stored.timestamp,
            key: record.key.as_ref(),
            value: value.as_ref(),
            headers: &record.headers,
            schemas,
        };
        let value_bytes = self.value_max.and(record.value.as_ref()).map(|value| value.len());
        serde_json::to_vec(&RecordJson::new(&view, value_bytes).undecodable(undecodable))
            .expect("all keys are strings")
    }
}

/// The work of the child.
///
/// # Errors
/// If its pipes break, or its limits can't be set.
pub fn decode_piped() -> anyhow::Result<()> {
    child::limit_itself()?;
    let job: Job = serde_json::from_reader(io::stdin().lock())?;
    let mut codecs = BTreeMap::new();
    let mut room = DECODED_BYTES_MAX;
    for stored in &job.records {
        let line = job.answer(stored, |part, frame, used| {
            let codec = codecs.entry((part, frame.id)).or_insert_with(|| {
                let (id, schema) = job
                    .schemas
                    .get(&label(part, frame.id))
                    .ok_or("its schema wasn't sent")?
                    .as_ref()?;
                Compiled::new(*id, schema, job.proto_path.clone())
            });
            let (decoded, schema) = codec.as_ref()?.decode(frame, Forms::default())?;
            let bytes_max = if part == Part::Value { job.value_max } else { None };
            let shown = decoded.json.len().min(bytes_max.unwrap_or(usize::MAX));
            room = room
                .checked_sub(shown)
                .ok_or("its JSON doesn't fit into this answer; value_max cuts it")?;
            *used.of_mut(part) = Some(schema);
            Ok(decoded.json)
        });
        io::stdout().write_all(&[&line[..], b"\n"].concat())?;
    }
    Ok(())
}

/// The JSON of each record of the job.
pub async fn run(gateway: &Gateway, job: Job) -> Result<Vec<Vec<u8>>, Problem> {
    let permit = wait_for(&gateway.decoders, "requests that decode").await?;
    let memory = gateway.child_memory;
    let work = move || {
        let _permit = permit;
        answers(&mut child::command("decode-piped", memory)?, &job, TIME_MAX)
    };
    let answers = tokio::task::spawn_blocking(work)
        .await
        .map_err(io::Error::other)
        .and_then(|answers| answers);
    answers.map_err(|error| {
        Problem::unavailable(&format!("can't start the process that decodes: {error}"))
    })
}

fn answers(command: &mut Command, job: &Job, time_max: Duration) -> io::Result<Vec<Vec<u8>>> {
    let has_work = job.schemas.values().any(Result::is_ok);
    let mut lines = if has_work { converse(command, job, time_max)? } else { Vec::new() };
    lines.truncate(job.records.len());
    let refuse = |part: Part, frame: &Frame<'_>, _: &mut UsedSchemas| match job
        .schemas
        .get(&label(part, frame.id))
    {
        Some(Err(why)) => Err(why.clone()),
        _ => Err("the process that decodes has run out of time or memory, or was ended".to_owned()),
    };
    lines.extend(Vec::from_iter(
        job.records[lines.len()..].iter().map(|stored| job.answer(stored, refuse)),
    ));
    Ok(lines)
}

/// The whole lines that a child writes until it ends or is killed.
fn converse(command: &mut Command, job: &Job, time_max: Duration) -> io::Result<Vec<Vec<u8>>> {
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let (input, output) = child.stdin.take().zip(child.stdout.take()).expect("both are pipes");
    let (done, ended) = mpsc::channel::<()>();
    let talk = move || {
        let _done = done;
        // A child that has died takes no input, and then gives no output.
        let _ = serde_json::to_writer(BufWriter::new(input), job);
        let mut output = BufReader::new(output.take(child::OUTPUT_BYTES_MAX));
        let next_line = || {
            let mut line = Vec::new();
            (output.read_until(b'\n', &mut line).is_ok() && line.pop() == Some(b'\n'))
                .then_some(line)
        };
        Vec::from_iter(std::iter::from_fn(next_line))
    };
    std::thread::scope(|scope| {
        let talking = std::thread::Builder::new().name("decoder".into()).spawn_scoped(scope, talk);
        let _ = ended.recv_timeout(time_max);
        child.kill().and_then(|()| child.wait())?;
        Ok(talking?.join().expect("the thread doesn't panic"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_schema::Kind;

    #[test]
    fn a_child_that_dies_or_hangs_costs_only_the_records_without_an_answer() {
        let schema = Schema { kind: Kind::Avro, text: "\"int\"".into(), references: Vec::new() };
        let stored = |offset| {
            let value = Field(Some(b"\0\0\0\0\x07\x02".to_vec().into()));
            Stored {
                partition: 0,
                offset,
                timestamp: 1,
                key: Field(None),
                value,
                headers: Vec::new(),
            }
        };
        let schemas = Texts::from([("value 7".to_owned(), Ok((Some(7), schema)))]);
        let job = Job {
            topic: "t".into(),
            value_max: None,
            proto_path: None,
            schemas,
            records: vec![stored(0), stored(1)],
        };
        for (script, seconds, answered) in
            [("printf '{}\\n{\"cut'; kill -9 $$", 60, 1), ("exec sleep 60", 1, 0)]
        {
            let lines = answers(
                Command::new("sh").args(["-c", script]),
                &job,
                Duration::from_secs(seconds),
            );
            let lines = lines
                .expect("a shell")
                .into_iter()
                .map(|line| serde_json::from_slice(&line).expect("JSON"));
            let is_refused = Vec::from_iter(
                lines.map(|json: serde_json::Value| json["undecodable"].is_string()),
            );
            assert_eq!(is_refused, [answered == 0, true], "{script}");
        }
    }
}
