//! Prints the plan of a recovery, and what to do next.

use super::RecoverArgs;
use dlog_backup::selection::list;
use dlog_core::LogId;
use dlog_format::out;
use dlog_format::show::table;
use dlog_node_runtime::base::names::name_of_log;
use dlog_recovery::{Action, Choices, LogPlan, Plan};
use serde_json::{Value, json};

pub enum Outcome {
    NotNeeded,
    Cancelled,
    /// The survivors whose reports are missing.
    Waiting(Vec<String>),
    Planned(Box<Plan>),
    Recovered(Box<Plan>),
}

pub fn flags(Choices { survivors, gap, is_rolled_back, discarded }: &Choices) -> String {
    let mut flags = format!("--gap {gap}");
    flags.extend(
        (survivors.len() > 1)
            .then(|| format!(" --survivors {}", Vec::from_iter(survivors.clone()).join(","))),
    );
    flags.extend(is_rolled_back.then_some(" --rolled-back"));
    flags.extend(discarded.iter().map(|partition| format!(" --discard {partition}")));
    flags
}

fn action(log: &LogPlan) -> &'static str {
    match log.action {
        Action::Keep => "keep",
        Action::Force => "force",
        Action::Empty => "empty",
    }
}

fn nodes(plan: &Plan, log: &LogPlan) -> Vec<String> {
    log.remaining
        .replicas()
        .iter()
        .map(|replica| plan.catalogue.node_name(replica.node()))
        .collect()
}

fn lost(plan: &Plan) -> Vec<String> {
    plan.lost.iter().map(|node| node.name.clone()).collect()
}

pub fn plan(args: &RecoverArgs, plan: &Plan) -> anyhow::Result<()> {
    if !args.output.is_json() {
        let row = |(id, log): (&LogId, &LogPlan)| {
            let gap = log
                .gap()
                .map_or("-".to_owned(), |gap| format!("{} to {}", gap.start, gap.end.0 - 1));
            vec![
                name_of_log(&plan.catalogue, *id),
                action(log).to_owned(),
                nodes(plan, log).join(","),
                gap,
            ]
        };
        // All coordinators are forced, and their rows would hide the topics.
        let is_shown = |(id, log): &(&LogId, &LogPlan)| {
            **id < LogId::FIRST_STATE || log.action == Action::Empty
        };
        out::line(&format!("plan {:08x}; lost nodes: {}", plan.id, list(&lost(plan))))?;
        table::print(
            &["LOG", "ACTION", "NODES", "SKIPPED OFFSETS"],
            &Vec::from_iter(plan.logs.iter().filter(is_shown).map(row)),
        )?;
        for marker in &plan.transactions {
            let end = if marker.commits { "commit" } else { "abort" };
            out::line(&format!(
                "{end} transaction {} of producer {}",
                marker.number, marker.producer.id.0
            ))?;
        }
    }
    let emptied = plan.logs.iter().filter(|(_, log)| log.action == Action::Empty);
    let emptied = Vec::from_iter(emptied.map(|(id, _)| name_of_log(&plan.catalogue, *id)));
    if !emptied.is_empty() {
        out::note(format!(
            "warning: no survivor has a usable replica of these, so they begin empty: {}",
            list(&emptied)
        ));
    }
    if !plan.lost.is_empty() || args.rolled_back {
        out::note(
            "warning: what no survivor has is lost: the last records, committed offsets, settings \
             and revocations. Lost nodes must stay off, since a majority of them would serve \
             clients as a second cluster",
        );
    }
    if plan.catalogue.tier_store().is_some() {
        out::note(
            "warning: the object store may have records that no survivor has, and readers won't \
             get them. The nodes may start, but save those records before retention deletes them: \
             dlog tier recover URL DIR",
        );
    }
    Ok(())
}

pub fn outcome(args: &RecoverArgs, node: &str, outcome: &Outcome) -> anyhow::Result<()> {
    let (state, text) = match outcome {
        Outcome::NotNeeded => (
            "not_needed",
            "no node is lost, and all logs can start; nothing was changed".to_owned(),
        ),
        Outcome::Cancelled => {
            ("cancelled", format!("{node} can start again; delete all copies of its report"))
        }
        Outcome::Waiting(others) if args.dry_run => (
            "waiting",
            format!(
                "nothing was changed; a plan needs the reports of {}, which a run without \
                 --dry-run writes",
                list(others)
            ),
        ),
        Outcome::Waiting(others) => (
            "waiting",
            format!(
                "{node} has written its report, and is not recovered yet\n\
                 next: run the same command on {}, copy all reports to each survivor, and run it \
                 again on each",
                list(others)
            ),
        ),
        Outcome::Planned(_) => ("planned", "nothing was changed".to_owned()),
        Outcome::Recovered(plan) => {
            ("recovered", format!("{node} is recovered\nnext: {}", next(plan)))
        }
    };
    out::note(text);
    if !args.output.is_json() {
        return Ok(());
    }
    let mut report = match outcome {
        Outcome::Planned(plan) | Outcome::Recovered(plan) => plan_json(plan),
        Outcome::Waiting(others) => json!({ "missing_reports": others }),
        _ => json!({}),
    };
    (report["state"], report["node"]) = (json!(state), json!(node));
    out::json(&report)
}

fn next(plan: &Plan) -> String {
    let mut next = "start it with its usual flags".to_owned();
    next.extend(
        (plan.catalogue.nodes().len() > 1)
            .then(|| format!(", once all survivors are recovered by plan {:08x}", plan.id)),
    );
    next.extend(
        (!plan.lost.is_empty()).then_some(
            ". Then add new nodes with `dlog serve --join`, and repeat recent revocations",
        ),
    );
    next
}

fn plan_json(plan: &Plan) -> Value {
    let logs = plan.logs.iter().map(|(id, log)| {
        let gap = log.gap().map(|gap| json!({ "from": gap.start.0, "to": gap.end.0 }));
        json!({
            "name": name_of_log(&plan.catalogue, *id),
            "action": action(log),
            "nodes": nodes(plan, log),
            "gap": gap,
        })
    });
    let transactions = plan.transactions.iter().map(
        |it| json!({ "producer_id": it.producer.id.0, "number": it.number, "commits": it.commits }),
    );
    json!({
        "plan": format!("{:08x}", plan.id), "lost": lost(plan), "logs": Value::from_iter(logs),
        "transactions": Value::from_iter(transactions),
    })
}
