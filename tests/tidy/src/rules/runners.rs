//! Every file of tests in Python has a command that runs it.

use crate::Violation;
use crate::tree::TextFile;

/// A file counts as run if the Makefile or a script has a pattern for it outside of its comments,
/// or if another file imports its tests.
pub fn check(files: &[TextFile]) -> Vec<Violation> {
    let runners =
        files.iter().filter(|file| file.path == "Makefile" || file.path.starts_with("scripts/"));
    let lines = runners
        .flat_map(|file| file.text.lines())
        .filter(|line| !line.trim_start().starts_with('#'));
    let words = lines
        .flat_map(|line| line.split(|c: char| !c.is_ascii_alphanumeric() && !"_.*".contains(c)));
    let patterns = Vec::from_iter(
        words.filter_map(|word| word.strip_suffix(".py")).filter(|word| *word != "*"),
    );
    let mut violations = Vec::new();
    for file in files.iter().filter(|file| file.text.contains("    def test_")) {
        let Some(name) =
            file.path.strip_prefix("tests/interop/").and_then(|path| path.strip_suffix(".py"))
        else {
            continue;
        };
        let name = name.rsplit('/').next().unwrap_or(name);
        let matches = |pattern: &&str| {
            pattern.strip_suffix('*').map_or(*pattern == name, |it| name.starts_with(it))
        };
        let imports = [format!("\nfrom {name} import "), format!("\nimport {name}\n")];
        let is_mixin = !file.text.contains("TestCase)")
            && files.iter().any(|other| imports.iter().any(|import| other.text.contains(import)));
        if !is_mixin && !patterns.iter().any(matches) {
            violations.push(Violation::new(
                &file.path,
                0,
                "no target of the Makefile and no script runs its tests",
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_runs_nothing() {
        let file = |path: &str, text: &str| TextFile { path: path.into(), text: text.into() };
        let tests = |name: &str| {
            file(
                &format!("tests/interop/kafka/{name}.py"),
                "class A(TestCase):\n    def test_a(self):",
            )
        };
        let script =
            file("scripts/a.sh", "run \"${1:-test_*.py}\" long_a.py *.py\n# run long_b.py");
        let found = check(&[script, tests("test_a"), tests("long_a"), tests("long_b")]);
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| it.path.as_str())),
            ["tests/interop/kafka/long_b.py"]
        );
    }
}
