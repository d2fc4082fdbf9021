//! `dlog inspect`: prints and checks single files of a data directory, of a stopped or a running
//! node. Never writes.

mod place;

use anyhow::{Context, bail};
use dlog_core::Offset;
use dlog_core::frame::FrameHeader;
use dlog_core::write::{ReplicaWrite, WriteOp};
use dlog_format::cli::{Output, runtime};
use dlog_format::exit::Exit;
use dlog_format::{out, units};
use dlog_node::api::ids::{CEILING_FILE, ceiling_time};
use dlog_storage::directory::identity;
use dlog_storage::inspect::{self, Damage, FrameAt, LogPlace, LogReport};
use dlog_tools::consume::sink::Sink;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

#[derive(clap::Subcommand, Debug)]
pub enum InspectCommand {
    /// Print and check a segment file. Bytes after the last frame are reported as damage, even if a
    /// crash left them there
    Segment(InspectArgs),
    /// Print and check a journal file
    Journal(InspectArgs),
    /// Print and check the log of one replica, with a digest for comparing it to other replicas
    Log {
        #[command(flatten)]
        args: InspectArgs,
        /// Directory of the node's journals, if that is no longer where the node had it
        #[arg(long, value_name = "DIR")]
        journal_dir: Option<PathBuf>,
    },
    /// Print the time that all unique ids of a node are below
    Ids {
        /// Path of the file (DATA/id-ceiling)
        path: PathBuf,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(clap::Args, Debug)]
pub struct InspectArgs {
    /// Path of a log (DATA/shard-N/logs/LOG/REPLICA), a segment
    /// (DATA/shard-N/logs/LOG/REPLICA/X.segment) or a journal file (DATA/shard-N/journal/X.journal)
    path: PathBuf,
    #[command(flatten)]
    output: Output,
}

/// Prints the contents, and exits with code 1 if something is damaged.
///
/// # Errors
/// If a file can't be read.
pub fn run(command: InspectCommand) -> anyhow::Result<Exit> {
    runtime::run_local(false, move |_| print_and_check(&command))
}

fn print_and_check(command: &InspectCommand) -> anyhow::Result<Exit> {
    let (result, path) = match command {
        InspectCommand::Segment(args) => (segment(args), &args.path),
        InspectCommand::Journal(args) => (journal(args), &args.path),
        InspectCommand::Log { args, journal_dir } => {
            (log(args, journal_dir.as_slice()), &args.path)
        }
        InspectCommand::Ids { path, output } => (ids(path, *output), path),
    };
    result.with_context(|| format!("can't inspect {}", path.display()))
}

/// Prints to standard output while files are read, and keeps the first write error.
struct Printer {
    sink: Sink<io::StdoutLock<'static>>,
    silent: bool,
    result: io::Result<()>,
}

impl Printer {
    fn new(silent: bool) -> Printer {
        Printer { sink: Sink::new(io::stdout().lock()), silent, result: Ok(()) }
    }

    fn line(&mut self, text: std::fmt::Arguments<'_>) {
        if !self.silent && self.result.is_ok() {
            let buffer = self.sink.buffer();
            self.result = buffer.write_fmt(text).and_then(|()| buffer.write_all(b"\n"));
            self.result =
                std::mem::replace(&mut self.result, Ok(())).and_then(|()| self.sink.settle());
        }
    }

    fn frame(&mut self, at: &FrameAt<'_>) {
        let frame = at.frame;
        let index = frame.index;
        let term = frame.term;
        let offset = frame.base_offset;
        let count = frame.record_count;
        let place = if at.position > 0 {
            format!("{}:{}", at.path, at.position)
        } else {
            at.path.to_string()
        };
        self.line(format_args!(
            "index {index}  term {term}  {:?}  offset {offset}  records {count}  bytes {}  {place}",
            frame.kind,
            frame.payload.len(),
        ));
    }

    /// Prints `summary`, even in silent mode, and flushes.
    fn finish(mut self, summary: &str) -> anyhow::Result<()> {
        self.silent = false;
        self.line(format_args!("{summary}"));
        out::check(self.result.and_then(|()| self.sink.flush()))
    }
}

/// Prints the damage on standard error, and returns the exit code.
pub fn report_damage(damage: &[Damage]) -> Exit {
    for place in damage {
        out::note(format!("damaged: {}", place_text(place)));
    }
    if damage.is_empty() { Exit::Done } else { Exit::Failed }
}

/// Formats a damaged range as one line.
pub fn place_text(damage: &Damage) -> String {
    let mut text = format!("{} at byte {}", damage.path, damage.position);
    if damage.bytes > 0 {
        text.push_str(&format!(" ({} bytes)", damage.bytes));
    }
    if let Some(index) = damage.index {
        text.push_str(&format!(", index {index}"));
    }
    if let Some(offset) = damage.offset {
        text.push_str(&format!(", offset {offset}"));
    }
    format!("{text}: {}", damage.detail)
}

fn segment(args: &InspectArgs) -> anyhow::Result<Exit> {
    let (disk, name) = place::file(&args.path)?;
    let json = args.output.is_json();
    let mut printer = Printer::new(json);
    let report =
        inspect::segment(&disk, &name, &mut |at| printer.frame(&at)).map_err(place::plain)?;
    let first = report.header.map(|header| header.start.index.next().0);
    let summary = if json {
        json!({
            "first_index": first,
            "last_index": report.last_index.0,
            "log_end": report.next_offset.0,
            "frames": report.frames,
            "bytes": report.bytes,
            "damaged": report.damage.len(),
            "log": report.header.map(|header| header.identity.log.0),
            "replica": report.header.map(|header| header.identity.replica.0),
            "generation": report.header.map(|header| header.generation),
        })
        .to_string()
    } else {
        format!(
            "{} frames up to index {}, next offset {}, {} bytes, {} damaged",
            report.frames,
            report.last_index,
            report.next_offset,
            report.bytes,
            report.damage.len()
        )
    };
    printer.finish(&summary)?;
    Ok(report_damage(&report.damage))
}

fn journal(args: &InspectArgs) -> anyhow::Result<Exit> {
    let (disk, name) = place::file(&args.path)?;
    let shard = place::journal_shard(&args.path)?;
    let json = args.output.is_json();
    let mut printer = Printer::new(json);
    let report = inspect::journal(&disk, &name, shard, None, &mut |group, writes| {
        let number = group.number;
        let position = group.position;
        let bytes = group.bytes;
        printer.line(format_args!(
            "group {number}  at {position}  bytes {bytes}  writes {}",
            writes.len()
        ));
        for write in writes {
            print_write(&mut printer, write);
        }
    });
    let report = report.map_err(place::plain)?;
    let summary = if json {
        json!({
            "generation": report.generation,
            "groups": report.groups,
            "first_group": report.numbers.map(|(first, _)| first),
            "last_group": report.numbers.map(|(_, last)| last),
            "frames": report.frames,
            "end": report.end,
            "sealed": report.sealed,
            "damaged": report.damage.len(),
        })
        .to_string()
    } else {
        format!(
            "{} groups with {} frames, used up to byte {}{}, {} damaged",
            report.groups,
            report.frames,
            report.end,
            if report.sealed { ", sealed" } else { "" },
            report.damage.len()
        )
    };
    printer.finish(&summary)?;
    Ok(report_damage(&report.damage))
}

fn ids(path: &Path, output: Output) -> anyhow::Result<Exit> {
    // Any file has a length, so only the name tells that this is a ceiling.
    if place::file(path)?.1 != CEILING_FILE {
        bail!("it is not a node's ceiling of ids; expected DATA/{CEILING_FILE}");
    }
    let seconds = std::fs::metadata(path)?.len();
    let time = ceiling_time(seconds).0;
    if output.is_json() {
        out::json(&json!({"seconds": seconds, "time": time}))?;
    } else {
        out::line(&format!("all ids are before {} (second {seconds})", units::show_time(time)))?;
    }
    Ok(Exit::Done)
}

fn print_frame(printer: &mut Printer, frame: &FrameHeader, place: &str) {
    let index = frame.index;
    let term = frame.term;
    let offset = frame.base_offset;
    printer.line(format_args!(
        "    append index {index}  term {term}  {:?}  offset {offset}  records {}  bytes {}{place}",
        frame.kind, frame.record_count, frame.payload_bytes
    ));
}

fn print_write(printer: &mut Printer, write: &ReplicaWrite) {
    let log = write.log;
    let replica = write.replica;
    let commit = write.commit;
    printer.line(format_args!("  log {log}  replica {replica}  commit {commit}"));
    for op in &write.ops {
        match op {
            WriteOp::Append(frames) => {
                frames.iter().for_each(|frame| print_frame(printer, &frame.header(), ""))
            }
            WriteOp::Direct { frames, .. } => {
                frames
                    .iter()
                    .for_each(|frame| print_frame(printer, &frame.header, "  in its segment"));
            }
            WriteOp::Create(create) => {
                printer.line(format_args!("    create, intent {}", create.intent))
            }
            WriteOp::HardState { term, vote: Some(vote) } => {
                printer.line(format_args!("    term {term}, vote for replica {vote}"));
            }
            WriteOp::HardState { term, vote: None } => {
                printer.line(format_args!("    term {term}, no vote"))
            }
            WriteOp::Configuration { index, .. } => {
                printer.line(format_args!("    configuration of index {index}"))
            }
            WriteOp::Truncate { from } => {
                printer.line(format_args!("    truncate from index {from}"))
            }
            WriteOp::LogStart(offset) => printer.line(format_args!("    log start {offset}")),
            WriteOp::Reset(point) => {
                printer.line(format_args!("    reset to after index {}", point.index))
            }
            WriteOp::Producers { index, .. } => {
                printer.line(format_args!("    producers as of index {index}"))
            }
            WriteOp::Delete { ended } => {
                printer.line(format_args!("    delete, unused since metadata index {ended}"))
            }
        }
    }
}

fn log(args: &InspectArgs, journal_dirs: &[PathBuf]) -> anyhow::Result<Exit> {
    let (root, log_place) = place::replica(&args.path)?;
    let (disk, wrong_journal) = super::stopped_node::open_disk(&root, journal_dirs)
        .context("can't open the data directory")?;
    if let Some(error) = wrong_journal {
        out::note(format!("warning: {error}"));
    }
    let Some(identity) = identity::load(&disk, "").map_err(place::plain)? else {
        bail!("{} is not a data directory: it has no `identity` file", root.display());
    };
    let json = args.output.is_json();
    let mut printer = Printer::new(json);
    let place = LogPlace { root: String::new(), ..log_place };
    let report = inspect::log(&disk, &place, identity.cluster, &mut |at| printer.frame(&at))
        .map_err(place::plain)?;
    let tier = tiered(&report)
        .map(|(end, floor)| format!("tiered end at offset {end}, floor at offset {floor}\n"));
    let summary = if json {
        log_json(&report).to_string()
    } else {
        format!(
            "indexes {} to {}, offsets {} to {} (exclusive), high watermark at index {}, {} \
             frames, {} damaged\n{}digest {}",
            report.first_index,
            report.last_index,
            report.log_start,
            report.log_end,
            report.high_watermark,
            report.frames,
            report.damage.len(),
            tier.unwrap_or_default(),
            report.digest_hex()
        )
    };
    printer.finish(&summary)?;
    Ok(report_damage(&report.damage))
}

/// The tiered end and the floor, if the store has records of this log.
fn tiered(report: &LogReport) -> Option<(Offset, Offset)> {
    let end = report.tier.end.next_offset;
    let floor = report.tier.floor.next_offset;
    (end > report.log_start).then(|| (end, floor.max(report.log_start)))
}

fn log_json(report: &LogReport) -> Value {
    let mut json = json!({
        "first_index": report.first_index.0,
        "last_index": report.last_index.0,
        "log_start": report.log_start.0,
        "log_end": report.log_end.0,
        "frames": report.frames,
        "damaged": report.damage.len(),
        "digest": report.digest_hex(),
    });
    if let Some((end, floor)) = tiered(report) {
        (json["tiered_end"], json["floor"]) = (end.0.into(), floor.0.into());
    }
    json
}

/// Checks that a path is a readable directory. Never creates one.
pub fn require_folder(path: &Path) -> anyhow::Result<()> {
    if let Err(error) = path.metadata()
        && error.kind() == std::io::ErrorKind::PermissionDenied
    {
        bail!("can't open {}: {error}", path.display());
    }
    if !path.is_dir() {
        bail!("{} is not a directory", path.display());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::LogIndex;
    use dlog_core::tier::TierState;

    #[test]
    fn the_keys_of_a_log_are_the_contract() {
        let mut report = LogReport {
            first_index: LogIndex(1),
            last_index: LogIndex(9),
            log_start: Offset(0),
            log_end: Offset(70),
            high_watermark: LogIndex(8),
            tier: TierState::default(),
            frames: 9,
            damage: Vec::new(),
            digest: [0xab; 32],
        };
        assert_eq!(
            log_json(&report).to_string(),
            format!(
                "{{\"first_index\":1,\"last_index\":9,\"log_start\":0,\"log_end\":70,\"frames\":9,\"damaged\":0,\"digest\":\"{}\"}}",
                "ab".repeat(32)
            )
        );
        (report.log_start, report.tier.end.next_offset) = (Offset(10), Offset(50));
        let json = log_json(&report);
        assert_eq!((&json["tiered_end"], &json["floor"]), (&json!(50), &json!(10)));
    }

    #[test]
    fn damage_names_file_position_and_offset() {
        let damage = Damage {
            path: "x.segment".into(),
            position: 128,
            bytes: 7,
            index: Some(LogIndex(3)),
            offset: Some(Offset(5)),
            detail: "bad checksum".into(),
        };
        assert_eq!(
            place_text(&damage),
            "x.segment at byte 128 (7 bytes), index 3, offset 5: bad checksum"
        );
        assert_eq!((report_damage(&[damage]), report_damage(&[])), (Exit::Failed, Exit::Done));
    }
}
