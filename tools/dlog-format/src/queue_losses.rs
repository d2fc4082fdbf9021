//! Says which jobs of queues a command takes away, since no count of a queue shows them afterwards.

use crate::queue_settings::StoredSettings;
use crate::users::sees_all;
use dlog_client::queue::{JobCounts, QueueDescription};
use dlog_client::v1::{JobRange, JobState};
use dlog_client::{Admin, Client, Error, ErrorCode};
use dlog_core::queue::settings::ORDERED;
use dlog_core::queue::{Settings, outlasts_retention};
use dlog_core::text::escape;
use dlog_jobs::Jobs;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// The queues only decide on a warning, so a cluster that is slow to tell isn't awaited.
const WAIT: Duration = Duration::from_secs(5);
/// A description has read the headers of a backlog of up to so many jobs.
const BACKLOG_READ: u64 = 10_000;

/// All queues of a cluster, as far as it has told them.
pub struct Queues(Vec<Result<Known, Unknown>>);

struct Known {
    queue: QueueDescription,
    dead: Vec<JobRange>,
}

struct Unknown {
    who: String,
    why: String,
}

impl Queues {
    pub async fn find(client: &Client) -> Queues {
        let admin = &client.admin();
        let list = async {
            Ok(dlog_jobs::without_bookkeeping(admin, admin.list_group_names(None).await?).await)
        };
        let mut groups = match in_time(list).await {
            Ok(groups) => groups,
            Err(why) => return Queues(vec![Err(Unknown { who: "a queue".into(), why })]),
        };
        groups.retain(|group| group.kind == dlog_core::queue::KIND);
        let describe = async |name: &str| {
            let described = async {
                match admin.describe_queue(name).await {
                    Err(error) if error.code() == ErrorCode::UnknownGroup => Ok(None),
                    Err(error) => Err(error),
                    Ok(queue) => Ok(Some(Known { queue, dead: dead_jobs(admin, name).await? })),
                }
            };
            in_time(described)
                .await
                .map_err(|why| Unknown { who: format!("queue {}", escape(name)), why })
                .transpose()
        };
        let mut all = Vec::from_iter(
            join_all(groups.iter().map(|group| describe(&group.group))).await.into_iter().flatten(),
        );
        if let Ok(Ok(false)) = tokio::time::timeout(WAIT, sees_all(client)).await {
            all.push(Err(Unknown {
                who: "somebody else's queue".into(),
                why: "this login has no role".into(),
            }));
        }
        Queues(all)
    }

    /// All queues, or an error if any is unknown.
    pub fn all(self) -> anyhow::Result<Vec<QueueDescription>> {
        let unknown =
            |Unknown { who, why }| anyhow::anyhow!("the topics of {who} are unknown: {why}");
        self.0.into_iter().map(|queue| queue.map(|known| known.queue).map_err(unknown)).collect()
    }

    /// The warnings for a topic that loses these offsets of its partitions.
    pub fn warnings_of_trim(&self, topic: &str, cuts: &BTreeMap<u32, Range<u64>>) -> Vec<String> {
        let unfinished = self.warnings(topic, |queue| {
            let lost = queue.partitions.iter().filter(|one| one.topic == topic).filter_map(|one| {
                let cut = cuts.get(&one.partition)?;
                let jobs = one.jobs;
                let unfinished = jobs
                    .ready
                    .map_or(u64::MAX, |ready| ready + jobs.locked + jobs.delayed + jobs.dying);
                Some(cut.end.saturating_sub(cut.start.max(one.start.0)).min(unfinished))
            });
            let name = escape(&queue.queue);
            let lost = lost.sum::<u64>();
            (lost > 0).then(|| {
                format!(
                    "warning: queue {name} loses up to {lost} unfinished jobs; --finished keeps \
                     them"
                )
            })
        });
        [
            unfinished,
            self.warnings_of_dead_jobs(topic, |partition| {
                cuts.get(&partition).cloned().unwrap_or_default()
            }),
        ]
        .concat()
    }

    /// The warnings for a topic that is about to be deleted.
    pub async fn warnings_of_deletion(&self, client: &Client, topic: &str) -> Vec<String> {
        let unfinished = self.warnings(topic, |queue| {
            let name = escape(&queue.queue);
            if queue.dead_letter.as_deref() == Some(topic) {
                return Some(format!(
                    "warning: without {topic}, queue {name} can't finish its dead jobs"
                ));
            }
            let jobs = unfinished(queue, |of, _| of == topic)?;
            Some(format!("warning: with {topic}, queue {name} loses {jobs}"))
        });
        [
            unfinished,
            self.warnings_of_dead_jobs(topic, |_| 0..u64::MAX),
            self.warnings_of_letters(client, topic, |_| 0..u64::MAX).await,
        ]
        .concat()
    }

    /// The warnings for the waiting letters among the offsets that each partition loses.
    pub async fn warnings_of_letters(
        &self,
        client: &Client,
        topic: &str,
        cut: impl Fn(u32) -> Range<u64>,
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        for Known { queue, .. } in
            self.0.iter().flatten().filter(|it| has_letters_in(&it.queue, topic))
        {
            let name = escape(&queue.queue);
            let letters = in_time(waiting_letters(client, &queue.queue, topic)).await;
            match letters.map(|all| {
                all.into_iter()
                    .filter(|(partition, offset)| cut(*partition).contains(offset))
                    .count()
            }) {
                Ok(0) => {}
                Ok(count) => warnings.push(format!(
                    "warning: queue {name} loses {count} dead letters that were never retried"
                )),
                Err(why) => warnings.push(format!(
                    "warning: queue {name} may lose dead letters that were never retried: {why}"
                )),
            }
        }
        warnings
    }

    /// The warnings for a topic whose retention becomes shorter.
    pub fn warnings_of_retention(&self, topic: &str) -> Vec<String> {
        let count = |known: &Known| {
            known
                .dead
                .iter()
                .filter(|it| it.topic == topic)
                .map(|it| it.end - it.first)
                .sum::<u64>()
        };
        let affected = self.0.iter().flatten().filter(|known| count(known) > 0);
        let warning = |it: &Known| {
            format!(
                "warning: queue {} loses up to {} dead jobs, which then can't be retried",
                escape(&it.queue.queue),
                count(it)
            )
        };
        let letters = self.warnings(topic, |queue| {
            let may_have = has_letters_in(queue, topic)
                && (queue.dead_waiting != Some(0) || queue.is_dead_incomplete);
            let name = escape(&queue.queue);
            may_have.then(|| {
                format!("warning: queue {name} may lose dead letters that were never retried")
            })
        });
        affected.map(warning).chain(letters).collect()
    }

    /// The warnings for a topic that gets these settings. Health warns of the queues that are
    /// unknown here. The `excepted` queues are about to get another limit.
    pub fn warnings_of_delays(
        &self,
        topic: &str,
        config: &BTreeMap<String, String>,
        excepted: &[&str],
    ) -> Vec<String> {
        let is_meant = |queue: &&QueueDescription| {
            !excepted.contains(&queue.queue.as_str()) && queue.topics.iter().any(|own| own == topic)
        };
        let queues = self.0.iter().flatten().map(|known| &known.queue).filter(is_meant);
        let in_use = queues.filter(|it| !it.has_default_limit || it.jobs.delayed > 0);
        in_use.filter_map(|it| warning_of_delays(&it.queue, it.delay_max, topic, config)).collect()
    }

    /// The warnings for a topic that gets more partitions.
    pub fn warnings_of_added_partitions(&self, topic: &str) -> Vec<String> {
        let queues = self.0.iter().flatten().map(|known| &known.queue);
        let ordered =
            queues.filter(|queue| queue.is_ordered && queue.topics.iter().any(|own| own == topic));
        let warning = |queue: &QueueDescription| {
            let name = escape(&queue.queue);
            format!(
                "warning: keys move to other partitions, so in queue {name} their new jobs can \
                 overtake unfinished ones"
            )
        };
        ordered.map(warning).collect()
    }

    /// The warnings for the dead jobs among the offsets that each partition loses.
    fn warnings_of_dead_jobs(&self, topic: &str, cut: impl Fn(u32) -> Range<u64>) -> Vec<String> {
        let in_cut = |jobs: &JobRange| {
            let cut = cut(jobs.partition);
            cut.end.min(jobs.end).saturating_sub(cut.start.max(jobs.first))
        };
        let warning = |Known { queue, dead }: &Known| {
            let lost = dead.iter().filter(|jobs| jobs.topic == topic).map(in_cut).sum::<u64>();
            let name = escape(&queue.queue);
            (lost > 0).then(|| {
                format!("warning: queue {name} loses {lost} dead jobs, which then can't be retried")
            })
        };
        self.0.iter().flatten().filter_map(warning).collect()
    }

    /// The warnings for a topic that is compacted from now on.
    pub fn warnings_of_compaction(&self, topic: &str) -> Vec<String> {
        self.warnings(topic, |queue| {
            if queue.topics.iter().any(|own| own == topic) {
                return Some(warning_of_replaced_jobs(&queue.queue, topic));
            }
            let name = escape(&queue.queue);
            (queue.dead_letter.as_deref() == Some(topic)).then(|| {
                format!(
                    "warning: a compacted {topic} takes no dead letters, so queue {name} can't \
                     finish them"
                )
            })
        })
    }

    /// The warnings for a topic that gets so many records from a backup, which `has_start` for some
    /// queues.
    pub fn warnings_of_restore(
        &self,
        topic: &str,
        records: u64,
        has_start: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        self.warnings(topic, |queue| {
            let name = escape(&queue.queue);
            (queue.topics.iter().any(|own| own == topic) && !has_start(&queue.queue)).then(|| {
                format!(
                    "warning: the backup has no start for queue {name}, which gets all {records} \
                     records of {topic}"
                )
            })
        })
    }

    fn warnings(
        &self,
        topic: &str,
        warning: impl Fn(&QueueDescription) -> Option<String>,
    ) -> Vec<String> {
        let of_queue = |queue: &Result<_, _>| match queue {
            Ok(Known { queue, .. }) => warning(queue),
            Err(Unknown { who, why }) => {
                Some(format!("warning: it is unknown whether {who} uses {topic}: {why}"))
            }
        };
        self.0.iter().filter_map(of_queue).collect()
    }
}

/// Warns of the topics of a queue whose retention may delete its delayed jobs.
pub async fn warn_of_delays(admin: &Admin, queue: &str) {
    let Ok(definition) = admin.queue_definition(queue).await else { return };
    let Ok(settings) = Settings::parse(&definition.settings) else { return };
    let delay_max = settings.chosen_limit();
    if delay_max.is_zero() {
        return;
    }
    for topic in &definition.topics {
        if let Ok(described) = admin.describe_topic(topic).await {
            let warning = warning_of_delays(queue, delay_max, topic, &described.config);
            warning.into_iter().for_each(crate::out::note);
        }
    }
}

/// The warning if a queue's new settings may cut short the delays of jobs that it has already.
pub fn warning_of_lower_limit(queue: &QueueDescription, new: &StoredSettings) -> Option<String> {
    let becomes_ordered = new.get(ORDERED) == Some("true") && queue.has_default_limit;
    let delay_max = new.delay_max().or(becomes_ordered.then_some(Duration::ZERO))?;
    // A description doesn't read the headers of a long backlog.
    let may_have_delayed =
        queue.jobs.delayed > 0 || queue.jobs.ready.is_none_or(|it| it > BACKLOG_READ);
    if delay_max >= queue.delay_max || !may_have_delayed {
        return None;
    }
    let fate = if new.delay_max() == Some(Duration::ZERO) {
        "may come before their time"
    } else {
        "may die if they ask for more"
    };
    let name = escape(&queue.queue);
    Some(format!(
        "warning: with the lower limit, the delayed jobs that queue {name} has already {fate}"
    ))
}

/// Whether a change of these settings can shorten the life of records.
pub fn changes_retention(changed: &BTreeMap<String, String>) -> bool {
    changed.keys().any(|key| key.starts_with("retention.") || key == "cleanup.policy")
}

/// Whether a topic with these settings keeps its records for too short a time.
fn is_retention_short(delay_max: Duration, config: &BTreeMap<String, String>) -> bool {
    age_limit_ms(config).is_some_and(|ms| outlasts_retention(delay_max, Duration::from_millis(ms)))
}

/// The age at which a topic with these settings deletes records, if it does.
pub fn age_limit_ms(config: &BTreeMap<String, String>) -> Option<u64> {
    if deletes(config) { config.get("retention.ms")?.parse().ok() } else { None }
}

/// Whether retention applies to a topic with these settings.
fn deletes(config: &BTreeMap<String, String>) -> bool {
    config.get("cleanup.policy").is_none_or(|policy| policy.contains("delete"))
}

fn warning_of_delays(
    queue: &str,
    delay_max: Duration,
    topic: &str,
    config: &BTreeMap<String, String>,
) -> Option<String> {
    let value = |key: &str| config.get(key).map_or("", String::as_str);
    if delay_max.is_zero() || !deletes(config) {
        return None;
    }
    let (key, cure) = if is_retention_short(delay_max, config) {
        ("retention.ms", format!("keep it at {} or more", 2 * delay_max.as_millis()))
    } else if value("retention.bytes").parse::<u64>().is_ok() && value("retention.discard") != "new"
    {
        ("retention.bytes", "retention.discard=new refuses new records instead".to_owned())
    } else {
        return None;
    };
    let name = escape(queue);
    Some(format!(
        "warning: with {key}={}, {topic} may delete the delayed jobs of queue {name}; {cure}",
        value(key)
    ))
}

pub fn has_letters_in(queue: &QueueDescription, topic: &str) -> bool {
    queue.letter_topics.iter().any(|own| own == topic)
}

/// The partitions and offsets of a queue's letters in a topic that are not settled.
pub async fn waiting_letters(
    client: &Client,
    queue: &str,
    topic: &str,
) -> Result<Vec<(u32, u64)>, Error> {
    let mut known =
        dlog_jobs::Known::find(&client.admin(), queue, JobState::Dead, u64::MAX).await?;
    known.jobs.clear();
    // The letters of dying jobs are needed too.
    known.unread.append(&mut known.empty_tails);
    let is_whole = known.hidden == 0;
    let mut all = Jobs::open(client, known).await;
    let mut letters = Vec::new();
    while let Some(job) = all.next().await? {
        letters
            .extend(job.letter.filter(|it| it.topic == topic).map(|it| (it.partition, it.first)));
    }
    let text = "this login may not read all of its letters";
    let forbidden = dlog_core::ErrorDetail::rejected(
        ErrorCode::PermissionDenied,
        dlog_core::Stage::Client,
        text,
    );
    match all.failure {
        Some(error) => Err(error),
        None if is_whole => Ok(letters),
        None => Err(forbidden.into()),
    }
}

/// The dead jobs without letters. A queue keeps none until the upgrade is finished, or once it
/// is deleted.
pub async fn dead_jobs(admin: &Admin, queue: &str) -> Result<Vec<JobRange>, Error> {
    match admin.list_jobs(queue, JobState::Dead).await {
        Err(error) if matches!(error.code(), ErrorCode::UnknownGroup | ErrorCode::GroupInUse) => {
            Ok(Vec::new())
        }
        listed => Ok(listed?.jobs),
    }
}

async fn in_time<T>(call: impl Future<Output = Result<T, Error>>) -> Result<T, String> {
    let answer =
        tokio::time::timeout(WAIT, call).await.map_err(|_| format!("no answer within {WAIT:?}"))?;
    answer.map_err(|error| error.to_string())
}

/// A number of unfinished jobs. It is shown in words.
pub struct Unfinished {
    pub count: u64,
    dying: u64,
    is_known: bool,
}

impl std::fmt::Display for Unfinished {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{}{} unfinished jobs",
            if self.is_known { "" } else { "at least " },
            self.count
        )?;
        if self.dying > 0 {
            write!(f, ", {} of them dead and not yet copied", self.dying)?;
        }
        Ok(())
    }
}

/// The unfinished jobs in the partitions that `is_meant` chooses, if there are any.
pub fn unfinished(
    queue: &QueueDescription,
    is_meant: impl Fn(&str, u32) -> bool,
) -> Option<Unfinished> {
    let all =
        Vec::from_iter(queue.partitions.iter().filter(|one| is_meant(&one.topic, one.partition)));
    let sum = |count: fn(&JobCounts) -> u64| all.iter().map(|one| count(&one.jobs)).sum::<u64>();
    let count = sum(|jobs| jobs.ready.unwrap_or(0) + jobs.locked + jobs.delayed + jobs.dying);
    let is_known = all.iter().all(|one| one.jobs.ready.is_some());
    (count > 0 || !is_known).then(|| Unfinished { count, dying: sum(|jobs| jobs.dying), is_known })
}

pub fn warning_of_replaced_jobs(queue: &str, topic: &str) -> String {
    format!(
        "warning: compaction of {topic} removes a job of queue {} once its key has a newer record",
        escape(queue)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::ClientOptions;

    #[tokio::test]
    async fn queues_that_can_not_be_listed_do_not_pass_for_none() {
        let options = ClientOptions::new(["127.0.0.1:1"]).with_timeout(Duration::from_millis(50));
        let client = Client::lazy(options, None).expect("it has a server");
        let queues = Queues::find(&client).await;
        for warnings in
            [queues.warnings_of_deletion(&client, "t").await, queues.warnings_of_compaction("t")]
        {
            assert!(
                warnings.concat().contains("it is unknown whether a queue uses t"),
                "{warnings:?}"
            );
        }
    }
}
