//! `dlog key`, and how `produce` and `consume` read the keys that their flags name.

use super::Output;
use crate::format::exit::{Exit, ExitError};
use crate::format::out;
use anyhow::anyhow;
use dlog_client::Error;
use dlog_client::encryption::{PrivateKey, PublicKey};
use serde_json::json;
use std::path::PathBuf;

#[derive(clap::Subcommand, Debug)]
pub enum KeyCommand {
    /// Write a new private key to a file that only you can read, and print its public key. An
    /// existing file is never replaced
    New(KeyArgs),
    /// Print the public key of a private key
    Show(KeyArgs),
}

#[derive(clap::Args, Debug)]
pub struct KeyArgs {
    /// The file of the private key
    file: PathBuf,
    #[command(flatten)]
    output: Output,
}

/// Works without connecting to a cluster.
///
/// # Errors
/// If the file can't be created, or holds no private key.
pub fn run(command: KeyCommand) -> anyhow::Result<Exit> {
    let (key, args) = match command {
        KeyCommand::New(args) => (PrivateKey::generate().and_then(|key| key.write_new(&args.file).map(|()| key)), args),
        KeyCommand::Show(args) => (PrivateKey::read(&args.file), args),
    };
    let public = key.map_err(|error| anyhow!("{}", error.detail().message))?.public().to_string();
    if args.output.is_json() { out::json(&json!({"public_key": public})) } else { out::line(&public) }?;
    Ok(Exit::Done)
}

/// Turns the library's refusal of a flag's value into a usage error.
pub(super) fn refused(flag: &'static str) -> impl Fn(Error) -> anyhow::Error {
    move |error| ExitError::usage(format!("{flag}: {}", error.detail().message))
}

/// The keys of a flag whose values are public keys or files of them.
pub(super) fn public_keys(flag: &'static str, values: &[String]) -> anyhow::Result<Vec<PublicKey>> {
    let lists = values.iter().map(|value| PublicKey::resolve(value)).collect::<Result<Vec<_>, _>>();
    Ok(lists.map_err(refused(flag))?.concat())
}
