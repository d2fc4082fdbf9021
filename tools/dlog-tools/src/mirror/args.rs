//! The flags of `dlog mirror`.

use crate::topic;
use dlog_core::copy;
use dlog_format::cli::args::{ClientArgs, Output, server};
use dlog_format::exit::ExitError;
use dlog_format::units;
use dlog_mirror::facts::Config;
use dlog_mirror::kafka::Settings;
use dlog_mirror::plan::{Options, Purpose};
use dlog_mirror::selection::{Pattern, Selection};
use dlog_mirror::settings;
use std::path::PathBuf;

#[derive(clap::Subcommand, Debug)]
pub enum MirrorCommand {
    /// Read the source, and list what a move needs; the exit code is 10 if there is an obstacle
    Check(CheckArgs),
    /// Create the source's topics, and copy their records and committed offsets until stopped
    Run(RunArgs),
    /// Show the state and the lag of each topic and group
    Status(StatusArgs),
    /// Copy the rest, and let producers write to the topics
    Promote(PromoteArgs),
    /// Compare all records with the source's; the exit code is 5 if they differ
    Verify(SourceArgs),
}

#[derive(clap::Args, Clone, Debug)]
pub struct SourceArgs {
    /// Addresses of the source's brokers, separated by commas [default: those in --source-config]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = server)]
    source: Vec<String>,
    /// Properties file of a Java or librdkafka client, with TLS and login for the source
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Login file for a source that is dlog, to copy the jobs of its queues [default: the CA and the
    /// token in --source-config]
    #[arg(long, value_name = "FILE")]
    source_login: Option<PathBuf>,
    /// Only this topic, or those with a prefix, like 'orders*'; can be repeated
    /// [default: all that don't begin with __]
    #[arg(long, value_name = "PATTERN", value_parser = Pattern::parse_topic)]
    topic: Vec<Pattern>,
    /// Leave these topics out; can be repeated
    #[arg(long, value_name = "PATTERN", value_parser = Pattern::parse_topic)]
    exclude: Vec<Pattern>,
    /// Only the committed offsets of these groups; can be repeated [default: all]
    #[arg(long, value_name = "PATTERN", value_parser = group_pattern)]
    group: Vec<Pattern>,
    /// Leave these groups out; can be repeated
    #[arg(long, value_name = "PATTERN", value_parser = Pattern::parse)]
    exclude_group: Vec<Pattern>,
    /// Copy no committed offsets
    #[arg(long, conflicts_with = "group")]
    no_groups: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
    #[command(flatten)]
    pub(super) output: Output,
}

#[derive(clap::Args, Debug)]
pub struct ConfigArgs {
    /// A setting for all topics, in place of the source's; the topics keep it. Can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = topic::setting)]
    config: Vec<(String, String)>,
}

#[derive(clap::Args, Debug)]
pub struct CheckArgs {
    #[command(flatten)]
    pub(super) source: SourceArgs,
    #[command(flatten)]
    pub(super) config: ConfigArgs,
}

#[derive(clap::Args, Debug)]
pub struct RunArgs {
    #[command(flatten)]
    pub(super) source: SourceArgs,
    /// Replicas of the topics that it creates [default: as for `dlog topic create`]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    replicas: Option<u32>,
    #[command(flatten)]
    config: ConfigArgs,
    /// The most bytes a second to read from the source, like 100MiB
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    pub(super) rate: Option<u64>,
    /// Stop when all is copied that the source has now
    #[arg(long)]
    pub(super) once: bool,
    /// Skip records that dlog can't take, and list them. With --once, also stop reporting those
    /// that the source has deleted before they were copied
    #[arg(long)]
    pub(super) accept_loss: bool,
    /// Also copy the topics that were promoted and then deleted in dlog
    #[arg(long)]
    recopy: bool,
    /// Show what would be copied, without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,
}

#[derive(clap::Args, Debug)]
pub struct StatusArgs {
    #[command(flatten)]
    pub(super) source: SourceArgs,
    /// Exit with 10 unless all topics are promoted and nothing depends on the source any more
    #[arg(long)]
    pub(super) promoted: bool,
}

#[derive(clap::Args, Debug)]
pub struct PromoteArgs {
    #[command(flatten)]
    pub(super) source: SourceArgs,
    #[command(flatten)]
    config: ConfigArgs,
    /// Promote also if something is lost or unknown: copy all that can be copied, and list the rest
    #[arg(long)]
    pub(super) accept_loss: bool,
    /// Check whether it is safe, without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Promote the topics as they are, without asking the source; for a source that is lost
    #[arg(long, conflicts_with = "config")]
    pub(super) force: bool,
    /// Don't ask for confirmation of --force
    #[arg(short, long)]
    pub(super) yes: bool,
}

fn group_pattern(text: &str) -> Result<Pattern, String> {
    if text.is_empty() {
        Err("write a name, or a prefix and *".into())
    } else {
        Pattern::parse(text)
    }
}

fn rate(text: &str) -> Result<u64, String> {
    Some(units::size(text)?)
        .filter(|bytes| *bytes > 0)
        .ok_or_else(|| "the rate must be above 0".into())
}

impl SourceArgs {
    pub(super) fn settings(&self) -> anyhow::Result<Settings> {
        let read = |path: &PathBuf| {
            Settings::read(path)
                .map_err(|why| ExitError::usage(format!("can't use {}: {why:#}", path.display())))
        };
        let mut settings = self.source_config.as_ref().map(read).transpose()?.unwrap_or_default();
        if !self.source.is_empty() {
            settings.servers.clone_from(&self.source);
        }
        if settings.servers.is_empty()
            || settings.servers.iter().any(|address| server(address).is_err())
        {
            return Err(ExitError::usage(
                "name the source as HOST:PORT, with --source or with bootstrap.servers in \
                 --source-config",
            ));
        }
        Ok(settings)
    }

    pub(super) fn source_login(&self) -> Result<Option<dlog_client::Login>, dlog_client::Error> {
        self.source_login.as_ref().map(dlog_client::Login::read).transpose()
    }

    pub(super) fn names_source(&self) -> bool {
        !self.source.is_empty() || self.source_config.is_some()
    }

    pub(super) fn options(&self, purpose: Purpose) -> Options {
        let selection = Selection {
            topics: self.topic.clone(),
            excluded_topics: self.exclude.clone(),
            groups: self.group.clone(),
            excluded_groups: self.exclude_group.clone(),
            no_groups: self.no_groups,
        };
        Options { purpose, selection, ..Options::default() }
    }
}

impl ConfigArgs {
    /// The settings by dlog's names.
    pub(super) fn parsed(&self) -> anyhow::Result<Config> {
        let mut pairs = Vec::new();
        for (key, value) in &self.config {
            let (name, _) = settings::normal(key, value).map_err(ExitError::usage)?;
            if copy::SETTINGS.contains(&name.as_str()) {
                return Err(ExitError::usage(format!(
                    "--config can't set {key}: the mirror does that"
                )));
            }
            pairs.push((name, value.clone()));
        }
        topic::settings(&pairs)
    }
}

impl RunArgs {
    pub(super) fn options(&self) -> anyhow::Result<Options> {
        Ok(Options {
            config: self.config.parsed()?,
            replicas: self.replicas.unwrap_or(0),
            dry_run: self.dry_run,
            accepts_loss: self.accept_loss,
            recopies: self.recopy,
            ..self.source.options(Purpose::Run)
        })
    }
}

impl PromoteArgs {
    pub(super) fn options(&self) -> anyhow::Result<Options> {
        let config = self.config.parsed()?;
        Ok(Options {
            config,
            dry_run: self.dry_run,
            accepts_loss: self.accept_loss,
            ..self.source.options(Purpose::Promote)
        })
    }
}
