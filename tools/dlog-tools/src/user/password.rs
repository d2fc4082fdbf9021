//! `dlog user password`. The password is hashed here, so no node receives it.

use crate::access::{self, CHECK_COMMAND, ChangeArgs};
use anyhow::{Context, ensure};
use dlog_client::v1::{ChangeAccessRequest, NewPassword, Password};
use dlog_client::{NotAToken, Security, Token};
use dlog_core::limits::KIB;
use dlog_core::text::escape;
use dlog_format::cli::runtime;
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;
use dlog_protocol::scram::{Credential, Mechanism};
use std::io::{self, BufRead, IsTerminal, Read};

const PASSWORD_BYTES_MAX: usize = KIB;

#[derive(clap::Args, Debug)]
pub struct PasswordArgs {
    /// Name of the user
    user: String,
    /// Delete the password, and close the connections that have logged in with it
    #[arg(long)]
    delete: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

pub fn run(args: &PasswordArgs) -> anyhow::Result<Exit> {
    if args.delete {
        return runtime::run_change(CHECK_COMMAND, delete(args));
    }
    let line = read_line().context("can't read the password")?;
    runtime::run_change(CHECK_COMMAND, set(args, &check(&line).map_err(ExitError::usage)?))
}

fn read_line() -> io::Result<Vec<u8>> {
    if io::stdin().is_terminal() {
        let terminal = console::Term::stderr();
        terminal.write_str("Password: ")?;
        return terminal.read_secure_line().map(String::into_bytes);
    }
    let mut line = Vec::new();
    io::stdin()
        .lock()
        .take(2 * PASSWORD_BYTES_MAX as u64)
        .read_until(b'\n', &mut line)
        .map(|_| line)
}

/// The password in a line as an editor saves it. Spaces belong to it.
pub fn check(line: &[u8]) -> Result<String, &'static str> {
    let line = dlog_protocol::files::decode(line)
        .ok()
        .filter(|line| !line.contains('\0'))
        .ok_or("the password must be text in UTF-8")?;
    match line.trim_end_matches(['\r', '\n']) {
        "" => Err("the password is empty; give it as a line on standard input"),
        long if long.len() > PASSWORD_BYTES_MAX => Err("a password has at most 1 KiB"),
        password if password.parse::<Token>().err() == Some(NotAToken::Other) => {
            Ok(password.to_owned())
        }
        _ => Err("a password must not begin with dlog_, as tokens do"),
    }
}

/// What a cluster stores of a password, for each mechanism.
pub fn hashed(user: &str, password: &str) -> Vec<NewPassword> {
    Mechanism::ALL
        .map(|mechanism| Credential::new(mechanism, password.as_bytes()).for_user(user))
        .into()
}

/// The hashes of `password` that the user lacks: none if it has this password already. `present`
/// are the user's own. A node compares hashes with their salts, so it doesn't get the password.
pub async fn differing(
    security: &Security,
    user: &str,
    password: &str,
    present: &[Password],
) -> anyhow::Result<Vec<NewPassword>> {
    let with_its_salt = |old: &Password| {
        let mechanism = Mechanism::named(&old.mechanism)?;
        let salted = mechanism.salted(password.as_bytes(), &old.salt, old.iterations);
        Some(Credential::of_salted(mechanism, old.iterations, &old.salt, &salted).for_user(user))
    };
    // A node of version 0.9 tells no salt, so its password counts as different.
    let salted = present.iter().filter(|old| !old.salt.is_empty());
    let set_passwords = Vec::from_iter(salted.filter_map(with_its_salt));
    let mut equal = Vec::new();
    if !set_passwords.is_empty() {
        let trial = ChangeAccessRequest { set_passwords, dry_run: true, ..Default::default() };
        equal = security.change(trial).await.context("can't compare the password")?.equal_passwords;
    }
    let mut new = hashed(user, password);
    new.retain(|new| equal.iter().all(|old| old.mechanism != new.mechanism));
    Ok(new)
}

async fn set(args: &PasswordArgs, password: &str) -> anyhow::Result<Exit> {
    let security = args.change.client.connect().await?.security();
    let mut present = security.describe().await.context("can't list the users")?.passwords;
    present.retain(|old| old.user == args.user);
    let set_passwords = differing(&security, &args.user, password, &present).await?;
    if set_passwords.is_empty() {
        out::note(format!("{} has this password already", escape(&args.user)));
        return Ok(Exit::Done);
    }
    args.change.apply(ChangeAccessRequest { set_passwords, ..Default::default() }).await
}

async fn delete(args: &PasswordArgs) -> anyhow::Result<Exit> {
    let mut all = access::describe(&args.change.client).await?;
    super::check_known(&all, &args.user)?;
    all.passwords.retain(|password| password.user == args.user);
    ensure!(!all.passwords.is_empty(), "{} has no password", args.user);
    args.change
        .apply(ChangeAccessRequest {
            delete_passwords: all.passwords,
            ..ChangeAccessRequest::default()
        })
        .await
}
