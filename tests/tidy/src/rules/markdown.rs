//! Rules for Markdown: one title per file, no broken links, and short pages and lines for users.

use crate::Violation;
use crate::tree::TextFile;
use std::collections::BTreeSet;

/// A longer page covers more than one subject, and should be split.
const PAGE_BYTES_MAX: usize = 20_000;
/// The width of prose.
const PROSE_COLUMNS_MAX: usize = 100;
/// Code blocks may quote source files, which have this width.
const CODE_COLUMNS_MAX: usize = 120;

/// Exactly one `# ` heading, and it comes first.
pub fn check_headings(files: &[&TextFile]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files {
        let prose = prose_lines(&file.text);
        let headings: Vec<usize> =
            prose.iter().filter(|(_, l)| l.starts_with("# ")).map(|(n, _)| *n).collect();
        let first =
            prose.iter().find(|(_, line)| !line.trim().is_empty()).map_or(0, |(number, _)| *number);
        match headings.as_slice() {
            [only] if *only == first => {}
            [] => violations.push(Violation::new(&file.path, 0, "has no first-level heading")),
            [only] => violations.push(Violation::new(
                &file.path,
                *only,
                "its heading does not come first",
            )),
            [_, second, ..] => violations.push(Violation::new(
                &file.path,
                *second,
                "has a second first-level heading",
            )),
        }
    }
    violations
}

/// Every relative link names a file or directory that exists, and every `#anchor` into one of
/// `files` names a heading there. `paths` are all files of the repository.
pub fn check_links(files: &[&TextFile], paths: &[String]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files {
        let dir = file.path.rsplit_once('/').map_or("", |(dir, _)| dir);
        for (number, line) in prose_lines(&file.text) {
            for link in line.split("](").skip(1).filter_map(|rest| rest.split([')', ' ']).next()) {
                if link.contains("://") || link.starts_with("mailto:") {
                    continue;
                }
                let (target, anchor) = link.split_once('#').unwrap_or((link, ""));
                let path = if target.is_empty() { file.path.clone() } else { resolve(dir, target) };
                let folder = format!("{path}/");
                let problem = if !paths.iter().any(|p| *p == path || p.starts_with(&folder)) {
                    format!("links to {target}, which does not exist")
                } else if !anchor.is_empty()
                    && let Some(page) = files.iter().find(|page| page.path == path)
                    && !anchors(&page.text).contains(anchor)
                {
                    format!("links to #{anchor}, but {path} has no such heading")
                } else {
                    continue;
                };
                violations.push(Violation::new(&file.path, number, problem));
            }
        }
    }
    violations
}

/// Pages for users are short, and so are their lines.
///
/// A table row cannot be wrapped, so its link targets don't count. A `text` block is the output of
/// a command, and may have any width. The changelog grows with each release, and may have any size.
pub fn check_user_pages(files: &[&TextFile]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files.iter().filter(|file| is_for_users(&file.path)) {
        let bytes = file.text.len();
        if bytes > PAGE_BYTES_MAX && file.path != "CHANGELOG.md" {
            let problem = format!("has {bytes} bytes, and the limit is {PAGE_BYTES_MAX}: split it");
            violations.push(Violation::new(&file.path, 0, problem));
        }
        for (number, line, language) in content_lines(&file.text) {
            let (columns, limit) = match language {
                Some("text") => continue,
                Some(_) => (line.chars().count(), CODE_COLUMNS_MAX),
                // A table's row can't be wrapped.
                None if line.starts_with('|') => continue,
                None => (line.chars().count(), PROSE_COLUMNS_MAX),
            };
            if columns > limit {
                let problem = format!("has {columns} columns, and the limit is {limit}");
                violations.push(Violation::new(&file.path, number, problem));
            }
        }
    }
    violations
}

fn is_for_users(path: &str) -> bool {
    matches!(path, "README.md" | "CHANGELOG.md" | "deploy/README.md")
        || (path.starts_with("docs/") && !path.starts_with("docs/developers/"))
}

/// The anchors that GitHub gives to the headings of a page. A repeated one gets `-1`, `-2` and so
/// on.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, line) in prose_lines(text).into_iter().filter(|(_, line)| line.starts_with('#')) {
        let Some(title) = line.trim_start_matches('#').strip_prefix(' ') else { continue };
        let mut slug = without_link_targets(title.trim()).to_lowercase().replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
        let (mut anchor, mut repeats) = (slug.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
    anchors
}

/// `[a](b) c` to `[a] c`.
fn without_link_targets(line: &str) -> String {
    let mut parts = line.split("](");
    let mut text = parts.next().unwrap_or_default().to_string();
    for part in parts {
        text.push(']');
        text.push_str(part.split_once(')').map_or(part, |(_, rest)| rest));
    }
    text
}

/// The numbered lines outside fenced blocks.
fn prose_lines(text: &str) -> Vec<(usize, &str)> {
    let prose = content_lines(text).into_iter().filter(|(_, _, language)| language.is_none());
    prose.map(|(number, line, _)| (number, line)).collect()
}

/// The numbered lines other than fences, each with the language of its block if it is in one.
fn content_lines(text: &str) -> Vec<(usize, &str, Option<&str>)> {
    let mut language = None;
    let mut lines = Vec::new();
    for (index, line) in text.lines().enumerate() {
        match line.trim_start().strip_prefix("```") {
            Some(_) if language.is_some() => language = None,
            Some(name) => language = Some(name),
            None => lines.push((index + 1, line, language)),
        }
    }
    lines
}

/// `a/b` and `../c` to `a/c`.
fn resolve(dir: &str, target: &str) -> String {
    let mut parts: Vec<&str> = dir.split('/').filter(|p| !p.is_empty()).collect();
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> TextFile {
        TextFile { path: "docs/a.md".into(), text: text.into() }
    }

    #[test]
    fn headings_are_counted_outside_code() {
        assert_eq!(check_headings(&[&file("# One\n\n```sh\n# a comment\n```\n## Two\n")]), []);
        assert_eq!(check_headings(&[&file("# One\n# Two\n")])[0].line, 2);
        assert_eq!(check_headings(&[&file("Words.\n# One\n")])[0].line, 2);
        assert_eq!(check_headings(&[&file("## One\n")]).len(), 1);
    }

    fn page(path: &str, text: &str) -> TextFile {
        TextFile { path: path.into(), text: text.into() }
    }

    fn lines(violations: &[Violation]) -> Vec<usize> {
        violations.iter().map(|violation| violation.line).collect()
    }

    #[test]
    fn dead_links_are_found() {
        let paths =
            ["docs/a.md", "docs/b.md", "README.md", "docs/decisions/0001-x.md"].map(String::from);
        let good = "# A\n[b](b.md) [r](../README.md) [d](decisions) [w](https://example.org/x#y)\n\
                    ```\n[x](y)\n```\n";
        assert_eq!(check_links(&[&file(good)], &paths), []);
        assert_eq!(lines(&check_links(&[&file("# A\n\n[b](b.md) [c](c.md)\n")], &paths)), [3]);
    }

    #[test]
    fn an_anchor_must_name_a_heading() {
        let paths = ["docs/a.md", "docs/b.md", "docs/c.rs"].map(String::from);
        let other = page("docs/b.md", "# B\n## A part\n```sh\n# comment\n```\n");
        let text = "# A\n[x](#a) [x](b.md#a-part) [x](c.rs#L3)\n[x](#a-part)\n[x](b.md#comment)\n\
                    [x](b.md#A-part)\n";
        assert_eq!(lines(&check_links(&[&file(text), &other], &paths)), [3, 4, 5]);
    }

    #[test]
    fn anchors_follow_the_rule_of_github() {
        let text = "# It's `dlog_x`, größer\n## [0.3.0] - New\n## See [b](b.md)\n## Again\n### \
                    Again\n#none\n";
        let expected = ["its-dlog_x-größer", "030---new", "see-b", "again", "again-1"];
        assert_eq!(anchors(text), BTreeSet::from(expected.map(String::from)));
    }

    #[test]
    fn only_pages_for_users_have_a_size_limit() {
        let text = "a\n".repeat(PAGE_BYTES_MAX / 2);
        assert_eq!(check_user_pages(&[&file(&text)]), []);
        let too_large =
            |path: &str| !check_user_pages(&[&page(path, &format!("{text}a"))]).is_empty();
        assert!(
            ["README.md", "docs/operating/a.md", "deploy/README.md"].into_iter().all(too_large)
        );
        assert!(
            !["CHANGELOG.md", "docs/developers/a.md", "tests/README.md"].into_iter().any(too_large)
        );
    }

    #[test]
    fn each_kind_of_line_has_its_width() {
        let [w96, w100, w120] = [96, 100, 120].map(|columns| "…".repeat(columns));
        let good = format!("{w100}\n|{w120}|\n```sh\n{w120}\n```\n```text\n{w120}a\n```\n");
        assert_eq!(check_user_pages(&[&file(&good)]), []);
        let bad = format!("{w100}a\n[{w96}](b.md)\n```sh\n{w120}a\n```\n");
        assert_eq!(lines(&check_user_pages(&[&file(&bad)])), [1, 2, 4]);
    }
}
