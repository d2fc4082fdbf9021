//! Where the binary `dlog` is: this build's, and that of the last release.

use std::path::PathBuf;
use std::process::Command;

/// The folder that cargo builds into, such as `target/debug`. A tool runs from there, and a test
/// from its `build/PACKAGE/HASH/out`.
pub fn build_dir() -> PathBuf {
    let own = std::env::current_exe()
        .unwrap_or_else(|e| panic!("can't tell where this test runs from: {e}"));
    let is_test = own.parent().is_some_and(|folder| folder.ends_with("out"));
    let levels = if is_test { 5 } else { 1 };
    own.ancestors().nth(levels).expect("the program is in a build folder").to_path_buf()
}

/// The binary: `DLOG_BIN` if it is set, else the one beside this test.
pub fn dlog() -> PathBuf {
    let path = match std::env::var_os("DLOG_BIN") {
        Some(path) => PathBuf::from(path),
        None => build_dir().join("dlog"),
    };
    assert!(
        path.is_file(),
        "there is no dlog binary at {}: run `make build` first (or set DLOG_BIN)",
        path.display()
    );
    path
}

/// The binary of the last release: `scripts/build/released.sh` compiles it once.
///
/// # Errors
/// Why there is none: a shallow clone doesn't have its commit.
pub fn released() -> Result<PathBuf, String> {
    let script = crate::repository().join("scripts/build/released.sh");
    let ran = Command::new(&script).output();
    let ran = ran.unwrap_or_else(|e| panic!("can't run {}: {e}", script.display()));
    let said = String::from_utf8_lossy(&ran.stderr).trim().to_owned();
    assert!(ran.status.success(), "{} failed: {said}", script.display());
    match String::from_utf8_lossy(&ran.stdout).trim() {
        "" => Err(said),
        path => Ok(PathBuf::from(path)),
    }
}
