//! Extracts values from a line of JSON by pointer, each as its JSON text. The filters' scanner
//! checks the whole line in one pass and builds nothing. `serde_json` only says why a line is bad.

use super::malformed;
use dlog_core::filter::{self, json_text};
use serde::de::IgnoredAny;
use std::borrow::Cow;
use std::fmt;
use std::ops::Range;

/// A parsed JSON pointer (RFC 6901).
#[derive(Clone, Debug)]
pub struct Pointer {
    text: String,
    /// `None` for the whole document.
    path: Option<filter::Pointer>,
}

impl Pointer {
    pub fn new(text: &str) -> Result<Pointer, String> {
        let invalid = |why| format!("{text:?} is not like /tailnum or /plane/tailnum: {why}");
        let path = (!text.is_empty()).then(|| filter::Pointer::new(text).map_err(invalid));
        Ok(Pointer { text: text.to_string(), path: path.transpose()? })
    }
}

impl fmt::Display for Pointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The JSON text of the value at each pointer, `None` where there is none.
///
/// # Errors
/// If the line isn't one JSON document, and where.
pub fn pick<'l>(
    line: &'l [u8],
    pointers: [Option<&Pointer>; 2],
) -> Result<[Option<&'l str>; 2], String> {
    let paths = pointers.map(|pointer| pointer?.path.as_ref());
    let places = match filter::Pointer::find_both(paths, line) {
        Some(places) => places,
        None => check_scalar(line).map(|()| [None, None])?,
    };
    let mut found = [None; 2];
    for ((pointer, place), found) in pointers.into_iter().zip(places).zip(&mut found) {
        *found = match pointer {
            Some(Pointer { path: None, .. }) => Some(text_at(line, 0..line.len())?.trim_ascii()),
            _ => place.map(|place| text_at(line, place)).transpose()?,
        };
    }
    Ok(found)
}

/// Says what is wrong with a line that the scanner has refused, unless it is a single value.
fn check_scalar(line: &[u8]) -> Result<(), String> {
    serde_json::from_slice::<IgnoredAny>(line).map_err(|error| malformed::explain(&error, line))?;
    text_at(line, 0..line.len()).map(drop)
}

fn text_at(line: &[u8], place: Range<usize>) -> Result<&str, String> {
    let start = place.start;
    str::from_utf8(&line[place])
        .map_err(|error| malformed::not_utf8(start + error.valid_up_to() + 1))
}

/// The content of a string that [`pick`] has found, borrowed unless it has escapes.
///
/// # Errors
/// If it has half a surrogate pair.
pub fn unquote(json: &str) -> Result<Cow<'_, str>, String> {
    json_text::unquote(json)
        .ok_or_else(|| "malformed JSON: a string has half of a surrogate pair".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::Value;

    fn one<'l>(pointer: &str, line: &'l str) -> Result<Option<&'l str>, String> {
        let pointer = Pointer::new(pointer).expect("a pointer");
        pick(line.as_bytes(), [Some(&pointer), None]).map(|[value, _]| value)
    }

    #[test]
    fn finds_what_pointers_name() {
        let line = r#"{"a":"x","o":{"i":[1,{"d": 2.50 }]},"a/b":1E6,"":7,"e\u0041":3}"#;
        for (pointer, json) in [
            ("/a", "\"x\""),
            ("/o/i/1/d", "2.50"),
            ("/a~1b", "1E6"),
            ("/", "7"),
            ("/eA", "3"),
            ("", line),
        ] {
            assert_eq!(one(pointer, line), Ok(Some(json)), "{pointer}");
        }
        for absent in ["/b", "/a/b", "/o/i/01/d", "/o/i/2", "/o/x"] {
            assert_eq!(one(absent, line), Ok(None), "{absent}");
        }
        let (a, b) = (Pointer::new("/o").expect("good"), Pointer::new("/o/i/0").expect("good"));
        let both = pick(line.as_bytes(), [Some(&a), Some(&b)]).expect("JSON");
        assert_eq!(both, [Some(r#"{"i":[1,{"d": 2.50 }]}"#), Some("1")]);
        assert_eq!(unquote(r#""a\u0041\n""#).as_deref(), Ok("aA\n"));
        assert!(unquote(r#""\ud800""#).is_err());
    }

    #[test]
    fn the_whole_line_is_checked() {
        for bad in [
            "",
            "{",
            r#"{"a":1"#,
            r#"{"a":1}x"#,
            r#"{"z":[1,],"a":1}"#,
            "nonsense",
            r#"{"z":01}"#,
            "{\"a\":1}\n2",
        ] {
            assert!(one("/a", bad).is_err_and(|e| e.starts_with("malformed JSON")), "{bad}");
        }
    }

    #[test]
    fn only_names_and_the_picked_values_must_be_utf8() {
        let pointer = Pointer::new("/a").expect("a pointer");
        let picked = |line| pick(line, [Some(&pointer), None]).map(|[value, _]| value);
        assert_eq!(picked(b"{\"z\":\"\xfc\",\"a\":1}"), Ok(Some("1")));
        assert_eq!(picked(b"{\"a\":\"\xfc\"}"), Err(malformed::not_utf8(7)));
        assert_eq!(picked(b"{\"\xfc\":2,\"a\":1}"), Err(malformed::not_utf8(3)));
    }

    #[test]
    fn a_single_value_and_pythons_floats_are_json() {
        assert_eq!((one("/a", "7"), one("", " 7 ")), (Ok(None), Ok(Some("7"))));
        assert_eq!(one("/a", r#"{"z":NaN,"a":1}"#), Ok(Some("1")));
    }

    #[test]
    fn bad_pointers() {
        for bad in ["a", "/~", "/a~2", " /a"] {
            assert!(Pointer::new(bad).is_err(), "{bad}");
        }
    }

    fn document() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            "[a-z\"\\\\/~é]{0,3}".prop_map(Value::from)
        ];
        leaf.prop_recursive(3, 24, 4, |inner| {
            prop_oneof![
                proptest::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                proptest::collection::vec(("[ab~/]{0,2}", inner), 0..4)
                    .prop_map(|pairs| Value::Object(pairs.into_iter().collect())),
            ]
        })
    }

    proptest! {
        /// The tree that serde_json makes, and its own pointers, say the same.
        #[test]
        fn agrees_with_the_tree(
            document in document(),
            first in proptest::collection::vec("a|b|~0|~1|0|1|", 0..3),
            second in proptest::collection::vec("a|b|0|1", 0..3),
        ) {
            let text = |tokens: &[String]| tokens.iter().map(|t| format!("/{t}")).collect::<String>();
            let texts = [text(&first), text(&second)];
            let pointers = [Pointer::new(&texts[0]).expect("good"), Pointer::new(&texts[1]).expect("good")];
            let line = document.to_string();
            let found = pick(line.as_bytes(), [Some(&pointers[0]), Some(&pointers[1])]).expect("JSON");
            for (found, text) in found.iter().zip(&texts) {
                let found: Option<Value> = found.map(|json| serde_json::from_str(json).expect("JSON"));
                prop_assert_eq!(found.as_ref(), document.pointer(text));
            }
        }
    }
}
