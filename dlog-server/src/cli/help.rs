//! The headings in `dlog --help` and `dlog serve --help`.

use clap::{Arg, Command};

/// Each heading with its commands.
const COMMANDS: &[(&str, &[&str])] = &[
    ("Server", &["dev", "serve", "console"]),
    (
        "Data",
        &[
            "topic",
            "produce",
            "consume",
            "offsets",
            "group",
            "queue",
            "transaction",
            "kv",
            "schema",
            "sql",
            "id",
        ],
    ),
    ("Cluster", &["cluster", "apply", "node", "partition", "placement", "tier", "mirror", "bench"]),
    ("Security", &["cert", "user", "token", "login", "key", "audit"]),
    ("Data directory", &["inspect", "verify", "recover"]),
    ("Other", &["completions", "version"]),
];

/// Each heading with the beginnings of its flags. The other flags stand under "Options".
const SERVE_FLAGS: &[(&str, &[&str])] = &[
    ("Storage", &["data-dir", "journal-dir", "shards", "memory", "disk-"]),
    ("Network", &["listen", "advertise", "peer-", "ops-listen", "http"]),
    ("Cluster", &["initial-cluster", "join", "rack", "cluster-name", "single"]),
    ("Security", &["cert", "insecure", "plain-", "anonymous-", "oidc-"]),
    (
        "Topics and clients",
        &[
            "auto-create-topics",
            "create-topics",
            "topic-defaults",
            "transaction-",
            "expiry-",
            "kafka-",
        ],
    ),
    ("Tiered storage", &["tier"]),
    ("Schemas", &["schema-", "proto-path"]),
];

pub fn with_headings(tree: Command) -> Command {
    // clap has one heading for all commands, so each list is rendered by itself.
    let lists = COMMANDS
        .iter()
        .map(|(heading, names)| format!("{heading} commands:\n{}\n", list(&tree, names)));
    let lists = String::from_iter(lists);
    tree.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{lists}Options:\n{{options}}{{after-help}}"
    ))
    .mut_subcommand("serve", |serve| serve.mut_args(with_heading))
}

fn list(tree: &Command, names: &[&'static str]) -> String {
    let about =
        |name| tree.find_subcommand(name).and_then(Command::get_about).cloned().unwrap_or_default();
    let commands = Command::new("dlog")
        .subcommands(names.iter().map(|name| Command::new(name).about(about(name))));
    commands
        .disable_help_subcommand(true)
        .max_term_width(100)
        .help_template("{subcommands}")
        .render_help()
        .to_string()
}

fn with_heading(flag: Arg) -> Arg {
    let name = flag.get_long().unwrap_or_default();
    let found =
        SERVE_FLAGS.iter().find(|(_, beginnings)| beginnings.iter().any(|it| name.starts_with(it)));
    flag.help_heading(found.map(|(heading, _)| *heading))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::CommandFactory;

    #[test]
    fn every_command_has_one_heading() {
        let tree = Cli::command();
        let mut all = Vec::from_iter(tree.get_subcommands().map(Command::get_name));
        let mut listed =
            Vec::from_iter(COMMANDS.iter().flat_map(|(_, names)| names.iter().copied()));
        all.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, all);
    }

    #[test]
    fn only_the_general_flags_of_serve_have_no_heading() {
        let tree = with_headings(Cli::command());
        let flags = tree.find_subcommand("serve").expect("a command").get_arguments();
        let general = flags.filter(|flag| !flag.is_hide_set() && flag.get_help_heading().is_none());
        assert_eq!(
            Vec::from_iter(general.filter_map(Arg::get_long)),
            ["dev", "dev-users", "dev-listen", "name", "config"]
        );
    }
}
