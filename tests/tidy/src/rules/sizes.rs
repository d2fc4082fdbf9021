//! How long a file and a function may be.

use crate::Violation;
use crate::rust::{Function, RustFile};

/// Lines of code a file may have, tests apart: what can be read in one sitting.
pub const FILE_LINES_MAX: usize = 700;
/// Lines a function may have from `fn` to its closing bracket: what fits two screens.
pub const FUNCTION_LINES_MAX: usize = 120;

/// Finds the files and functions that are longer.
pub fn check(files: &[RustFile]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files {
        let lines = file.code_lines();
        if !file.is_test && lines > FILE_LINES_MAX {
            let message =
                format!("has {lines} lines of code, and the limit is {FILE_LINES_MAX}: split it");
            violations.push(Violation::new(&file.path, 0, message));
        }
        for Function { name, line, lines } in file.functions() {
            if lines > FUNCTION_LINES_MAX {
                let message = format!(
                    "{name} has {lines} lines, and the limit is {FUNCTION_LINES_MAX}: split it"
                );
                violations.push(Violation::new(&file.path, line, message));
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, function_lines: usize, constants: usize) -> RustFile {
        let body = "    x();\n".repeat(function_lines - 2);
        let text =
            format!("//! Doc.\nfn f() {{\n{body}}}\n{}", "const A: u8 = 1;\n".repeat(constants));
        RustFile::scan(path, &text)
    }

    fn count(file: RustFile) -> usize {
        check(&[file]).len()
    }

    #[test]
    fn bounds_hold() {
        assert_eq!(
            count(file("a/src/b.rs", FUNCTION_LINES_MAX, FILE_LINES_MAX - FUNCTION_LINES_MAX)),
            0
        );
        assert_eq!(count(file("a/src/b.rs", FUNCTION_LINES_MAX + 1, 0)), 1);
        assert_eq!(
            count(file("a/src/b.rs", FUNCTION_LINES_MAX, FILE_LINES_MAX - FUNCTION_LINES_MAX + 1)),
            1
        );
    }

    #[test]
    fn a_files_tests_do_not_count() {
        assert_eq!(count(file("a/src/b_tests.rs", 2, FILE_LINES_MAX)), 0);
        let text = format!(
            "//! Doc.\n#[cfg(test)]\nmod tests {{\n{}}}\n",
            "const A: u8 = 1;\n".repeat(FILE_LINES_MAX)
        );
        assert_eq!(check(&[RustFile::scan("a/src/b.rs", &text)]), []);
    }
}
