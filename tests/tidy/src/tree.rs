//! The repository's files, read once.

use crate::rust::RustFile;
use std::fs;
use std::path::Path;
use std::process::Command;

/// A text file of the repository.
#[derive(Clone, Debug)]
pub struct TextFile {
    /// Relative to the repository's root, with forward slashes.
    pub path: String,
    /// The whole text.
    pub text: String,
}

/// Every text file that git tracks, so a new one counts after `git add`. Sorted by path.
#[derive(Debug)]
pub struct Tree {
    /// All text files.
    pub files: Vec<TextFile>,
    /// The paths of all files, also of those that are not text.
    pub paths: Vec<String>,
}

impl Tree {
    /// Reads the repository. Tests run in this crate's folder.
    pub fn load() -> Tree {
        Tree::of(Path::new("../.."))
    }

    /// Reads the files that git tracks below a folder.
    pub fn of(root: &Path) -> Tree {
        let mut tree = Tree { files: Vec::new(), paths: Vec::new() };
        for path in tracked(root) {
            let file = root.join(&path);
            // A link's target is read under its own name, and a tracked file may have been deleted.
            if !file.symlink_metadata().is_ok_and(|found| found.is_file()) {
                continue;
            }
            tree.paths.push(path.clone());
            // What is not UTF-8 (the sample data) is no text and has no rules.
            if let Ok(text) = fs::read_to_string(&file) {
                tree.files.push(TextFile { path, text });
            }
        }
        tree.paths.sort();
        tree.files.sort_by(|a, b| a.path.cmp(&b.path));
        tree
    }

    /// The files whose name ends so.
    pub fn ending(&self, suffix: &str) -> Vec<&TextFile> {
        self.files.iter().filter(|f| f.path.ends_with(suffix)).collect()
    }

    /// One file by its path.
    pub fn file(&self, path: &str) -> Option<&TextFile> {
        self.files.iter().find(|f| f.path == path)
    }

    /// The Rust files, scanned, with those marked that only tests include.
    pub fn rust(&self) -> Vec<RustFile> {
        let mut files: Vec<RustFile> =
            self.ending(".rs").iter().map(|f| RustFile::scan(&f.path, &f.text)).collect();
        let test_only: Vec<String> = files.iter().flat_map(|f| f.test_files.clone()).collect();
        for file in &mut files {
            let below = test_only
                .iter()
                .any(|t| file.path == *t || file.path.starts_with(&format!("{}/", stem(t))));
            file.is_test |= below;
        }
        files
    }
}

/// `a/b.rs` and `a/b/mod.rs` to `a/b`: where the file's submodules stand.
pub fn stem(path: &str) -> &str {
    path.strip_suffix("/mod.rs").or_else(|| path.strip_suffix(".rs")).unwrap_or(path)
}

fn tracked(root: &Path) -> Vec<String> {
    let ran = Command::new("git").current_dir(root).args(["ls-files", "-z"]).output();
    let ran = ran.unwrap_or_else(|e| panic!("the house rules need git: {e}"));
    let said = String::from_utf8_lossy(&ran.stderr);
    assert!(
        ran.status.success() && !ran.stdout.is_empty(),
        "the house rules need a git clone: {said}"
    );
    String::from_utf8_lossy(&ran.stdout).split_terminator('\0').map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stems() {
        assert_eq!(stem("a/b.rs"), "a/b");
        assert_eq!(stem("a/b/mod.rs"), "a/b");
    }
}
