//! Keeps names that users choose from acting as anything but text: [`escape`] for terminals and
//! logs, and [`quote`], [`flag`] and [`command`] for commands that somebody may paste into a shell.

use std::borrow::Cow;

/// The first bytes of a value. Text is cut between two characters, so that it stays text.
pub fn cut(value: &bytes::Bytes, most: usize) -> bytes::Bytes {
    value.slice(
        ..str::from_utf8(value)
            .map_or(most.min(value.len()), |text| text.floor_char_boundary(most)),
    )
}

/// Whether a character can move the cursor, break a line, reorder text or hide in it. The two
/// joiners (U+200C, U+200D) aren't included, since ordinary Persian and emoji need them.
fn is_unprintable(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}

/// Writes unprintable characters as `\n` or `\u{1b}`, so the result is one line. Escaping it again
/// changes nothing.
pub fn escape(text: &str) -> Cow<'_, str> {
    escape_where(text, is_unprintable)
}

/// As [`escape`], but keeps line breaks: for a whole message.
pub fn escape_lines(text: &str) -> Cow<'_, str> {
    escape_where(text, |c| c != '\n' && is_unprintable(c))
}

/// As [`escape_lines`], and keeps tabs: for a record's bytes on a terminal.
pub fn escape_record(bytes: &[u8]) -> String {
    let must_escape = |c| !matches!(c, '\n' | '\t') && is_unprintable(c);
    escape_where(&String::from_utf8_lossy(bytes), must_escape).into_owned()
}

/// The same lines of JSON for a terminal. JSON itself escapes only the controls of ASCII.
pub fn escape_json(json: &[u8]) -> String {
    let mut escaped = String::with_capacity(json.len());
    for c in String::from_utf8_lossy(json).chars() {
        if c > '~' && is_unprintable(c) {
            escaped += &format!("\\u{:04x}", u32::from(c));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

fn escape_where(text: &str, must_escape: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&must_escape) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if must_escape(c) { escaped.extend(c.escape_default()) } else { escaped.push(c) }
    }
    Cow::Owned(escaped)
}

/// Whether no shell gives the character a meaning.
fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_-./:@+,".contains(c)
}

/// One word for a POSIX shell, in printable characters. No argument can hold a NUL, so that is
/// passed on escaped.
pub fn quote(word: &str) -> Cow<'_, str> {
    if !word.is_empty() && word.chars().all(is_plain) {
        return Cow::Borrowed(word);
    }
    // Messages put backticks around commands, and some shells read backslashes inside quotes.
    if !word.contains(|c| is_unprintable(c) || c == '`' || c == '\\') {
        return Cow::Owned(format!("'{}'", word.replace('\'', r"'\''")));
    }
    // `$'…'` would be shorter, but dash doesn't know it.
    let body = word.trim_end_matches('\n');
    let mut format = String::new();
    for byte in body.replace('\0', r"\u{0}").bytes() {
        match char::from(byte) {
            c if is_plain(c) && !(c == '-' && format.is_empty()) => format.push(c),
            _ => format.push_str(&format!("\\{byte:03o}")),
        }
    }
    // `$(…)` drops line breaks at its end. The third character of IFS is one.
    let line_breaks = "${IFS#??}".repeat(word.len() - body.len());
    Cow::Owned(format!("\"$(printf '{format}'){line_breaks}\""))
}

/// A long flag with its quoted value, which stays a value even if it begins with `-`.
pub fn flag(name: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{name}{separator}{}", quote(value))
}

/// A command with quoted operands. `start` and `flags` are taken as they are. If an operand begins
/// with `-`, all operands go to the end, after `--`.
pub fn command(start: &str, operands: &[impl AsRef<str>], flags: &str) -> String {
    let quoted = Vec::from_iter(operands.iter().map(|operand| quote(operand.as_ref()))).join(" ");
    let mut parts = if operands.iter().any(|operand| operand.as_ref().starts_with('-')) {
        vec![start, flags, "--", &quoted]
    } else {
        vec![start, &quoted, flags]
    };
    parts.retain(|part| !part.is_empty());
    parts.join(" ")
}

/// Checks the name of a node, a rack or a cluster, which goes into file names, metrics and command
/// lines. `setting` says where it was given.
///
/// # Errors
/// The setting, its value and what is allowed.
pub fn check_name(setting: &str, name: &str) -> Result<(), String> {
    const BYTES_MAX: usize = 64;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if !name.is_empty() && name.len() <= BYTES_MAX && name.chars().all(is_allowed) {
        return Ok(());
    }
    Err(format!(
        "{setting} is {name:?}; allowed are 1 to {BYTES_MAX} of the characters A-Z a-z 0-9 . _ -"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unprintable_characters_are_escaped() {
        let escaped = escape("a\x1b[2J\r\n\u{9b}\u{202e}\u{2066} é 日本 \\ '");
        assert_eq!(escaped, r"a\u{1b}[2J\r\n\u{9b}\u{202e}\u{2066} é 日本 \ '");
        assert_eq!(escape(&escaped), escaped);
        assert_eq!(escape_lines("a\nb\x07"), "a\nb\\u{7}");
    }

    /// The tests of the command line give such words to a real shell.
    #[test]
    fn words_are_quoted_only_where_needed() {
        assert_eq!(
            [quote("shop.eu-1"), quote(""), quote("it's $x")],
            ["shop.eu-1", "''", r"'it'\''s $x'"]
        );
        assert_eq!(quote("a\x1b%"), r#""$(printf 'a\033\045')""#);
        assert_eq!(quote("a\0"), quote(r"a\u{0}"), "it must not become the name `a`");
    }

    #[test]
    fn a_name_never_becomes_a_flag() {
        assert_eq!([flag("--topic", "t"), flag("--topic", "-t")], ["--topic t", "--topic=-t"]);
        assert_eq!(
            command("dlog group delete", &["a b", "c"], "--yes"),
            "dlog group delete 'a b' c --yes"
        );
        assert_eq!(
            command("dlog group delete", &["a", "-h"], "--yes"),
            "dlog group delete --yes -- a -h"
        );
        assert_eq!(command("dlog offsets", &["t"], ""), "dlog offsets t");
    }
}
