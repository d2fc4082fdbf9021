//! `dlog mirror verify`: reads both sides, and compares their records.

mod comparison;

use super::args::SourceArgs;
use super::reader::{Digest, Reader, digests};
use super::retries::Retries;
use super::{Mirror, together};
use crate::format::exit::Exit;
use crate::format::out;
use crate::format::show::table;
use anyhow::Context;
use bytes::Bytes;
use comparison::Comparison;
use dlog_client::{BatchStream, CopyTarget};
use dlog_core::BatchHeader;
use serde::Serialize;
use std::collections::BTreeMap;
use std::ops::Range;
use std::vec::IntoIter;
use tokio::time::Instant;
use uuid::Uuid;

#[derive(Default, Serialize)]
struct Verified {
    name: String,
    records: u64,
    differences: Vec<Difference>,
}

#[derive(Serialize, PartialEq, Eq, PartialOrd, Ord)]
struct Difference {
    partition: u32,
    offset: u64,
    why: &'static str,
}

pub async fn run(args: SourceArgs) -> anyhow::Result<Exit> {
    let (mirror, since) = (Mirror::connect(&args, None).await?, Instant::now());
    let mut jobs = Vec::new();
    for topic in mirror.first_survey().await?.topics {
        let Some((source, copy)) = topic.source.as_ref().zip(topic.copy.as_ref()) else {
            out::note(format!("warning: topic {} is not compared: only one side has it", topic.name));
            continue;
        };
        let compacts = copy.config.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
            || mirror.source_compacts(&topic.name, since).await?;
        let targets = topic.targets().take(source.routes.len());
        jobs.extend(targets.map(|target| verify(&mirror, target, source.id, Comparison::new(compacts), since)));
    }
    let mut topics = BTreeMap::<String, Verified>::new();
    for result in mirror.progress.shown("read", together(jobs)).await {
        let (CopyTarget { topic: name, partition, .. }, comparison) = result?;
        let topic = topics.entry(name.clone()).or_insert_with(|| Verified { name, ..Verified::default() });
        topic.records += comparison.records;
        topic.differences.extend(comparison.finish().into_iter().map(|(offset, why)| Difference {
            partition,
            offset,
            why,
        }));
        topic.differences.sort();
    }
    print(&args, &Vec::from_iter(topics.into_values()))
}

fn print(args: &SourceArgs, topics: &[Verified]) -> anyhow::Result<Exit> {
    let printed = if args.output.is_json() {
        out::json(&serde_json::json!({ "topics": topics }))
    } else {
        let row =
            |topic: &Verified| vec![topic.name.clone(), topic.records.to_string(), topic.differences.len().to_string()];
        table::print(&["TOPIC", "RECORDS", "DIFFERENCES"], &Vec::from_iter(topics.iter().map(row)))
    };
    let mut exit = printed.map(|()| Exit::Done);
    for topic in topics {
        for Difference { partition, offset, why } in &topic.differences {
            out::note(format!("{}/{partition}: the record at offset {offset} is {why} in dlog", topic.name));
            exit = Ok(Exit::ConditionFailed);
        }
    }
    exit
}

/// Compares a partition. After an error it goes on where it was.
async fn verify(
    mirror: &Mirror,
    target: CopyTarget,
    source_id: Uuid,
    mut comparison: Comparison,
    mut since: Instant,
) -> anyhow::Result<(CopyTarget, Comparison)> {
    let (mut retries, mut passes) = (Retries::default(), 0);
    // What has replaced a record may lie behind the ends that the first pass saw.
    while passes == 0 || (passes == 1 && comparison.has_doubts()) {
        let before = comparison.next;
        let Err(error) = pass(mirror, &target, source_id, &mut comparison, since).await else {
            passes += 1;
            continue;
        };
        since = Instant::now();
        if comparison.next > before {
            retries = Retries::default();
        }
        let paused = retries.pause(error, mirror.timeout).await;
        paused.with_context(|| format!("can't compare {}/{}", target.topic, target.partition))?;
    }
    Ok((target, comparison))
}

async fn pass(
    mirror: &Mirror,
    target: &CopyTarget,
    source_id: Uuid,
    comparison: &mut Comparison,
    since: Instant,
) -> anyhow::Result<()> {
    let (replicas, lag) = (mirror.replicas(target)?, mirror.progress.new_lag());
    let marks = replicas.offsets().await?;
    let mut reader = Reader::open(mirror, (&target.topic, source_id), target.partition, since).await?;
    let (from, ends) =
        (comparison.next.max(marks.log_start).max(reader.position), [reader.bounds.last_stable, marks.high_watermark]);
    let end = *comparison.end.get_or_insert(ends[0].min(ends[1]));
    reader.position = from;
    let mut source = Side::new(Batches::Source(reader), from..ends[0]);
    let mut copy = Side::new(Batches::Copy(Box::new(replicas.read(from, ends[1]))), from..ends[1]);
    let mut heads = [source.next(mirror).await?, copy.next(mirror).await?];
    while let Some(offset) = heads.iter().flatten().map(|head| head.offset).min()
        && (offset < end || comparison.has_doubts())
    {
        let [of_source, of_copy] = heads.map(|head| head.filter(|head| head.offset == offset));
        comparison.take(of_source, of_copy);
        lag.set(Some(offset..end));
        if of_source.is_some() {
            heads[0] = source.next(mirror).await?;
        }
        if of_copy.is_some() {
            heads[1] = copy.next(mirror).await?;
        }
    }
    Ok(())
}

enum Batches<'a> {
    Source(Reader<'a>),
    Copy(Box<BatchStream>),
}

/// The records of one side in a range of offsets.
struct Side<'a> {
    from: Batches<'a>,
    offsets: Range<u64>,
    batches: IntoIter<(BatchHeader, Bytes)>,
    digests: IntoIter<Digest>,
}

impl<'a> Side<'a> {
    fn new(from: Batches<'a>, offsets: Range<u64>) -> Side<'a> {
        Side { from, offsets, batches: IntoIter::default(), digests: IntoIter::default() }
    }

    async fn next(&mut self, mirror: &Mirror) -> anyhow::Result<Option<Digest>> {
        loop {
            if let Some(digest) = self.digests.find(|digest| self.offsets.contains(&digest.offset)) {
                return Ok(Some(digest));
            }
            if let Some(batch) = self.batches.next() {
                mirror.progress.add(batch.1.len());
                self.digests = digests(&batch).into_iter();
                continue;
            }
            let batches = match &mut self.from {
                Batches::Source(reader) if reader.position >= self.offsets.end => None,
                Batches::Source(reader) => Some(reader.next().await?.batches),
                Batches::Copy(stream) => stream.next().await?.map(|answer| answer.batches),
            };
            let Some(batches) = batches else { return Ok(None) };
            self.batches = batches.into_iter();
        }
    }
}
