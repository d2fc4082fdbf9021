//! `dlog key`: creates and shows keys for end-to-end encryption.

use anyhow::anyhow;
use dlog_client::encryption::PrivateKey;
use dlog_format::cli::Output;
use dlog_format::exit::Exit;
use dlog_format::out;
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
        KeyCommand::New(args) => {
            (PrivateKey::generate().and_then(|key| key.write_new(&args.file).map(|()| key)), args)
        }
        KeyCommand::Show(args) => (PrivateKey::read(&args.file), args),
    };
    let public = key.map_err(|error| anyhow!("{}", error.detail().message))?.public().to_string();
    if args.output.is_json() {
        out::json(&json!({"public_key": public}))
    } else {
        out::line(&public)
    }?;
    Ok(Exit::Done)
}
