//! `dlog-cluster-bench`: three nodes on this machine against its disk and against other logs, in
//! one run, a row for each bar.

mod disk;
mod events;
mod loads;
mod memory;
mod page;
mod pairs;
mod peers;
mod rows;

use dlog_storage_bench::figure::Figure;
use dlog_storage_bench::place::Place;
use dlog_storage_bench::{Result, program};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

const USAGE: &str = "\
usage: dlog-cluster-bench [--only PARTS | --against DLOG] [--rounds N] [--memory SECONDS] [--dir FOLDER] [--peers COMMAND] [--out FILE]

Starts three nodes of the dlog beside this program, measures them, and prints a page in Markdown.
  --only PARTS     some of these, with commas: kafka (librdkafka against dlog's own client), tls (against plain),
                   events (acks beside ordinary work), cluster (all other rows)
  --against DLOG   only compares speed and CPU with those of another binary
  --rounds N       default 5; without --only, every second round has the events alone
  --memory SECONDS for how long the nodes' memory is watched under full load, once (default 30; 0: not at all)
  --dir FOLDER     where the nodes keep their data, on the disk that is meant (default: beside this program)
  --peers COMMAND  measures other logs, once: a shell command that appends a line of JSON for each
                   measurement to the file that $OUT names (docs/developers/README.md has its fields)
  --out FILE       the page goes there instead of to standard output
exit codes: 0 measured (met or not), 1 could not measure, 2 wrong usage";

/// What one round found, by name.
type Measures = BTreeMap<String, f64>;

/// Rows that are measured together, on nodes of their own.
type Part = (&'static str, fn(&Place, &mut Measures) -> Result<()>);

/// The parts of a round, in their order.
const PARTS: [Part; 4] =
    [("events", events::measure), ("kafka", pairs::kafka), ("tls", pairs::tls), (CLUSTER, cluster)];
const CLUSTER: &str = "cluster";

fn part(name: &str) -> Result<Part> {
    Ok(PARTS.into_iter().find(|part| part.0 == name).ok_or(format!("{name} is no part"))?)
}

fn cluster(place: &Place, found: &mut Measures) -> Result<()> {
    disk::measure(place, found)?;
    loads::measure(place, found)
}

struct Arguments {
    parts: Vec<Part>,
    against: Option<PathBuf>,
    rounds: usize,
    memory: Duration,
    dir: PathBuf,
    peers: Option<String>,
    out: Option<PathBuf>,
}

/// Reads the command line; `None` if help was asked for.
fn parse(mut given: impl Iterator<Item = String>) -> Result<Option<Arguments>> {
    let dir = std::env::current_exe()?.with_file_name("cluster-bench-data");
    let mut arguments = Arguments {
        parts: PARTS.into(),
        rounds: 5,
        memory: Duration::from_secs(30),
        dir,
        against: None,
        peers: None,
        out: None,
    };
    while let Some(flag) = given.next() {
        let mut value = || given.next().ok_or(format!("{flag} needs a value"));
        match flag.as_str() {
            "--help" | "-h" => return Ok(None),
            "--only" => arguments.parts = value()?.split(',').map(part).collect::<Result<_>>()?,
            "--against" => (arguments.against, arguments.parts) = (Some(value()?.into()), Vec::new()),
            "--rounds" => arguments.rounds = value()?.parse::<usize>()?.max(1),
            "--memory" => arguments.memory = Duration::from_secs(value()?.parse()?),
            "--dir" => arguments.dir = value()?.into(),
            "--peers" => arguments.peers = Some(value()?),
            "--out" => arguments.out = Some(value()?.into()),
            other => return Err(format!("{other} is no flag").into()),
        }
    }
    Ok(Some(arguments))
}

fn main() -> ExitCode {
    program::run(parse(std::env::args().skip(1)), USAGE, run)
}

fn run(arguments: &Arguments) -> Result<()> {
    let file_system = Place::new(&arguments.dir)?.file_system.clone();
    let (mut rounds, mut others) = (Vec::new(), Measures::new());
    for number in 1..=arguments.rounds {
        eprintln!("round {number} of {}", arguments.rounds);
        rounds.push(round(arguments, number)?);
        if let Some(command) = arguments.peers.as_ref().filter(|_| number == arguments.rounds.div_ceil(2)) {
            // The rounds are worth more than the rows of a peer that fails.
            peers::measure(command, &mut others)
                .unwrap_or_else(|error| eprintln!("rows of other logs are missing: {error}"));
        }
    }
    rounds.iter_mut().for_each(|round| round.extend(others.clone()));
    let mut figures: Vec<Figure> = rows::ROWS.iter().filter_map(|row| row.figure(&rounds)).collect();
    figures.extend(rows::events(&rounds));
    figures.extend(rows::pairs(&rounds));
    let page = |figures: &[Figure]| page::page(figures, &rounds, arguments.peers.is_some(), &file_system);
    if let Some(path) = &arguments.out {
        // If the last row can't be measured, the rounds aren't lost.
        std::fs::write(path, page(&figures))?;
    }
    if !arguments.memory.is_zero() && arguments.parts.iter().any(|part| part.0 == CLUSTER) {
        eprintln!("memory under full load, {:?}", arguments.memory);
        figures.push(memory::measure(&Place::new(&arguments.dir)?, arguments.memory)?);
    }
    match &arguments.out {
        Some(path) => std::fs::write(path, page(&figures))?,
        None => print!("{}", page(&figures)),
    }
    Ok(())
}

fn round(arguments: &Arguments, number: usize) -> Result<Measures> {
    let mut found = Measures::new();
    // The events vary most. The other parts leave out every second round, to save time.
    let count = if number.is_multiple_of(2) && arguments.parts.len() == PARTS.len() { 1 } else { PARTS.len() };
    for (name, measure) in arguments.parts.iter().take(count) {
        eprintln!("{name}");
        // Its files go before others measure.
        let place = Place::new(&arguments.dir)?;
        settle(&place)?;
        measure(&place, &mut found)?;
    }
    if let Some(other) = &arguments.against {
        pairs::versions(&Place::new(&arguments.dir)?, other, &mut found)?;
    }
    for (name, value) in &found {
        eprintln!("  {name} {value:.4}");
    }
    Ok(found)
}

/// Waits until nothing is left to be written or removed, and a moment more, as the other logs'
/// measurements do.
///
/// # Errors
/// The system's.
fn settle(place: &Place) -> Result<()> {
    place.settle()?;
    std::thread::sleep(Duration::from_secs(1));
    Ok(())
}
