//! `dlog token`: the logins of users.

use super::access::{self, CHECK_COMMAND, ChangeArgs, cell};
use super::new_file::NewFile;
use anyhow::{Context, ensure};
use dlog_client::Token;
use dlog_client::v1::{ChangeAccessRequest, NewToken, TokenDescription, TokenRevocation};
use dlog_core::text::quote;
use dlog_format::cli::args::ShowArgs;
use dlog_format::cli::{login_file, runtime};
use dlog_format::exit::Exit;
use dlog_format::show::table;
use dlog_format::{out, units};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(clap::Subcommand, Debug)]
pub enum TokenCommand {
    /// Create an additional token for a user, and write it to a login file
    Create(CreateArgs),
    /// List tokens, with the time and address of their last use
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Revoke tokens and close their streams on every node; exits with code 3 if a node doesn't
    /// confirm
    Revoke(RevokeArgs),
}

#[derive(clap::Args, Debug)]
pub struct CreateArgs {
    /// Name of the user
    pub(super) user: String,
    /// Let the token expire after this time, like 90d [default: never]
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    expires: Option<Duration>,
    /// Description of the token, shown by `dlog token list`
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// Path of the login file, or - for standard output [default: USER.login, or USER-ID.login if
    /// that file exists]
    #[arg(long, value_name = "FILE|-")]
    save: Option<PathBuf>,
    #[command(flatten)]
    pub(super) change: ChangeArgs,
}

#[derive(clap::Args, Debug)]
pub struct ListArgs {
    /// List only the tokens of this user
    user: Option<String>,
    #[command(flatten)]
    show: ShowArgs,
}

#[derive(clap::Args, Debug)]
pub struct RevokeArgs {
    /// IDs of the tokens, as shown by `dlog token list`
    #[arg(value_name = "ID", required = true)]
    ids: Vec<String>,
    /// Keep the tokens valid for this grace period, like 24h, while applications switch to new ones
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    after: Option<Duration>,
    #[command(flatten)]
    change: ChangeArgs,
}

pub fn run(command: TokenCommand) -> anyhow::Result<Exit> {
    match command {
        TokenCommand::Create(args) => {
            runtime::run_change(CHECK_COMMAND, create(&args, ChangeAccessRequest::default()))
        }
        TokenCommand::List(args) => runtime::run_until_interrupted(list(args)),
        TokenCommand::Revoke(args) => {
            // Of a whole token that was pasted, only the id is sent.
            let id = |text: &str| {
                text.trim_start_matches("dlog_").split('_').next().unwrap_or_default().to_owned()
            };
            let after_ms = args.after.map_or(0, millis);
            let revoke_tokens =
                args.ids.iter().map(|text| TokenRevocation { id: id(text), after_ms }).collect();
            runtime::run_change(
                CHECK_COMMAND,
                args.change.apply(ChangeAccessRequest { revoke_tokens, ..Default::default() }),
            )
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Adds a new token to a change, makes the change, and saves the login.
pub(super) async fn create(
    args: &CreateArgs,
    mut change: ChangeAccessRequest,
) -> anyhow::Result<Exit> {
    let user = &args.user;
    let token = Token::draw();
    let client = &args.change.client;
    let own = client.login()?.context(
        "only admins can create logins: use --login with an admin login, as created by `dlog cert \
         new`",
    )?;
    change.create_tokens.push(NewToken {
        id: token.id().to_owned(),
        user: user.clone(),
        hash: token.hash().to_vec().into(),
        life_ms: args.expires.map(millis),
        note: args.note.clone().unwrap_or_default(),
    });
    let given = if client.server.is_some() || own.servers().is_empty() {
        client.servers()
    } else {
        own.servers().to_vec()
    };
    // The login must outlast any one node. A given address may also be a load balancer's.
    let mut servers = client.connect().await?.node_addresses();
    servers.extend(Vec::from_iter(given.into_iter().filter(|it| !servers.contains(it))));
    let entries = Vec::from_iter(
        [("token", token.reveal())].into_iter().chain(own.root().map(|root| ("root", root))),
    );
    let text = login_file::text(&servers, own.ca(), user, &entries);
    // A name such as `team/app` must not choose a folder.
    let stem = user.replace(|sign: char| !sign.is_alphanumeric() && !"_-.@".contains(sign), "_");
    let usual = Some(PathBuf::from(format!("{stem}.login"))).filter(|path| !path.exists());
    let path = args
        .save
        .clone()
        .or(usual)
        .unwrap_or_else(|| format!("{stem}-{}.login", token.id()).into());
    ensure!(
        !path.exists(),
        "{} exists, and may be the only copy of a login: choose another file",
        path.display()
    );
    // The file comes first, so that the cluster never has a token that nobody got.
    let file = (path != Path::new("-")).then(|| NewFile::write(&path, &text, true)).transpose()?;
    let applied = args.change.apply(change).await;
    let may_exist =
        applied.as_ref().err().is_none_or(|error| Exit::of_error(error) == Exit::OutcomeUnknown);
    match file {
        _ if args.change.dry_run || !may_exist => {}
        None => out::raw(&text)?,
        Some(file) => {
            file.keep()?;
            let path = path.to_string_lossy();
            out::note(format!("wrote {path}; to use it, set DLOG_LOGIN={}", quote(&path)));
        }
    }
    applied
}

async fn list(args: ListArgs) -> anyhow::Result<Exit> {
    let mut all = access::describe(&args.show.client).await?;
    if let Some(user) = &args.user {
        super::user::check_known(&all, user)?;
        all.tokens.retain(|token| token.user == *user);
    }
    all.tokens.sort_by(|a, b| (&a.user, a.made_ms).cmp(&(&b.user, b.made_ms)));
    if args.show.output.is_json() {
        out::json(&json!({"tokens": Value::from_iter(all.tokens.iter().map(token_json))}))?;
    } else {
        out::print(&tokens_text(&all.tokens))?;
    }
    Ok(Exit::Done)
}

pub(super) fn token_json(token: &TokenDescription) -> Value {
    let (last_used, address) =
        token.last_use.as_ref().map(|used| (used.at_ms, &used.address)).unzip();
    json!({
        "id": token.id,
        "user": token.user,
        "made": token.made_ms,
        "expires": token.expires_ms,
        "note": token.note,
        "last_used": last_used,
        "last_address": address,
    })
}

pub(super) fn tokens_text<'a>(tokens: impl IntoIterator<Item = &'a TokenDescription>) -> String {
    let row = |token: &TokenDescription| {
        let used = token
            .last_use
            .as_ref()
            .map(|used| format!("{} from {}", units::show_time(used.at_ms), used.address));
        let made = units::show_time(token.made_ms);
        let expires = token.expires_ms.map_or("never".to_owned(), units::show_time);
        vec![
            token.id.clone(),
            token.user.clone(),
            made,
            expires,
            cell(&used.unwrap_or_default()),
            token.note.clone(),
        ]
    };
    table::render(
        &["ID", "USER", "MADE", "EXPIRES", "LAST LOGIN", "NOTE"],
        &Vec::from_iter(tokens.into_iter().map(row)),
    )
}
