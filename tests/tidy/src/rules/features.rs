//! `dlog-features` must enable what the whole workspace enables, or `make check CRATE=…` compiles
//! second copies of dependencies.

use crate::Violation;
use std::collections::BTreeSet;

/// Compares two outputs of `cargo tree --prefix none --format {p}|{f}`. A package that
/// `dlog-features` doesn't reach is no fault: only its own users choose its features.
pub fn check(of_workspace: &str, of_package: &str) -> Vec<Violation> {
    let wanted: BTreeSet<&str> = packages(of_workspace);
    let lacking: BTreeSet<&str> = &packages(of_package) - &wanted;
    let violation = |line| {
        let message =
            format!("the workspace has more features than `{line}`: add the missing ones here");
        Violation::new("tests/features/Cargo.toml", 0, message)
    };
    lacking.into_iter().map(violation).collect()
}

/// Cargo marks a package that it has shown before with `(*)`.
fn packages(tree: &str) -> BTreeSet<&str> {
    tree.lines().map(|line| line.trim_end_matches(" (*)")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_feature_is_found_and_a_missing_package_is_not() {
        assert_eq!(check("a v1|x,y\nb v1|\n", "a v1|x,y\n"), []);
        assert_eq!(check("a v1|x,y\nb v1|\n", "a v1|x\na v1|x (*)\nb v1|\n").len(), 1);
    }
}
