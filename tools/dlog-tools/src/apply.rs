//! `dlog apply`: gives a cluster the topics, queues and users that a file declares.
//!
//! It compares every object and checks every change first, so a mistake in the file changes
//! nothing. The changes are the requests of the other commands. Each object's are made separately,
//! and many objects at once.

mod difference;
mod exact;
mod export;
mod file;
mod inventory;
mod queue_check;
mod queues;
mod topics;
mod users;

use crate::each::each;
use anyhow::Context;
use difference::Difference;
use dlog_client::{Client, ErrorCode};
use dlog_core::text;
use dlog_format::cli::{ClientArgs, runtime};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;
use dlog_format::show::problem;
use export::Export;
use file::Source;
use futures_util::{StreamExt, stream};
use inventory::Inventory;
use queue_check::Changing;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// A comparison can wait seconds for a node that doesn't answer.
const COMPARED_AT_ONCE: usize = 16;
/// Changes in flight share the syncs of the cluster's metadata, and their waits for leaders.
const CHANGED_AT_ONCE: usize = 128;
/// After so many changes in a row without an answer, the cluster counts as gone.
const UNANSWERED_MAX: usize = 2;

const EXAMPLE: &str = r#"The file is TOML. Its keys are the flags of `topic create`, `queue create`, `user create` and
`user quota`:

  [topics.orders]
  partitions = 6
  config = { "retention.ms" = "7d" }

  [queues.mailer]
  topics = ["orders"]

  [users.shop]
  write = ["orders"]
  password_env = "SHOP_PASSWORD"   # or password_file

What the file doesn't name stays as it is, but a named user gets exactly the file's grants."#;

#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLE)]
pub struct ApplyArgs {
    /// The file, or - for standard input
    #[arg(required_unless_present = "export")]
    file: Option<PathBuf>,
    /// Print a file that declares the cluster's topics, queues and users, without secrets
    #[arg(long, conflicts_with_all = ["file", "dry_run", "exact", "yes", "reset_passwords"])]
    export: bool,
    /// Print the difference without changing anything, and exit with 5 if there is one
    #[arg(long)]
    dry_run: bool,
    /// With --dry-run, also list the objects and settings that the file lacks
    #[arg(long, requires = "dry_run")]
    exact: bool,
    /// Allow changes that delete records, add partitions, or cut the delays of jobs short
    #[arg(long, short)]
    yes: bool,
    /// Set the passwords that differ from the file's (the default)
    #[arg(long)]
    reset_passwords: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Default)]
struct Declared {
    topics: Vec<topics::Topic>,
    queues: Vec<queues::Queue>,
    users: Vec<users::User>,
}

enum Change<'a> {
    Topic(topics::Change<'a>),
    Queue(queues::Change<'a>),
    User(users::Change),
}

impl Change<'_> {
    /// Whether it may be made at the same time as the next one. A queue needs its topics.
    fn goes_with(&self, next: &Change<'_>) -> bool {
        match (self, next) {
            (Change::Topic(_), Change::Topic(_)) | (Change::Queue(_), Change::Queue(_)) => true,
            (Change::User(_), Change::User(next)) => !next.affects_caller,
            _ => false,
        }
    }
}

/// The differences in the order of their changes, and the objects that can't be compared or
/// changed.
#[derive(Default)]
struct Plan<'a> {
    differences: Vec<Difference<Change<'a>>>,
    errors: Vec<anyhow::Error>,
}

pub fn run(args: &ApplyArgs) -> anyhow::Result<Exit> {
    let Some(path) = &args.file else {
        return runtime::run_until_interrupted(export(&args.client));
    };
    let (name, text) = file::read(path)?;
    let folder = path.parent().unwrap_or(Path::new(""));
    let declared = Declared::parse(Source { name: &name, text: &text }, folder)?;
    let dry_run = text::command("dlog apply", &[path.to_string_lossy()], "--dry-run");
    let applying = apply(args, &declared, &dry_run);
    if args.dry_run {
        // Its exit code says whether the cluster has drifted.
        out::outlive_reader();
        return runtime::run_until_interrupted(applying);
    }
    runtime::run_change(&format!("`{dry_run}`"), applying)
}

async fn export(args: &ClientArgs) -> anyhow::Result<Exit> {
    let client = args.connect().await?.with_confirmed_metadata().found().await;
    let client = client.context("can't read the cluster's metadata")?;
    let Export { text, gaps } = Export::of(&Inventory::read(&client).await?);
    out::print(&text)?;
    gaps.iter().for_each(|gap| out::note(format!("warning: not in the file: {gap}")));
    Ok(Exit::Done)
}

impl Declared {
    fn parse(source: Source<'_>, folder: &Path) -> anyhow::Result<Declared> {
        let document = source.parse()?;
        let sections = source.fields(&document, &["topics", "queues", "users"])?;
        let mut declared = Declared::default();
        for entry in sections.table("topics")? {
            declared.topics.push(topics::Topic::parse(&entry)?);
        }
        for entry in sections.table("queues")? {
            declared.queues.push(queues::Queue::parse(&entry)?);
        }
        for entry in sections.table("users")? {
            declared.users.push(users::User::parse(&entry, folder)?);
        }
        // A template that has failed leaves such a file.
        if declared.count() == 0 {
            return Err(ExitError::usage(format!(
                "{} declares no topic, queue or user",
                source.name
            )));
        }
        Ok(declared)
    }

    fn count(&self) -> usize {
        self.topics.len() + self.queues.len() + self.users.len()
    }
}

impl<'a> Plan<'a> {
    async fn new(
        client: &Client,
        declared: &'a Declared,
        args: &ApplyArgs,
    ) -> anyhow::Result<Plan<'a>> {
        let mut plan = Plan::default();
        let listed = client
            .admin()
            .list_topics(Default::default())
            .await
            .context("can't list the topics")?
            .topics;
        let listed = BTreeMap::from_iter(listed.iter().map(|topic| (topic.id, topic)));
        let delaying = declared.queues.iter().filter(|queue| queue.settings.delay_max().is_some());
        let delaying = Vec::from_iter(delaying.map(|queue| queue.name.as_str()));
        let known = crate::topic::risks::KnownQueues::default();
        let compared = stream::iter(&declared.topics)
            .map(|topic| topic.compare(client, &known, &listed, &delaying));
        plan.add(compared.buffered(COMPARED_AT_ONCE).collect().await, Change::Topic);
        let changing = Vec::from_iter(plan.differences.iter().filter_map(|it| match &it.change {
            Change::Topic(change) => Some(change.topic()),
            _ => None,
        }));
        // Queues would only repeat the error of a topic, or miss a topic that is declared.
        let queues = if plan.errors.is_empty() { &declared.queues[..] } else { &[] };
        let compared = stream::iter(queues).map(|queue| queue.compare(client, Changing(&changing)));
        plan.add(compared.buffered(COMPARED_AT_ONCE).collect().await, Change::Queue);
        if !declared.users.is_empty() {
            plan.add(users::compare(client, &declared.users, args.dry_run).await?, Change::User);
        }
        Ok(plan)
    }

    fn add<C>(&mut self, compared: Vec<anyhow::Result<Difference<C>>>, wrap: fn(C) -> Change<'a>) {
        for result in compared {
            match result {
                Ok(difference) if difference.is_empty() => {}
                Ok(difference) => self.differences.push(difference.map(wrap)),
                Err(error) => self.errors.push(error),
            }
        }
    }
}

/// `dry_run` is the command that shows the difference.
async fn apply(args: &ApplyArgs, declared: &Declared, dry_run: &str) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    // An old copy of the metadata could look as the file says.
    let confirmed = client.clone().with_confirmed_metadata().found().await;
    let confirmed =
        confirmed.context("can't compare the file with the cluster; nothing was changed")?;
    let Plan { differences, errors } = Plan::new(&confirmed, declared, args).await?;
    if args.dry_run {
        let lines = differences.iter().flat_map(Difference::lines).map(|line| line + "\n");
        out::print(&String::from_iter(lines))?;
    }
    if !errors.is_empty() {
        errors.iter().for_each(|error| out::note(problem::text(error)));
        out::note("nothing was changed");
        return Ok(Exit::Failed);
    }
    let mut undeclared = Vec::new();
    if args.exact {
        undeclared = exact::undeclared(&confirmed, declared).await?;
        let lines = undeclared.iter().map(|line| format!("{line}\n"));
        out::print(&String::from_iter(lines))?;
    }
    if differences.is_empty() && undeclared.is_empty() {
        out::note(format!(
            "nothing to change: all {} declared objects are as the file says",
            declared.count()
        ));
        return Ok(Exit::Done);
    }
    let risky =
        Vec::from_iter(differences.iter().filter(|it| it.needs_yes).map(|it| it.object.as_str()))
            .join(", ");
    if args.dry_run {
        if !risky.is_empty() && !args.yes {
            out::note(format!("--yes is needed for {risky}"));
        }
        out::note("nothing was changed");
        return Ok(Exit::ConditionFailed);
    }
    if !risky.is_empty() && !args.yes {
        return Err(ExitError::usage(format!(
            "nothing was changed: a change that can delete, hide or reorder records or jobs \
             needs --yes, for {risky}\n\
             next: `{dry_run}` shows the difference"
        )));
    }
    change_all(&client, &differences).await
}

/// Stops if the cluster is gone, since each further change would wait for its whole timeout.
async fn change_all(client: &Client, all: &[Difference<Change<'_>>]) -> anyhow::Result<Exit> {
    let unanswered = Cell::new(0);
    let try_change = async |difference| {
        if unanswered.get() >= UNANSWERED_MAX {
            return None;
        }
        let changed = change(client, difference).await;
        let error = changed.as_ref().err().and_then(|error| error.downcast_ref());
        let is_unanswered = error.is_some_and(|error: &dlog_client::Error| {
            matches!(error.code(), ErrorCode::Timeout | ErrorCode::Unavailable)
        });
        unanswered.set(if is_unanswered { unanswered.get() + 1 } else { 0 });
        Some(changed)
    };
    let together = stream::iter(all.chunk_by(|one, next| one.change.goes_with(&next.change)));
    let mut results =
        together.flat_map(|some| stream::iter(some).map(&try_change).buffered(CHANGED_AT_ONCE));
    let mut skipped = 0;
    let exit = each(all, async |difference| {
        let Some(changed) = results.next().await.flatten() else {
            skipped += 1;
            return Ok(());
        };
        let nodes_behind = changed?;
        difference.lines().for_each(out::note);
        crate::access::check_confirmed(&nodes_behind)
    })
    .await?;
    if skipped > 0 {
        out::note(format!(
            "the cluster doesn't answer, so {skipped} further objects weren't tried"
        ));
    }
    Ok(exit)
}

/// Returns the nodes that haven't confirmed a revocation.
async fn change(
    client: &Client,
    difference: &Difference<Change<'_>>,
) -> anyhow::Result<Vec<String>> {
    let changed = match &difference.change {
        Change::Topic(change) => change.apply(client).await.map(|()| Vec::new()),
        Change::Queue(change) => change.apply(client).await.map(|()| Vec::new()),
        Change::User(change) => change.apply(client).await,
    };
    changed.with_context(|| format!("can't apply {}", difference.object))
}

#[cfg(test)]
mod tests;
