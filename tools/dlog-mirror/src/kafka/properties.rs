//! Parses a properties file by Java's rules, and the JAAS line in it. No error quotes the text.

use anyhow::Context;
use std::collections::BTreeMap;

/// The keys and values of a file. As in Kafka's clients, values are trimmed and the last one
/// counts.
pub fn parse(file: &[u8]) -> anyhow::Result<BTreeMap<String, String>> {
    // Java reads Latin-1. A byte-order mark overrides that, and would else become part of a key.
    let (text, _, is_malformed) = encoding_rs::WINDOWS_1252.decode(file);
    let text = text.replace("\r\n", "\n");
    anyhow::ensure!(!is_malformed && !text.contains('\0'), "it is no text file");
    let mut lines = (1..).zip(text.split(['\n', '\r']).map(str::trim_start));
    let mut properties = BTreeMap::new();
    while let Some((number, first)) =
        lines.find(|(_, line)| !line.is_empty() && !line.starts_with(['#', '!']))
    {
        let mut line = first.to_owned();
        while ends_in_escape(&line) {
            line.pop();
            line.push_str(lines.next().map_or("", |(_, next)| next));
        }
        let separator =
            line.match_indices(['=', ':', ' ', '\t']).find(|(at, _)| !ends_in_escape(&line[..*at]));
        let (key, rest) = line.split_at(separator.map_or(line.len(), |(at, _)| at));
        let value = rest.trim_start().strip_prefix(['=', ':']).unwrap_or(rest);
        let malformed =
            || format!("line {number} has \\u without four hex digits; write a backslash as \\\\");
        let (key, value) = unescape(key).zip(unescape(value)).with_context(malformed)?;
        properties.insert(key, value.trim().to_owned());
    }
    Ok(properties)
}

fn ends_in_escape(text: &str) -> bool {
    text.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

fn unescape(text: &str) -> Option<String> {
    let mut chars = text.chars();
    let mut units = Vec::new();
    while let Some(first) = chars.next() {
        let meant =
            match (first == '\\').then(|| chars.next()).flatten() {
                Some('u') => {
                    units.push((0..4).try_fold(0, |unit, _| {
                        Some(unit * 16 + chars.next()?.to_digit(16)? as u16)
                    })?);
                    continue;
                }
                Some('n') => '\n',
                Some('r') => '\r',
                Some('t') => '\t',
                Some('f') => '\x0c',
                other => other.unwrap_or(first),
            };
        units.extend_from_slice(meant.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}

/// The value of an option in `MODULE required KEY="VALUE" …;`.
pub fn jaas_option(mut rest: &str, wanted: &str) -> Option<String> {
    loop {
        let (before, after) = rest.split_once('=')?;
        let after = after.trim_start();
        let value;
        (value, rest) = match after.split_at_checked(1) {
            Some((quote @ ("\"" | "'"), inner)) => {
                let (end, _) =
                    inner.match_indices(quote).find(|(at, _)| !ends_in_escape(&inner[..*at]))?;
                (&inner[..end], &inner[end + 1..])
            }
            _ => after.split_once([' ', '\t', '\n', ';']).unwrap_or((after, "")),
        };
        if before.split_whitespace().next_back() == Some(wanted) {
            return unescape(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_file_as_people_save_it_equals_a_clean_one() {
        let clean =
            parse("servers=a:1,b:2\npass word=\\u00e9=\\\\\nempty=\n".as_bytes()).expect("valid");
        assert_eq!(Vec::from_iter(clean.values()), ["", "word=é=\\", "a:1,b:2"]);
        let saved = "\u{feff}servers : a\\:1,\\\r\n    b:2 \r\n# a comment \\\r\n  \
                     pass\t=word\\=\\u00e9=\\\\\r!x\nempty";
        let utf16 = Vec::from_iter(saved.encode_utf16().flat_map(u16::to_le_bytes));
        for file in [
            saved.as_bytes(),
            &utf16,
            b"servers=old\nservers a:1,b:2\npass:word=\xe9=\\\\\nempty:\\",
        ] {
            assert_eq!(parse(file).expect("valid"), clean);
        }
        let error = parse(b"\npassword=secret\\user").expect_err("malformed").to_string();
        assert!(error.starts_with("line 2") && !error.contains("secret"));
    }

    #[test]
    fn jaas_values_have_either_quote_or_none() {
        let line =
            r#"Module required note="password=no" username = 'a b' password="x\";\\" bare=1;"#;
        let found = ["username", "password", "bare", "other"].map(|key| jaas_option(line, key));
        assert_eq!(
            found.each_ref().map(Option::as_deref),
            [Some("a b"), Some("x\";\\"), Some("1"), None]
        );
    }

    proptest! {
        #[test]
        fn any_escaped_value_comes_back(value in "\\PC*", noise in "[\\\\u=:'\" \r\né0]*") {
            let escaped = String::from_iter(value.encode_utf16().map(|unit| format!("\\u{unit:04x}\\\n  ")));
            prop_assert_eq!(&parse(format!("key={escaped}").as_bytes()).expect("valid")["key"], value.trim());
            prop_assert!(!parse(noise.as_bytes()).is_ok_and(|found| found.contains_key("key")));
            prop_assert_eq!(jaas_option(&noise, "key"), None);
        }
    }
}
