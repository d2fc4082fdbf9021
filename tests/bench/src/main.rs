//! The benchmark harness. Each *part* adds samples for some rounds, and rows
//! turn the samples into the tables of a page. Loads on a cluster come from `dlog bench`.

mod chart;
mod cluster;
mod disk;
mod machine;
mod report;
mod samples;
mod scale;
mod scratch;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use samples::Samples;
use scale::Scale;
use scratch::Scratch;
use std::path::PathBuf;
use std::process::ExitCode;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Benchmarks dlog and prints the results as Markdown. The nodes run the `dlog` next to this
/// program, or the one that DLOG_BIN names. A missed target doesn't change the exit code.
#[derive(Parser)]
#[command(name = "dlog-bench", after_help = list_parts())]
struct Options {
    /// Run only these parts, separated by commas
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    only: Vec<String>,
    /// Only compare the cluster's speed and CPU time with those of another dlog binary
    #[arg(long, value_name = "DLOG")]
    against: Option<PathBuf>,
    /// Repeat each part this often [default: as listed below]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    rounds: Option<u16>,
    /// Run one short round to check the harness itself; the figures are meaningless
    #[arg(long)]
    tiny: bool,
    /// A folder on the disk to measure [default: next to this program]
    #[arg(long, value_name = "FOLDER", env = "DLOG_BENCH_DIR")]
    dir: Option<PathBuf>,
    /// Also replace the section "Results" of this page, and draw the chart beside it
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Measurements that share their setup, and can be selected with `--only`.
struct Part {
    name: &'static str,
    about: &'static str,
    rounds: usize,
    run: fn(&Bench, &mut Samples) -> Result<()>,
}

/// The settings with which one part runs.
struct Bench<'a> {
    options: &'a Options,
    scale: Scale,
    rounds: usize,
}

impl Bench<'_> {
    fn scratch(&self) -> Result<Scratch> {
        match &self.options.dir {
            Some(dir) => Scratch::new(dir),
            None => Scratch::new(&std::env::current_exe()?.with_file_name("bench-data")),
        }
    }
}

impl Options {
    fn parts(&self) -> Result<Vec<&'static Part>> {
        let all = if self.against.is_some() { cluster::AGAINST } else { cluster::PARTS };
        if let Some(unknown) =
            self.only.iter().find(|name| all.iter().all(|part| part.name != **name))
        {
            return Err(format!("there is no part `{unknown}`; --help lists the parts").into());
        }
        let is_selected =
            |part: &&Part| self.only.is_empty() || self.only.iter().any(|name| name == part.name);
        Ok(all.iter().filter(is_selected).collect())
    }
}

fn list_parts() -> String {
    let line =
        |part: &Part| format!("  {:<12}{} ({} rounds)\n", part.name, part.about, part.rounds);
    let [cluster, against] =
        [cluster::PARTS, cluster::AGAINST].map(|parts| String::from_iter(parts.iter().map(line)));
    format!("Parts:\n{cluster}\nWith --against:\n{against}")
}

fn main() -> ExitCode {
    let options = Options::parse();
    let parts = options
        .parts()
        .unwrap_or_else(|error| Options::command().error(ErrorKind::InvalidValue, error).exit());
    match run(&options, &parts) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: &Options, parts: &[&Part]) -> Result<()> {
    let mut bench =
        Bench { options, scale: if options.tiny { Scale::Tiny } else { Scale::Usual }, rounds: 0 };
    let machine = machine::describe(bench.scratch()?.path(""), bench.scale)?;
    let (mut samples, mut rounds, mut results) = (Samples::default(), Vec::new(), String::new());
    for part in parts {
        bench.rounds = options.rounds.map_or(bench.scale.pick(part.rounds, 1), usize::from);
        eprintln!("{}: {}", part.name, part.about);
        (part.run)(&bench, &mut samples)?;
        rounds.push(format!("{} {}", part.name, bench.rounds));
        let conditions = format!("{machine}- Rounds: {}\n", rounds.join(", "));
        results = report::results(&conditions, &cluster::tables(), &samples);
        // Written after each part, so that a later failure doesn't lose the earlier results.
        if let Some(page) = &options.out {
            let published = report::without_targets(&report::results(
                &conditions,
                &cluster::published(),
                &samples,
            ));
            report::update_page(page, &published)?;
            if let Some(chart) = chart::draw(&cluster::chart(), &samples) {
                std::fs::write(page.with_extension("svg"), chart)?;
            }
        }
    }
    print!("{results}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(line: &str) -> Result<Vec<&'static str>> {
        let options = Options::try_parse_from(["dlog-bench"].into_iter().chain(line.split(' ')))?;
        Ok(options.parts()?.iter().map(|part| part.name).collect())
    }

    #[test]
    fn options_select_parts() {
        assert_eq!(parts("--tiny").expect("valid").len(), cluster::PARTS.len());
        assert_eq!(parts("--only tls,events").expect("valid"), ["events", "tls"]);
        assert_eq!(
            parts("--against old").expect("valid"),
            ["versus", "pipeline", "production", "volumes", "against"]
        );
    }

    #[test]
    fn options_that_would_be_ignored_are_refused() {
        for line in ["--only nothing", "--against old --only tls", "--rounds 0"] {
            assert!(parts(line).is_err(), "{line}");
        }
    }
}
