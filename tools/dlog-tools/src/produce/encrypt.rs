//! The flags of `dlog produce` for end-to-end encryption.

use dlog_client::Codec;
use dlog_client::encryption::{Encryption, PrivateKey};
use dlog_format::cli::keys::{public_keys, refused};
use dlog_format::exit::ExitError;
use std::path::{Path, PathBuf};

#[derive(clap::Args, Debug)]
pub struct EncryptArgs {
    /// Encrypt each value so that only these readers can open it, 16 at most. PUBLIC is a public
    /// key from `dlog key`, or a file with one per line. Name input files before this option
    #[arg(long, value_name = "PUBLIC", num_args = 1..)]
    encrypt_to: Vec<String>,
    /// Sign with this private key, so that readers can verify the producer with --trust
    #[arg(long, value_name = "FILE", requires = "encrypt_to")]
    sign_with: Option<PathBuf>,
}

impl EncryptArgs {
    pub fn is_wanted(&self) -> bool {
        !self.encrypt_to.is_empty()
    }

    /// Reads the keys, if there are any. `compression` is the codec that the user named.
    ///
    /// # Errors
    /// A usage error that says what is wrong with which key.
    pub fn read(&self, compression: Option<Codec>) -> anyhow::Result<Option<Encryption>> {
        let Some((first, more)) = self.encrypt_to.split_at_checked(1) else { return Ok(None) };
        let mut readers = public_keys("--encrypt-to", first)?;
        for value in more.chunks(1) {
            let keys = public_keys("--encrypt-to", value).map_err(|error| {
                if Path::new(&value[0]).exists() {
                    ExitError::usage(format!(
                        "{error}; if it is an input file, name it before --encrypt-to"
                    ))
                } else {
                    error
                }
            });
            readers.extend(keys?);
        }
        let mut encryption = Encryption::to(readers).map_err(refused("--encrypt-to"))?;
        if let Some(file) = &self.sign_with {
            encryption =
                encryption.signed_with(PrivateKey::read(file).map_err(refused("--sign-with"))?);
        }
        Ok(Some(if compression == Some(Codec::None) {
            encryption.uncompressed()
        } else {
            encryption
        }))
    }
}
