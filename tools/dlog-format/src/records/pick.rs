//! Extracts values from a line of JSON by pointer, each as its JSON text. It validates the whole
//! line in one pass and keeps nothing else. Building a tree would cost more than all other work on
//! a line, and even a map of raw values makes this step about 40% slower.

use super::malformed;
use dlog_core::filter;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;

/// A parsed JSON pointer (RFC 6901). It has no tokens if it refers to the whole document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pointer {
    text: String,
    tokens: Vec<String>,
}

impl Pointer {
    pub fn new(text: &str) -> Result<Pointer, String> {
        let invalid = |why| format!("{text:?} is not like /tailnum or /plane/tailnum: {why}");
        let tokens = if text.is_empty() {
            Vec::new()
        } else {
            filter::Pointer::new(text).map_err(invalid)?.names()
        };
        Ok(Pointer { text: text.to_string(), tokens })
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
    let mut found = [None; 2];
    let wanted = pointers.map(|pointer| pointer.map(|pointer| &pointer.tokens[..]));
    let mut deserializer = serde_json::Deserializer::from_slice(line);
    let result = Node { wanted, found: &mut found }.deserialize(&mut deserializer);
    result.and_then(|()| deserializer.end()).map_err(|error| malformed::explain(&error, line))?;
    Ok(found)
}

/// The content of a JSON string, borrowed unless it has escapes.
///
/// # Errors
/// If it is not a valid string.
pub fn unquote(json: &str) -> Result<Cow<'_, str>, String> {
    serde_json::from_str(json)
        .map(|Text(text)| text)
        .map_err(|error| malformed::explain(&error, json.as_bytes()))
}

/// The rest of each pointer's path, if it leads through a value.
type Wanted<'a> = [Option<&'a [String]>; 2];

/// A value in the document that is on the path of some pointer.
struct Node<'w, 'f, 'de> {
    wanted: Wanted<'w>,
    found: &'f mut [Option<&'de str>; 2],
}

impl<'de> DeserializeSeed<'de> for Node<'_, '_, 'de> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(mut self, deserializer: D) -> Result<(), D::Error> {
        if self.wanted.iter().flatten().all(|path| !path.is_empty()) {
            return deserializer.deserialize_any(self);
        }
        let json = <&RawValue>::deserialize(deserializer)?.get();
        for (path, found) in self.wanted.iter_mut().zip(self.found.iter_mut()) {
            if path.take_if(|path| path.is_empty()).is_some() {
                *found = Some(json);
            }
        }
        if self.wanted == [None; 2] {
            return Ok(());
        }
        // The other pointer continues below this value.
        self.deserialize(&mut serde_json::Deserializer::from_str(json)).map_err(D::Error::custom)
    }
}

/// An array index by RFC 6901: digits without a leading zero.
fn array_index(token: &str) -> Option<usize> {
    if token.starts_with('+') || (token.starts_with('0') && token.len() > 1) {
        None
    } else {
        token.parse().ok()
    }
}

impl<'w, 'de> Node<'w, '_, 'de> {
    /// The child with this name, if a pointer leads to it or through it.
    fn child(&mut self, is_named: impl Fn(&str) -> bool) -> Option<Node<'w, '_, 'de>> {
        let wanted = self.wanted.map(|path| {
            let (name, rest) = path?.split_first()?;
            is_named(name).then_some(rest)
        });
        let own = wanted.iter().zip(self.found.iter_mut()).filter(|(path, _)| path.is_some());
        // If a name occurs twice, the last one counts, as with every common parser.
        own.for_each(|(_, found)| *found = None);
        wanted.iter().any(Option::is_some).then_some(Node { wanted, found: self.found })
    }
}

impl<'de> Visitor<'de> for Node<'_, '_, 'de> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some(Text(name)) = map.next_key()? {
            match self.child(|token| token == name) {
                Some(child) => map.next_value_seed(child)?,
                None => _ = map.next_value::<IgnoredAny>()?,
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
        for index in 0usize.. {
            let more = match self.child(|token| array_index(token) == Some(index)) {
                Some(child) => items.next_element_seed(child)?.is_some(),
                None => items.next_element::<IgnoredAny>()?.is_some(),
            };
            if !more {
                break;
            }
        }
        Ok(())
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }
}

/// A string, borrowed from the line unless it has escapes.
struct Text<'a>(Cow<'a, str>);

impl<'de> Deserialize<'de> for Text<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Text<'de>, D::Error> {
        struct TextVisitor;
        impl<'de> Visitor<'de> for TextVisitor {
            type Value = Text<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("text")
            }

            fn visit_borrowed_str<E: Error>(self, text: &'de str) -> Result<Text<'de>, E> {
                Ok(Text(Cow::Borrowed(text)))
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Text<'de>, E> {
                Ok(Text(Cow::Owned(text.to_owned())))
            }
        }
        deserializer.deserialize_str(TextVisitor)
    }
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
        assert!(unquote(r#""\ud800""#).is_err() && unquote("7").is_err());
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
