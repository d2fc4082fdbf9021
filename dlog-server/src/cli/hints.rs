//! Hints for commands and flags that users know from other tools.

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue};
use clap::{Command, Error};
use std::ffi::OsString;

/// What the user typed, and the hint. A flag without a command applies to every command that
/// doesn't have that flag.
const HINTS: &[(&[&str], &str)] = &[
    (
        &["status", "info", "overview", "endpoint", "cluster info", "cluster metadata", "-L"],
        "`dlog cluster status`",
    ),
    (&["health", "check"], "`dlog cluster health`"),
    (&["list", "ls", "topics", "stream", "streams"], "`dlog topic list`"),
    (&["create", "add", "topic add", "topic new"], "`dlog topic create NAME`"),
    (&["describe", "topic info", "topic show"], "`dlog topic describe NAME`"),
    (&["delete", "rm"], "`dlog topic delete NAME`"),
    (&["topic alter-config"], "`dlog topic alter NAME --config KEY=VALUE`"),
    (&["nodes", "member", "members", "broker", "brokers"], "`dlog node list`"),
    (
        &["pub", "publish", "put", "send", "write", "topic produce", "-P"],
        "`dlog produce TOPIC`, with one record per line",
    ),
    (&["sub", "subscribe", "get", "read", "cat", "topic consume", "-C"], "`dlog consume TOPIC`"),
    (&["backup", "restore", "snapshot"], "`dlog cluster backup DIR` or `dlog cluster restore DIR`"),
    (
        &["acl", "acls", "quota", "quotas"],
        "`dlog user list`; the other commands for users change their ACLs and quotas",
    ),
    (&["tail", "watch"], "`dlog consume TOPIC --from -10 --follow`"),
    (
        &["start", "run", "up", "server"],
        "`dlog dev` for a local test cluster, or `dlog serve` for one node",
    ),
    (
        &["-b", "--broker", "--brokers", "--bootstrap-server", "--endpoints", "--host", "--url"],
        "-s HOST:PORT",
    ),
    (&["-t", "--topic"], "the topic's name without a flag"),
    (&["--json", "-j"], "-o json"),
    (&["topic delete --force", "topic delete -f"], "--yes"),
    (&["topic create -p"], "--partitions N"),
    (&["topic create -r", "--replication-factor"], "--replicas N"),
    (&["topic create -c", "topic alter -c", "topic alter --set"], "--config KEY=VALUE"),
    (&["consume --format"], "-F to follow, as `tail -f` does; -f sets the output format"),
    (&["consume --tail", "consume --last"], "--from -N for the last N records of each partition"),
    (
        &["consume --output", "consume --offset", "consume --from-beginning"],
        "--from earliest|latest|N|-N|@TIME",
    ),
    (&["consume -c", "consume --limit", "consume --num", "consume --max-messages"], "--count N"),
    (&["consume --filter", "consume --grep"], "--where CONDITION, like --where 'value*=TEXT'"),
    (&["consume --since"], "--from @-1h"),
    (&["produce -m", "produce --message", "produce --value"], "`echo TEXT | dlog produce TOPIC`"),
];

/// Replaces clap's spelling suggestion with a hint, if there is one.
pub fn explain(mut error: Error, tree: &Command, args: &[OsString]) -> Error {
    let refused = error.get(ContextKind::InvalidSubcommand).or(error.get(ContextKind::InvalidArg));
    let Some(ContextValue::String(refused)) = refused else { return error };
    let word = refused.split(' ').next().unwrap_or_default();
    let mut command = tree;
    let mut typed = String::new();
    for arg in args.iter().skip(1).map_while(|arg| arg.to_str()) {
        let Some(deeper) = command.find_subcommand(arg) else { break };
        command = deeper;
        typed = format!("{typed}{} ", deeper.get_name());
    }
    let matches_typed =
        |row: &str| row == format!("{typed}{word}") || (word.starts_with('-') && row == word);
    if let Some((_, hint)) =
        HINTS.iter().find(|(rows, _)| rows.iter().any(|row| matches_typed(row)))
    {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        let tip = StyledStr::from(format!("you may mean {hint}"));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip]));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;

    fn read(line: &str) -> Result<Cli, Error> {
        Cli::read(line.split(' ').map(OsString::from))
    }

    #[test]
    fn each_row_is_refused_and_answered() {
        for (rows, hint) in HINTS {
            for row in *rows {
                let line = match row.split_once(" -") {
                    Some((command, flag)) => format!("dlog {command} t -{flag}"),
                    None if row.starts_with('-') => format!("dlog partition list {row}"),
                    None => format!("dlog {row}"),
                };
                let error = read(&line).expect_err(&line).to_string();
                assert!(error.contains(&format!("tip: you may mean {hint}")), "{line}: {error}");
            }
        }
    }

    #[test]
    fn each_command_that_is_named_works() {
        for (_, hint) in HINTS {
            for command in
                hint.split('`').skip(1).step_by(2).filter(|quoted| quoted.starts_with("dlog "))
            {
                let line =
                    command.replace("NAME", "t").replace("TOPIC", "t").replace("KEY=VALUE", "a=b");
                let needs_more = line == "dlog serve";
                assert!(read(&line).is_ok() || needs_more, "{line}");
            }
        }
    }

    #[test]
    fn a_slip_is_still_told_with_what_looks_alike() {
        let error = read("dlog tpoic list").expect_err("refused").to_string();
        assert!(error.contains("'topic'"), "{error}");
    }
}
