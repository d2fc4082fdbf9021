//! What scripts and dashboards use of a release is still there: commands, flags, settings, HTTP
//! routes, metrics and JSON keys. `tests/data/released-interface.txt` has a line for each, as the
//! last release's own binary gave them. One that has left begins with `gone`, and a house rule looks
//! for its upgrade note.
//!
//! After a release, this writes the list anew:
//!
//! ```text
//! DLOG_RELEASED_UPDATE=1 DLOG_BIN=$(scripts/build/released.sh) \
//!     make check CRATE=dlog-cluster-tests TEST=released_interface
//! ```

mod command_line;
mod json;
mod outputs;
mod protocols;

use crate::tier::{self, Folder};
use dlog_cluster_tests::{Cluster, Turn, repository};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Some keys depend on the moment, such as those of a warning. So a line is released only if so
/// many clusters all had it, and it is gone only if none of them has it.
const CLUSTERS: usize = 3;

/// What a binary has shown of its interface.
#[derive(Default)]
struct Interface {
    lines: BTreeSet<String>,
    /// The commands and requests that failed, which may explain a missing line.
    failures: Vec<String>,
}

impl Interface {
    fn add(&mut self, line: String) {
        self.lines.insert(line);
    }

    fn observe(dir: &Path) -> Interface {
        let mut interface = Interface::default();
        let store = Folder::new(dir).url();
        let mut cluster = Cluster::start_closed(dir, 3, &tier::flags(&store));
        command_line::observe(&mut interface, dir);
        outputs::observe(&mut interface, &cluster, dir);
        protocols::observe(&mut interface, &cluster, dir);
        outputs::observe_stopped(&mut interface, &mut cluster, dir);
        interface
    }
}

fn list_path() -> PathBuf {
    repository().join("tests/data/released-interface.txt")
}

fn released() -> BTreeSet<String> {
    let text = std::fs::read_to_string(list_path()).expect("the list is there");
    text.lines().filter(|line| !line.starts_with("gone ")).map(str::to_owned).collect()
}

fn write_list(observed: impl Iterator<Item = Interface>) {
    let always_there =
        observed.map(|it| it.lines).reduce(|a, b| &a & &b).expect("some cluster ran");
    let text: String = always_there.iter().map(|line| format!("{line}\n")).collect();
    std::fs::write(list_path(), text).expect("the list is written");
}

#[test]
fn all_that_was_released_is_still_there() {
    let turn = Turn::take("released-interface");
    let observed =
        (0..CLUSTERS).map(|number| Interface::observe(&turn.dir().join(number.to_string())));
    if std::env::var_os("DLOG_RELEASED_UPDATE").is_some() {
        return write_list(observed);
    }
    let mut missing = released();
    let mut failures = Vec::new();
    for interface in observed {
        missing = &missing - &interface.lines;
        if missing.is_empty() {
            return;
        }
        failures = interface.failures;
    }
    panic!("these are gone: {missing:#?}\nthese failed: {}", failures.join("\n"));
}

/// A command that prints JSON must join [`outputs`], or nothing would protect its keys.
#[test]
fn the_list_has_the_keys_of_every_command_with_json() {
    // A query names its own columns, and the tests of SQL have the report of an export.
    let elsewhere = ["dlog sql", "dlog sql export"];
    let released = released();
    let with_json =
        released.iter().filter_map(|line| line.strip_prefix("flag ")?.strip_suffix(": --output"));
    let mut lacking = Vec::new();
    for command in with_json {
        let prefix = format!("json {command}: ");
        if !elsewhere.contains(&command) && !released.iter().any(|line| line.starts_with(&prefix)) {
            lacking.push(command);
        }
    }
    assert!(released.len() > 3_000 && lacking.is_empty(), "{lacking:?}");
}
