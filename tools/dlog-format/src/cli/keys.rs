//! The flags for decryption, and how commands read the keys that their flags name.

use crate::exit::ExitError;
use crate::out;
use dlog_client::Error;
use dlog_client::encryption::{Decryption, PrivateKey, PublicKey};
use dlog_core::TopicName;
use std::path::PathBuf;

#[derive(clap::Args, Debug)]
pub struct DecryptArgs {
    /// Decrypt and verify each record with one of these private keys. A record that is plain,
    /// changed, misplaced, repeated or behind a gap is not printed, and ends the command with code
    /// 1
    #[arg(long, value_name = "FILE", num_args = 1..)]
    decrypt_with: Vec<PathBuf>,
    #[command(flatten)]
    producers: ProducerArgs,
    /// Accept that encrypted records are missing, as they are in a compacted topic
    #[arg(long, requires = "decrypt_with")]
    allow_gaps: bool,
    /// Name each record that fails verification on standard error, and continue
    #[arg(long, requires = "decrypt_with")]
    skip_unverified: bool,
    /// Also accept records that were encrypted for this topic, and then copied or restored under
    /// another name
    #[arg(long, value_name = "NAME", requires = "decrypt_with")]
    from_topic: Option<TopicName>,
}

/// Whose encrypted records a command accepts.
#[derive(clap::Args, Debug)]
pub struct ProducerArgs {
    /// Accept only records that one of these producers has signed. PUBLIC is a public key from
    /// `dlog key`, or a file with one per line
    #[arg(long, value_name = "PUBLIC", num_args = 1.., requires = "decrypt_with")]
    trust: Vec<String>,
    /// Instead of --trust, accept the records of anybody who knows the reader's public key, also
    /// unsigned ones
    #[arg(long, requires = "decrypt_with", conflicts_with = "trust")]
    any_producer: bool,
}

impl DecryptArgs {
    /// Reads the keys, if there are any.
    ///
    /// # Errors
    /// A usage error that says what is wrong with which key.
    pub fn read(&self) -> anyhow::Result<Option<Decryption>> {
        if self.decrypt_with.is_empty() {
            return Ok(None);
        }
        let mut decryption =
            decryption(&self.decrypt_with, &self.producers, self.from_topic.as_ref())?;
        if self.allow_gaps {
            decryption = decryption.allow_gaps();
        }
        if self.skip_unverified {
            decryption = decryption
                .skip_unverified(|record| out::note(format!("warning: skipped: {record}")));
        }
        Ok(Some(decryption))
    }
}

/// Reads the values of `--decrypt-with` and its companions.
pub fn decryption(
    keys: &[PathBuf],
    producers: &ProducerArgs,
    from_topic: Option<&TopicName>,
) -> anyhow::Result<Decryption> {
    let keys = keys.iter().map(PrivateKey::read).collect::<Result<Vec<_>, _>>();
    let mut decryption = keys.and_then(Decryption::with).map_err(refused("--decrypt-with"))?;
    if producers.any_producer {
        decryption = decryption.any_producer();
    } else if producers.trust.is_empty() {
        return Err(ExitError::usage(
            "anybody who knows a public key can encrypt records for it, so --decrypt-with needs to \
             know whose records to accept\n\
             next: name the producers' public keys with --trust, or give --any-producer",
        ));
    } else {
        decryption = decryption.trust(public_keys("--trust", &producers.trust)?);
    }
    if let Some(topic) = from_topic {
        decryption = decryption.from_topic(topic.as_str()).map_err(refused("--from-topic"))?;
    }
    Ok(decryption)
}

/// Turns the library's refusal of a flag's value into a usage error.
pub fn refused(flag: &'static str) -> impl Fn(Error) -> anyhow::Error {
    move |error| ExitError::usage(format!("{flag}: {}", error.detail().message))
}

/// The keys of a flag whose values are public keys or files of them.
pub fn public_keys(flag: &'static str, values: &[String]) -> anyhow::Result<Vec<PublicKey>> {
    let lists = values.iter().map(|value| PublicKey::resolve(value)).collect::<Result<Vec<_>, _>>();
    Ok(lists.map_err(refused(flag))?.concat())
}
