//! `dlog node drain`, `undrain`, `decommission`, `recommission` and `remove`: they change a node's
//! state.

use super::watch;
use crate::placement;
use anyhow::Context;
use dlog_client::v1::{ChangeNodeResponse, NodeChange, NodeChangeStep};
use dlog_format::cli::ClientArgs;
use dlog_format::cli::args::allow_long_wait;
use dlog_format::exit::Exit;
use dlog_format::racks::Layout;
use dlog_format::show::racks::{warning_of_drain, warning_of_leaving};
use dlog_format::{out, units};

/// Flags of a change that is decided at once.
#[derive(clap::Args, Debug)]
pub struct ChangeArgs {
    /// Name of the node
    name: String,
    /// Show what would be done, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Flags of a change that takes time.
#[derive(clap::Args, Debug)]
#[command(mut_arg("timeout", allow_long_wait))]
pub struct LongArgs {
    #[command(flatten)]
    change: ChangeArgs,
    /// Wait until the change is complete, for at most --timeout (10m by default)
    #[arg(long)]
    wait: bool,
}

#[derive(clap::Args, Debug)]
pub struct RemoveArgs {
    #[command(flatten)]
    long: LongArgs,
    /// Confirm that the node is permanently lost; it can never rejoin. For a running node, use
    /// `dlog node decommission`
    #[arg(long, required = true)]
    force: bool,
}

impl RemoveArgs {
    /// Drops `--force`, which clap has already required.
    pub fn long(self) -> LongArgs {
        debug_assert!(self.force);
        self.long
    }
}

impl From<ChangeArgs> for LongArgs {
    fn from(change: ChangeArgs) -> LongArgs {
        LongArgs { change, wait: false }
    }
}

/// Changes the node's state.
///
/// # Errors
/// Also if `--wait` times out, although the change continues.
pub async fn change(args: LongArgs, change: NodeChange) -> anyhow::Result<Exit> {
    let LongArgs { change: ChangeArgs { name, dry_run, client: client_args }, wait } = args;
    let client = client_args.connect().await?;
    let warning = warning_of(change);
    let before = if warning.is_some() { Some(Layout::ask(&client.admin()).await) } else { None };
    let answer = client.admin().change_node(&name, change, dry_run).await;
    let answer = answer.with_context(|| format!("can't {} node {name}", action(change)))?;
    if let Some((warning, before)) = warning.zip(before) {
        placement::warn(&before, |layout| warning(layout, &name));
    }
    if dry_run {
        let lines: Vec<String> = answer.steps.iter().map(planned).collect();
        if lines.is_empty() {
            out::line(&format!("{name}: nothing would move"))?;
        } else {
            out::line(&lines.join("\n"))?;
        }
        out::note("nothing was changed");
        return Ok(Exit::Done);
    }
    out::note(summary(&name, change, &answer));
    if change == NodeChange::Remove && client_args.login.is_some() {
        out::note(format!(
            "its certificate stays valid; if someone else may have access to the machine, run: \
             dlog cert revoke DIR/{name}/tls.crt"
        ));
    }
    if wait {
        watch::until_complete(&client, &client_args, &name, change, &answer.steps).await?;
    }
    Ok(Exit::Done)
}

type Warning = fn(&Layout, &str) -> Option<String>;

/// `None` if the change can't make the loss of a rack worse. A node that is removed is lost
/// already.
fn warning_of(change: NodeChange) -> Option<Warning> {
    match change {
        NodeChange::Drain => Some(warning_of_drain),
        NodeChange::Decommission => Some(warning_of_leaving),
        NodeChange::Unspecified
        | NodeChange::Undrain
        | NodeChange::Recommission
        | NodeChange::Remove => None,
    }
}

const fn action(change: NodeChange) -> &'static str {
    match change {
        NodeChange::Unspecified => "change",
        NodeChange::Drain => "drain",
        NodeChange::Undrain => "undrain",
        NodeChange::Decommission => "decommission",
        NodeChange::Recommission => "recommission",
        NodeChange::Remove => "remove",
    }
}

/// Describes one step of a dry run.
fn planned(step: &NodeChangeStep) -> String {
    let NodeChangeStep { topic, partition, from, to, .. } = step;
    match (step.leadership, to.is_empty()) {
        (true, false) => format!("{topic}/{partition}: leadership would go from {from} to {to}"),
        (true, true) => {
            format!(
                "{topic}/{partition}: {from} stays the leader, because no other node can take \
                 over; while it is stopped, the partition accepts no writes"
            )
        }
        (false, false) => {
            format!(
                "{topic}/{partition}: the replica on {from} would go to {to} ({})",
                units::show_bytes(step.bytes)
            )
        }
        (false, true) => {
            format!(
                "{topic}/{partition}: the replica on {from} would be rebuilt once there is a node \
                 that can take it"
            )
        }
    }
}

/// Summarizes the accepted change in one line.
fn summary(name: &str, change: NodeChange, answer: &ChangeNodeResponse) -> String {
    if answer.before == answer.state {
        return format!("{name} is {} already", answer.state);
    }
    let (go, stay): (Vec<&NodeChangeStep>, Vec<&NodeChangeStep>) =
        answer.steps.iter().partition(|step| !step.to.is_empty());
    let bytes = units::show_bytes(go.iter().map(|step| step.bytes).sum());
    let go = go.len();
    let stay = stay.len();
    match change {
        NodeChange::Drain if stay > 0 => {
            format!(
                "{name} is drained: {go} leaderships go to other nodes, {stay} stay, because no \
                 other node could take them"
            )
        }
        NodeChange::Drain => format!("{name} is drained: {go} leaderships go to other nodes"),
        NodeChange::Undrain => format!("{name} is active again: {go} leaderships come back to it"),
        NodeChange::Recommission => {
            format!("{name} is active again; replicas that have already moved are not moved back")
        }
        NodeChange::Remove if stay > 0 => {
            format!(
                "{name} is removed: {go} replicas are rebuilt on other nodes, {stay} wait for a \
                 node that can take them"
            )
        }
        NodeChange::Remove => {
            format!("{name} is removed: {go} replicas ({bytes}) are rebuilt on other nodes")
        }
        NodeChange::Decommission | NodeChange::Unspecified => format!(
            "{name} is being decommissioned: {go} replicas ({bytes}) go to other nodes, then it is \
             removed; `{}` cancels this",
            dlog_core::text::command("dlog node recommission", &[name], "")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(to: &str, leadership: bool) -> NodeChangeStep {
        let bytes = if leadership { 0 } else { 2048 };
        NodeChangeStep {
            topic: "t".into(),
            partition: 1,
            from: "n1".into(),
            to: to.into(),
            leadership,
            bytes,
        }
    }

    #[test]
    fn a_plan_says_what_goes_where() {
        assert_eq!(planned(&step("n2", true)), "t/1: leadership would go from n1 to n2");
        assert_eq!(planned(&step("n2", false)), "t/1: the replica on n1 would go to n2 (2.0 KiB)");
        assert!(planned(&step("", true)).contains("stays the leader"));
        assert!(planned(&step("", false)).contains("once there is a node"));
    }

    #[test]
    fn what_was_decided_fits_one_line() {
        let answer = |before: &str, state: &str, steps| ChangeNodeResponse {
            before: before.into(),
            state: state.into(),
            steps,
        };
        let drained = answer("active", "draining", vec![step("n2", true), step("", true)]);
        assert!(
            summary("n1", NodeChange::Drain, &drained)
                .contains("1 leaderships go to other nodes, 1 stay")
        );
        let leaving = answer("active", "decommissioning", vec![step("n2", false)]);
        assert!(
            summary("n1", NodeChange::Decommission, &leaving)
                .contains("1 replicas (2.0 KiB) go to other nodes")
        );
        assert_eq!(
            summary("n1", NodeChange::Drain, &answer("draining", "draining", vec![])),
            "n1 is draining already"
        );
    }
}
