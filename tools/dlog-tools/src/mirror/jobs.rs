//! [`JobCopier`]: copies the jobs of queues from a source that is dlog. Kafka's protocol, which the
//! rest of a mirror speaks, tells only a queue's starts.

use super::args::SourceArgs;
use anyhow::Context;
use dlog_backup::restore::mirrored::{Mirrored, copy_jobs, copy_letters};
use dlog_backup::{GroupFile, queues_of};
use dlog_client::{Client, ClientOptions};
use dlog_core::TopicId;
use dlog_core::text::escape;
use dlog_format::out;
use dlog_mirror::facts::{Facts, Group, MirrorState};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How often a running mirror copies them. It reads all unfinished jobs each time.
const INTERVAL: Duration = Duration::from_secs(30);

pub struct JobCopier<'a> {
    args: &'a SourceArgs,
    target: Client,
    source: Option<Client>,
    /// What each queue had at the source when it was last copied.
    copied: BTreeMap<String, GroupFile>,
    copied_at: Option<Instant>,
    has_warned: bool,
}

/// Whether only the mirror has moved dlog's queue.
fn follows(group: &Group) -> bool {
    group.queue.is_some()
        && group.copy.as_ref().is_ok_and(|copy| {
            let is_own = copy.positions.values().all(|at| at.copied == Some(at.offset));
            copy.queue.is_some() && is_own && !copy.has_members
        })
}

impl<'a> JobCopier<'a> {
    pub fn new(args: &'a SourceArgs, target: &Client) -> JobCopier<'a> {
        let target = target.clone();
        JobCopier {
            args,
            target,
            source: None,
            copied: BTreeMap::new(),
            copied_at: None,
            has_warned: false,
        }
    }

    /// Copies them if it is time. A failure stops nothing else, and is told once.
    pub async fn follow(&mut self, facts: &Facts) {
        if self.copied_at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return;
        }
        let copied = self.copy(facts, false).await;
        if let (Err(error), false) = (&copied, self.has_warned) {
            out::note(format!("warning: {error:#}"));
        }
        self.has_warned = copied.is_err();
    }

    /// Returns the names of the queues that have their jobs now. `is_last` says that a promotion
    /// follows.
    pub async fn copy(&mut self, facts: &Facts, is_last: bool) -> anyhow::Result<Vec<String>> {
        let names =
            Vec::from_iter(facts.groups.all.iter().filter(|it| follows(it)).map(|it| &it.name));
        let has_mirrors = facts.topics.iter().any(|topic| facts.is(topic, MirrorState::Mirroring));
        if !facts.has_dlog_as_source() || names.is_empty() || !has_mirrors {
            return Ok(Vec::new());
        }
        self.copied_at = Some(Instant::now());
        let (queues, topics) = self.read(facts, &names).await.context(
            "can't read the jobs of the source's queues, so finished ones would run again; \
             --source-login takes a login for that",
        )?;
        let mut done = Vec::new();
        for queue in queues {
            let cannot = || format!("can't copy the jobs of queue {}", escape(&queue.group));
            let letters =
                |file: &GroupFile| file.queue.as_ref().map(|it| it.letters.settled.clone());
            let before = self.copied.get(&queue.group);
            // The copy may have lacked their records before, so unchanged jobs are copied too.
            copy_jobs(&self.target, &queue, &topics).await.with_context(cannot)?;
            if is_last || before.and_then(letters) != letters(&queue) {
                copy_letters(&self.target, &queue, &topics, is_last).await.with_context(cannot)?;
            }
            // A partition that was added during the read has only its start.
            if queue.positions.iter().all(|at| at.jobs.is_some()) {
                done.push(queue.group.clone());
            }
            self.copied.insert(queue.group.clone(), queue);
        }
        Ok(done)
    }

    async fn read(
        &mut self,
        facts: &Facts,
        names: &[&String],
    ) -> anyhow::Result<(Vec<GroupFile>, Vec<Mirrored>)> {
        let source = match &self.source {
            Some(source) => source.clone(),
            None => self.source.insert(self.connect().await?).clone(),
        };
        let queues = queues_of(&source, |name| names.iter().any(|it| *it == name)).await?;
        let is_used = |topic: &String| {
            let mut all = queues.iter().filter_map(|it| it.queue.as_ref());
            all.any(|it| it.topics.contains(topic) || it.letters.topics().contains(topic.as_str()))
        };
        let mut topics = Vec::new();
        for topic in facts.topics.iter().filter(|it| is_used(&it.name)) {
            let (Some(copy), true) = (&topic.copy, facts.is(topic, MirrorState::Mirroring)) else {
                continue;
            };
            let partitions = topic.copied_partitions().iter();
            let ends = partitions.map(|it| Some(it.copy.as_ref()?.end)).collect::<Option<Vec<_>>>();
            let ends =
                ends.with_context(|| format!("a partition of {} has no leader", topic.name))?;
            let id = source.admin().topic_id(&topic.name).await?;
            topics.push(Mirrored::new(&topic.name, id, TopicId(copy.id), &ends));
        }
        Ok((queues, topics))
    }

    async fn connect(&self) -> anyhow::Result<Client> {
        let settings = self.args.settings()?;
        let options =
            ClientOptions::new(settings.servers.clone()).with_timeout(self.args.client.timeout());
        Ok(match self.args.source_login()?.map_or_else(|| settings.login(), |it| Ok(Some(it)))? {
            Some(login) => Client::connect_with(options, login).await?,
            None => Client::connect(options).await?,
        })
    }
}
