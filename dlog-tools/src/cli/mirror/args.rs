//! The flags of `dlog mirror`.

use crate::cli::args::{ClientArgs, Output, server};
use crate::cli::topic;
use crate::format::exit::ExitError;
use crate::format::units;
use crate::kafka::Settings;
use dlog_core::TopicName;
use std::path::PathBuf;

#[derive(clap::Subcommand, Debug)]
pub enum MirrorCommand {
    /// Create the source's topics, and copy their records and committed offsets until stopped
    Run(RunArgs),
    /// Show the state and the lag of each topic and group
    Status(SourceArgs),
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
    /// Only this topic, or those with a prefix, like 'orders*'; can be repeated [default: all that don't
    /// begin with __]
    #[arg(long, value_name = "PATTERN", value_parser = topic_pattern)]
    topic: Vec<Pattern>,
    /// Leave these topics out; can be repeated
    #[arg(long, value_name = "PATTERN", value_parser = topic_pattern)]
    exclude: Vec<Pattern>,
    /// Only the committed offsets of these groups; can be repeated [default: all]
    #[arg(long, value_name = "PATTERN", value_parser = pattern)]
    group: Vec<Pattern>,
    /// Copy no committed offsets
    #[arg(long, conflicts_with = "group")]
    pub(super) no_groups: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
    #[command(flatten)]
    pub(super) output: Output,
}

#[derive(clap::Args, Debug)]
pub struct RunArgs {
    #[command(flatten)]
    pub(super) source: SourceArgs,
    /// Replicas of the topics that it creates [default: as for `dlog topic create`]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) replicas: Option<u32>,
    /// A setting for all topics, in place of the source's; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = topic::setting)]
    pub(super) config: Vec<(String, String)>,
    /// The most bytes a second to read from the source, like 100MiB
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    pub(super) rate: Option<u64>,
    /// Stop when all is copied that the source has now
    #[arg(long)]
    pub(super) once: bool,
    /// Show what would be copied, without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,
}

#[derive(clap::Args, Debug)]
pub struct PromoteArgs {
    #[command(flatten)]
    pub(super) source: SourceArgs,
    /// Check whether it is safe, without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Promote the topics as they are, without asking the source; for a source that is lost
    #[arg(long)]
    pub(super) force: bool,
    /// Don't ask for confirmation of --force
    #[arg(short, long)]
    pub(super) yes: bool,
}

/// A name, or a prefix and `*`.
#[derive(Clone, Debug)]
struct Pattern(String);

impl Pattern {
    fn matches(&self, name: &str) -> bool {
        self.0.strip_suffix('*').map_or(self.0 == name, |prefix| name.starts_with(prefix))
    }
}

fn pattern(text: &str) -> Result<Pattern, String> {
    match text.is_empty() || text == ".*" || text.strip_suffix('*').unwrap_or(text).contains('*') {
        true => Err("write a name, or a prefix and one * at the end; it is no regular expression".into()),
        false => Ok(Pattern(text.to_owned())),
    }
}

fn topic_pattern(text: &str) -> Result<Pattern, String> {
    let pattern = pattern(text)?;
    TopicName::new(text.strip_suffix('*').unwrap_or(text))
        .err()
        .filter(|_| text != "*")
        .map_or(Ok(pattern), |why| Err(why.to_string()))
}

fn rate(text: &str) -> Result<u64, String> {
    Some(units::size(text)?).filter(|bytes| *bytes > 0).ok_or_else(|| "the rate must be above 0".into())
}

impl SourceArgs {
    pub(super) fn settings(&self) -> anyhow::Result<Settings> {
        let read = |path: &PathBuf| {
            Settings::read(path).map_err(|why| ExitError::usage(format!("can't use {}: {why:#}", path.display())))
        };
        let mut settings = self.source_config.as_ref().map(read).transpose()?.unwrap_or_default();
        if !self.source.is_empty() {
            settings.servers.clone_from(&self.source);
        }
        if settings.servers.is_empty() || settings.servers.iter().any(|address| server(address).is_err()) {
            return Err(ExitError::usage(
                "name the source as HOST:PORT, with --source or with bootstrap.servers in --source-config",
            ));
        }
        Ok(settings)
    }

    pub(super) fn has_topic(&self, name: &str) -> bool {
        // An internal topic must be asked for as such.
        let is_internal = name.starts_with("__");
        let names = |pattern: &Pattern| pattern.matches(name) && (!is_internal || pattern.0.starts_with("__"));
        let is_named = if self.topic.is_empty() { !is_internal } else { self.topic.iter().any(names) };
        is_named && !self.exclude.iter().any(|pattern| pattern.matches(name))
    }

    pub(super) fn has_group(&self, name: &str) -> bool {
        self.group.is_empty() || self.group.iter().any(|pattern| pattern.matches(name))
    }

    /// Fails if a `--topic` matches none of these names.
    pub(super) fn check_topics<'a>(
        &self,
        names: impl Iterator<Item = &'a str> + Clone,
        what: &str,
    ) -> anyhow::Result<()> {
        match self.topic.iter().find(|pattern| !names.clone().any(|name| pattern.matches(name))) {
            Some(Pattern(pattern)) => anyhow::bail!("--topic {pattern} matches no {what}"),
            None => Ok(()),
        }
    }
}
