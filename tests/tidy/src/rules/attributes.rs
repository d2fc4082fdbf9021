//! An ignored test needs a make target that runs it.

use crate::Violation;
use crate::rust::RustFile;

/// Finds `#[ignore]` without a make target.
pub fn check(files: &[RustFile]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files {
        for at in file.attributes("ignore") {
            let line = file.line_at(at);
            if !file
                .text
                .lines()
                .nth(line - 1)
                .is_some_and(|text| text.contains("#[ignore = \"make "))
            {
                let message =
                    "an ignored test proves nothing: write `#[ignore = \"make TARGET runs it\"]`";
                violations.push(Violation::new(&file.path, line, message));
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<usize> {
        let mut lines: Vec<usize> =
            check(&[RustFile::scan("a/src/b.rs", text)]).iter().map(|v| v.line).collect();
        lines.sort_unstable();
        lines
    }

    #[test]
    fn code_that_only_looks_like_it_passes() {
        assert_eq!(
            lines("// #[allow(x)]\nfn f() { g().expect(\"#[ignore]\"); allow(1); }\n"),
            [0usize; 0]
        );
    }

    #[test]
    fn ignored_tests_are_found() {
        assert_eq!(
            lines(
                "#[test]\n#[ignore]\nfn a() {}\n#[ignore = \"slow\"]\nfn b() {}\n#[cfg_attr(c, \
                 ignore)]\nfn d() {}\n"
            ),
            [2, 4, 6]
        );
        assert_eq!(lines("#[test]\n#[ignore = \"make soak runs it\"]\nfn a() {}\n"), [0usize; 0]);
    }
}
