//! No program relies on the folder in which it was compiled.
//!
//! CI takes over the builds of another clone. A test with that clone's path in it would check the
//! wrong files.

use crate::Violation;
use crate::tree::TextFile;

const VARIABLES: [&str; 3] = ["CARGO_MANIFEST_", "CARGO_BIN_EXE_", "CARGO_TARGET_TMPDIR"];

/// Finds those paths, unless the line only falls back to one where the variable is not set at run
/// time.
pub fn check(files: &[&TextFile]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files {
        for (index, line) in file.text.lines().enumerate() {
            if line.contains("env!(")
                && VARIABLES.iter().any(|name| is_only_compiled_in(line, name))
            {
                let message = "has the path of its build: use a relative path, or read the \
                               variable at run time";
                violations.push(Violation::new(&file.path, index + 1, message));
            }
        }
    }
    violations
}

fn is_only_compiled_in(line: &str, name: &str) -> bool {
    line.contains(&format!("env!(\"{name}")) && !line.contains(&format!("var_os(\"{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fallback_may_be_compiled_in() {
        let name = "\"CARGO_MANIFEST_DIR\"";
        let text = format!(
            "env!({name})\nvar_os({name}).unwrap_or(env!({name}))\nenv!(\"CARGO_PKG_VERSION\")"
        );
        let found = check(&[&TextFile { path: "a.rs".into(), text }]);
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.line)), [1]);
    }
}
