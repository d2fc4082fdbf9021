//! A released name leaves only with an upgrade note that names it.

use crate::Violation;
use crate::tree::TextFile;

/// Checks the lines of a list of released names that have the form ``gone `NAME`: LINE``.
pub fn check(list: &TextFile, changelog: &str) -> Vec<Violation> {
    let notes = newest_upgrade_notes(changelog);
    let mut violations = Vec::new();
    for (index, line) in list.text.lines().enumerate() {
        let Some(gone) = line.strip_prefix("gone ") else { continue };
        let is_noted = gone.split_once("`: ").is_some_and(|(name, released)| {
            let name = name.trim_start_matches('`');
            released.contains(name) && notes.contains(&format!("`{name}`"))
        });
        if !is_noted {
            let message = "write gone `NAME`: LINE, and put `NAME` into the newest upgrade notes";
            violations.push(Violation::new(&list.path, index + 1, message));
        }
    }
    violations
}

fn newest_upgrade_notes(changelog: &str) -> &str {
    let version = changelog.split("\n## ").nth(1).unwrap_or_default();
    version.split("\n### ").find(|part| part.starts_with("Upgrade notes")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_in_the_newest_upgrade_notes_may_leave() {
        let changelog = "# Log\n## 2\n### Upgrade notes\n`--a`\n### Fixed\n`--b`\n\
                         ## 1\n### Upgrade notes\n`--c`\n";
        let text = "flag x: --b\ngone `--a`: flag x: --a\ngone `--b`: flag x: --b\n\
                    gone `--c`: flag x: --c\ngone `--a`: flag x: --d\ngone flag x: --a\n";
        let found = check(&TextFile { path: "list".into(), text: text.into() }, changelog);
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.line)), [3, 4, 5, 6]);
    }
}
