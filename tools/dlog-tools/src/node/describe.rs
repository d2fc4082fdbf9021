//! `dlog node describe`.

use crate::each::{self, each};
use dlog_format::cli::{ClientArgs, Output};
use dlog_format::exit::Exit;
use dlog_format::show::node::{Described, describe_one};

#[derive(clap::Args, Debug)]
pub struct DescribeArgs {
    /// Names of the nodes
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

pub async fn describe(args: DescribeArgs) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    let mut found = Vec::new();
    let exit = each(&args.names, async |name| {
        found.push(describe_one(&client, name).await?);
        Ok(())
    });
    let exit = exit.await?;
    each::print(args.output, args.names.len(), &found, Described::to_json, Described::text)?;
    Ok(exit)
}
