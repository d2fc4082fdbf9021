//! What the rules need to know of a Rust file: its code without comments and literals, its test
//! parts, its functions.

use crate::tree::stem;
use proc_macro2::{Span, TokenStream, TokenTree};

/// A function with a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Function {
    /// Its name, without its path.
    pub name: String,
    /// The line of `fn`, from 1.
    pub line: usize,
    /// Lines from `fn` to the closing bracket, both counted.
    pub lines: usize,
}

/// A scanned Rust file.
///
/// Invariants: `code` and `uncommented` have as many bytes as the text, and line breaks at the same
/// places.
#[derive(Clone, Debug)]
pub struct RustFile {
    /// Relative to the repository's root.
    pub path: String,
    /// The text as it stands.
    pub text: String,
    /// The text with comments and literals blanked.
    pub code: String,
    /// The text with comments blanked.
    pub uncommented: String,
    /// True if the whole file is test code.
    pub is_test: bool,
    /// Byte ranges of test modules inside the file.
    pub test_ranges: Vec<(usize, usize)>,
    /// Files that this one includes for tests only.
    pub test_files: Vec<String>,
}

impl RustFile {
    /// Scans a file.
    pub fn scan(path: &str, text: &str) -> RustFile {
        let (code, uncommented) = blank(path, text);
        let (test_ranges, test_files) = test_parts(path, &code, text);
        let is_test =
            path.starts_with("tests/") || path.contains("/tests/") || path.ends_with("tests.rs");
        RustFile {
            path: path.into(),
            text: text.into(),
            code,
            uncommented,
            is_test,
            test_ranges,
            test_files,
        }
    }

    /// The line of a byte, from 1.
    pub fn line_at(&self, byte: usize) -> usize {
        line_at(&self.code, byte)
    }

    /// True if this byte is test code.
    pub fn in_test(&self, byte: usize) -> bool {
        self.is_test || self.test_ranges.iter().any(|(from, to)| (*from..*to).contains(&byte))
    }

    /// How many lines hold code, outside test modules. Comments and blank lines are free: they are
    /// to be encouraged.
    pub fn code_lines(&self) -> usize {
        let mut start = 0;
        let mut count = 0;
        for line in self.uncommented.split_inclusive('\n') {
            let in_module = self.test_ranges.iter().any(|(from, to)| (*from..*to).contains(&start));
            if !line.trim().is_empty() && !in_module {
                count += 1;
            }
            start += line.len();
        }
        count
    }

    /// Where a word (or path, or macro name) stands in the code, not as a part of a longer
    /// identifier.
    pub fn find_word(&self, word: &str) -> Vec<usize> {
        find_word(&self.code, word)
    }

    /// Every function with a body.
    pub fn functions(&self) -> Vec<Function> {
        let bytes = self.code.as_bytes();
        let mut functions = Vec::new();
        for at in self.find_word("fn") {
            let rest = &self.code[at + 2..];
            let name: String = rest
                .trim_start()
                .chars()
                .take_while(|c| c.is_alphanumeric() || *c == '_')
                .collect();
            // `fn(u8) -> u8` is a type.
            if name.is_empty() {
                continue;
            }
            let Some(open) = body_start(bytes, at) else { continue };
            let Some(close) = matching(bytes, open) else { continue };
            let line = self.line_at(at);
            functions.push(Function { name, line, lines: self.line_at(close) - line + 1 });
        }
        functions
    }

    /// Where a name stands in an attribute, also inside `cfg_attr`.
    pub fn attributes(&self, name: &str) -> Vec<usize> {
        let bytes = self.code.as_bytes();
        let mut found = Vec::new();
        for (start, _) in self.code.match_indices('#') {
            let open = if bytes.get(start + 1) == Some(&b'!') { start + 2 } else { start + 1 };
            if bytes.get(open) != Some(&b'[') {
                continue;
            }
            let Some(close) = matching(bytes, open) else { continue };
            found.extend(find_word(&self.code[open..close], name).iter().map(|at| open + at));
        }
        found
    }
}

/// The line of a byte, from 1.
pub fn line_at(text: &str, byte: usize) -> usize {
    text.as_bytes()[..byte].iter().filter(|b| **b == b'\n').count() + 1
}

/// Where `word` stands in `text`, not as a part of a longer identifier.
pub fn find_word(text: &str, word: &str) -> Vec<usize> {
    let bytes = text.as_bytes();
    let part = |b: Option<&u8>| b.is_some_and(|b| b.is_ascii_alphanumeric() || *b == b'_');
    let head = part(word.as_bytes().first());
    let tail = part(word.as_bytes().last());
    text.match_indices(word)
        .map(|(at, _)| at)
        .filter(|at| !(head && *at > 0 && part(bytes.get(at - 1))))
        .filter(|at| !(tail && part(bytes.get(at + word.len()))))
        .collect()
}

/// From `fn` to the bracket that opens its body; none for a declaration without one.
fn body_start(bytes: &[u8], from: usize) -> Option<usize> {
    let mut at = from;
    while at < bytes.len() {
        match bytes[at] {
            b'(' | b'[' => at = matching(bytes, at)?,
            b'{' => return Some(at),
            b';' => return None,
            _ => {}
        }
        at += 1;
    }
    None
}

/// The bracket that closes the one at `open`. Only for code whose comments and literals are
/// blanked.
pub fn matching(bytes: &[u8], open: usize) -> Option<usize> {
    let mut depth = 0usize;
    for (at, byte) in bytes.iter().enumerate().skip(open) {
        match byte {
            b'(' | b'[' | b'{' => depth += 1,
            b')' | b']' | b'}' => {
                depth = depth.checked_sub(1)?;
                if depth == 0 {
                    return Some(at);
                }
            }
            _ => {}
        }
    }
    None
}

/// `#[cfg(test)] mod x { … }` as byte ranges, `#[cfg(test)] mod x;` as the paths it can mean.
fn test_parts(path: &str, code: &str, text: &str) -> (Vec<(usize, usize)>, Vec<String>) {
    let bytes = code.as_bytes();
    let mut ranges = Vec::new();
    let mut files = Vec::new();
    for (start, marker) in code.match_indices("#[cfg(test)]") {
        let mut at = start + marker.len();
        let mut named_path = None;
        // Further attributes stand between; `path` names the file.
        loop {
            at += code[at..].len() - code[at..].trim_start().len();
            if !code[at..].starts_with("#[") {
                break;
            }
            let Some(close) = matching(bytes, at + 1) else { break };
            if code[at + 2..].trim_start().starts_with("path") {
                named_path = text[at..close].split('"').nth(1).map(str::to_string);
            }
            at = close + 1;
        }
        let item = code[at..].trim_start_matches("pub(crate) ").trim_start_matches("pub ");
        match (code[at..].find(['{', ';']).map(|i| at + i), item.strip_prefix("mod ")) {
            (Some(end), Some(after)) if bytes[end] == b';' => {
                let name = after.split(';').next().unwrap_or_default().trim();
                files.extend(module_paths(path, name, named_path.as_deref()));
            }
            (Some(end), _) if bytes[end] == b'{' => {
                ranges.push((start, matching(bytes, end).map_or(code.len(), |close| close + 1)));
            }
            (Some(end), _) => ranges.push((start, end + 1)),
            (None, _) => {}
        }
    }
    (ranges, files)
}

/// The files that `mod name;` in `path` can mean.
fn module_paths(path: &str, name: &str, named: Option<&str>) -> Vec<String> {
    let dir = path.rsplit_once('/').map_or("", |(dir, _)| dir);
    if let Some(named) = named {
        return vec![format!("{dir}/{named}")];
    }
    let is_root =
        ["lib.rs", "main.rs", "mod.rs"].iter().any(|root| path.ends_with(&format!("/{root}")));
    let base = if is_root { dir } else { stem(path) };
    vec![format!("{base}/{name}.rs"), format!("{base}/{name}/mod.rs")]
}

/// The text with comments and literals blanked, and the text with only comments blanked.
fn blank(path: &str, text: &str) -> (String, String) {
    let tokens: TokenStream = text.parse().unwrap_or_else(|error| panic!("{path}: {error}"));
    let mut code = Vec::from_iter(text.bytes().map(|byte| if byte == b'\n' { byte } else { b' ' }));
    let mut uncommented = code.clone();
    let mut pending = Vec::from_iter(tokens);
    while let Some(token) = pending.pop() {
        let mut spans = vec![token.span()];
        if let TokenTree::Group(group) = &token {
            pending.extend(group.stream());
            spans = vec![group.span_open(), group.span_close()];
        }
        let source = &text[token.span().byte_range()];
        // The lexer makes an attribute of a doc comment, and all its tokens span the comment.
        if source.starts_with("//") || source.starts_with("/*") {
            continue;
        }
        for range in spans.iter().map(Span::byte_range) {
            let bytes = &text.as_bytes()[range.clone()];
            uncommented[range.clone()].copy_from_slice(bytes);
            if !matches!(token, TokenTree::Literal(_)) {
                code[range].copy_from_slice(bytes);
            }
        }
    }
    let utf8 = |bytes| String::from_utf8(bytes).expect("only whole tokens are copied");
    (utf8(code), utf8(uncommented))
}

#[cfg(test)]
#[path = "rust_tests.rs"]
mod tests;
