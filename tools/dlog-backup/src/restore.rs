//! `dlog cluster restore`: restores topics into a cluster that doesn't have them, or has part of
//! them from an earlier attempt.

mod check;
mod committed_offsets;
mod comparing;
mod filling;
mod jobs;
mod letters;
pub mod mirrored;
mod plan;
mod planning;
mod queues;
mod renaming;
mod report;
mod schemas;
mod settings;
mod survey;
mod tiering;

use super::archive::batches::Damage;
use super::archive::groups::GroupFile;
use super::archive::{Archive, TopicFile, users};
use super::meter::Meter;
use super::replicas::Replicas;
use super::{concurrent, topics};
use anyhow::{Context, bail, ensure};
use committed_offsets::Outcome;
use dlog_client::v1::CopyNote;
use dlog_client::{Client, ErrorCode, Isolation};
use dlog_core::{Offset, TopicId, TopicName};
use dlog_format::cli::{ClientArgs, Output, runtime};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;
use dlog_format::queue_losses::Queues;
use filling::PartitionRestore;
use plan::{PartitionPlan, Plans, TopicPlan, by_name};
use planning::Planner;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use survey::Inventory;
use tokio::sync::Mutex;

#[derive(clap::Args, Debug)]
pub struct RestoreArgs {
    /// Directory created by `dlog cluster backup`
    dir: PathBuf,
    /// Restore only this topic; can be repeated [default: all topics]
    #[arg(long, value_name = "NAME")]
    topic: Vec<TopicName>,
    /// Restore the one topic that --topic names under this name
    #[arg(long = "as", value_name = "NEW", requires = "topic")]
    new_name: Option<TopicName>,
    /// Has no effect, because every record keeps its offset
    #[arg(long)]
    keep_offsets: bool,
    /// Also restore the records that were trimmed or had expired at the last backup, as --as does
    #[arg(long)]
    with_deleted: bool,
    /// Leave room for later restores: stop before open transactions, and move no consumer group. A
    /// last restore without this flag completes the cluster
    #[arg(long)]
    standby: bool,
    /// Restore records although the cluster's schemas differ from the backup's, so that they may be
    /// decoded wrongly
    #[arg(long)]
    ignore_schemas: bool,
    /// Check every file and show what would be done, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Only check every file and list the topics; needs no cluster
    #[arg(long, conflicts_with_all = ["dry_run", "new_name"])]
    check: bool,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

struct Restore {
    args: RestoreArgs,
    client: Client,
    archive: Arc<Archive>,
    /// Held while tiering is turned on, because the first tiered topic chooses the cluster's store.
    enabling_tiering: Mutex<()>,
}

pub fn run(args: RestoreArgs) -> anyhow::Result<Exit> {
    if args.new_name.is_some() && args.topic.len() > 1 {
        return Err(ExitError::usage(
            "--as renames one topic: give --topic once, and run the command for each topic",
        ));
    }
    out::outlive_reader();
    if args.check {
        runtime::run_local(false, move |_| check::check(&args))
    } else {
        runtime::run(restore(args))
    }
}

async fn restore(args: RestoreArgs) -> anyhow::Result<Exit> {
    let archive = Arc::new(Archive::for_restore(&args.dir)?);
    // The records of open and aborted transactions take offsets too, so a restore must see them.
    let client = args.client.connect().await?.with_isolation(Isolation::Uncommitted);
    let dry_run = args.dry_run;
    let restore = Arc::new(Restore { args, client, archive, enabling_tiering: Mutex::default() });
    tokio::select! {
        result = restore.run() => result,
        () = runtime::interrupted() => {
            out::note(if dry_run { "interrupted" } else { "interrupted; run the same command again \
                 to resume" });
            Ok(Exit::Interrupted)
        }
    }
}

impl Restore {
    async fn run(self: Arc<Self>) -> anyhow::Result<Exit> {
        let mut survey = Inventory::of(&self.archive, &self.args.topic)?;
        let plans = self.plans(std::mem::take(&mut survey.topics)).await?;
        report::warn(&plans);
        report::warn_of_gaps(&survey);
        tokio::task::block_in_place(|| {
            plans.iter().for_each(|plan| renaming::warn(&self.archive, plan))
        });
        self.warn_of_other_queues(&plans, &survey.groups).await;
        let admin = self.client.admin();
        for queue in queues::plan(&admin, &survey.groups, &by_name(&plans)).await? {
            queue.warn();
        }
        let moves = if self.args.standby {
            out::note(
                "this is a standby, so no consumer group is moved; before you use it, restore once \
                 more without --standby",
            );
            Vec::new()
        } else {
            committed_offsets::plan(&admin, &survey.groups, &by_name(&plans)).await?
        };
        let mut outcomes = Vec::new();
        if self.args.dry_run {
            for plan in &plans {
                tiering::enable(&self.client, plan, true).await?;
            }
            let topics = Vec::from_iter(plans.iter().map(|plan| &plan.topic));
            survey.damaged =
                tokio::task::block_in_place(|| survey::check_records(&self.archive, &topics))?;
        } else {
            let (ids, queues) = self.restore_queues(&plans, &survey.groups).await?;
            let complete = self.execute(&plans, &survey.groups, &ids, &mut survey.damaged).await?;
            outcomes = committed_offsets::restore(&admin, moves, &complete).await?;
            let moved = queues + outcomes.iter().filter(|(_, it)| *it == Outcome::Moved).count();
            let what = if self.args.standby {
                "queues whose jobs"
            } else {
                "consumer groups whose committed offsets"
            };
            if moved > 0 {
                out::note(format!("{what} were restored: {moved}"));
            }
        }
        users::restore(&self.client, std::mem::take(&mut survey.users), self.args.dry_run).await?;
        super::archive::defaults::restore(&self.client, &survey.defaults, self.args.dry_run)
            .await?;
        report::print(&self.args, &plans, &survey)?;
        report::print_damage(&survey);
        committed_offsets::check_moved(&outcomes)?;
        match survey.problems() {
            0 => Ok(Exit::Done),
            files if self.args.dry_run => bail!("damaged files in the backup: {files}"),
            files => bail!(
                "damaged files in the backup: {files}; the records before the damage and all other \
                 files were restored. Replace the damaged files with intact copies, then run the \
                 same command again to resume"
            ),
        }
    }

    /// A queue that has no start in the backup reads a restored topic from its beginning.
    async fn warn_of_other_queues(&self, plans: &[TopicPlan], groups: &[GroupFile]) {
        if plans.iter().all(|plan| plan.missing_records() == 0) {
            return;
        }
        let queues = Queues::find(&self.client).await;
        for plan in plans.iter().filter(|plan| plan.missing_records() > 0) {
            let has_start = |queue: &str| {
                groups.iter().any(|it| {
                    it.group == queue && it.positions.iter().any(|at| at.is_in(&plan.topic))
                })
            };
            queues
                .warnings_of_restore(&plan.name, plan.missing_records(), has_start)
                .into_iter()
                .for_each(out::note);
        }
    }

    /// Plans each topic. Fails as a whole if one topic can't be restored.
    async fn plans(&self, saved: Vec<TopicFile>) -> anyhow::Result<Vec<TopicPlan>> {
        let there = topics::current(&self.client).await?;
        let nodes = usable_nodes(&self.client).await.context("can't list the nodes")?;
        let timeout = self.args.client.timeout();
        let planner = Planner {
            client: self.client.clone(),
            archive: Arc::clone(&self.archive),
            timeout,
            nodes,
            with_deleted: self.args.with_deleted || self.args.new_name.is_some(),
            is_standby: self.args.standby,
        };
        if !self.args.ignore_schemas {
            schemas::check(&planner, &saved, there.get(schemas::TOPIC).map(|shape| shape.id))
                .await?;
        }
        let jobs = Vec::from_iter(saved.into_iter().map(|topic| {
            let name = self
                .args
                .new_name
                .as_ref()
                .map_or_else(|| topic.name.clone(), TopicName::to_string);
            let id = there.get(&name).map(|shape| shape.id);
            planner.clone().plan(topic, name, id)
        }));
        let mut plans = Vec::new();
        let mut refused = Vec::new();
        for planned in concurrent::topics(jobs).await? {
            match planned {
                Ok(plan) => plans.push(plan),
                Err(why) => refused.push(why),
            }
        }
        if refused.is_empty() {
            return Ok(plans);
        }
        // No advice to delete any topic: it may have the only copy of its records.
        let elsewhere = "restore under another name with --topic NAME --as NEW, or into another \
                         cluster, or name the other topics with --topic";
        let whys = Vec::from_iter(refused.iter().map(|refusal| refusal.why.as_str()));
        let mut steps = Vec::from_iter(refused.iter().filter_map(|it| it.next.as_deref()));
        if steps.len() < refused.len() {
            steps.push(elsewhere);
        }
        let message =
            format!("nothing was restored: {}\nnext: {}", whys.join("; "), steps.join("\nnext: "));
        Err(ExitError { exit: Exit::Unsafe, message }.into())
    }

    /// Creates the topics of the queues, and restores those. Returns the ids of these topics, and
    /// how many queues have changed.
    async fn restore_queues(
        &self,
        plans: &[TopicPlan],
        groups: &[GroupFile],
    ) -> anyhow::Result<(BTreeMap<String, TopicId>, usize)> {
        let is_used =
            |plan: &&TopicPlan| queues::has_jobs(groups, plan) || queues::has_letters(groups, plan);
        let mut intact = Vec::from_iter(plans.iter().filter(is_used).cloned());
        let mut ids = BTreeMap::new();
        for plan in &mut intact {
            let id = self.prepare(plan).await.with_context(|| cannot_restore(plan))?;
            ids.insert(plan.name.clone(), id);
            // New records get the offsets after damage, and must not count as finished jobs.
            if !plan.is_done() {
                let check = || survey::check_records(&self.archive, &[&plan.topic]);
                tokio::task::block_in_place(check)?
                    .iter()
                    .for_each(|damage| plan.end_at(&self.archive, damage));
            }
        }
        let mut moved = 0;
        // Consumers may have made a queue since the first plan.
        for queue in queues::plan(&self.client.admin(), groups, &by_name(&intact)).await? {
            moved += queue.restore(&self.client).await?;
        }
        Ok((ids, moved))
    }

    /// Restores the records. Returns the topics that have all of theirs now. `ids` has those that
    /// are prepared.
    async fn execute<'a>(
        self: &Arc<Self>,
        plans: &'a [TopicPlan],
        groups: &[GroupFile],
        ids: &BTreeMap<String, TopicId>,
        damaged: &mut Vec<Damage>,
    ) -> anyhow::Result<Plans<'a>> {
        let share = |PartitionPlan { saved, missing, .. }: &PartitionPlan| {
            let bytes: u64 = saved.files.0.iter().map(|(_, has)| has.bytes).sum();
            (bytes as f64 * *missing as f64 / saved.files.records().max(1) as f64) as u64
        };
        let meter =
            Arc::new(Meter::new(plans.iter().flat_map(|it| &it.partitions).map(share).sum()));
        let one_topic = |plan: &&TopicPlan| {
            let id = ids.get(&plan.name).copied();
            Arc::clone(self).one_topic((*plan).clone(), id, Arc::clone(&meter))
        };
        // A job that dies meanwhile must find its dead-letter topic complete.
        let (first, others): (Vec<_>, Vec<_>) =
            plans.iter().partition(|plan| queues::has_letters(groups, plan));
        let mut complete = Vec::new();
        for some in [first, others] {
            let results = concurrent::topics(Vec::from_iter(some.iter().map(one_topic))).await?;
            for (plan, (id, found)) in some.into_iter().zip(results) {
                if found.is_empty() {
                    complete.push((plan, id));
                }
                damaged.extend(found);
            }
        }
        meter.finish();
        // Committed offsets are set by topic name.
        let now = topics::current(&self.client).await?;
        for (plan, id) in &complete {
            check_id(plan, *id, now.get(&plan.name).map(|shape| shape.id))?;
        }
        Ok(by_name(complete.into_iter().map(|(plan, _)| plan)))
    }

    /// Restores the records and settings of a topic. Returns its id, and the damage in its files.
    async fn one_topic(
        self: Arc<Self>,
        plan: TopicPlan,
        prepared: Option<TopicId>,
        meter: Arc<Meter>,
    ) -> anyhow::Result<(TopicId, Vec<Damage>)> {
        let cannot = || cannot_restore(&plan);
        let id = match prepared {
            Some(id) => id,
            None => self.prepare(&plan).await.with_context(cannot)?,
        };
        if !plan.is_done() {
            self.note_origin(&plan.name, id).await.with_context(cannot)?;
        }
        let damaged = if plan.is_done() {
            Vec::new()
        } else {
            self.fill(&plan, id, &meter).await.with_context(cannot)?
        };
        Ok((id, damaged))
    }

    /// Makes a topic refuse producers of the backup's cluster that it couldn't tell from others.
    async fn note_origin(&self, name: &str, id: TopicId) -> anyhow::Result<()> {
        if self.client.cluster_id().is_some_and(|id| id.to_string() == self.archive.cluster_id) {
            return Ok(());
        }
        let note = CopyNote {
            topic: name.to_owned(),
            topic_id: id.0,
            is_restored: true,
            ..CopyNote::default()
        };
        Ok(self.client.admin().note_copies(vec![note]).await?)
    }

    /// Creates the topic, or gives it the partitions and settings that the restore needs.
    async fn prepare(&self, plan: &TopicPlan) -> anyhow::Result<TopicId> {
        let admin = self.client.admin();
        let name = &plan.name;
        let Some(id) = plan.there else {
            return Ok(TopicId(admin.create_topic(plan.new_topic()).await?.topic_id));
        };
        if !plan.is_done() {
            check_id(plan, id, topics::current_id(&self.client, name).await?)?;
            let change = async { admin.alter_topic(name, plan.restore_settings(), false).await };
            self.unprotected(plan, change).await?;
        }
        if plan.new_partitions > 0 {
            admin.add_partitions(name, plan.topic.partitions.len() as u32, false).await?;
        }
        Ok(id)
    }

    async fn fill(
        &self,
        plan: &TopicPlan,
        id: TopicId,
        meter: &Arc<Meter>,
    ) -> anyhow::Result<Vec<Damage>> {
        let tiering = {
            let _alone = self.enabling_tiering.lock().await;
            tiering::enable(&self.client, plan, false).await?
        };
        let topic = TopicName::new(&plan.name)?;
        let timeout = self.args.client.timeout();
        let short =
            (0..).zip(&plan.partitions).filter(|(_, it)| it.there.end < it.saved.offsets.end);
        let jobs = short.map(|(partition, PartitionPlan { saved, there, .. })| {
            let client = self.client.clone();
            let replicas = Replicas { client, topic: topic.clone(), id, partition, timeout };
            let meter = Arc::clone(meter);
            PartitionRestore { replicas, saved: saved.clone(), end_there: there.end, meter }.run()
        });
        let filled = concurrent::partitions(jobs.collect::<Vec<_>>()).await?;
        let damaged: Vec<Damage> = filled.into_iter().flatten().collect();
        if damaged.is_empty() {
            self.unprotected(plan, self.finish(plan, tiering)).await?;
        }
        Ok(damaged)
    }

    /// Gives a complete topic its log starts, below which it has no record, and its own settings.
    /// Those come last, because retention could delete records during the restore.
    async fn finish(
        &self,
        plan: &TopicPlan,
        tiering: BTreeMap<String, String>,
    ) -> Result<(), dlog_client::Error> {
        let admin = self.client.admin();
        let later =
            (0..).zip(&plan.partitions).filter(|(_, it)| it.there.start < it.saved.offsets.start);
        let starts =
            BTreeMap::from_iter(later.map(|(at, it)| (at, Offset(it.saved.offsets.start))));
        let lost_below = |(at, start): (&u32, &Offset)| {
            let lost = Offset(plan.topic.lost_below(*at)).min(*start);
            (lost > Offset::ZERO).then_some((*at, lost))
        };
        let losses = BTreeMap::from_iter(starts.iter().filter_map(lost_below));
        if !losses.is_empty() {
            admin.trim_lost(&plan.name, &losses).await?;
        }
        if starts != losses {
            admin.trim(&plan.name, &starts).await?;
        }
        let config = plan.final_settings().into_iter().chain(tiering).collect();
        admin.alter_topic(&plan.name, config, false).await.map(drop)
    }

    /// Lifts a topic's protection for one change.
    async fn unprotected<T>(
        &self,
        plan: &TopicPlan,
        change: impl Future<Output = Result<T, dlog_client::Error>>,
    ) -> Result<T, dlog_client::Error> {
        if !plan.is_protected {
            return change.await;
        }
        let admin = self.client.admin();
        let setting = |is_on: bool| [(settings::PROTECTED.to_owned(), is_on.to_string())].into();
        admin.alter_topic(&plan.name, setting(false), false).await?;
        let changed = change.await;
        admin.alter_topic(&plan.name, setting(true), false).await?;
        changed
    }
}

fn cannot_restore(plan: &TopicPlan) -> String {
    format!("can't restore topic {}", plan.name)
}

/// Fails unless the topic's name still stands for the planned id.
fn check_id(plan: &TopicPlan, planned: TopicId, now: Option<TopicId>) -> anyhow::Result<()> {
    ensure!(now == Some(planned), "topic {} was deleted while the restore ran", plan.name);
    Ok(())
}

/// How many nodes can hold replicas.
async fn usable_nodes(client: &Client) -> Result<u32, dlog_client::Error> {
    let count = match client.admin().nodes().await {
        // A login without a role may create its topics, but doesn't see the nodes' states.
        Err(error) if error.code() == ErrorCode::PermissionDenied => {
            client.admin().metadata(&[], false).await?.nodes.len()
        }
        nodes => nodes?.iter().filter(|node| node.state != "decommissioning").count(),
    };
    Ok(count as u32)
}
