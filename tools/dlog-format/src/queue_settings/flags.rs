//! The flags of `dlog queue create` and `alter`, and their table in the reference.

use super::{StoredSettings, keyed, parse, show};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use dlog_core::queue::settings::{DELAY_MAX, Setting, Values};
use std::sync::LazyLock;

/// The long name of each setting that has a key. clap only borrows names.
static LONGS: LazyLock<Vec<String>> =
    LazyLock::new(|| keyed().map(|(key, _)| key.replace('_', "-")).collect());

fn flag(key: &'static str, long: &'static str, setting: &'static Setting) -> Arg {
    let range = setting.values.range().map(|range| format!(" ({range})")).unwrap_or_default();
    // A switch that is off by default is turned on by its flag alone.
    let stands_alone = setting.first_value() == "false";
    let undo = if stands_alone { format!(". --{long}=false turns it off") } else { String::new() };
    let flag = Arg::new(key)
        .long(long)
        .help(format!("{}{range}{undo} [default: {}]", setting.help, default(setting)))
        .value_parser(move |text: &str| parse(setting, text))
        .value_name(match setting.values {
            Values::Millis(..) => "DURATION",
            Values::Count(..) | Values::Interval => "N",
            Values::Switch => "true|false",
            Values::Topic => "TOPIC",
            Values::Isolation => "committed|uncommitted",
            Values::Begin => "START",
        });
    if stands_alone {
        return flag.num_args(0..=1).require_equals(true).default_missing_value("true");
    }
    flag
}

fn default(setting: &Setting) -> String {
    match setting.first_value() {
        // The node chooses it when the queue is created.
        _ if setting.name == DELAY_MAX => "7d, or half of the topics' retention".to_owned(),
        "" => "none".to_owned(),
        stored => show(setting, stored),
    }
}

impl Args for StoredSettings {
    fn augment_args(command: Command) -> Command {
        command.args(keyed().zip(&*LONGS).map(|((key, setting), long)| flag(key, long, setting)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        StoredSettings::augment_args(command)
    }
}

impl FromArgMatches for StoredSettings {
    fn from_arg_matches(matches: &ArgMatches) -> Result<StoredSettings, clap::Error> {
        let mut settings = StoredSettings::default();
        settings.update_from_arg_matches(matches).map(|()| settings)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for (key, setting) in keyed() {
            if let Some(text) = matches.get_one::<String>(key) {
                self.set(setting.name, text.clone());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_has_the_row_of_each_setting() {
        let page = std::fs::read_to_string("../../docs/reference/queues.md").expect("the page");
        for (key, setting) in keyed() {
            let row = format!(
                "| `--{}` | `{}`{} | {} | {} |",
                key.replace('_', "-"),
                setting.name,
                if setting.is_of_kafka { "" } else { " ¹" },
                setting.values.range().unwrap_or_else(|| "–".to_owned()),
                default(setting)
            );
            assert!(page.contains(&row), "the table needs this row:\n{row}");
        }
    }

    #[test]
    fn what_is_shown_can_be_typed() {
        for (_, setting) in keyed() {
            let stored = setting.first_value();
            assert_eq!(parse(setting, &show(setting, stored)).as_deref(), Ok(stored));
        }
    }
}
