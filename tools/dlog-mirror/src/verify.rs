//! `dlog mirror verify`: reads both sides, and compares their records.

mod comparison;

use super::facts::{Difference, Facts, MirrorState, Topic};
use super::once::Report;
use super::reader::{Digest, Reader, digests};
use super::retries::{PAUSES, pause};
use super::verdict::Severity;
use super::{Mirror, together};
use anyhow::Context;
use bytes::Bytes;
use comparison::Comparison;
use dlog_client::{BatchStream, CopyTarget, OffsetsQuery};
use dlog_core::BatchHeader;
use dlog_format::retries::Retries;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::vec::IntoIter;
use tokio::time::Instant;
use uuid::Uuid;

/// Compares every topic that both sides have, and returns how many records each has on both.
///
/// # Errors
/// If a whole side doesn't answer.
pub async fn run(mirror: &Arc<Mirror>) -> anyhow::Result<(Report, BTreeMap<String, u64>)> {
    let facts = mirror.first_survey().await?;
    let mut facts = mirror.catch_up(facts, Instant::now()).await?;
    let records = compare(mirror, &mut facts, |_| true).await;
    let mut report = Report::of(facts, mirror);
    for finding in report
        .verdict
        .findings
        .iter_mut()
        .filter(|finding| finding.code == MirrorState::Conflict.name())
    {
        // A topic that is no mirror may still have all records, such as a restored one.
        let topic = finding.topic.as_ref().and_then(|name| report.facts.topic(name));
        let is_whole = |topic: &Topic| {
            (0..topic.partitions.len()).all(|at| topic.lag(at, MirrorState::Conflict) == Some(0))
        };
        if topic.is_some_and(is_whole) {
            finding.severity = Severity::Warning;
        }
    }
    report
        .verdict
        .findings
        .iter_mut()
        .filter(|it| it.code == "absent")
        .for_each(|it| it.severity = Severity::Loss);
    Ok((report, records))
}

/// Notes the differences of the chosen topics in the facts. Returns the records that both sides
/// have.
pub(super) async fn compare(
    mirror: &Mirror,
    facts: &mut Facts,
    is_chosen: impl Fn(&Topic) -> bool,
) -> BTreeMap<String, u64> {
    let since = Instant::now();
    let mut jobs = Vec::new();
    for (at, topic) in facts.topics.iter_mut().enumerate().filter(|(_, topic)| is_chosen(topic)) {
        let Some((source, copy)) = topic.source.as_ref().zip(topic.copy.as_ref()) else { continue };
        // A topic that was made anew after its promotion has nothing to do with the source's.
        if topic.mirrors().is_none()
            && topic.notes.as_ref().is_some_and(|notes| !notes.promoted_from.is_empty())
        {
            continue;
        }
        let compacts = [super::settings::parsed(&copy.config), topic.source_settings()]
            .iter()
            .any(|it| it.cleanup_policy().compacts());
        let id = source.id;
        for target in topic.targets().take(source.partitions) {
            // Behind the promotion each side has records of its own.
            let comparison =
                Comparison::new(compacts, topic.promoted_end(target.partition as usize));
            jobs.push(async move { (at, verify(mirror, target, id, comparison, since).await) });
        }
        topic.attempts.differences = Some(Ok(Vec::new()));
    }
    let mut records = BTreeMap::new();
    for (at, result) in mirror.progress.shown("read", together(jobs)).await {
        let topic = &mut facts.topics[at];
        let count: &mut u64 = records.entry(topic.name.clone()).or_default();
        match (result, &mut topic.attempts.differences) {
            (Ok((partition, comparison)), Some(Ok(all))) => {
                *count += comparison.records;
                all.extend(comparison.finish().into_iter().map(|(offset, why)| Difference {
                    partition,
                    offset,
                    why,
                }));
                all.sort_unstable();
            }
            (Ok(_), _) => {}
            (Err(error), differences) => *differences = Some(Err(format!("{error:#}"))),
        }
    }
    records
}

/// Compares a partition. After an error it goes on where it was.
async fn verify(
    mirror: &Mirror,
    target: CopyTarget,
    source_id: Uuid,
    mut comparison: Comparison,
    mut since: Instant,
) -> anyhow::Result<(u32, Comparison)> {
    let mut retries = Retries::new(PAUSES);
    let mut passes = 0;
    // What has replaced a record may lie behind the ends that the first pass saw.
    while passes == 0 || (passes == 1 && comparison.has_doubts()) {
        let before = comparison.next;
        let Err(error) = pass(mirror, &target, source_id, &mut comparison, since).await else {
            passes += 1;
            continue;
        };
        since = Instant::now();
        if comparison.next > before {
            retries.reset();
        }
        let paused = pause(&mut retries, error, mirror.timeout).await;
        paused.with_context(|| format!("partition {}", target.partition))?;
    }
    Ok((target.partition, comparison))
}

async fn pass(
    mirror: &Mirror,
    target: &CopyTarget,
    source_id: Uuid,
    comparison: &mut Comparison,
    since: Instant,
) -> anyhow::Result<()> {
    let lag = mirror.progress.new_lag();
    let marks = mirror
        .client
        .admin()
        .offsets(&target.topic, &[target.partition], OffsetsQuery::default())
        .await?;
    let marks = marks.first().context("dlog hasn't told the partition's offsets")?;
    let mut reader =
        Reader::open(mirror, (&target.topic, source_id), target.partition, since).await?;
    // What the source has below dlog's log start is missing.
    let from = comparison.next.max(reader.position);
    let copy_from = from.max(marks.log_start);
    let ends = [reader.bounds.last_stable, marks.high_watermark];
    let end = comparison.end_at(ends[0].min(ends[1]));
    reader.position = from;
    reader.skips_unfit = true;
    let mut source = Side::new(Batches::Source(reader), from..ends[0]);
    let mut copy = Side::new(
        Batches::Copy(Box::new(mirror.read_copy(target, copy_from..ends[1])?)),
        copy_from..ends[1],
    );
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
            if let Some(digest) = self.digests.find(|digest| self.offsets.contains(&digest.offset))
            {
                return Ok(Some(digest));
            }
            if let Some(batch) = self.batches.next() {
                mirror.progress.add(batch.1.len());
                self.digests = digests(&batch).into_iter();
                continue;
            }
            let batches = match &mut self.from {
                Batches::Source(reader) if reader.position >= self.offsets.end => None,
                Batches::Source(reader) => {
                    let chunk = reader.next().await?;
                    if !chunk.skipped.is_empty() {
                        // Records that dlog can't take are missing there.
                        let unfit = |range: &Range<u64>| Digest {
                            offset: range.start,
                            content: 0,
                            key: None,
                            is_tombstone: false,
                        };
                        let mut all = Vec::from_iter(
                            chunk
                                .skipped
                                .iter()
                                .map(unfit)
                                .chain(chunk.batches.iter().flat_map(digests)),
                        );
                        all.sort_by_key(|digest| digest.offset);
                        self.digests = all.into_iter();
                        continue;
                    }
                    Some(chunk.batches)
                }
                Batches::Copy(stream) => stream.next().await?.map(|answer| answer.batches),
            };
            let Some(batches) = batches else { return Ok(None) };
            self.batches = batches.into_iter();
        }
    }
}
