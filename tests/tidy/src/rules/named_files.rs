//! Source files that documents name are there.

use crate::Violation;
use crate::tree::TextFile;

/// Looks for the names in backticks that end in `.rs` or `.proto`. A name may leave out folders at
/// its beginning.
pub fn check(documents: &[&TextFile], paths: &[String]) -> Vec<Violation> {
    let is_there =
        |name: &str| paths.iter().any(|path| path == name || path.ends_with(&format!("/{name}")));
    let mut violations = Vec::new();
    for document in documents {
        for (index, line) in document.text.lines().enumerate() {
            let names = line.split('`').skip(1).step_by(2).filter(|name| is_file(name));
            let gone = names.filter(|name| !is_there(name));
            violations.extend(gone.map(|name| {
                Violation::new(&document.path, index + 1, format!("there is no {name}"))
            }));
        }
    }
    violations
}

fn is_file(name: &str) -> bool {
    let is_plain = !name.starts_with('.')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    is_plain && (name.ends_with(".rs") || name.ends_with(".proto"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_missing_files_are_found() {
        let text = "`b.rs`, `a/src/b.rs` and `src/{b,c}.rs`\n`c.rs`, `xb.rs`, c.rs\n".to_string();
        let document = TextFile { path: "d.md".into(), text };
        let found = check(&[&document], &["a/src/b.rs".to_string()]);
        let found: Vec<_> =
            found.iter().map(|violation| (violation.line, violation.message.as_str())).collect();
        assert_eq!(found, [(2, "there is no c.rs"), (2, "there is no xb.rs")]);
    }
}
