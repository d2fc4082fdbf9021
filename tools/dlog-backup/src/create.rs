//! `dlog cluster backup`: copies topics with their records and settings into a directory. A later
//! run copies only new records. It reads a cut from the leaders, or with `--node` one survivor.

mod copying;
mod damage;
mod gaps;
mod missing;
mod origin;
mod source;
mod survivor;
mod tail;
mod topic;
mod transactions;
mod unconfirmed;

use super::archive::{Archive, TopicFile};
use super::meter::Meter;
use super::missing::Missing;
use super::topics::TopicShape;
use super::{concurrent, selection};
use anyhow::{Context, anyhow, ensure};
use dlog_client::ErrorCode;
use dlog_client::v1::PartitionCut;
use dlog_core::{TopicName, text};
use dlog_format::cli::{ClientArgs, Output, runtime};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::users::sees_all;
use dlog_format::{out, schemas, units};
use serde_json::{Value, json};
use source::{Source, SourceGroups, SourceTopic};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use topic::{Run, TopicBackup, TopicResult};

/// How often a backup goes on to a new cut, because retention or compaction has overtaken it.
const CUTS_MAX: usize = 4;

#[derive(clap::Args, Debug)]
pub struct BackupArgs {
    /// Backup directory; created if it doesn't exist. If it already holds a backup of this cluster,
    /// only new records are added
    pub dir: PathBuf,
    /// Back up only this topic; can be repeated [default: all topics]
    #[arg(long, value_name = "NAME")]
    pub topic: Vec<TopicName>,
    /// Save what this node has, without needing a leader: for a cluster that has lost its majority
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// With --node, leave out the records that are only in the object store: for a store that is
    /// lost too
    #[arg(long, requires = "node")]
    without_store: bool,
    /// With --node, also save the last records, which it doesn't know to be committed. Save all
    /// survivors without this first
    #[arg(long, requires = "node")]
    with_unconfirmed: bool,
    /// Save the intact records in the data directory of a node that doesn't start; needs no
    /// cluster. Can be repeated, so that directories fill each other's gaps
    #[arg(long, value_name = "DIR", conflicts_with = "node")]
    pub data_dir: Vec<PathBuf>,
    /// Directory of such a node's journals, if that is no longer where the node had it. Can be
    /// repeated
    #[arg(long, value_name = "DIR", requires = "data_dir")]
    pub journal_dir: Vec<PathBuf>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    pub output: Output,
}

struct Backup {
    args: BackupArgs,
    source: Source,
    archive: Archive,
}

/// What became of one topic.
enum Outcome {
    Done(Box<TopicResult>),
    Deleted,
    Failed { lacks_leader: bool },
}

/// The results for the selected topics.
#[derive(Default)]
struct Results {
    done: Vec<TopicResult>,
    failed: Vec<String>,
    /// Whether a topic has failed for want of a leader.
    lacks_leader: bool,
    /// Topics that were deleted while the backup ran.
    deleted: Vec<String>,
    /// What a survivor couldn't give.
    missing: Vec<Missing>,
}

pub async fn backup(args: BackupArgs) -> anyhow::Result<Exit> {
    out::outlive_reader();
    let source = Source::connect(&args).await?;
    let cluster_id = source.client.cluster_id().map(|id| id.to_string()).unwrap_or_default();
    let archive = Archive::for_backup(&args.dir, &cluster_id)?;
    let backup = Arc::new(Backup { args, source, archive });
    tokio::select! {
        result = backup.run() => result,
        () = runtime::interrupted() => {
            out::note("interrupted; run the same command again to resume");
            Ok(Exit::Interrupted)
        }
    }
}

impl Backup {
    async fn run(self: &Arc<Self>) -> anyhow::Result<Exit> {
        let results = match self.save().await {
            Err(error) if lacks_leader(&error) => return Err(self.with_way_out(error).await),
            results => results?,
        };
        if !results.failed.is_empty() {
            let failed = selection::list(&results.failed);
            let error = anyhow!(
                "topics that aren't backed up: {failed}; remove the causes above, and run the same \
                 command again"
            );
            return Err(if results.lacks_leader { self.with_way_out(error).await } else { error });
        }
        if self.args.node.is_none() && !results.missing.is_empty() {
            return Err(self
                .with_way_out(anyhow!("the records are saved, but not the groups"))
                .await);
        }
        ensure!(
            !results.missing.iter().any(Missing::is_failure),
            "some records aren't saved, as the warnings above say; the others can be restored"
        );
        Ok(Exit::Done)
    }

    async fn save(self: &Arc<Self>) -> anyhow::Result<Results> {
        let before = self.source.topics().await?;
        let sees_all = sees_all(&self.source.client).await?;
        let (chosen, mut left_out) =
            selection::choose(before.keys().cloned().collect(), &self.args.topic, "the cluster")?;
        let is_deleted = |name: &str| sees_all && !before.contains_key(name);
        self.archive.settle_staged()?;
        self.archive.drop_stale_offsets()?;
        let removed = self.archive.begin(&chosen, is_deleted)?;
        if !removed.is_empty() {
            out::note(format!(
                "warning: the directories of these topics are missing from the backup: {}",
                selection::list(&removed)
            ));
        }
        let (groups, mut results) = self.to_a_cut(&before, &chosen).await?;
        results.missing.extend(groups.missing);
        let saved = Vec::from_iter(results.done.iter().map(|one| &one.topic));
        self.archive.stage_groups(&groups.all, sees_all, &saved)?;
        self.archive.note_offset_logs(&saved, groups.lacking.as_ref(), sees_all);
        if self.args.topic.is_empty() {
            self.archive.back_up_users(&self.source.client, self.source.users()).await?;
            self.archive.back_up_defaults(self.source.defaults().await)?;
        }
        self.archive.finish(&saved, &results.deleted)?;

        let gone =
            Vec::from_iter(self.archive.topic_names()?.into_iter().filter(|name| is_deleted(name)));
        selection::print_unselected(&left_out);
        selection::print_left_out(&results.deleted, "because they were deleted during the backup");
        selection::print_left_out(
            &gone,
            "because they no longer exist in the cluster (their existing backup is kept)",
        );
        if !sees_all {
            out::note(
                "left out, because this login has no role: the topics and groups that it may not \
                 see",
            );
        }
        left_out.extend(results.deleted.iter().cloned());
        self.report(&results, &left_out, sees_all)?;
        Ok(results)
    }

    /// Saves the chosen topics, and goes on to a newer cut if one of them had to pass the last.
    async fn to_a_cut(
        self: &Arc<Self>,
        before: &BTreeMap<String, TopicShape>,
        chosen: &[String],
    ) -> anyhow::Result<(SourceGroups, Results)> {
        let is_first = !self.archive.has_topics();
        let mut cuts = 0;
        loop {
            let number = jiff::Timestamp::now().as_microsecond().unsigned_abs();
            // Committed offsets refer to topics by name. They are saved only for topics that have
            // the same id before and after, and for partitions that exist afterwards.
            let (groups, cut) = self.source.moment(&self.archive, before, chosen).await?;
            let mut after = self.source.survey(chosen.len()).await?;
            after.retain(|name, topic| before.get(name).is_some_and(|it| it.id == topic.shape.id));
            let mut found = Vec::from_iter(chosen.iter().map(|name| after.remove(name)));
            if let Some(cut) = &cut {
                found.iter_mut().flatten().for_each(|topic| topic.end_at(cut));
            }
            let ends = found.iter().flatten().filter_map(|topic| topic.cut.as_ref()?.as_ref().ok());
            let has_transactions = ends.flatten().any(PartitionCut::has_transactions);
            let results = self.all_topics(found, chosen.to_vec(), Run { number, is_first }).await?;
            cuts += 1;
            let may_be_torn = has_transactions && results.done.iter().any(|one| one.is_overtaken);
            if !may_be_torn || cuts == CUTS_MAX {
                return Ok((groups, results));
            }
            self.archive.settle_staged()?;
        }
    }

    /// Saves the topics of these names, several at once. `found` has those that still exist.
    async fn all_topics(
        self: &Arc<Self>,
        found: Vec<Option<SourceTopic>>,
        names: Vec<String>,
        run: Run,
    ) -> anyhow::Result<Results> {
        let meter = Arc::new(Meter::new(found.iter().flatten().map(|topic| topic.bytes).sum()));
        let mut jobs = Vec::with_capacity(names.len());
        for (name, found) in names.iter().zip(found) {
            let known = found
                .as_ref()
                .map_or(Ok(None), |found| topic::saved_part(&self.archive, name, found.shape.id));
            jobs.push(Arc::clone(self).one_topic(
                name.clone(),
                found,
                known,
                Arc::clone(&meter),
                run,
            ));
        }
        // The schemas come last, so that the backup has those of all its records.
        let last = names
            .iter()
            .position(|name| name == schemas::TOPIC)
            .map(|index| (index, jobs.remove(index)));
        let mut outcomes = concurrent::topics(jobs).await?;
        if let Some((index, job)) = last {
            outcomes.insert(index, job.await?);
        }
        meter.finish();
        let mut results = Results::default();
        for (name, outcome) in names.into_iter().zip(outcomes) {
            match outcome {
                Outcome::Done(mut done) => {
                    results.missing.append(&mut done.missing);
                    results.done.push(*done);
                }
                Outcome::Deleted => results.deleted.push(name),
                Outcome::Failed { lacks_leader } => {
                    results.lacks_leader |= lacks_leader;
                    results.failed.push(name);
                }
            }
        }
        Ok(results)
    }

    /// Fails only if every other topic would fail too.
    async fn one_topic(
        self: Arc<Self>,
        name: String,
        found: Option<SourceTopic>,
        known: anyhow::Result<Option<TopicFile>>,
        meter: Arc<Meter>,
        run: Run,
    ) -> anyhow::Result<Outcome> {
        let id = found.as_ref().map(|found| found.shape.id);
        let backup =
            TopicBackup { source: &self.source, archive: &self.archive, meter: &meter, run };
        let saving = async { backup.run(found.context("it was deleted")?, known?).await };
        let error = match saving.await {
            Ok(done) => return Ok(Outcome::Done(Box::new(done))),
            Err(error) => error,
        };
        let now = self.source.topics().await.with_context(|| {
            format!(
                "topic {name} isn't backed up ({error:#}), and the cluster is unreachable; run the \
                 same command again later to resume"
            )
        })?;
        let why = match now.get(&name) {
            None => return Ok(Outcome::Deleted),
            Some(now) if id == Some(now.id) => format!("{error:#}"),
            Some(_) => "it was deleted and created again during the backup".to_owned(),
        };
        out::note(format!("error: topic {name} isn't backed up: {why}"));
        Ok(Outcome::Failed { lacks_leader: lacks_leader(&error) })
    }

    /// Adds to an error how to save a survivor's data, if some node still answers.
    async fn with_way_out(&self, error: anyhow::Error) -> anyhow::Error {
        let Some(node) = self.source.possible_survivor().await else { return error };
        let dir = self.args.dir.display().to_string();
        let command = text::command("dlog cluster backup", &[dir], &text::flag("--node", &node));
        let message = format!(
            "{error:#}; if a majority of the nodes is lost (see `dlog cluster health`), save what \
             a survivor has: {command}"
        );
        ExitError { exit: Exit::Failed, message }.into()
    }

    fn report(&self, results: &Results, left_out: &[String], sees_all: bool) -> anyhow::Result<()> {
        let Results { done, failed, missing, .. } = results;
        let new: u64 = done.iter().map(|one| one.new).sum();
        if let Some(node) = &self.args.node {
            missing::print(missing, node);
        } else {
            super::missing::warn(missing);
        }
        if self.args.output.is_json() {
            let mut report = json!({
                "topics": Value::from_iter(done.iter().map(topic_json)),
                "new_records": new,
                "left_out": left_out,
                "failed": failed,
                "limited_by_login": !sees_all,
                "held_back": Vec::from_iter(done.iter().flat_map(|one| &one.held_back)),
            });
            if let Some(node) = &self.args.node {
                report["node"] = json!(node);
            }
            if self.args.node.is_some() || !missing.is_empty() {
                report["may_be_missing"] = json!(missing);
            }
            return out::json(&report);
        }
        let records: u64 = done.iter().map(|one| one.topic.records()).sum();
        let bytes = units::show_bytes(done.iter().map(|one| one.topic.bytes()).sum());
        let end = match &self.args.node {
            Some(node) if self.args.with_unconfirmed => format!("the last record that {node} has"),
            Some(node) => format!("the last commit that {node} knows of"),
            None if done.iter().all(|one| one.topic.cut.is_some()) => "the same moment".to_owned(),
            None => "the end it had when the copy of its topic began".to_owned(),
        };
        out::note(format!(
            "backed up {} into {}: {records} records ({bytes}), {new} of them new; each partition \
             is saved up to {end}",
            selection::topics(done.len()),
            self.args.dir.display(),
        ));
        Ok(())
    }
}

/// Whether an error is of the kind that a lost majority causes.
fn lacks_leader(error: &anyhow::Error) -> bool {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<dlog_client::Error>());
    causes.any(|cause| {
        matches!(cause.code(), ErrorCode::Timeout | ErrorCode::NoLeader | ErrorCode::NotLeader)
    })
}

fn topic_json(one: &TopicResult) -> Value {
    let TopicResult { topic, new, .. } = one;
    json!({
        "name": topic.name,
        "partitions": topic.partitions.len(),
        "records": topic.records(),
        "new_records": new,
        "bytes": topic.bytes(),
    })
}
