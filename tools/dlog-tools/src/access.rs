//! Code shared by the commands that read and change users, tokens, grants and revocations.

use anyhow::Context;
use dlog_client::v1::{ChangeAccessRequest, DescribeAccessResponse};
use dlog_format::cli::ClientArgs;
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;

/// The command that shows whether a change was applied.
pub const CHECK_COMMAND: &str = "`dlog audit`";

/// Flags of every change.
#[derive(clap::Args, Debug)]
pub struct ChangeArgs {
    /// Show what would be done, without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

impl ChangeArgs {
    /// Applies a change, or prints its plan.
    ///
    /// # Errors
    /// Also exit code 3, with the nodes that haven't confirmed a revocation.
    pub async fn apply(&self, change: ChangeAccessRequest) -> anyhow::Result<Exit> {
        let change = ChangeAccessRequest { dry_run: self.dry_run, ..change };
        let done = self.client.connect().await?.security().change(change).await?;
        if self.dry_run {
            out::line(&format!("would {}", done.what))?;
            out::note("nothing was changed");
            return Ok(Exit::Done);
        }
        out::note(format!("done: {}", done.what));
        check_confirmed(&done.nodes_behind)?;
        Ok(Exit::Done)
    }
}

/// Fails with exit code 3 if some nodes haven't confirmed a revocation.
pub(super) fn check_confirmed(nodes_behind: &[String]) -> anyhow::Result<()> {
    if nodes_behind.is_empty() {
        return Ok(());
    }
    let message = format!(
        "these nodes haven't confirmed the change, and may not enforce it until they can reach the \
         others: {}\n\
         next: run `dlog cluster health` to see what is wrong with them; to be safe, stop them",
        nodes_behind.join(", ")
    );
    Err(ExitError { exit: Exit::OutcomeUnknown, message }.into())
}

/// Reads all users, tokens and grants.
pub async fn describe(args: &ClientArgs) -> anyhow::Result<DescribeAccessResponse> {
    args.connect().await?.security().describe().await.context("can't list the users")
}

/// A cell of a table that may be empty.
pub fn cell(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}
