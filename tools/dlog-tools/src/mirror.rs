//! `dlog mirror`: its flags and its output. The engine is [`dlog_mirror`].

mod args;
mod jobs;
mod report;

pub use args::MirrorCommand;

use super::confirm;
use args::{CheckArgs, PromoteArgs, RunArgs, SourceArgs, StatusArgs};
use dlog_backup::selection;
use dlog_format::cli::runtime;
use dlog_format::cli::signals::StopSignals;
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;
use dlog_mirror::kafka::Kafka;
use dlog_mirror::plan::{Options, Purpose};
use dlog_mirror::verdict::{GROWING, Severity};
use dlog_mirror::{Mirror, check, follow, once, promote, verify};
use jobs::JobCopier;
use std::sync::Arc;

/// The findings that don't hold for a queue whose jobs are copied.
const UNCOPIED_JOBS: [&str; 2] = ["jobs_redelivered", "dead_jobs_uncopied"];

pub fn run(command: MirrorCommand) -> anyhow::Result<Exit> {
    match command {
        MirrorCommand::Check(args) => runtime::run_until_interrupted(check(args)),
        MirrorCommand::Run(args) if args.once || args.dry_run => {
            runtime::run_until_interrupted(run_once(args))
        }
        MirrorCommand::Run(args) => runtime::run(run_on(args)),
        MirrorCommand::Status(args) => runtime::run_until_interrupted(status(args)),
        MirrorCommand::Promote(args) if args.force => {
            runtime::run_change("`dlog topic describe NAME`", force(args))
        }
        MirrorCommand::Promote(args) => runtime::run_change("`dlog mirror status`", promote(args)),
        MirrorCommand::Verify(args) => runtime::run_until_interrupted(verify(args)),
    }
}

/// Connects to dlog. The source isn't asked yet.
async fn open(
    args: &SourceArgs,
    options: Options,
    rate: Option<u64>,
) -> anyhow::Result<Arc<Mirror>> {
    let source = Kafka::new(args.settings()?, args.client.timeout());
    Ok(Mirror::new(source, args.client.connect().await?, options, rate))
}

async fn connect(
    args: &SourceArgs,
    options: Options,
    rate: Option<u64>,
) -> anyhow::Result<Arc<Mirror>> {
    let mirror = open(args, options, rate).await?;
    mirror.reach_source().await.map(|()| mirror)
}

async fn check(args: CheckArgs) -> anyhow::Result<Exit> {
    let options = Options {
        config: args.config.parsed()?,
        dry_run: true,
        ..args.source.options(Purpose::Run)
    };
    let source = Kafka::new(args.source.settings()?, args.source.client.timeout());
    report::print_check(args.source.output, &check::run(&source, &options).await?)
}

async fn run_on(args: RunArgs) -> anyhow::Result<Exit> {
    let mut signals = StopSignals::listen()?;
    let following = async {
        let mirror = connect(&args.source, args.options()?, args.rate).await?;
        let mut jobs = JobCopier::new(&args.source, mirror.client());
        follow::run(mirror, async |facts| jobs.follow(facts).await).await
    };
    tokio::select! {
        Err(error) = following => Err(error),
        exit = signals.stop() => Ok(exit),
    }
}

async fn run_once(args: RunArgs) -> anyhow::Result<Exit> {
    let mirror = connect(&args.source, args.options()?, args.rate).await?;
    let mut report = once::run(&mirror).await?;
    if !args.dry_run {
        JobCopier::new(&args.source, mirror.client()).follow(&report.facts).await;
    }
    let accepted = report
        .verdict
        .findings
        .iter_mut()
        .filter(|it| args.accept_loss && ["expired", "skipped"].contains(&it.code));
    accepted.for_each(|finding| finding.severity = Severity::Obstacle);
    report::print_state(args.source.output, &report)
}

async fn status(StatusArgs { source: args, promoted }: StatusArgs) -> anyhow::Result<Exit> {
    let mirror =
        open(&args, Options { dry_run: true, ..args.options(Purpose::Watch) }, None).await?;
    if let Err(error) = mirror.reach_source().await {
        if Exit::of_error(&error) == Exit::Failed {
            // The cause matters more than a failure to show dlog's side.
            let _ = once::without_source(&mirror)
                .await
                .and_then(|report| report::print(args.output, &report));
        }
        return Err(error);
    }
    let mut report = once::run(&mirror).await?;
    if promoted {
        report.verdict.demand_promoted(report.facts.topics.iter().map(|topic| topic.name.clone()));
    }
    report::print_state(args.output, &report)
}

async fn verify(args: SourceArgs) -> anyhow::Result<Exit> {
    let mut options = Options { dry_run: true, ..args.options(Purpose::Watch) };
    options.selection.no_groups = true;
    options.selection.groups.clear();
    let (report, records) = verify::run(&connect(&args, options, None).await?).await?;
    report::print_verified(args.output, &report, &records)
}

async fn promote(args: PromoteArgs) -> anyhow::Result<Exit> {
    let mirror = connect(&args.source, args.options()?, None).await?;
    let mut report = promote::prepare(&mirror).await?;
    let obstacles = Vec::from_iter(report.verdict.obstacles(args.accept_loss));
    if !obstacles.is_empty() {
        // The refusal matters more than a closed pipe.
        let _ = report::print(args.source.output, &report);
        report::tell(&report.verdict.findings, |finding| Some(obstacles.contains(&finding)));
        let next = if obstacles.iter().any(|finding| finding.code == GROWING) {
            "stop the source's producers, or choose other topics with --topic"
        } else {
            "remove these causes, choose other topics with --topic, or give up what is listed with \
             --accept-loss"
        };
        return Err(ExitError {
            exit: Exit::Unsafe,
            message: format!("nothing was promoted\nnext: {next}"),
        }
        .into());
    }
    if !args.dry_run {
        copy_last_jobs(&args, mirror.client(), &mut report).await?;
    }
    report::tell(&report.verdict.findings, |_| Some(false));
    finish(&args, mirror.client(), &mut report).await
}

async fn copy_last_jobs(
    args: &PromoteArgs,
    client: &dlog_client::Client,
    report: &mut once::Report,
) -> anyhow::Result<()> {
    match JobCopier::new(&args.source, client).copy(&report.facts, true).await {
        Ok(queues) => report.verdict.findings.retain(|finding| {
            !UNCOPIED_JOBS.contains(&finding.code)
                || finding.group.as_ref().is_none_or(|group| !queues.contains(group))
        }),
        Err(error) if args.accept_loss => out::note(format!("warning: {error:#}")),
        Err(error) => {
            let next = "remove the cause, or give up their state with --accept-loss";
            let message = format!("nothing was promoted: {error:#}\nnext: {next}");
            return Err(ExitError { exit: Exit::Unsafe, message }.into());
        }
    }
    Ok(())
}

async fn force(args: PromoteArgs) -> anyhow::Result<Exit> {
    let asks = !args.yes && !args.dry_run;
    if asks {
        confirm::check_terminal("promote --force", "dlog mirror promote --force --yes")?;
    }
    let client = args.source.client.connect().await?;
    let mut report = promote::prepare_forced(&client, &args.options()?).await?;
    let names = promote::names(&report.facts);
    if !names.is_empty() {
        if args.source.names_source() {
            out::note("warning: --force asks no source, so only --topic chooses what is promoted");
        }
        out::note(
            "warning: the loss is unknown: what the mirror hasn't copied stays behind. A \
             transaction may be here in part, and offsets that are stored elsewhere may lie beyond \
             the end",
        );
        report::tell(&report.verdict.findings, |finding| {
            (finding.code != "source_unknown").then_some(false)
        });
        if asks {
            confirm::agreed(&format!("Promote {}?", selection::list(&names))).await?;
        }
    }
    finish(&args, &client, &mut report).await
}

async fn finish(
    args: &PromoteArgs,
    client: &dlog_client::Client,
    report: &mut once::Report,
) -> anyhow::Result<Exit> {
    let count = promote::names(&report.facts).len();
    promote::finish(client, report, args.dry_run).await?;
    out::note(match count {
        _ if args.dry_run => "the topics can be promoted; nothing was changed".to_owned(),
        0 => "no topic was left to promote".to_owned(),
        _ => format!(
            "promoted {}; restart their clients with dlog's address",
            selection::topics(count)
        ),
    });
    report::print(args.source.output, report).map(|()| Exit::Done)
}
