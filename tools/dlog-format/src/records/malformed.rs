//! Explains why a line isn't the expected JSON, and which command helps.

use serde::de::IgnoredAny;
use serde_json::error::Category;

/// The error for a line that holds an array of records.
pub const ARRAY: &str =
    "the line is a JSON array: `jq -c '.[]'` writes each of its records on a line of its own";
/// The advice for JSON that isn't UTF-8.
pub const CONVERT: &str = "`iconv -f CP1252 -t UTF-8` converts Latin-1 and Windows text";
/// Text of the line that an error shows.
const SHOWN_CHARS: usize = 20;

/// Whether the line is a JSON array, or begins as one.
pub fn is_array(line: &[u8]) -> bool {
    line.trim_ascii_start().first() == Some(&b'[')
}

/// Whether the line is a JSON array of objects.
pub fn is_array_of_objects(line: &[u8]) -> bool {
    is_array(line) && line.trim_ascii_start()[1..].trim_ascii_start().first() == Some(&b'{')
}

/// Whether the line has several JSON objects and nothing else.
pub fn is_several_objects(line: &[u8]) -> bool {
    let mut values = serde_json::Deserializer::from_slice(line).into_iter::<IgnoredAny>();
    let mut count = 0usize;
    while let Some(first) = line[values.byte_offset()..].trim_ascii_start().first() {
        if *first != b'{' || !matches!(values.next(), Some(Ok(_))) {
            return false;
        }
        count += 1;
    }
    count > 1
}

/// The error for a line whose byte in this column, from 1, isn't UTF-8.
pub fn not_utf8(column: usize) -> String {
    format!("the line isn't UTF-8 (column {column}); {CONVERT}")
}

/// The parser's error, without the line's number, which the caller adds.
pub fn explain(error: &serde_json::Error, line: &[u8]) -> String {
    let text = error.to_string();
    let what = text.rsplit_once(" at line ").map_or(&text[..], |(what, _)| what);
    let column = error.column();
    let rest = &line[column.saturating_sub(1).min(line.len())..];
    match error.classify() {
        Category::Data => what.to_owned(),
        _ if line.trim_ascii().is_empty() => "malformed JSON: the line is empty".into(),
        Category::Eof if is_array(line) => ARRAY.into(),
        Category::Eof => {
            let what = what.replace("EOF while parsing", "the line ends within");
            format!("malformed JSON: {what}; `jq -c .` writes each value on one line")
        }
        _ if what == "invalid unicode code point" => not_utf8(column),
        _ if what == "trailing characters" && matches!(rest.first(), Some(b'{' | b'[')) => {
            format!(
                "malformed JSON: a second value at column {column}; `jq -c .` writes each value on \
                 one line"
            )
        }
        _ => {
            let shown: String = String::from_utf8_lossy(rest).chars().take(SHOWN_CHARS).collect();
            format!("malformed JSON: {what} at column {column}, near {shown:?}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_suggest_a_fix() {
        for (line, part) in [
            (&b"{"[..], "malformed JSON: the line ends within an object; `jq -c .`"),
            (b"{\"id\":1,", "`jq -c .`"),
            (b"{\"id\":1}\r{\"id\":2}", "a second value at column 10; `jq -c .`"),
            (b"[", "`jq -c '.[]'`"),
            (b" [{\"id\":1},", "`jq -c '.[]'`"),
            (b"  ", "malformed JSON: the line is empty"),
            (b"{\"id\":1},", "trailing characters at column 9, near \",\""),
            (b"{\"id\":NaN}", "expected value at column 7, near \"NaN}\""),
            (b"```json", "column 1, near \"```json\""),
        ] {
            let error = serde_json::from_slice::<IgnoredAny>(line).expect_err("no JSON");
            let told = explain(&error, line);
            assert!(told.contains(part) && !told.contains("line 1"), "{told}");
        }
        let latin_1 = b"{\"id\":\"M\xfcller\"}";
        let error = serde_json::from_slice::<serde_json::Value>(latin_1).expect_err("not UTF-8");
        assert!(
            explain(&error, latin_1).starts_with("the line isn't UTF-8 (column 9); `iconv"),
            "{error}"
        );
    }

    #[test]
    fn several_objects_are_not_an_object_and_other_values() {
        assert!(
            is_several_objects(b"{}{}") && is_several_objects(b" {\"a\":[1]}\n{\"b\":\"\xfc\"} ")
        );
        for line in ["", "{}", "{} 200", "{} \"GET /\"", "{} []", "{}{", "{}{} x"] {
            assert!(!is_several_objects(line.as_bytes()), "{line}");
        }
    }

    #[test]
    fn arrays() {
        assert!(is_array_of_objects(b" [ {\"id\":1}]") && is_array(b"[1]"));
        assert!(!is_array_of_objects(b"[1,{}]") && !is_array_of_objects(b"{}") && !is_array(b""));
    }
}
