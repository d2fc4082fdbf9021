//! The folders of a crate use each other in one direction, and no crate grows too large.

use crate::Violation;
use crate::rust::RustFile;
use std::collections::{BTreeMap, BTreeSet};

/// In these crates, a top-level module may use only those that `lib.rs` declares before it.
const ORDERED: &[&str] =
    &["node/dlog-node-runtime", "node/dlog-node", "node/dlog-node-coordinator", "dlog-server"];

/// Finds paths that lead to a later top-level module. Tests may use any.
pub fn check_order(files: &[RustFile]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for name in ORDERED {
        let source = format!("{name}/src/");
        let Some(lib) = files.iter().find(|file| file.path == format!("{source}lib.rs")) else {
            continue;
        };
        let order: Vec<&str> = lib
            .find_word("mod")
            .into_iter()
            .map(|at| word(&lib.code[at + "mod".len()..]))
            .collect();
        for file in files {
            let Some(module) =
                file.path.strip_prefix(&source).and_then(|path| path.strip_suffix(".rs"))
            else {
                continue;
            };
            let Some(own) = order.iter().position(|folder| *folder == word(module)) else {
                continue;
            };
            for (at, used) in top_level_uses(file, module.split('/').count()) {
                if order[own + 1..].contains(&used) && !file.in_test(at) {
                    let message =
                        format!("{} uses {used}, which lib.rs declares after it", order[own]);
                    violations.push(Violation::new(&file.path, file.line_at(at), message));
                }
            }
        }
    }
    violations
}

/// Finds folders of any crate of the product that use themselves through other folders.
pub fn check_cycles(files: &[RustFile]) -> Vec<Violation> {
    let modules: Vec<(&str, &str, &RustFile)> = files
        .iter()
        .filter(|file| !file.path.starts_with("tests/"))
        .filter_map(|file| file.path.split_once("/src/").map(|(name, module)| (name, module, file)))
        .collect();
    let in_folders = modules.iter().filter(|(_, module, _)| module.contains('/'));
    let mut uses: BTreeMap<(&str, &str), BTreeSet<&str>> =
        in_folders.map(|(name, module, _)| ((*name, word(module)), BTreeSet::new())).collect();
    for (name, module, file) in modules {
        let Some(used) = uses.get_mut(&(name, word(module))) else { continue };
        let depth = module.trim_end_matches("/mod.rs").split('/').count();
        let others = top_level_uses(file, depth)
            .into_iter()
            .filter(|(at, to)| !file.in_test(*at) && *to != word(module));
        used.extend(others.map(|(_, to)| to));
    }
    let is_in_cycle = |(name, folder): &&(&str, &str)| {
        let (mut reached, mut next) = (BTreeSet::new(), vec![*folder]);
        while let Some(from) = next.pop() {
            next.extend(
                uses.get(&(*name, from)).into_iter().flatten().filter(|to| reached.insert(**to)),
            );
        }
        reached.contains(folder)
    };
    let violation = |(name, folder): &(&str, &str)| {
        Violation::new(&format!("{name}/src/{folder}"), 0, "is in a cycle")
    };
    uses.keys().filter(is_in_cycle).map(violation).collect()
}

/// The top-level modules that a file names, each with the byte of its path. `depth` is the number
/// of `super`s that lead from the file to the crate's root.
fn top_level_uses(file: &RustFile, depth: usize) -> Vec<(usize, &str)> {
    let mut uses = Vec::new();
    for root in ["crate::".to_owned(), "super::".repeat(depth)] {
        for (at, _) in file.code.match_indices(&root) {
            let rest = &file.code[at + root.len()..];
            let Some(list) = rest.strip_prefix('{') else {
                uses.push((at, word(rest)));
                continue;
            };
            uses.push((at, word(list)));
            let mut open = 1;
            for (index, c) in list.char_indices() {
                match c {
                    '{' => open += 1,
                    '}' if open == 1 => break,
                    '}' => open -= 1,
                    ',' if open == 1 => uses.push((at, word(&list[index + 1..]))),
                    _ => {}
                }
            }
        }
    }
    uses
}

/// The identifier with which a text begins.
fn word(text: &str) -> &str {
    text.trim_start().split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// The most lines of a crate, without its tests.
const CRATE_LINES_MAX: usize = 22_000;

/// Finds crates of the product that are too large.
pub fn check_crate_sizes(files: &[RustFile]) -> Vec<Violation> {
    let mut lines: BTreeMap<&str, usize> = BTreeMap::new();
    for file in files.iter().filter(|file| !file.is_test) {
        let Some(name) = file.path.split('/').take(2).find(|folder| folder.starts_with("dlog-"))
        else {
            continue;
        };
        let ends = file.text.match_indices('\n').filter(|(at, _)| !file.in_test(*at));
        *lines.entry(name).or_default() += ends.count();
    }
    let too_large = lines.into_iter().filter(|(_, lines)| *lines > CRATE_LINES_MAX);
    too_large
        .map(|(name, lines)| Violation::new(name, 0, format!("has {lines} lines: split it")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, text: &str) -> Vec<usize> {
        let lib = RustFile::scan(
            "node/dlog-node/src/lib.rs",
            "pub mod low;\n\nmod middle;\n\npub mod high;\n",
        );
        let found =
            check_order(&[lib, RustFile::scan(&format!("node/dlog-node/src/{path}"), text)]);
        found.iter().map(|violation| violation.line).collect()
    }

    #[test]
    fn a_later_folder_is_found_however_it_is_named() {
        for text in [
            "use crate::high::A;",
            "fn f() { crate::high::f() }",
            "use crate::{high, low};",
            "use crate::{low::{a, b}, high::c};",
            "use super::super::high;",
        ] {
            assert_eq!(lines("middle/a.rs", text), [1], "{text}");
        }
        assert_eq!(lines("middle.rs", "\nuse super::high;"), [2]);
    }

    #[test]
    fn earlier_folders_comments_and_tests_pass() {
        let text = "use crate::low::{a, high};\nuse crate::{low::{a, high}};\nuse super::high;\n// \
                    crate::high\n#[cfg(test)]\nmod tests {\n    use crate::high;\n}\n";
        assert_eq!(lines("middle/a.rs", text), [0; 0]);
    }

    #[test]
    fn a_cycle_through_three_folders_is_found() {
        let file = |path: &str, used: &str| {
            RustFile::scan(&format!("dlog-x/src/{path}"), &format!("use crate::{used};"))
        };
        let line = [
            file("a/f.rs", "b"),
            file("b.rs", "c"),
            file("b/f.rs", "b"),
            file("c/f.rs", "d"),
            file("e/f.rs", "a"),
        ];
        assert_eq!(check_cycles(&line), []);
        assert_eq!(check_cycles(&[&line[..], &[file("c.rs", "a")]].concat()).len(), 3);
    }

    #[test]
    fn a_large_crate_is_found_without_counting_its_tests() {
        let file = |path: &str, lines| RustFile::scan(path, &"\n".repeat(lines));
        let full =
            [file("node/dlog-a/src/lib.rs", CRATE_LINES_MAX), file("node/dlog-a/tests/a.rs", 9)];
        assert_eq!(check_crate_sizes(&full), []);
        let one_more = [&full[..], &[file("node/dlog-a/src/b.rs", 1)]].concat();
        assert_eq!(check_crate_sizes(&one_more).len(), 1);
    }
}
