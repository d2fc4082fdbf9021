//! `dlog tier`: the commands that ask a cluster, and the one that reads the store itself.

mod recover;

use dlog_format::cli::runtime;
use dlog_format::exit::Exit;
use dlog_tools::tier;

#[derive(clap::Subcommand, Debug)]
pub enum TierCommand {
    #[command(flatten)]
    OfCluster(tier::TierCommand),
    /// Turn the objects of a lost cluster into a backup for `dlog cluster restore`; only reads the
    /// store
    Recover(recover::RecoverArgs),
}

pub fn run(command: TierCommand) -> anyhow::Result<Exit> {
    match command {
        TierCommand::OfCluster(command) => tier::run(command),
        TierCommand::Recover(args) => runtime::run(recover::run(args)),
    }
}
