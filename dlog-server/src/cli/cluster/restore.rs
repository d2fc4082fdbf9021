//! `dlog cluster restore`: topics of a backup into a cluster that doesn't have them, or has a part
//! of them from an earlier try.

mod filling;
mod packing;
mod plan;
mod positions;

use super::archive::batches::{Batches, Damage, Extent};
use super::archive::{Archive, TopicFile};
use super::meter::Meter;
use super::replicas::Replicas;
use super::{choice, side_by_side};
use crate::cli::{ClientArgs, Output, runtime};
use crate::exit::{Exit, ExitError};
use crate::show::table;
use crate::{out, units};
use anyhow::{Context, bail};
use dlog_client::{Client, ErrorCode};
use dlog_core::{TopicId, TopicName};
use filling::Filling;
use plan::{Planner, TopicPlan, meanwhile};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

/// Flags of `dlog cluster restore`.
#[derive(clap::Args, Debug)]
pub struct RestoreArgs {
    /// A directory that `dlog cluster backup` made
    dir: PathBuf,
    /// Only this topic; may be repeated [default: all]
    #[arg(long, value_name = "NAME")]
    topic: Vec<TopicName>,
    /// Read and check every file, print what would be done, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

/// A restore at work.
struct Restore {
    args: RestoreArgs,
    client: Client,
    archive: Archive,
    left_out: Vec<String>,
}

/// Restores.
///
/// # Errors
/// What the cluster or the disk says; damage of the backup; that a topic there has other content.
pub async fn restore(args: RestoreArgs) -> anyhow::Result<Exit> {
    let archive = Archive::for_restore(&args.dir)?;
    let client = args.client.connect().await?;
    let dry_run = args.dry_run;
    let restore = Restore { args, client, archive, left_out: Vec::new() };
    tokio::select! {
        result = restore.run() => result,
        () = runtime::interrupted() => {
            out::note(if dry_run { "interrupted" } else { "interrupted; the same command goes on from here" });
            Ok(Exit::Interrupted)
        }
    }
}

impl Restore {
    async fn run(mut self) -> anyhow::Result<Exit> {
        let topics = self.chosen()?;
        let plans = self.plans(topics).await?;
        let damaged = match self.args.dry_run {
            true => self.check(&plans)?,
            false => self.carry_out(&plans).await?,
        };
        if damaged.is_empty() && !self.args.dry_run {
            let topics: Vec<&TopicFile> = plans.iter().map(|plan| &plan.topic).collect();
            let moved = positions::restore(&self.client, &self.archive, &topics).await?;
            if moved > 0 {
                out::note(format!("consumer groups that go on where they were: {moved}"));
            }
        }
        if self.args.topic.is_empty() {
            self.archive.restore_users(&self.client, self.args.dry_run).await?;
        }
        self.report(&plans, &damaged)?;
        for damage in &damaged {
            out::note(format!("error: {damage}"));
        }
        match damaged.len() {
            0 => Ok(Exit::Done),
            files if self.args.dry_run => bail!("damaged files in the backup: {files}"),
            files => bail!(
                "damaged files in the backup: {files}; what is whole before the damage is restored, and so are all other files. \
                 Put whole copies in their place, and the same command goes on"
            ),
        }
    }

    /// The topics that are to be restored.
    fn chosen(&mut self) -> anyhow::Result<Vec<TopicFile>> {
        let (chosen, left_out) = choice::choose(self.archive.topic_names()?, &self.args.topic, "the backup")?;
        choice::print_left_out(&left_out, "since --topic names others");
        let (mut topics, mut unfinished) = (Vec::new(), Vec::new());
        for name in chosen {
            match self.archive.topic(&name)?.filter(|topic| topic.backed_up_at.is_some()) {
                Some(topic) => topics.push(topic),
                None => unfinished.push(name),
            }
        }
        choice::print_left_out(&unfinished, "since their first backup wasn't finished");
        self.left_out = [left_out, unfinished].concat();
        Ok(topics)
    }

    /// What is to be done; refused as a whole if one topic can't be restored.
    async fn plans(&self, topics: Vec<TopicFile>) -> anyhow::Result<Vec<TopicPlan>> {
        let admin = self.client.admin();
        let there = admin.list_topics().await.context("can't list the topics")?;
        let there: BTreeSet<String> = there.into_iter().map(|topic| topic.name).collect();
        let nodes = usable_nodes(&self.client).await.context("can't list the nodes")?;
        let timeout = self.args.client.timeout();
        let planner = Planner { client: &self.client, archive: &self.archive, timeout, nodes };
        let (mut plans, mut refused) = (Vec::new(), Vec::new());
        for topic in topics {
            let exists = there.contains(&topic.name);
            match planner.plan(topic, exists).await? {
                Ok(plan) => plans.push(plan),
                Err(why) => refused.push(why),
            }
        }
        if refused.is_empty() {
            let fewer = |plan: &&TopicPlan| plan.there.is_none() && plan.replicas < plan.topic.replicas;
            let fewer: Vec<String> = plans.iter().filter(fewer).map(|plan| plan.topic.name.clone()).collect();
            if !fewer.is_empty() {
                let names = choice::list(&fewer);
                out::note(format!("fewer replicas than before, as many as there are nodes ({nodes}): {names}"));
            }
            return Ok(plans);
        }
        let message = format!(
            "nothing was restored: {}\nnext: `dlog topic delete NAME` if it may go, or name the other topics with --topic",
            refused.join("; ")
        );
        Err(ExitError { exit: Exit::Unsafe, message }.into())
    }

    /// Reads every file.
    fn check(&self, plans: &[TopicPlan]) -> anyhow::Result<Vec<Damage>> {
        let meter = Meter::new(plans.iter().map(|plan| plan.topic.bytes()).sum());
        let mut damaged = Vec::new();
        for plan in plans {
            for has in plan.topic.partitions.iter().filter(|has| has.bytes > 0) {
                let path = self.archive.partition_path(&plan.topic.name, has.partition);
                let read = || -> anyhow::Result<()> {
                    let mut batches = Batches::open(&path, Extent::empty(has.partition), has.bytes)?;
                    while let Some((_, bytes)) = batches.next()? {
                        meter.add(bytes.len() as u64);
                    }
                    Ok(())
                };
                if let Err(error) = tokio::task::block_in_place(read) {
                    damaged.push(error.downcast::<Damage>()?);
                }
            }
        }
        Ok(damaged)
    }

    async fn carry_out(&self, plans: &[TopicPlan]) -> anyhow::Result<Vec<Damage>> {
        let share = |plan: &TopicPlan| {
            let parts = plan.topic.partitions.iter().zip(&plan.missing);
            let bytes =
                |(has, missing): (&Extent, &u64)| has.bytes as f64 * *missing as f64 / has.records.max(1) as f64;
            parts.map(bytes).sum::<f64>() as u64
        };
        let meter = Arc::new(Meter::new(plans.iter().map(share).sum()));
        let mut damaged = Vec::new();
        for plan in plans.iter().filter(|plan| !plan.is_done()) {
            let name = &plan.topic.name;
            let found = self.topic(plan, &meter).await.with_context(|| format!("can't restore topic {name}"))?;
            damaged.extend(found);
        }
        Ok(damaged)
    }

    async fn topic(&self, plan: &TopicPlan, meter: &Arc<Meter>) -> anyhow::Result<Vec<Damage>> {
        let (admin, topic) = (self.client.admin(), &plan.topic);
        let config = meanwhile(&topic.config);
        let id = match plan.there {
            Some(id) => {
                admin.alter_topic(&topic.name, config.clone(), false).await?;
                id
            }
            None => TopicId(admin.create_topic(plan.new_topic()).await?.topic_id),
        };
        let lacking = topic.partitions.iter().zip(&plan.missing).filter(|(_, missing)| **missing > 0);
        let jobs = lacking.map(|(has, _)| {
            let (client, timeout) = (self.client.clone(), self.args.client.timeout());
            let replicas = Replicas { client, topic: topic.name.clone(), id, partition: has.partition, timeout };
            let path = self.archive.partition_path(&topic.name, has.partition);
            Filling { replicas, config: config.clone(), path, has: *has, meter: Arc::clone(meter) }.run()
        });
        let filled = side_by_side::run(jobs.collect::<Vec<_>>()).await?;
        let damaged: Vec<Damage> = filled.into_iter().flatten().collect();
        if damaged.is_empty() {
            // Only now, because the restored records are old, and retention could delete them
            // before.
            admin.alter_topic(&topic.name, topic.config.clone(), false).await?;
        }
        Ok(damaged)
    }

    fn report(&self, plans: &[TopicPlan], damaged: &[Damage]) -> anyhow::Result<()> {
        let missing: u64 = plans.iter().map(TopicPlan::missing_records).sum();
        if self.args.output.is_json() {
            let topic = |plan: &TopicPlan| {
                json!({
                    "name": plan.topic.name, "partitions": plan.topic.partitions.len(), "replicas": plan.replicas,
                    "records": plan.topic.records(), "missing": plan.missing_records(), "action": plan.action(),
                })
            };
            let topics: Vec<Value> = plans.iter().map(topic).collect();
            let damaged: Vec<Value> = damaged.iter().map(damage_json).collect();
            let (left_out, dry_run) = (&self.left_out, self.args.dry_run);
            return out::json(&json!({"topics": topics, "left_out": left_out, "damaged": damaged, "dry_run": dry_run}));
        }
        if self.args.dry_run {
            let row = |plan: &TopicPlan| {
                let (records, missing) = (plan.topic.records().to_string(), plan.missing_records().to_string());
                let bytes = units::show_bytes(plan.topic.bytes());
                vec![plan.topic.name.clone(), records, bytes, missing, plan.action().to_owned()]
            };
            let rows: Vec<Vec<String>> = plans.iter().map(row).collect();
            table::print(&["TOPIC", "RECORDS", "BYTES", "MISSING", "ACTION"], &rows)?;
            out::note("nothing was changed");
            return Ok(());
        }
        if !damaged.is_empty() {
            return Ok(());
        }
        let there = plans.iter().filter(|plan| plan.is_done()).count();
        let restored = choice::topics(plans.len() - there);
        let there = if there > 0 { format!("; there already: {}", choice::topics(there)) } else { String::new() };
        out::note(format!("restored {missing} records of {restored}{there}"));
        Ok(())
    }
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

fn damage_json(Damage { path, whole, why }: &Damage) -> Value {
    json!({
        "file": path, "byte": whole.bytes, "records": whole.records, "next_offset": whole.next_offset, "why": why,
    })
}
