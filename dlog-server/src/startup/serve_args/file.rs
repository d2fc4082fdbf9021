//! The config file. Its keys are the flags of `dlog serve` with `_` for `-`, and its values are
//! parsed like those of the flags. This module also tracks where each setting came from, so that an
//! error names the place to change.

use super::ServeArgs;
use anyhow::{Context, anyhow, bail};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, ValueHint};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::spelling;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::error::Error;
use std::ffi::OsString;
use std::path::Path;

/// The source of each setting, by key: its flag, its environment variable, or its key and file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sources(pub BTreeMap<String, String>);

impl Sources {
    /// Replaces the flags in an error message with their sources, and keeps the exit code.
    pub fn name(&self, error: anyhow::Error) -> anyhow::Error {
        let text = format!("{error:#}");
        // Whole words, because one flag may begin with another.
        let ends_word = |c: char| !c.is_ascii_alphanumeric() && c != '-';
        let mut is_in_command = false;
        let rename = |piece: &str| {
            // A command that the message advises must stay as it is typed.
            if is_in_command || piece == "dlog " {
                is_in_command = !piece.ends_with(['`', '\n', ';', ',', ')']);
                return piece.to_owned();
            }
            let word = piece.trim_end_matches(ends_word);
            let place =
                word.strip_prefix("--").and_then(|flag| self.0.get(&flag.replace('-', "_")));
            place.map_or_else(|| piece.to_owned(), |place| piece.replacen(word, place, 1))
        };
        let message: String = text.split_inclusive(ends_word).map(rename).collect();
        if message == text {
            error
        } else {
            ExitError { exit: Exit::of_error(&error), message }.into()
        }
    }
}

impl ServeArgs {
    /// Adds the settings of the config file that no flag or variable overrides.
    ///
    /// # Errors
    /// If the file can't be read, or has an unknown key or an invalid value.
    pub fn with_file(mut self) -> anyhow::Result<(ServeArgs, Sources)> {
        let mut places = self.places.clone();
        let Some(path) = self.config.take() else { return Ok((self, places)) };
        let shown = path.display();
        let is_invalid = || format!("the config file {shown} is invalid");
        let text = dlog_protocol::files::read(&path)
            .with_context(|| format!("can't read the config file {shown}"))?;
        let folder = path.parent().unwrap_or(Path::new("."));
        for (key, value) in values(text).with_context(is_invalid)? {
            // A value that is overridden must be valid too.
            let parsed = parse(&key, &value, folder).with_context(is_invalid)?;
            if let Entry::Vacant(place) = places.0.entry(key.clone()) {
                place.insert(format!("{key} in {shown}"));
                self.update_from_arg_matches(&parsed).with_context(is_invalid)?;
            }
        }
        Ok((self, places))
    }
}

/// The flags that are allowed in a config file, without their environment variables.
fn settings() -> Command {
    let all = ServeArgs::augment_args(Command::new("file")).no_binary_name(true);
    all.mut_args(|arg| arg.env(None::<&'static str>))
}

/// The file's values as text, by key. An empty one counts as unset, as an empty variable does.
fn values(text: Vec<u8>) -> anyhow::Result<BTreeMap<String, String>> {
    let text = dlog_protocol::files::decode(&text)?;
    let table = toml::from_str::<toml::Table>(&text).map_err(|error| {
        // A no-break space looks like a normal space, but TOML allows it only inside strings.
        let odd = text.lines().position(|line| line.contains('\u{a0}'));
        match odd {
            Some(line) => anyhow!(
                "{error}line {} has a no-break space; replace it with a normal space",
                line + 1
            ),
            None => error.into(),
        }
    })?;
    let known: Vec<String> =
        settings().get_arguments().map(|arg| arg.get_id().to_string()).collect();
    let mut values = BTreeMap::new();
    for (key, value) in table {
        if !known.contains(&key) || key == "config" {
            let known = known.iter().filter(|key| *key != "config");
            match spelling::closest(&key, known.clone()) {
                Some(other) => bail!("there is no setting {key}; did you mean {other}?"),
                None => bail!(
                    "there is no setting {key}; valid settings are {}",
                    known.cloned().collect::<Vec<_>>().join(", ")
                ),
            }
        }
        let value =
            plain(value).with_context(|| format!("{key} is a table; write its value as text"))?;
        if !value.is_empty() {
            values.insert(key, value);
        }
    }
    Ok(values)
}

/// A value as it would be written after a flag. A list is joined with commas.
fn plain(value: toml::Value) -> Option<String> {
    Some(match value {
        toml::Value::String(text) => text.trim().to_owned(),
        toml::Value::Array(list) => {
            list.into_iter().map(plain).collect::<Option<Vec<_>>>()?.join(",")
        }
        toml::Value::Table(_) => return None,
        toml::Value::Integer(number) => number.to_string(),
        toml::Value::Float(number) => number.to_string(),
        toml::Value::Boolean(switch) => switch.to_string(),
        toml::Value::Datetime(time) => time.to_string(),
    })
}

/// Parses a value of the file in `folder` as that of its flag.
fn parse(key: &str, value: &str, folder: &Path) -> anyhow::Result<ArgMatches> {
    let settings = settings();
    let is_read = |arg: &Arg| arg.get_id() == key && names_a_path_to_read(arg);
    let mut flag = OsString::from(format!("--{}=", key.replace('_', "-")));
    if settings.get_arguments().any(is_read) && !value.contains("://") {
        flag.push(folder.join(value));
    } else {
        flag.push(value);
    }
    settings.try_get_matches_from([flag]).map_err(|error| match error.source() {
        Some(allowed) => anyhow!("{key} is {value:?}; {allowed}"),
        None => anyhow!("{key} is {value:?}: {error}"),
    })
}

/// Such a path is relative to the config file, so that both can be copied to another machine.
/// clap gives every path the hint `AnyPath`, and the directories that the node writes have another.
fn names_a_path_to_read(arg: &Arg) -> bool {
    matches!(arg.get_value_hint(), ValueHint::FilePath | ValueHint::AnyPath)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> anyhow::Result<(ServeArgs, Sources)> {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("dlog.toml");
        std::fs::write(&path, text).expect("a file");
        let typed =
            ServeArgs { rack: Some("typed".into()), config: Some(path), ..ServeArgs::default() };
        ServeArgs { places: Sources([("rack".to_owned(), "--rack".to_owned())].into()), ..typed }
            .with_file()
    }

    #[test]
    fn values_are_read_as_those_of_flags() {
        let text = "name = 'n1'\nrack = 'r1'\nshards = '2'\ninsecure = 'Yes'\nsingle = 0\n\
                    disk_reserve = 1024\ndisk_exit_after = 90\njoin = ['a:1', 'b:2']\nlisten = \
                    ['a:1', 'b:1']\ncluster_name = ''\nauto_create_topics = true\n";
        let (args, places) = read(text).expect("good");
        assert_eq!(args.auto_create_topics, Some(true));
        assert_eq!(
            (args.name.as_deref(), args.shards, args.insecure, args.single),
            (Some("n1"), Some(2), Some(true), Some(false))
        );
        assert_eq!(
            (args.disk_reserve.as_deref(), args.disk_exit_after.as_deref()),
            (Some("1024"), Some("90"))
        );
        assert_eq!((args.join.as_deref(), args.cluster_name), (Some("a:1,b:2"), None));
        assert_eq!(args.listen, Some(vec!["a:1,b:1".to_owned()]));
        assert_eq!(args.rack.as_deref(), Some("typed"), "a flag goes before the file");
        let error = anyhow!("--rack and --name").context("bad");
        let text = places.name(error).to_string();
        assert!(
            text.starts_with("bad: --rack and name in /") && text.ends_with("dlog.toml"),
            "{text}"
        );
    }

    #[test]
    fn only_paths_that_the_node_reads_are_relative_to_the_file() {
        let text = "data_dir = 'd'\njournal_dir = 'j'\ncerts = 'c'\nproto_path = 'p'\n\
                    oidc_ca = 'ca'\noidc_jwks = 'https://id/keys'";
        let (args, _) = read(text).expect("good");
        assert_eq!((args.data_dir, args.journal_dir), (Some("d".into()), Some("j".into())));
        assert!(args.certs.is_some_and(|dir| dir.is_absolute() && dir.ends_with("c")));
        let others = format!("{:?} {:?}", args.oidc, args.registry);
        for part in ["/p\"", "/ca\"", "\"https://id/keys\""] {
            assert!(others.contains(part), "{others}");
        }
    }

    #[test]
    fn the_reference_has_each_setting_with_the_default_of_its_help() {
        let page = std::fs::read_to_string("../docs/reference.md").expect("the page is there");
        for arg in settings().get_arguments() {
            let flag = format!("`--{}`", arg.get_long().expect("it has a flag"));
            let row = page.lines().find(|line| line.starts_with(&format!("| {flag} |")));
            assert!(page.contains(&flag), "{flag} is missing");
            let help = arg.get_help().expect("it has help").to_string();
            let default = help.split_once("[default: ").map(|(_, it)| it.trim_end_matches(']'));
            // The page has its own words for a default that isn't one value.
            if let Some((row, default)) = row.zip(default.filter(|it| !it.contains(' '))) {
                assert!(row.contains(&format!("`{default}`")), "{row} lacks {default}");
            }
        }
    }

    #[test]
    fn the_store_has_its_keys() {
        let (args, _) =
            read("tier = 'file:///store'\ntier_credentials = 'env'\ntier_rate = '2MiB'")
                .expect("good");
        let config = args.tier.into_config().expect("valid").expect("a store");
        assert_eq!((config.location.to_string().as_str(), config.rate), ("file:///store", 2 << 20));
    }

    #[test]
    fn a_flag_is_not_renamed_inside_of_a_longer_one() {
        let places = Sources([("tier".to_owned(), "DLOG_TIER".to_owned())].into());
        assert_eq!(
            places.name(anyhow!("--tier: see --tier-rate")).to_string(),
            "DLOG_TIER: see --tier-rate"
        );
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (text, says) in [
            ("listne = 'a:1'", "there is no setting listne; did you mean listen?"),
            (
                "nonsense = 1",
                "there is no setting nonsense; valid settings are dev, dev_users, dev_listen, name, data_dir",
            ),
            ("config = 'x'", "there is no setting config"),
            ("shards = 99", "shards is \"99\"; it must be a number from 1 to 64"),
            ("insecure = 'perhaps'", "insecure is \"perhaps\"; it must be true or false"),
            ("[join]\na = 1", "join is a table"),
            ("name = 'n1'\nname = 'n2'", "line 2"),
            ("shards = 2\nname\u{a0}= 'n1'", "line 2 has a no-break space"),
        ] {
            let error = format!("{:#}", read(text).expect_err(text));
            assert!(error.contains(says) && error.contains("dlog.toml"), "{error}");
        }
    }

    #[test]
    fn a_named_error_keeps_its_exit_code() {
        let places = Sources([("data_dir".to_owned(), "DLOG_DATA_DIR".to_owned())].into());
        let named = places.name(
            ExitError {
                exit: Exit::NeedsOperator,
                message: "--data-dir is another cluster's".into(),
            }
            .into(),
        );
        assert_eq!(
            (named.to_string().as_str(), Exit::of_error(&named)),
            ("DLOG_DATA_DIR is another cluster's", Exit::NeedsOperator)
        );
    }
}
