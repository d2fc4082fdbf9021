//! `dlog node describe`.

use crate::cli::each::{self, each};
use crate::cli::{ClientArgs, Output};
use crate::format::exit::Exit;
use crate::format::show::node::{Described, describe_one};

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
