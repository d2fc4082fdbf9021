//! `dlog cluster close` and `open`: turn authentication on and off.

use crate::access::{self, ChangeArgs, cell};
use crate::confirm;
use crate::user::show::users_text;
use dlog_client::v1::{ChangeAccessRequest, DescribeAccessResponse, Refusal};
use dlog_format::cli::args::Confirm;
use dlog_format::exit::{Exit, ExitError};
use dlog_format::show::table;
use dlog_format::users::User;
use dlog_format::{out, units};

#[derive(clap::Args, Debug)]
pub struct CloseArgs {
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    change: ChangeArgs,
}

/// Lists who will have access and who won't, asks for confirmation, and turns authentication on.
/// The list matters: while authentication was off, an attacker could pose as a node and create a
/// user.
///
/// # Errors
/// Also `unsafe_refused` if a node can't enforce authentication.
pub async fn close(args: CloseArgs) -> anyhow::Result<Exit> {
    let all = access::describe(&args.change.client).await?;
    let shown = logins(&all);
    out::print(&plan(all))?;
    let change = ChangeAccessRequest { closed: Some(true), ..ChangeAccessRequest::default() };
    if !args.confirm.yes && !args.change.dry_run {
        let security = args.change.client.connect().await?.security();
        security.change(ChangeAccessRequest { dry_run: true, ..change.clone() }).await?;
        if !confirm::has_terminal() {
            return Err(ExitError::usage(
                "cluster close asks you to confirm these users; without a terminal, add --yes",
            ));
        }
        confirm::agreed(
            "Do you recognize all these users, and should all other clients be rejected?",
        )
        .await?;
        if logins(&access::describe(&args.change.client).await?) != shown {
            return Err(confirm::outdated("the users, their grants or their secrets have changed"));
        }
    }
    args.change.apply(change).await
}

/// What decides who has access.
fn logins(all: &DescribeAccessResponse) -> impl PartialEq + use<> {
    let tokens = Vec::from_iter(all.tokens.iter().map(|token| token.id.clone()));
    (all.users.clone(), all.grants.clone(), all.passwords.clone(), tokens)
}

/// Turns authentication off.
pub async fn open(args: CloseArgs) -> anyhow::Result<Exit> {
    let question =
        "Turn authentication off, and give full access to anyone who can reach the cluster?";
    confirm::consent(args.confirm.yes || args.change.dry_run, question).await?;
    args.change
        .apply(ChangeAccessRequest { closed: Some(false), ..ChangeAccessRequest::default() })
        .await
}

fn plan(mut all: DescribeAccessResponse) -> String {
    let admitted = format!(
        "Admins with a certificate will have access, and so will these users:\n{}",
        users_text(&User::all(&all))
    );
    if all.refusals.is_empty() {
        return format!(
            "{admitted}\nSince they started, the nodes have seen no client that would be refused.\n"
        );
    }
    all.refusals.sort_by_key(|refusal| std::cmp::Reverse(refusal.last_ms));
    let row = |refusal: Refusal| {
        vec![
            units::show_time(refusal.last_ms),
            cell(&refusal.address),
            cell(&refusal.user),
            refusal.node,
            refusal.reason,
        ]
    };
    let refused = table::render(
        &["LAST SEEN", "FROM", "USER", "NODE", "WHY"],
        &Vec::from_iter(all.refusals.into_iter().map(row)),
    );
    format!("{admitted}\nThese clients would be refused:\n{refused}")
}
