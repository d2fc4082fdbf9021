//! Environment variables: an empty one counts as unset, and an error about a variable's value names
//! the variable.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, Error};
use dlog_core::text::escape;
use dlog_format::spelling;
use dlog_replication::command::SetTopicDefaults;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};

/// The variables of Kafka's images that dlog has under another name, both without their prefixes.
const FOR_KAFKAS: &[(&str, &str)] = &[
    ("LISTENERS", "LISTEN"),
    ("ADVERTISED_LISTENERS", "ADVERTISE"),
    ("AUTO_CREATE_TOPICS_ENABLE", "AUTO_CREATE_TOPICS"),
    ("CREATE_TOPICS", "CREATE_TOPICS"),
    ("LOG_DIRS", "DATA_DIR"),
];

/// Parses the command line and the environment variables.
///
/// # Errors
/// A usage error, or the help or version text that was requested.
pub fn parse(tree: Command, args: &[OsString]) -> Result<ArgMatches, Error> {
    let is_empty = |name: &OsStr| std::env::var_os(name).is_some_and(|value| value.is_empty());
    without(tree, &is_empty).try_get_matches_from(args)
}

/// As [`parse`], but an error about a variable's value names the variable.
///
/// # Errors
/// As for [`parse`].
pub fn read(tree: impl Fn() -> Command, args: &[OsString]) -> Result<ArgMatches, Error> {
    let mut error = match parse(tree(), args) {
        Ok(matches) => return Ok(matches),
        Err(error) => error,
    };
    if matches!(error.kind(), ErrorKind::ValueValidation | ErrorKind::InvalidValue) {
        // If the error also occurs without any variables, the value came from the command line.
        let typed = without(tree(), &|_| true).try_get_matches_from(args).err();
        let shown = error.get(ContextKind::InvalidArg).cloned();
        if let Some(ContextValue::String(flag)) = &shown
            && typed.is_none_or(|typed| typed.get(ContextKind::InvalidArg) != shown.as_ref())
            && let Some(variable) = declared(&tree(), &args[1..], flag)
        {
            error.insert(ContextKind::InvalidArg, ContextValue::String(variable));
        }
    }
    Err(error)
}

/// The variable of a flag such as `--data-dir <DIR>`, in the command that `words` name.
fn declared(command: &Command, words: &[OsString], flag: &str) -> Option<String> {
    if let Some(deeper) = words.first().and_then(|word| command.find_subcommand(word)) {
        return declared(deeper, &words[1..], flag);
    }
    let arg = command
        .get_arguments()
        .find(|arg| arg.get_long().is_some_and(|long| of_flag(long) == of_flag(flag)))?;
    Some(arg.get_env()?.to_string_lossy().into_owned())
}

/// The tree of commands without these variables.
fn without(command: Command, unwanted: &dyn Fn(&OsStr) -> bool) -> Command {
    command
        .mut_args(|arg| {
            if arg.get_env().is_some_and(unwanted) { arg.env(None::<&'static str>) } else { arg }
        })
        .mut_subcommands(|subcommand| without(subcommand, unwanted))
}

/// The variable of a flag, as `--data-dir <DIR>` has `DLOG_DATA_DIR`.
pub fn of_flag(flag: &str) -> String {
    let name = flag.trim_start_matches('-').split([' ', '[', '=']).next().unwrap_or_default();
    format!("DLOG_{}", name.replace('-', "_").to_uppercase())
}

/// Maps each argument's id to the flag or environment variable that set it.
pub fn places(matches: &ArgMatches) -> BTreeMap<String, String> {
    let place = |id: &str| match matches.value_source(id) {
        Some(ValueSource::EnvVariable) => of_flag(id),
        _ => format!("--{}", id.replace('_', "-")),
    };
    matches.ids().map(|id| (id.to_string(), place(id.as_str()))).collect()
}

/// The variables that a command reads.
pub fn read_by<A: Args>() -> Vec<String> {
    let command = A::augment_args(Command::new(""));
    command.get_arguments().filter_map(|arg| Some(arg.get_env()?.to_str()?.to_owned())).collect()
}

/// The names of the variables that this process has, and that aren't empty.
pub fn present() -> BTreeSet<String> {
    std::env::vars_os()
        .filter(|(_, value)| !value.is_empty())
        .filter_map(|(name, _)| name.into_string().ok())
        .collect()
}

/// Warnings for variables that look like settings of a node and aren't `known`. Values may be
/// secrets, and are left out.
pub fn misplaced(present: &BTreeSet<String>, known: &[String]) -> Vec<String> {
    let short_names =
        Vec::from_iter(known.iter().map(|name| name.trim_start_matches("DLOG_").to_owned()));
    // Kubernetes sets these for each service.
    let is_of_service = |name: &str| name.contains("_PORT") || name.contains("_SERVICE");
    let mut warnings = Vec::new();
    let mut of_kafka = Vec::new();
    for name in present.iter().filter(|name| !known.contains(name) && !is_of_service(name)) {
        if let Some(near) =
            name.strip_prefix("DLOG_").and_then(|short| spelling::closest(short, &short_names))
        {
            warnings.push(format!(
                "{} is no setting, and is ignored; did you mean DLOG_{near}?",
                escape(name)
            ));
        } else if let Some(short) = name.strip_prefix("KAFKA_") {
            let short = short.trim_start_matches("CFG_");
            let own = match SetTopicDefaults::name_of(&short.to_lowercase().replace('_', ".")) {
                Some(_) => Some("TOPIC_DEFAULTS"),
                None => FOR_KAFKAS.iter().find(|(kafkas, _)| *kafkas == short).map(|(_, own)| *own),
            };
            of_kafka.push(own.map_or_else(
                || escape(name).into_owned(),
                |own| format!("{name} (use DLOG_{own})"),
            ));
        }
    }
    if !of_kafka.is_empty() {
        warnings.push(format!("dlog ignores Kafka's variables: {}", of_kafka.join(", ")));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_variables_that_look_like_settings_get_a_warning() {
        let known = read_by::<crate::startup::serve_args::ServeArgs>();
        let present = "DLOG_AUTO_CREATE_TOPIC DLOG_NAME DLOG_SERVER DLOG_LOGIN KAFKA_PORT \
                       KAFKA_CFG_LISTENERS KAFKA_OPTS";
        assert_eq!(
            misplaced(&present.split(' ').map(str::to_owned).collect(), &known),
            [
                "DLOG_AUTO_CREATE_TOPIC is no setting, and is ignored; did you mean \
                 DLOG_AUTO_CREATE_TOPICS?",
                "dlog ignores Kafka's variables: KAFKA_CFG_LISTENERS (use DLOG_LISTEN), KAFKA_OPTS",
            ]
        );
    }
    use crate::cli::Cli;
    use clap::CommandFactory;

    fn check(command: &Command) {
        for arg in command.get_arguments() {
            if let (Some(flag), Some(variable)) = (arg.get_long(), arg.get_env()) {
                // The SQL server may run beside a node, and must not take its certificates.
                assert_eq!(of_flag(flag), variable.to_string_lossy().replace("DLOG_SQL_", "DLOG_"));
                // Kubernetes sets those for a service called dlog.
                assert!(
                    !["DLOG_PORT", "DLOG_SERVICE"]
                        .iter()
                        .any(|theirs| of_flag(flag).starts_with(theirs))
                );
            }
        }
        command.get_subcommands().for_each(check);
    }

    #[test]
    fn every_variable_is_called_as_its_flag() {
        check(&Cli::command());
        assert_eq!(of_flag("--insecure [<BOOL>]"), "DLOG_INSECURE");
    }

    #[test]
    fn unwanted_variables_are_gone_below_every_command() {
        let tree = without(Cli::command(), &|_| true);
        let list = tree
            .find_subcommand("topic")
            .and_then(|topic| topic.find_subcommand("list"))
            .expect("a command");
        assert!(list.get_arguments().all(|arg| arg.get_env().is_none()));
    }
}
