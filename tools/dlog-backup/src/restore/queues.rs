//! Makes the queues of a backup again, before their topics get any record. Workers may be waiting
//! already, and would otherwise get the finished jobs, and the delayed ones at once.

use super::committed_offsets::Outcome;
use super::jobs::Starts;
use super::plan::{Plans, TopicPlan};
use crate::archive::groups::{GroupFile, QueueFile};
use anyhow::Context;
use dlog_client::v1::{ConfigureQueueRequest, QueueDefinition};
use dlog_client::{Admin, Client, Error, ErrorCode};
use dlog_core::queue::Settings;
use dlog_core::queue::settings::{self, DEAD_LETTER, FROM};
use dlog_core::text::{command, escape};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;
use std::collections::BTreeMap;

type Texts = BTreeMap<String, String>;

/// What a restore does to one queue.
pub struct QueuePlan<'a> {
    group: &'a GroupFile,
    saved: &'a QueueFile,
    /// The cluster's own queue of this name.
    existing: Option<QueueDefinition>,
    /// The restored topics, but for copies of its own that must not join it.
    plans: Plans<'a>,
}

/// Plans the queues that have jobs or letters in these topics. It fails if one of them would run
/// its jobs wrongly.
pub async fn plan<'a>(
    admin: &Admin,
    groups: &'a [GroupFile],
    plans: &Plans<'a>,
) -> anyhow::Result<Vec<QueuePlan<'a>>> {
    let mut all = Vec::new();
    for group in groups {
        let Some(saved) = &group.queue else { continue };
        // A copy of the letters under another name is only there to be looked at.
        let is_restored = |topic: &&str| plans.get(topic).is_some_and(|plan| plan.name == *topic);
        let has_letters = saved.letters.topics().iter().any(is_restored);
        if has_letters || saved.topics.iter().any(|topic| plans.contains_key(topic.as_str())) {
            let planned = QueuePlan::new(admin, group, saved, plans).await;
            let planned = planned.with_context(|| cannot(group))?;
            planned.check()?;
            all.push(planned);
        }
    }
    Ok(all)
}

fn cannot(group: &GroupFile) -> String {
    format!("can't restore queue {}", escape(&group.group))
}

/// Whether a saved queue has jobs in a topic.
pub fn has_jobs(groups: &[GroupFile], plan: &TopicPlan) -> bool {
    groups
        .iter()
        .filter_map(|group| group.queue.as_ref())
        .any(|it| it.topics.contains(&plan.topic.name))
}

/// Whether one has letters there, or would write some.
pub fn has_letters(groups: &[GroupFile], plan: &TopicPlan) -> bool {
    let topic = &plan.topic.name;
    groups.iter().filter_map(|group| group.queue.as_ref()).any(|queue| {
        queue.settings.get(DEAD_LETTER) == Some(topic)
            || queue.letters.topics().contains(topic.as_str())
    })
}

fn parse(own: &Texts) -> Option<Settings> {
    let mut own = own.clone();
    own.retain(|name, _| [settings::ORDERED, settings::DELAY_MAX].contains(&name.as_str()));
    Settings::parse(&own).ok()
}

impl<'a> QueuePlan<'a> {
    async fn new(
        admin: &Admin,
        group: &'a GroupFile,
        saved: &'a QueueFile,
        plans: &Plans<'a>,
    ) -> Result<QueuePlan<'a>, Error> {
        let existing = match admin.queue_definition(&group.group).await {
            Err(error)
                if matches!(error.code(), ErrorCode::UnknownGroup | ErrorCode::GroupInUse) =>
            {
                None
            }
            found => Some(found?),
        };
        // The workers of a queue that exists would do the jobs of a copy again.
        let mut plans = plans.clone();
        plans.retain(|name, plan| {
            let is_copy = plan.name != *name && saved.topics.contains(&plan.topic.name);
            let joins = |queue: &QueueDefinition| {
                queue.topics.is_empty() || queue.topics.contains(&plan.name)
            };
            !is_copy || existing.as_ref().is_none_or(joins)
        });
        Ok(QueuePlan { group, saved, existing, plans })
    }

    fn name(&self) -> &'a str {
        &self.group.group
    }

    fn topics(&self) -> impl Iterator<Item = &'a TopicPlan> {
        self.saved.topics.iter().filter_map(|topic| self.plans.get(topic.as_str()).copied())
    }

    /// Whether the restore gives it jobs of this topic.
    fn gains(&self, plan: &TopicPlan) -> bool {
        !plan.is_done() || self.existing.as_ref().is_none_or(|it| !it.topics.contains(&plan.name))
    }

    /// The settings that it gets. One that exists keeps its own, unless Kafka's consumers have made
    /// it for these topics. They do that merely by subscribing.
    fn new_settings(&self) -> Option<Texts> {
        let mut settings = self.saved.settings.clone();
        if let Some(topic) = settings.get_mut(DEAD_LETTER)
            && let Some(plan) = self.plans.get(topic.as_str())
        {
            topic.clone_from(&plan.name);
        }
        let Some(existing) = &self.existing else { return Some(settings) };
        let is_declared = settings::safe().all(|(name, _)| existing.settings.contains_key(name));
        let is_own = |topic: &String| {
            self.saved.topics.contains(topic) || self.topics().any(|plan| plan.name == *topic)
        };
        let has_others = !existing.topics.iter().all(is_own);
        if is_declared || has_others || !self.topics().any(|plan| self.gains(plan)) {
            return None;
        }
        settings.extend(existing.settings.clone());
        Some(settings)
    }

    /// Refuses a queue that would run the restored jobs early, or out of order.
    fn check(&self) -> anyhow::Result<()> {
        let Some(existing) = &self.existing else { return Ok(()) };
        let own = self.new_settings().unwrap_or_else(|| existing.settings.clone());
        let Some((saved, own)) = parse(&self.saved.settings).zip(parse(&own)) else {
            return Ok(());
        };
        let (harm, flag) = if !self.topics().any(|plan| self.gains(plan)) {
            return Ok(());
        } else if !own.reads_times() && !saved.delay_max.is_zero() {
            ("before their time", format!("--delay-max {}ms", saved.delay_max.as_millis()))
        } else if saved.is_ordered && !own.is_ordered {
            ("out of order", "--ordered".to_owned())
        } else {
            return Ok(());
        };
        let message = format!(
            "no record was restored: queue {} exists, and with its settings would run the backup's \
             jobs {harm}\n\
             next: run `{}`, or delete the queue; then run the same command again",
            escape(self.name()),
            command("dlog queue alter", &[self.name()], &flag)
        );
        Err(ExitError { exit: Exit::Unsafe, message }.into())
    }

    pub fn warn(&self) {
        self.warn_of_lower_limit();
        self.warn_of_finished_jobs();
    }

    fn warn_of_lower_limit(&self) {
        let Some(existing) = &self.existing else { return };
        let own = self.new_settings().unwrap_or_else(|| existing.settings.clone());
        if let Some((saved, own)) = parse(&self.saved.settings).zip(parse(&own))
            && own.delay_max < saved.delay_max
            && self.topics().any(|plan| self.gains(plan))
        {
            let flag = format!("--delay-max {}ms", saved.delay_max.as_millis());
            out::note(format!(
                "warning: queue {} allows shorter delays than in the backup, so restored jobs may \
                 die; `{}` prevents that",
                escape(self.name()),
                command("dlog queue alter", &[self.name()], &flag)
            ));
        }
    }

    /// Says how many finished jobs it gets again, if only its starts can be restored.
    fn warn_of_finished_jobs(&self) {
        let gains = |topic: &str| self.plans.get(topic).is_some_and(|plan| self.gains(plan));
        let starts = self.group.positions.iter().filter(|at| gains(&at.topic));
        let alone = starts.filter(|at| at.jobs.is_none());
        let name = escape(self.name());
        match alone.map(|at| at.finished).sum() {
            Some(0) => {}
            Some(count) => out::note(format!(
                "warning: queue {name} will redeliver up to {count} finished jobs, which follow an \
                 unfinished one"
            )),
            None => out::note(format!(
                "warning: queue {name} will redeliver the finished jobs that follow an unfinished \
                 one; this backup doesn't count them"
            )),
        }
    }

    /// Its topics must exist. Returns 1 if its jobs have changed.
    pub async fn restore(&self, client: &Client) -> anyhow::Result<usize> {
        self.try_restore(client).await.with_context(|| cannot(self.group))
    }

    async fn try_restore(&self, client: &Client) -> anyhow::Result<usize> {
        let admin = client.admin();
        let mut starts = Starts::new(client, self.group, &self.plans);
        if self.existing.is_some() {
            starts.compare().await?;
        }
        // It gets topics with records last, so that no worker finds them without their jobs. Adding
        // a topic needs more rights than creating a queue with it.
        let is_empty = |plan: &&TopicPlan| self.existing.is_none() && plan.is_empty();
        let empty = self.topics().filter(is_empty).map(|plan| plan.name.clone()).collect();
        let settings = self.new_settings();
        if let Some(settings) = &settings {
            self.warn_of_dead_letters(&admin, settings).await;
            match self.configure(&admin, empty, settings.clone()).await {
                Err(error) if error.code() == ErrorCode::GroupInUse => {
                    out::note(format!(
                        "queue {} was not restored, because a group of its name has active members",
                        escape(self.name())
                    ));
                    return Ok(0);
                }
                made => made?,
            }
        }
        let outcome = starts.restore_jobs().await?;
        let has_existed = self.existing.is_some();
        super::letters::restore(&admin, self.name(), &self.saved.letters, &self.plans, has_existed)
            .await?;
        self.add_topics(&admin, settings).await?;
        if outcome == Outcome::InUse {
            out::note(format!(
                "the committed offsets of group {} were not restored, because it has active members",
                escape(self.name())
            ));
        }
        Ok(usize::from(outcome == Outcome::Moved))
    }

    async fn warn_of_dead_letters(&self, admin: &Admin, settings: &Texts) {
        if let Some(topic) = settings.get(DEAD_LETTER).filter(|topic| !topic.is_empty())
            && admin
                .topic_id(topic)
                .await
                .is_err_and(|error| error.code() == ErrorCode::UnknownTopic)
        {
            let name = escape(self.name());
            out::note(format!(
                "warning: the dead-letter topic {topic} of queue {name} doesn't exist"
            ));
        }
    }

    async fn add_topics(&self, admin: &Admin, settings: Option<Texts>) -> Result<(), Error> {
        let topics = Vec::from_iter(self.topics().map(|plan| plan.name.clone()));
        let name = escape(self.name());
        match (&self.existing, &settings) {
            (None, _) if topics.is_empty() => out::note(format!(
                "queue {name} is restored for its dead letters, without any of its topics"
            )),
            (None, _) => {}
            (Some(_), _) if topics.is_empty() => return Ok(()),
            (Some(_), Some(_)) => out::note(format!(
                "queue {name} was made by its consumers, and gets the backup's settings"
            )),
            (Some(_), None) => out::note(format!(
                "queue {name} exists, and gets the jobs of {} with its own settings",
                topics.join(", ")
            )),
        }
        self.configure(admin, topics, Texts::new()).await?;
        let own = settings.or_else(|| self.existing.as_ref().map(|it| it.settings.clone()));
        let settings = Texts::from_iter(own.unwrap_or_default().remove_entry(FROM));
        let defaults = vec![FROM.to_owned()];
        admin
            .configure_queue(ConfigureQueueRequest { settings, defaults, ..self.change() })
            .await
            .map(drop)
    }

    async fn configure(
        &self,
        admin: &Admin,
        topics: Vec<String>,
        mut settings: Texts,
    ) -> Result<(), Error> {
        // In a partition without a start, no job was finished.
        settings.insert(FROM.to_owned(), "earliest".to_owned());
        admin
            .configure_queue(ConfigureQueueRequest { topics, settings, ..self.change() })
            .await
            .map(drop)
    }

    fn change(&self) -> ConfigureQueueRequest {
        let queue = self.name().to_owned();
        ConfigureQueueRequest { queue, kafka_defaults: true, copied: true, ..Default::default() }
    }
}
