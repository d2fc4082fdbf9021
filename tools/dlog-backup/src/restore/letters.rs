//! Tells a restored queue which of its letters wait. Without that it takes all for waiting, and
//! would send them back to their topics.

use super::plan::Plans;
use crate::archive::letters::{LettersFile, Offsets};
use dlog_client::v1::{DeadJobsChange, JobRange, LetterChange};
use dlog_client::{Admin, ErrorCode, Offset};
use dlog_core::text::{command, escape};
use dlog_format::out;
use dlog_jobs::{follows, pair};
use std::collections::BTreeMap;

const START_OVER: &str =
    "to get exactly the backup's, delete the queue, and restore all its topics together";

/// A queue that has remembered or settled letters learns only which letters are settled, which is
/// for good, and the jobs of those that the cluster hasn't had yet.
pub async fn restore(
    admin: &Admin,
    queue: &str,
    file: &LettersFile,
    plans: &Plans<'_>,
    has_existed: bool,
) -> anyhow::Result<()> {
    if file.is_empty() {
        return Ok(());
    }
    match admin.list_letters(queue, None).await {
        Ok(known) if !known.has_history => add(admin, queue, file, plans, has_existed).await,
        Ok(_) => update(admin, queue, file, plans).await,
        Err(error) if error.code() == ErrorCode::GroupInUse => Ok(()),
        Err(error) => Err(error.into()),
    }
}

async fn update(
    admin: &Admin,
    queue: &str,
    file: &LettersFile,
    plans: &Plans<'_>,
) -> anyhow::Result<()> {
    let plan_of = |it: &Offsets| plans.get(it.topic.as_str()).filter(|plan| !plan.is_original);
    let count_there = |it: &Offsets| {
        let end = plan_of(it).map_or(it.end, |plan| plan.end_there(it.partition));
        end.clamp(it.first, it.end) - it.first
    };
    let without = |count: u64, it: &Offsets| Offsets { first: it.first + count, ..it.clone() };
    let new_pair =
        |pair: &[Offsets; 2]| pair.each_ref().map(|it| without(count_there(&pair[0]), it));
    let news = LettersFile {
        remembered: file.remembered.iter().map(new_pair).collect(),
        unremembered: file.unremembered.iter().map(|it| without(count_there(it), it)).collect(),
        settled: file.settled.iter().filter(|it| plan_of(it).is_some()).cloned().collect(),
    };
    add(admin, queue, &news, plans, false).await?;

    let count_remembered = |file: &LettersFile| {
        let letters = file.remembered.iter().map(|[letters, _]| letters);
        letters.filter(|it| plan_of(it).is_some()).map(|it| it.end - it.first).sum::<u64>()
    };
    if count_remembered(&LettersFile::read(admin, queue).await?) != count_remembered(file) {
        let name = escape(queue);
        out::note(format!("warning: queue {name} keeps its own dead jobs; {START_OVER}"));
    }
    Ok(())
}

/// Adds what a file says to what the queue knows of its letters.
pub async fn add(
    admin: &Admin,
    queue: &str,
    file: &LettersFile,
    plans: &Plans<'_>,
    has_existed: bool,
) -> anyhow::Result<()> {
    // A part of a range may be missing in the backup, so each job is looked up alone.
    let single = |side: usize| {
        let ranges = file.remembered.iter().map(move |pair| &pair[side]);
        Vec::from_iter(ranges.flat_map(|it| (it.first..it.end).map(move |at| (it, [at, at + 1]))))
    };
    let letters = restored(admin, plans, single(0)).await?;
    let mut remembered = Vec::<[JobRange; 2]>::new();
    let mut without_letters = Vec::new();
    let mut without_records = Vec::<JobRange>::new();
    for (letter, job) in letters.into_iter().zip(restored(admin, plans, single(1)).await?) {
        match (letter, job, remembered.last_mut()) {
            (Some(letter), Some(job), Some([letters, jobs]))
                if follows(letters, &letter) && follows(jobs, &job) =>
            {
                (letters.end, jobs.end) = (letter.end, job.end);
            }
            (Some(letter), Some(job), _) => remembered.push([letter, job]),
            (None, Some(job), _) => without_letters.push(job),
            (Some(letter), None, _) => match without_records.last_mut() {
                Some(last) if follows(last, &letter) => last.end = letter.end,
                _ => without_records.push(letter),
            },
            (None, None, _) => {}
        }
    }
    admin.change_dead_jobs(queue, DeadJobsChange::Restore, &without_letters).await?;
    if let count @ 1.. = without_records.iter().map(|it| it.end - it.first).sum::<u64>() {
        let list = command("dlog queue jobs", &[queue], "--state dead");
        out::note(format!("{count} dead jobs have only their letters; `{list}` has them"));
        if has_existed {
            out::note(format!(
                "warning: queue {} may have these dead jobs twice; {START_OVER}",
                escape(queue)
            ));
        }
    }
    without_records
        .extend(restored(admin, plans, whole(&file.unremembered)).await?.into_iter().flatten());
    let remembered = remembered.into_iter().map(|[letters, jobs]| pair(letters, Some(jobs)));
    let waiting = Vec::from_iter(
        without_records.into_iter().map(|letters| pair(letters, None)).chain(remembered),
    );
    admin.change_letters(queue, LetterChange::Restore, &waiting).await?;
    let settled = restored(admin, plans, whole(&file.settled)).await?;
    let settled = Vec::from_iter(settled.into_iter().flatten().map(|letters| pair(letters, None)));
    Ok(admin.change_letters(queue, LetterChange::Sent, &settled).await.map(drop)?)
}

fn whole(ranges: &[Offsets]) -> Vec<(&Offsets, [u64; 2])> {
    ranges.iter().map(|it| (it, [it.first, it.end])).collect()
}

/// Each range in the restored topic, if its partition is restored.
async fn restored(
    admin: &Admin,
    plans: &Plans<'_>,
    saved: Vec<(&Offsets, [u64; 2])>,
) -> anyhow::Result<Vec<Option<JobRange>>> {
    let mut by_partition = BTreeMap::<_, Vec<usize>>::new();
    for (index, (of, _)) in saved.iter().enumerate() {
        by_partition.entry((of.topic.as_str(), of.topic_id, of.partition)).or_default().push(index);
    }
    let mut all = vec![None; saved.len()];
    for ((topic, id, partition), indexes) in by_partition {
        let Some(plan) = plans.get(topic).filter(|plan| plan.topic.id == id) else { continue };
        let Some(saved_end) = plan.topic.end(partition) else { continue };
        // A tail has no end of its own. And later records will get the offsets beyond the end.
        let bounded = |offset: u64| {
            if plan.is_original && offset != Offset::MAX.0 { offset } else { offset.min(saved_end) }
        };
        let topic_id = admin.topic_id(&plan.name).await?.0;
        for index in indexes {
            let [first, end] = saved[index].1.map(bounded);
            all[index] = (first < end).then(|| JobRange {
                topic_id,
                partition,
                first,
                end,
                ..JobRange::default()
            });
        }
    }
    Ok(all)
}
