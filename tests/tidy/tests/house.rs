//! Runs every house rule over the repository.

use dlog_tidy::assert_none;
use dlog_tidy::rules::{
    arrows, attributes, built_paths, docs, features, folders, idioms, markdown, mutants,
    named_files, paths, purity, released_names, runners, sizes, wings, words,
};
use dlog_tidy::rust::RustFile;
use dlog_tidy::tree::Tree;
use std::sync::LazyLock;

/// Scanning takes a second, so the rules share it.
static RUST: LazyLock<Vec<RustFile>> = LazyLock::new(|| Tree::load().rust());

#[test]
fn the_tree_has_this_crate_and_no_build_output() {
    let tree = Tree::load();
    assert!(tree.file("tests/tidy/src/tree.rs").is_some());
    assert!(tree.file("Cargo.toml").is_some());
    assert!(
        !tree.paths.iter().any(|p| p.starts_with("target/") || p.starts_with(".git/")),
        "{:?}",
        tree.paths
    );
}

#[test]
fn untracked_files_have_no_rules() {
    let dir = tempfile::tempdir().expect("a folder");
    for name in ["tracked.md", "deleted.md", "demo.log"] {
        std::fs::write(dir.path().join(name), "text").expect("written");
    }
    for line in ["init --quiet", "add tracked.md deleted.md"] {
        let ran =
            std::process::Command::new("git").current_dir(&dir).args(line.split(' ')).status();
        assert!(ran.expect("git runs").success());
    }
    std::fs::remove_file(dir.path().join("deleted.md")).expect("removed");
    assert_eq!(Tree::of(dir.path()).paths, ["tracked.md"]);
}

#[test]
fn arrows_run_one_way() {
    assert_none("arrows", &arrows::check(&Tree::load().ending("Cargo.toml")));
}

#[test]
fn neither_wing_uses_the_other() {
    assert_none("wings", &wings::check(&Tree::load().ending("Cargo.toml")));
}

#[test]
fn one_crate_is_tested_with_the_features_of_all() {
    let tree = |packages: &str| {
        let arguments = ["tree", "--locked", "--prefix=none", "--format={p}|{f}", packages];
        let ran =
            std::process::Command::new(env!("CARGO")).args(arguments).output().expect("cargo runs");
        assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
        String::from_utf8(ran.stdout).expect("text")
    };
    assert_none(
        "features",
        &features::check(&tree("--workspace"), &tree("--package=dlog-features")),
    );
}

#[test]
fn folders_use_each_other_in_one_direction() {
    assert_none("order of folders", &folders::check_order(&RUST));
    assert_none("cycles of folders", &folders::check_cycles(&RUST));
}

#[test]
fn only_the_comparison_of_clocks_gives_an_agreed_time() {
    let makes_one =
        |file: &&RustFile| file.find_word("of_majority").iter().any(|at| !file.in_test(*at));
    let makers = Vec::from_iter(RUST.iter().filter(makes_one).map(|file| file.path.as_str()));
    assert_eq!(
        makers,
        ["dlog-core/src/time.rs", "node/dlog-node-runtime/src/base/clock/agreement.rs"]
    );
}

#[test]
fn no_crate_is_too_large() {
    assert_none("sizes of crates", &folders::check_crate_sizes(&RUST));
}

#[test]
fn nothing_is_done_wrong_unless_the_simulator_is_asked_to() {
    assert_none("mutants", &mutants::check(&Tree::load().ending("Cargo.toml")));
}

#[test]
fn files_and_functions_are_short() {
    assert_none("sizes", &sizes::check(&RUST));
}

#[test]
fn conditions_are_ifs_and_each_variable_has_its_own_let() {
    assert_none("idioms", &idioms::check(&RUST));
}

#[test]
fn modules_and_limits_are_documented() {
    assert_none("module docs", &docs::check_modules(&RUST));
    assert_none("limit docs", &docs::check_limits(&RUST));
}

#[test]
fn a_released_name_leaves_only_with_an_upgrade_note() {
    let tree = Tree::load();
    let changelog = &tree.file("CHANGELOG.md").expect("the changelog").text;
    for list in ["dlog-protocol/released.txt", "tests/data/released-interface.txt"] {
        assert_none(list, &released_names::check(tree.file(list).expect("a list"), changelog));
    }
}

#[test]
fn nothing_is_left_for_later() {
    assert_none("marks", &words::check_marks(&Tree::load().files));
}

#[test]
fn nothing_is_switched_off_without_a_reason() {
    assert_none("attributes", &attributes::check(&RUST));
}

#[test]
fn pure_crates_are_pure_and_files_are_opened_in_one_place() {
    assert_none("purity", &purity::check(&RUST));
    assert_none("pure places", &purity::check_places(&RUST));
}

#[test]
fn markdown_has_one_heading_and_no_dead_links() {
    let tree = Tree::load();
    let files = tree.ending(".md");
    assert_none("headings", &markdown::check_headings(&files));
    assert_none("links", &markdown::check_links(&files, &tree.paths));
}

#[test]
fn pages_for_users_and_their_lines_are_short() {
    assert_none("user pages", &markdown::check_user_pages(&Tree::load().ending(".md")));
}

#[test]
fn no_path_of_one_machine() {
    assert_none("paths", &paths::check(&Tree::load().files));
}

#[test]
fn no_path_of_one_build() {
    assert_none("built paths", &built_paths::check(&Tree::load().ending(".rs")));
}

#[test]
fn files_that_documents_name_are_there() {
    let tree = Tree::load();
    let documents: Vec<_> =
        tree.ending(".md").into_iter().filter(|file| file.path != "CHANGELOG.md").collect();
    assert_none("named files", &named_files::check(&documents, &tree.paths));
}

#[test]
fn every_test_in_python_is_run() {
    assert_none("runners", &runners::check(&Tree::load().files));
}
