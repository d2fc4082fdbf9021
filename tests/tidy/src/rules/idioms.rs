//! Three idioms that save a line and slow down the reader. Tests may use them.

use crate::Violation;
use crate::rust::{RustFile, matching};

/// Finds them in the product's code, also inside macros.
pub fn check(files: &[RustFile]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files {
        for (places, message) in [
            (tuple_assignments(file), "write `let (a, b) = (x, y);` as two statements"),
            (constant_filters(file), "write a `filter` that ignores its argument as an `if`"),
            (boolean_arms(file), "write a `match` on a boolean as an `if`"),
        ] {
            for at in places.into_iter().filter(|at| !file.in_test(*at)) {
                violations.push(Violation::new(&file.path, file.line_at(at), message));
            }
        }
    }
    violations
}

/// The code after the parentheses with which this code begins.
fn after_tuple(code: &str) -> Option<&str> {
    let code = code.trim_start();
    if !code.starts_with('(') {
        return None;
    }
    let close = matching(code.as_bytes(), 0)?;
    Some(code[close + 1..].trim_start())
}

/// `let (Some(a), Some(b)) = (x, y) else { … }` is none: it tests two values at once.
fn tuple_assignments(file: &RustFile) -> Vec<usize> {
    let after_value = |at: usize| {
        let mut rest = after_tuple(&file.code[at + "let".len()..])?;
        if let Some(types) = rest.strip_prefix(':') {
            rest = after_tuple(types)?;
        }
        after_tuple(rest.strip_prefix('=')?)
    };
    let mut places = file.find_word("let");
    places.retain(|at| after_value(*at).is_some_and(|rest| rest.starts_with(';')));
    places
}

fn constant_filters(file: &RustFile) -> Vec<usize> {
    let mut places = file.find_word(".filter(");
    places.retain(|at| {
        let closure = file.code[at + ".filter(".len()..].trim_start().trim_start_matches("move ");
        closure.starts_with("|_|") || closure.starts_with("|()|")
    });
    places
}

fn boolean_arms(file: &RustFile) -> Vec<usize> {
    let mut places = Vec::new();
    for value in ["true", "false"] {
        for at in file.find_word(value) {
            let before = file.code[..at].trim_end();
            let after = file.code[at + value.len()..].trim_start();
            let begins_arm = before.ends_with(['{', '}', ',']);
            if begins_arm && (after.starts_with("=>") || after.starts_with("if ")) {
                places.push(at);
            }
        }
    }
    places
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_found(path: &str, code: &str) -> bool {
        !check(&[RustFile::scan(path, code)]).is_empty()
    }

    #[test]
    fn each_is_found_in_the_product_and_not_in_tests() {
        for code in [
            "let (a, mut b) = (f(1), 2);",
            "let (a, b): (u8, u8) =\n(1, 2);",
            "x.filter(|_| y)",
            "x.filter(move |()| y)",
            "match x { true => 1, _ => 2 }",
            "select! { x = y => match x { _ if z => {} false if z => 1, _ => 2 } }",
        ] {
            assert!(is_found("a/src/b.rs", code), "{code}");
            assert!(!is_found("a/src/b_tests.rs", code), "{code}");
        }
    }

    #[test]
    fn code_that_only_looks_like_them_passes() {
        for code in [
            "let (a, b) = f(1, 2);",
            "let (a, b) = (self.f)(1, 2);",
            "let (Some(a), Some(b)) = (x, y) else { return };",
            "x.filter(|_x| y).map(|_| 1)",
            "match x { Some(true) => 1, (a, false) => 2, _ => false }",
            "// let (a, b) = (1, 2);",
        ] {
            assert!(!is_found("a/src/b.rs", code), "{code}");
        }
    }
}
