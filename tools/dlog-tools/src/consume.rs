//! `dlog consume`: prints records, up to the end that the topic had at the start, or continuously.

mod conditions;
mod decode;
mod outlet;
mod printer;
mod progress;
pub mod sink;
mod source;

use super::schema;
use anyhow::Context as _;
use decode::{Decoder, FileSchema};
use dlog_client::Selection;
use dlog_client::encryption::Decryption;
use dlog_client::{ConsumerOptions, Filter, Isolation, OnGap, ReadLevel};
use dlog_core::TopicName;
use dlog_format::cli::keys::DecryptArgs;
use dlog_format::cli::{ClientArgs, Output, runtime, similar};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::records::doubts;
use dlog_format::records::format::Format;
use dlog_format::records::range::{From, To};
use dlog_format::schemas::Registry;
use dlog_format::schemas::settings::DecodeArgs;
use dlog_format::{out, units};
use outlet::Outlet;
use printer::Printer;
use source::Source;
use std::collections::BTreeSet;
use std::path::PathBuf;
use tokio_util::sync::CancellationToken;

#[derive(clap::Args, Debug)]
pub struct ConsumeArgs {
    /// Topics to read
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<TopicName>,
    /// Read only this partition [default: all; records are ordered only within a partition]
    #[arg(short, long, value_name = "N")]
    partition: Option<u32>,
    /// Read as this consumer group: resume at its committed offsets, and commit the records that
    /// were written, or that the reader of a pipe has taken. Without --share, no other consumer can
    /// use the group at the same time. --from applies only to partitions without a committed offset
    #[arg(short, long, value_name = "NAME")]
    group: Option<String>,
    /// Share the group with other consumers: each reads some of the partitions, and takes over from
    /// those that stop
    #[arg(long, requires = "group", conflicts_with_all = ["partition", "to", "node"])]
    share: bool,
    /// Where to start: earliest, latest, an offset, -N (the last N records of each partition), or
    /// @TIME (the first record with a timestamp at or after TIME). TIME is an RFC 3339 time, a date
    /// (UTC), milliseconds since 1970 as printed by %T, or a relative time like -1h30m
    #[arg(long, value_name = "START", default_value = "earliest", value_parser = from, allow_hyphen_values = true)]
    from: From,
    /// Stop before this offset, or before the first record at or after @TIME [default: the end of
    /// each partition when the command starts]
    #[arg(long, value_name = "N|@TIME", value_parser = to)]
    to: Option<To>,
    /// Stop after printing this many records in total
    #[arg(short = 'n', long, value_name = "N")]
    count: Option<u64>,
    /// Print only records that meet this condition: key=TEXT, key^=PREFIX, header.NAME,
    /// header.NAME=TEXT, header.NAME^=PREFIX, value*=PART, or /POINTER to a JSON field with
    /// = != < <= > >= and a literal, like '/delay>60'. Can be repeated; all must hold. The nodes
    /// filter, or with --decrypt-with or --decode this command does
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Fetch the size of each value instead of the value. JSON then has value_bytes, and raw lists
    /// the partition, offset, size and key
    #[arg(long, conflicts_with_all = ["decrypt_with", "decode", "decode_key"])]
    no_values: bool,
    /// Keep running, and print new records as they arrive
    #[arg(short = 'F', long)]
    follow: bool,
    /// Read only from the replicas on this node, waiting up to --timeout for them to catch up. If a
    /// partition has no leader, a committed read stops at this replica's high watermark
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Prefer replicas in this rack; use others if none of them responds
    #[arg(long, value_name = "RACK", conflicts_with = "node")]
    prefer_rack: Option<String>,
    /// Read consistency. committed: the records that the replica knows to be committed.
    /// linearizable: all records acknowledged before the read began, from any replica, or else an
    /// error
    #[arg(
        long,
        value_enum,
        default_value_t,
        value_name = "committed|linearizable",
        hide_possible_values = true
    )]
    read: Read,
    /// Which records of transactions to print. committed: no aborted ones, and nothing behind the
    /// start of an open transaction. uncommitted: those too
    #[arg(
        long,
        value_enum,
        default_value_t,
        value_name = "committed|uncommitted",
        hide_possible_values = true
    )]
    isolation: Transactions,
    /// What to do if the next offset is out of range: fail, or print a warning and continue at the
    /// earliest or latest offset. Gaps from compaction and transactions are always skipped
    #[arg(
        long,
        value_enum,
        default_value_t,
        value_name = "fail|earliest|latest",
        hide_possible_values = true
    )]
    on_gap: Gap,
    /// Record format: raw (the value and a newline), json, or a template with %t (topic), %p
    /// (partition), %o (offset), %T (timestamp), %k (key), %v (value), %S (value size), %h
    /// (headers), %%, \n and \t
    #[arg(short, long, value_name = "raw|json|STRING", default_value = "raw")]
    format: Format,
    #[command(flatten)]
    decrypt: DecryptArgs,
    #[command(flatten)]
    decode: DecodeArgs,
    /// Decode values that have no schema id by the schema in this .avsc or .proto file. It needs no
    /// registry
    #[arg(long, value_name = "FILE", group = "decoding", conflicts_with = "no_values")]
    schema: Option<PathBuf>,
    /// The full name of the Protobuf message [default: the file's first]
    #[arg(long, value_name = "NAME", requires = "schema")]
    message: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Read {
    /// The records that the replica knows to be committed
    #[default]
    Committed,
    /// All records acknowledged before the read began
    Linearizable,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Transactions {
    /// Only records of committed transactions, and those outside of any
    #[default]
    Committed,
    /// The records of open and aborted transactions too
    Uncommitted,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Gap {
    /// Exit with an error
    #[default]
    Fail,
    /// Continue at the log start
    Earliest,
    /// Continue at the end
    Latest,
}

fn from(text: &str) -> Result<From, String> {
    From::parse(text, units::now_ms())
}

fn to(text: &str) -> Result<To, String> {
    To::parse(text, units::now_ms())
}

impl ConsumeArgs {
    /// The distinct topics.
    fn topics(&self) -> anyhow::Result<Vec<&str>> {
        let topics = Vec::from_iter(BTreeSet::from_iter(self.topics.iter().map(TopicName::as_str)));
        match topics.len() {
            2.. if self.partition.is_some() => {
                Err(ExitError::usage("--partition needs a single topic"))
            }
            2.. if self.group.is_some() && !self.share => {
                Err(ExitError::usage("several topics in a group need --share"))
            }
            _ => Ok(topics),
        }
    }

    fn options(&self) -> ConsumerOptions {
        ConsumerOptions {
            partitions: self.partition.into_iter().collect(),
            from: self.from.start(),
            to: self.to.map(To::end),
            follow: self.follow,
            node: self.node.clone(),
            prefer_rack: self.prefer_rack.clone(),
            read: match self.read {
                Read::Committed => ReadLevel::Committed,
                Read::Linearizable => ReadLevel::Linearizable,
            },
            on_gap: match self.on_gap {
                Gap::Fail => OnGap::Fail,
                Gap::Earliest => OnGap::Earliest,
                Gap::Latest => OnGap::Latest,
            },
            timeout: self.client.timeout(),
            ..ConsumerOptions::new(self.topics[0].as_str())
        }
    }

    /// What the nodes are asked for, how it is opened, and the filter of a reader that decodes. One
    /// that decrypts needs all records to notice a gap, and its conditions would tell the nodes of
    /// the values.
    fn reading(&self) -> anyhow::Result<(Selection, Option<Decryption>, Option<Filter>)> {
        let filter = Filter::parse(&self.conditions)
            .map_err(|error| ExitError::usage(format!("--where: {error}")))?;
        for doubt in filter.conditions().iter().filter_map(doubts::of_spelling) {
            out::note(format!("warning: {doubt}"));
        }
        Ok(match self.decrypt.read()? {
            decryption if !self.decode.parts().is_empty() || self.schema.is_some() => {
                (Selection::default(), decryption, Some(filter))
            }
            Some(decryption) => (Selection::default(), Some(decryption.filter(filter)), None),
            None if self.no_values => (Selection::new(filter).without_values(), None, None),
            None => (Selection::new(filter), None, None),
        })
    }

    fn format(&self) -> anyhow::Result<Format> {
        match (&self.format, self.output.is_json()) {
            (Format::Raw | Format::Json, true) => Ok(Format::Json),
            (Format::Text(_), true) => {
                Err(ExitError::usage("-o json and --format can't be used together"))
            }
            (format, false) => Ok(format.clone()),
        }
    }
}

/// Prints records until the end, the count, an error or Ctrl-C. Records that were read before an
/// error are printed.
pub fn run(args: ConsumeArgs) -> anyhow::Result<Exit> {
    let format = args.format()?;
    let (selection, decryption, filter) = args.reading()?;
    let registry =
        filter.as_ref().map(|_| args.decode.registry.read(args.client.timeout())).transpose()?;
    let registry = registry.map(Registry::new);
    let file = args.schema.as_deref().zip(registry.as_deref());
    let file = file
        .map(|(path, registry)| FileSchema::read(path, args.message.clone(), registry))
        .transpose()?;
    runtime::run(async move {
        let stop = CancellationToken::new();
        let interrupted = stop.clone();
        tokio::spawn(async move {
            runtime::interrupted().await;
            interrupted.cancel();
            // The output may be blocked because nobody reads it. A second Ctrl-C doesn't wait for
            // it.
            runtime::interrupted().await;
            std::process::exit(Exit::Interrupted as i32);
        });
        let topics = args.topics()?;
        let topic = &topics.join(", ");
        let opening = async {
            let client = args.client.connect().await?.with_isolation(match args.isolation {
                Transactions::Committed => Isolation::Committed,
                Transactions::Uncommitted => Isolation::Uncommitted,
            });
            let doubt = doubts::of_values(&client, &selection.filter, args.options()).await;
            doubt.iter().for_each(|doubt| out::note(format!("warning: {doubt}")));
            let client = client.with_selection(selection.clone());
            let consumer =
                Source::open(&client, args.group.as_deref(), args.share, &topics, args.options())
                    .await;
            let consumer = consumer.and_then(|consumer| consumer.decrypting(decryption));
            let consumer = similar::explain(&client.admin(), topic, consumer).await;
            anyhow::Ok((
                consumer.with_context(|| format!("can't consume topic {topic}"))?,
                client,
                doubt.is_some(),
            ))
        };
        let (mut consumer, client, has_doubted) = tokio::select! {
            consumer = opening => consumer.inspect_err(|error| tell_gap(&args, error))?,
            () = stop.cancelled() => return Ok(Exit::Interrupted),
        };
        consumer.warn();
        let patience = (!args.follow).then(|| args.client.timeout());
        let schemas = registry.map(|registry| schema::open(&registry, &client, patience));
        let mut decoder = schemas
            .zip(filter)
            .map(|(schemas, filter)| Decoder::new(&args.decode, schemas, file, &filter));
        let outlet = Outlet::stdout().context("can't write to standard output")?;
        let mut printer = Printer::new(format, selection, outlet, args.count.unwrap_or(u64::MAX));
        printer.hints_at_decoding = !args.decode.decode && !args.no_values && !has_doubted;
        let result = printer.print_all(&mut consumer, decoder.as_mut(), &stop).await;
        // Records are printed before any message.
        let finished = printer.finish(&mut consumer, &stop).await;
        consumer.warn();
        decoder.iter().for_each(Decoder::print_summary);
        consumer.close().await.context(
            "the printed records may not have been committed, and may be delivered again",
        )?;
        finished?;
        result
            .map(|exit| if stop.is_cancelled() { Exit::Interrupted } else { exit })
            .with_context(|| format!("can't continue reading topic {topic}"))
            .inspect_err(|error| tell_gap(&args, error))
    })
}

/// Every member that takes the partition over would end in the same way.
fn tell_gap(args: &ConsumeArgs, error: &anyhow::Error) {
    let code = error
        .chain()
        .find_map(|cause| cause.downcast_ref::<dlog_client::Error>())
        .map(dlog_client::Error::code);
    if let (Some(group), Some(dlog_client::ErrorCode::OffsetOutOfRange)) = (&args.group, code) {
        let seek = dlog_core::text::command(
            "dlog group seek",
            &[group],
            "--topic TOPIC:PARTITION --to earliest",
        );
        out::note(format!(
            "the group's offset is outside the log: go on with --on-gap earliest, or move it with \
             `{seek}`"
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use dlog_client::{End, Offset, Start};

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: ConsumeArgs,
    }

    fn args(line: &[&str]) -> ConsumeArgs {
        Line::try_parse_from([&["consume", "t"], line].concat())
            .map(|line| line.args)
            .expect("a good line")
    }

    #[test]
    fn flags_become_options() {
        let options = args(&[
            "--from",
            "-3",
            "-p",
            "2",
            "--to",
            "9",
            "-F",
            "--node",
            "n2",
            "--timeout",
            "3s",
        ])
        .options();
        assert_eq!((options.from, options.to), (Start::Last(3), Some(End::Offset(Offset(9)))));
        assert_eq!((options.partitions.as_slice(), options.follow), (&[2][..], true));
        assert_eq!((options.node.as_deref(), options.timeout.as_secs()), (Some("n2"), 3));
        let options =
            args(&["--prefer-rack", "r1", "--read", "linearizable", "--on-gap", "latest"])
                .options();
        assert_eq!(
            (options.prefer_rack.as_deref(), options.read),
            (Some("r1"), ReadLevel::Linearizable)
        );
        assert_eq!(options.on_gap, OnGap::Latest);
        let options = args(&[]).options();
        assert!(options.partitions.is_empty() && options.prefer_rack.is_none());
        assert_eq!((options.read, options.on_gap), (ReadLevel::Committed, OnGap::Fail));
    }

    #[test]
    fn contradictions_and_nonsense_are_refused() {
        for bad in [
            &["--node", "n1", "--prefer-rack", "r"][..],
            &["--read", "dirty"],
            &["--on-gap", "skip"],
        ] {
            assert!(Line::try_parse_from([&["consume", "t"], bad].concat()).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn a_member_needs_a_group_and_chooses_no_partition_end_or_node() {
        assert!(args(&["--share", "-g", "g"]).share);
        for bad in ["-F", "-g g -p 0", "-g g --to 5", "-g g --node n1"] {
            assert!(
                Line::try_parse_from(format!("consume t --share {bad}").split(' ')).is_err(),
                "{bad}"
            );
        }
    }

    #[test]
    fn the_nodes_get_no_condition_of_a_reader_that_decrypts() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("key").display().to_string();
        dlog_client::encryption::PrivateKey::generate()
            .and_then(|key| key.write_new(&file))
            .expect("a key");
        let selection = |line: &[&str]| args(line).reading().expect("good").0;
        assert!(!selection(&["--where", "key=a"]).is_everything());
        assert!(
            selection(&["--where", "key=a", "--any-producer", "--decrypt-with", &file])
                .is_everything()
        );
    }

    #[test]
    fn one_format_only() {
        assert_eq!(args(&["-o", "json"]).format().expect("good"), Format::Json);
        assert_eq!(args(&[]).format().expect("good"), Format::Raw);
        let error = args(&["-o", "json", "-f", "%k"]).format().expect_err("two formats");
        assert_eq!(Exit::of_error(&error), Exit::Usage);
    }
}
