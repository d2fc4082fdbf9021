//! [`Query`]: the parameters after the `?` of a request. Each call takes those that it knows. If
//! others remain, the request is refused, so that a typing error is never ignored.

use super::problem::Problem;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// Names and values. A name may occur several times.
#[derive(Debug, Default)]
pub struct Query(BTreeMap<String, Vec<Vec<u8>>>);

/// The parameters that may name keys of a table, and so needn't be UTF-8.
const OF_BYTES: [&str; 2] = ["prefix", "after"];

/// Decodes `%XX`. Returns `None` if the result isn't UTF-8 or an escape is malformed.
fn percent_decoded(text: &str) -> Option<String> {
    String::from_utf8(percent_decoded_bytes(text)?).ok()
}

pub fn percent_decoded_bytes(text: &str) -> Option<Vec<u8>> {
    let decoded = Vec::from_iter(percent_decode_str(text));
    // The library leaves a malformed escape as it is. Each valid one turns three bytes into one.
    (decoded.len() + 2 * text.matches('%').count() == text.len()).then_some(decoded)
}

/// Decodes a name or a value of the query, where `+` is a space.
fn decoded(text: &str) -> Option<String> {
    percent_decoded(&text.replace('+', " "))
}

/// Decodes a segment of a path.
pub fn segment(text: &str) -> Result<String, Problem> {
    percent_decoded(text)
        .ok_or_else(|| Problem::invalid(format!("{text:?} isn't valid URL encoding")))
}

impl Query {
    /// Parses the query of a request.
    ///
    /// # Errors
    /// If it isn't valid UTF-8 after decoding.
    pub fn parse(query: Option<&str>) -> Result<Query, Problem> {
        let mut all: BTreeMap<String, Vec<Vec<u8>>> = BTreeMap::new();
        for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let wrong = || Problem::invalid(format!("{pair:?} isn't valid URL encoding"));
            let (name, value) = decoded(name)
                .zip(percent_decoded_bytes(&value.replace('+', " ")))
                .ok_or_else(wrong)?;
            if !OF_BYTES.contains(&name.as_str()) {
                str::from_utf8(&value).map_err(|_| wrong())?;
            }
            all.entry(name).or_default().push(value);
        }
        Ok(Query(all))
    }

    /// Takes all values of a name.
    pub fn all(&mut self, name: &str) -> Vec<String> {
        self.0
            .remove(name)
            .iter()
            .flatten()
            .map(|value| String::from_utf8_lossy(value).into_owned())
            .collect()
    }

    /// Takes the value of a name.
    ///
    /// # Errors
    /// If there are several.
    pub fn one(&mut self, name: &str) -> Result<Option<String>, Problem> {
        let text = self.bytes(name)?.map(String::from_utf8).transpose();
        text.map_err(|_| Problem::invalid(format!("{name} isn't UTF-8")))
    }

    /// As [`Query::one`], for a parameter of [`OF_BYTES`].
    pub fn bytes(&mut self, name: &str) -> Result<Option<Vec<u8>>, Problem> {
        let mut all = self.0.remove(name).unwrap_or_default();
        match all.len() {
            0 | 1 => Ok(all.pop()),
            _ => Err(Problem::invalid(format!("{name} is given twice"))),
        }
    }

    pub fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Takes a whole number.
    ///
    /// # Errors
    /// If there are several, or it isn't one of the `allowed`.
    pub fn number<T: FromStr + PartialOrd + Display>(
        &mut self,
        name: &str,
        allowed: RangeInclusive<T>,
    ) -> Result<Option<T>, Problem> {
        let wrong = |text: &str| {
            format!("{text:?} is not a number from {} to {}", allowed.start(), allowed.end())
        };
        self.read(name, |text| {
            text.parse().ok().filter(|number| allowed.contains(number)).ok_or_else(|| wrong(text))
        })
    }

    /// Takes one of these words; the first if there is none.
    ///
    /// # Errors
    /// If there are several, or another word.
    pub fn choice(&mut self, name: &str, words: &[&'static str]) -> Result<&'static str, Problem> {
        let wrong = |text: &str| format!("{text:?} is not one of {}", words.join(", "));
        let find = |text: &str| {
            words.iter().copied().find(|word| *word == text).ok_or_else(|| wrong(text))
        };
        Ok(self.read(name, find)?.unwrap_or(words[0]))
    }

    /// Takes the value of a name and parses it with `read`, whose error says what is allowed.
    ///
    /// # Errors
    /// If there are several, or the value can't be parsed.
    pub fn read<T>(
        &mut self,
        name: &str,
        read: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, Problem> {
        let value = self.one(name)?;
        value
            .map(|text| read(&text).map_err(|why| Problem::invalid(format!("{name}: {why}"))))
            .transpose()
    }

    /// Takes a switch: `?dry_run` or `?dry_run=true`.
    ///
    /// # Errors
    /// If it has another value, or several.
    pub fn switch(&mut self, name: &str) -> Result<bool, Problem> {
        let read =
            |text: &str| if text.is_empty() { Ok(true) } else { dlog_format::units::switch(text) };
        Ok(self.read(name, read)?.unwrap_or(false))
    }

    /// Refuses the parameters that no call has taken.
    ///
    /// # Errors
    /// If there are any.
    pub fn end(&self) -> Result<(), Problem> {
        match self.0.keys().next() {
            None => Ok(()),
            Some(name) => Err(Problem::invalid(format!(
                "this call has no parameter {name}; /v1/openapi.json lists those that it has"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_and_unknown_parameters_are_refused() {
        let mut query = Query::parse(Some("from=-10&key=a%20b+c&dry_run&n=x&n=y")).expect("text");
        assert_eq!(query.one("from").expect("once").as_deref(), Some("-10"));
        assert_eq!(query.one("key").expect("once").as_deref(), Some("a b c"));
        assert!(query.switch("dry_run").expect("a switch") && !query.switch("raw").expect("none"));
        assert!(query.one("n").is_err(), "twice");
        for malformed in ["a=%f", "a=%ff", "a=100%", "a=%%41", "%zz=1"] {
            assert!(Query::parse(Some(malformed)).is_err(), "{malformed}");
        }
        assert_eq!(decoded("%2B%2541%C3%BC").as_deref(), Some("+%41ü"));
        assert!(Query::parse(Some("form=1")).expect("text").end().is_err());
        assert_eq!(segment("a+b%2Fc").expect("text"), "a+b/c");
    }
}
