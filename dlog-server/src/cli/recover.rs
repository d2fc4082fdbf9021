//! `dlog recover`: makes the survivors of a lost majority a cluster again. [`dlog_recovery`]
//! decides and writes; this exchanges the reports, asks the operator, and keeps the node from
//! starting in between.

mod directory;
#[cfg(test)]
mod replay_tests;
mod reports;
mod show;

use anyhow::Context;
use directory::Directory;
use dlog_format::cli::args::Confirm;
use dlog_format::cli::{Output, runtime};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;
use dlog_recovery::{Choices, GAP_DEFAULT, GAP_MAX, Plan, Report};
use dlog_tools::confirm;
use show::Outcome;
use std::path::PathBuf;
use std::time::Duration;
use tokio::net::TcpStream;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(clap::Args, Debug)]
pub struct RecoverArgs {
    /// Data directory of a stopped survivor
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Directory of its journals, if that is no longer where the node had it
    #[arg(long, value_name = "DIR")]
    journal_dir: Option<PathBuf>,
    /// Accept that all other nodes are gone for good, with whatever only they had
    #[arg(long, required_unless_present_any = ["dry_run", "cancel"])]
    accept_loss: bool,
    #[command(flatten)]
    confirm: Confirm,
    /// Show the plan, and write nothing
    #[arg(long)]
    dry_run: bool,
    /// Names of all survivors, the same on each [default: only this node]
    #[arg(long, value_name = "NAMES", value_delimiter = ',', requires = "reports")]
    survivors: Vec<String>,
    /// Folder for the survivors' reports. The first run on each writes one; copy them to all, and
    /// repeat
    #[arg(long, value_name = "FOLDER", requires = "survivors")]
    reports: Option<PathBuf>,
    /// Let a node that has only written its report start again. Safe only while no survivor is
    /// recovered
    #[arg(long, conflicts_with = "dry_run")]
    cancel: bool,
    /// The directories come from snapshots, so they may lack what they had acknowledged
    #[arg(long)]
    rolled_back: bool,
    /// Go on although something answers at the address of a lost node
    #[arg(long)]
    no_probe: bool,
    /// Let this partition go on without the records of its damaged replicas; can be repeated
    #[arg(long, value_name = "TOPIC/N", value_delimiter = ',')]
    discard: Vec<String>,
    /// Least number of offsets that a partition skips. It must exceed the records that it has lost
    #[arg(long, value_name = "N", default_value_t = GAP_DEFAULT, value_parser = clap::value_parser!(u64).range(GAP_DEFAULT..=GAP_MAX))]
    gap: u64,
    #[command(flatten)]
    output: Output,
}

pub fn run(args: RecoverArgs) -> anyhow::Result<Exit> {
    if !(args.confirm.yes || args.dry_run || args.cancel) {
        confirm::check_terminal("recover", "dlog recover --data-dir DIR --accept-loss --yes")?;
    }
    out::outlive_reader();
    runtime::run(async {
        let directory = Directory::open(&args.data_dir, args.journal_dir.as_slice())
            .with_context(|| format!("can't recover {}", args.data_dir.display()))?;
        let outcome = if args.cancel {
            cancel(&args, &directory)?
        } else {
            recover(&args, &directory).await?
        };
        show::outcome(&args, &directory.identity.name, &outcome).map(|()| Exit::Done)
    })
}

fn refuse(why: impl ToString) -> anyhow::Error {
    ExitError { exit: Exit::Unsafe, message: why.to_string() }.into()
}

fn cancel(args: &RecoverArgs, directory: &Directory) -> anyhow::Result<Outcome> {
    if directory.planned()?.is_some() {
        return Err(refuse(
            "the recovery has changed this directory already; run the command again without \
             --cancel",
        ));
    }
    if !directory.is_frozen() {
        return Err(refuse(
            "no recovery is under way in this directory, and a finished one can't be undone",
        ));
    }
    if let Some(folder) = &args.reports {
        reports::withdraw(folder, &directory.identity.name)?;
    } else if directory.has_published() {
        return Err(ExitError::usage(
            "add --cancel to the same command, so that it takes the report out of --reports",
        ));
    }
    directory.unfreeze()?;
    Ok(Outcome::Cancelled)
}

async fn recover(args: &RecoverArgs, directory: &Directory) -> anyhow::Result<Outcome> {
    let choices = choices(args, &directory.identity.name)?;
    if let Some(reports) = directory
        .planned()?
        .filter(|reports| directory.is_frozen() || reports[0].choices == choices)
    {
        if reports[0].choices != choices {
            return Err(refuse(format!(
                "an interrupted recovery must end as it began, with {}",
                show::flags(&reports[0].choices)
            )));
        }
        let plan = Box::new(Plan::of(&reports).map_err(refuse)?);
        show::plan(args, &plan)?;
        if directory.is_frozen() {
            if args.dry_run {
                return Ok(Outcome::Planned(plan));
            }
            directory.apply(&plan)?;
        }
        return Ok(Outcome::Recovered(plan));
    }
    let mut all = vec![directory.report(choices, args.dry_run)?];
    if let Some(folder) = &args.reports {
        let (others, lacking) = reports::read(folder, &all[0])?;
        if !args.dry_run {
            directory.freeze(&all[0])?;
            reports::publish(folder, &all[0])?;
        }
        if !lacking.is_empty() {
            return Ok(Outcome::Waiting(lacking));
        }
        all.extend(others);
    }
    carry_out(args, directory, &all).await
}

/// `reports` begins with this node's own.
async fn carry_out(
    args: &RecoverArgs,
    directory: &Directory,
    reports: &[Report],
) -> anyhow::Result<Outcome> {
    let plan = Box::new(Plan::of(reports).map_err(refuse)?);
    if !plan.is_needed {
        if !args.dry_run {
            directory.unfreeze()?;
        }
        return Ok(Outcome::NotNeeded);
    }
    if !args.no_probe {
        probe(&plan).await?;
    }
    show::plan(args, &plan)?;
    if args.dry_run {
        return Ok(Outcome::Planned(plan));
    }
    if !args.confirm.yes {
        confirm::agreed("This can't be undone. Recover?").await?;
    }
    directory.freeze(&reports[0])?;
    directory.store_plan(reports)?;
    directory
        .apply(&plan)
        .context("the recovery isn't finished; remove the cause, and run the same command again")?;
    Ok(Outcome::Recovered(plan))
}

fn choices(args: &RecoverArgs, own: &str) -> anyhow::Result<Choices> {
    if !args.survivors.is_empty() && !args.survivors.iter().any(|name| name == own) {
        return Err(ExitError::usage(format!(
            "this is the directory of {own}, which isn't in --survivors"
        )));
    }
    Ok(Choices {
        survivors: args.survivors.iter().cloned().chain([own.to_owned()]).collect(),
        gap: args.gap,
        is_rolled_back: args.rolled_back,
        discarded: args.discard.iter().cloned().collect(),
    })
}

/// Fails if a node that counts as lost seems to run.
async fn probe(plan: &Plan) -> anyhow::Result<()> {
    for lost in plan
        .lost
        .iter()
        .filter(|lost| plan.catalogue.nodes().all(|it| it.peer_address != lost.peer_address))
    {
        if let Ok(Ok(_)) =
            tokio::time::timeout(PROBE_TIMEOUT, TcpStream::connect(&lost.peer_address)).await
        {
            return Err(refuse(format!(
                "{} would count as lost, but its address {} answers. If it has survived, stop it, \
                 and name it in --survivors. If something else listens there, add --no-probe",
                lost.name, lost.peer_address
            )));
        }
    }
    Ok(())
}
