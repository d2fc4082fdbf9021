//! The commands, flags and variables that `--help` lists, and the keys of the configuration file.

use super::Interface;
use dlog_cluster_tests::Verb;
use std::path::Path;

pub fn observe(interface: &mut Interface, dir: &Path) {
    observe_command(interface, "dlog");
    let flags = interface.lines.iter().filter_map(|line| line.strip_prefix("flag dlog serve: --"));
    let keys = Vec::from_iter(flags.map(|flag| flag.replace('-', "_")));
    assert!(!is_setting("no_such_key", dir));
    for key in keys.iter().filter(|key| is_setting(key, dir)) {
        interface.add(format!("setting node: {key}"));
    }
}

/// The node can't start, since it has no name and no directory.
fn is_setting(key: &str, dir: &Path) -> bool {
    let file = dir.join("setting.toml");
    std::fs::write(&file, format!("{key} = {{}}")).expect("a file");
    let ran = Verb::new("", ["serve", "--config"]).args([&file]).run().expect_code(2);
    !ran.stderr.contains("there is no setting")
}

fn observe_command(interface: &mut Interface, command: &str) {
    let help = Verb::new("", command.split(' ').skip(1)).args(["--help"]).ok();
    for section in help.text().split("\n\n") {
        let Some((heading, body)) = section.split_once(":\n") else { continue };
        if heading.to_lowercase().ends_with("commands") {
            observe_subcommands(interface, command, body);
        }
    }
    for flag in help.text().lines().flat_map(flags) {
        interface.add(format!("flag {command}: {flag}"));
    }
    let words = Vec::from_iter(help.text().split_whitespace());
    for pair in words.windows(2).filter(|pair| pair[0] == "[env:") {
        let name = pair[1].split(['=', ']']).next().expect("a first part");
        interface.add(format!("variable {command}: {name}"));
    }
}

/// The lines look like `  list    List topics [alias: ls]`, and longer texts go on further right.
fn observe_subcommands(interface: &mut Interface, command: &str, list: &str) {
    for name in list.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()) {
        if !["", "help"].contains(&name) {
            interface.add(format!("command {command} {name}"));
            observe_command(interface, &format!("{command} {name}"));
        }
    }
    let words = Vec::from_iter(list.split_whitespace());
    for pair in words.windows(2).filter(|pair| pair[0] == "[alias:") {
        interface.add(format!("command {command} {}", pair[1].trim_end_matches(']')));
    }
}

/// The flags that a line such as `  -o, --output <table|json>  Output format` declares.
fn flags(line: &str) -> Vec<&str> {
    if !line.starts_with("  -") && !line.starts_with("      --") {
        return Vec::new();
    }
    let names = line.split_whitespace().take_while(|word| word.starts_with('-'));
    let names = names.filter_map(|name| name.split([',', '[', '.', '=']).next());
    names.filter(|name| !["-h", "--help", "-V", "--version"].contains(name)).collect()
}
