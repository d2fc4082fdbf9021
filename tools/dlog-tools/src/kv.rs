//! `dlog kv`: reads and writes the keys of a table.

use super::topic::{self, CreateArgs, TopicCommand};
use anyhow::{Context, ensure};
use bytes::Bytes;
use clap::builder::{OsStringValueParser, TypedValueParser};
use dlog_client::encryption::is_sealed;
use dlog_client::table::{Event, If, ListOptions, Table, WatchFrom};
use dlog_client::{Offset, ReadLevel, Record};
use dlog_core::TopicName;
use dlog_core::limits::RECORD_VALUE_BYTES_MAX;
use dlog_core::table::{PARTITIONER, check_key, check_prefix};
use dlog_format::cli::{ClientArgs, Output, runtime, similar};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::show::kv::{self as show, EntryJson, KeyWrittenJson};
use dlog_format::{out, units};
use std::io::{IsTerminal, Read, Write};

#[derive(clap::Subcommand, Debug)]
pub enum KvCommand {
    /// Create a table: a topic with cleanup.policy=compact and kv.partitioner=murmur2
    Create(CreateArgs),
    /// Set a key's value, and print its new revision; exit code 5 if a condition fails
    Put(PutArgs),
    /// Print a key's value; exit code 4 if there is none
    Get(GetArgs),
    /// Delete a key; exit code 5 if a condition fails
    #[command(visible_alias = "rm")]
    Delete(WriteArgs),
    /// List keys in byte order; without a table, list the tables
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Print the entries and then all changes, as one JSON event per line
    Watch(WatchArgs),
}

#[derive(clap::Args, Debug)]
struct TableArgs {
    /// Name of the table
    #[arg(value_name = "TABLE")]
    name: TopicName,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Args, Debug)]
pub struct WriteArgs {
    #[command(flatten)]
    table: TableArgs,
    /// The key, of 1 to 4,096 bytes
    #[arg(value_parser = bytes(check_key))]
    key: Bytes,
    /// Only if the key has this revision
    #[arg(long, value_name = "N", group = "condition")]
    if_revision: Option<u64>,
    /// Only if the table has the key
    #[arg(long, group = "condition")]
    if_exists: bool,
}

#[derive(clap::Args, Debug)]
pub struct PutArgs {
    #[command(flatten)]
    write: WriteArgs,
    /// The value [default: all of standard input]
    #[arg(value_parser = bytes(|_| Ok(())), allow_negative_numbers = true)]
    value: Option<Bytes>,
    /// Only if the table doesn't have the key
    #[arg(long, group = "condition")]
    if_absent: bool,
}

#[derive(clap::Args, Debug)]
struct ReadArgs {
    /// committed may miss the newest writes, but works without a majority
    #[arg(long, value_name = "LEVEL", default_value = "linearizable", value_parser = ["linearizable", "committed"])]
    read: String,
}

#[derive(clap::Args, Debug)]
pub struct GetArgs {
    #[command(flatten)]
    table: TableArgs,
    /// The key
    #[arg(value_parser = bytes(check_key))]
    key: Bytes,
    #[command(flatten)]
    read: ReadArgs,
}

#[derive(clap::Args, Debug)]
pub struct ListArgs {
    /// Name of the table
    #[arg(value_name = "TABLE")]
    name: Option<TopicName>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
    /// Only keys with this prefix
    #[arg(long, value_parser = bytes(check_prefix))]
    prefix: Option<Bytes>,
    /// Only keys after this one
    #[arg(long, value_name = "KEY", value_parser = bytes(|_| Ok(())))]
    after: Option<Bytes>,
    /// Stop after this many keys
    #[arg(short = 'n', long)]
    count: Option<u64>,
    /// Print the values too, each after a tab
    #[arg(long)]
    values: bool,
    #[command(flatten)]
    read: ReadArgs,
}

#[derive(clap::Args, Debug)]
pub struct WatchArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Only keys with this prefix
    #[arg(long, value_parser = bytes(check_prefix))]
    prefix: Option<Bytes>,
    /// Begin with the present entries, with the next change, or after the event that had this
    /// cursor
    #[arg(long, value_name = "snapshot|latest|CURSOR", default_value = "snapshot")]
    from: WatchFrom,
    /// Stop after this many puts and deletes
    #[arg(short = 'n', long)]
    count: Option<u64>,
}

/// An argument of any bytes that pass a check.
fn bytes(check: fn(&[u8]) -> Result<(), String>) -> impl TypedValueParser<Value = Bytes> {
    OsStringValueParser::new().try_map(move |text| {
        check(text.as_encoded_bytes()).map(|()| text.into_encoded_bytes().into())
    })
}

impl TableArgs {
    async fn open(&self) -> anyhow::Result<Table> {
        let client = self.client.connect().await?;
        let name = self.name.as_str();
        let table = client.table(name).await;
        if table.as_ref().is_err_and(|error| error.code() == dlog_client::ErrorCode::UnknownTopic) {
            // The usual advice would create a topic that is no table.
            let other = similar::topic(&client.admin(), name)
                .await
                .map(|other| format!("; did you mean {other}?"));
            let create = dlog_core::text::command("dlog kv create", &[name], "");
            anyhow::bail!(
                "unknown_topic: there is no table {name}{}\nnext: {create}",
                other.unwrap_or_default()
            );
        }
        table.with_context(|| format!("can't open table {name}"))
    }
}

impl ReadArgs {
    fn level(&self) -> ReadLevel {
        if self.read == "committed" { ReadLevel::Committed } else { ReadLevel::Linearizable }
    }
}

pub fn run(command: KvCommand) -> anyhow::Result<Exit> {
    match command {
        KvCommand::Create(args) => topic::run(TopicCommand::Create(
            args.with_defaults(&[("cleanup.policy", "compact"), (PARTITIONER, "murmur2")]),
        )),
        KvCommand::Put(args) => {
            write(args.write, Some(args.value.map_or_else(standard_input, Ok)?), args.if_absent)
        }
        KvCommand::Delete(args) => write(args, None, false),
        KvCommand::Get(args) => runtime::run_until_interrupted(get(args)),
        KvCommand::List(args) => runtime::run_until_interrupted(list(args)),
        KvCommand::Watch(args) => runtime::run_until_interrupted(watch(args)),
    }
}

fn standard_input() -> anyhow::Result<Bytes> {
    let mut value = Vec::new();
    let max = RECORD_VALUE_BYTES_MAX as u64;
    if std::io::stdin().is_terminal() {
        out::note("reading the value from the terminal; Ctrl-D ends it");
    }
    std::io::stdin().take(max + 1).read_to_end(&mut value).context("can't read standard input")?;
    ensure!(value.len() as u64 <= max, "the value has more than {}", units::show_bytes(max));
    Ok(value.into())
}

fn write(args: WriteArgs, value: Option<Bytes>, if_absent: bool) -> anyhow::Result<Exit> {
    let revision = args.if_revision.map(|revision| If::Revision(Offset(revision)));
    let condition =
        revision.or(args.if_exists.then_some(If::Exists)).or(if_absent.then_some(If::Absent));
    runtime::run_change("`dlog kv get`", async {
        let table = args.table.open().await?;
        let key = args.key;
        let result =
            table.change(key.clone(), value, condition).await.context("can't write the key")?;
        let printed = match (result, args.table.output.is_json()) {
            (Ok(revision), true) => out::json(&KeyWrittenJson::new(&table, key, revision)),
            (Ok(revision), false) => out::line(&revision.to_string()),
            (Err(conflict), true) => out::json(&show::conflict_json(&table, key, conflict)),
            (Err(_), false) => Ok(()),
        };
        // Scripts decide by the exit code whether to write again, so the output must not change it.
        printed.unwrap_or_else(|error| out::note(format!("warning: {error:#}")));
        let failed = |revision| ExitError {
            exit: Exit::ConditionFailed,
            message: show::conflict_text(revision),
        };
        result.map(|_| Exit::Done).map_err(|conflict| failed(conflict.revision).into())
    })
}

async fn get(args: GetArgs) -> anyhow::Result<Exit> {
    let table = args.table.open().await?.with_read(args.read.level());
    let Some(entry) = table.get(args.key.clone()).await.context("can't read the key")? else {
        let message = format!("table {} has no key {}", args.table.name, show::cell(&args.key));
        return Err(ExitError { exit: Exit::KeyNotFound, message }.into());
    };
    if is_sealed(&Record {
        headers: entry.headers.clone(),
        ..Record::new(entry.timestamp, entry.value.clone())
    }) {
        out::note("warning: the value is encrypted; `dlog consume --decrypt-with` reads it");
    }
    let mut stdout = std::io::stdout();
    match (args.table.output.is_json(), stdout.is_terminal()) {
        (true, _) => out::json(&EntryJson::new(entry, true))?,
        (false, true) => out::print(&format!("{}\n", String::from_utf8_lossy(&entry.value)))?,
        (false, false) => out::check(stdout.write_all(&entry.value).and_then(|()| stdout.flush()))?,
    }
    Ok(Exit::Done)
}

async fn list_tables(args: ListArgs) -> anyhow::Result<Exit> {
    if args.prefix.is_some() || args.after.is_some() || args.count.is_some() || args.values {
        return Err(ExitError::usage("--prefix, --after, --count and --values need a TABLE"));
    }
    let topics = args
        .client
        .connect()
        .await?
        .admin()
        .list_partitions(None, Default::default())
        .await
        .context("can't list the tables")?
        .topics;
    for table in topics.iter().filter(|topic| topic::tables::partitioner(&topic.config).is_some()) {
        if args.output.is_json() {
            out::json(&serde_json::json!({ "table": table.name }))?
        } else {
            out::line(&table.name)?
        }
    }
    Ok(Exit::Done)
}

async fn list(args: ListArgs) -> anyhow::Result<Exit> {
    let Some(name) = args.name.clone() else { return list_tables(args).await };
    let table = TableArgs { name, client: args.client, output: args.output };
    let mut options = ListOptions::default();
    (options.prefix, options.after) =
        (args.prefix.unwrap_or_default(), args.after.unwrap_or_default());
    (options.limit, options.values) = (args.count, args.values);
    let mut listing = table.open().await?.with_read(args.read.level()).list(options);
    let mut printer = show::EntryPrinter::new(table.output.is_json(), args.values);
    while let Some(entry) = listing.next().await.context("can't list the keys")? {
        printer.print(entry)?;
    }
    out::flush()?;
    if let count @ 1.. = listing.misplaced() {
        out::note(format!(
            "warning: {count} keys are left out, because they are in the wrong partition for \
             {PARTITIONER}; `dlog consume` reads them"
        ));
    }
    Ok(Exit::Done)
}

async fn watch(args: WatchArgs) -> anyhow::Result<Exit> {
    let table = args.table.open().await?;
    let mut left = args.count.unwrap_or(u64::MAX);
    let mut watch = table
        .watch(args.prefix.unwrap_or_default(), args.from)
        .await
        .context("can't watch the table")?;
    while left > 0 {
        let event = watch.next().await.context("the watch has ended")?;
        left -= u64::from(matches!(event, Event::Put(_) | Event::Delete(_)));
        show::print_event(event, watch.cursor().as_ref())?;
    }
    Ok(Exit::Done)
}
