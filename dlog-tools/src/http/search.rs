//! [`Filter`]: what a search looks for. There is no index, so it is applied to each record.

use super::problem::Problem;
use super::query::Query;
use dlog_client::Record;
use memchr::memmem::Finder;

/// The conditions of a search. A record must meet all of them.
#[derive(Debug, Default)]
pub struct Filter {
    key: Option<String>,
    key_prefix: Option<String>,
    /// A header's name and a prefix of its value.
    header: Option<(String, String)>,
    contains: Option<Finder<'static>>,
}

impl Filter {
    /// Takes the conditions from a request; `None` if there are none.
    pub fn take(query: &mut Query) -> Result<Option<Filter>, Problem> {
        let header = |text: &str| match text.split_once(':') {
            Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
            None => Err(format!("{text:?} is not a header filter; write NAME:PREFIX")),
        };
        let filter = Filter {
            key: query.one("key")?,
            key_prefix: query.one("key_prefix")?,
            header: query.read("header", header)?,
            contains: query.one("contains")?.map(|text| Finder::new(&text).into_owned()),
        };
        let Filter { key, key_prefix, header, contains } = &filter;
        let is_empty = key.is_none() && key_prefix.is_none() && header.is_none() && contains.is_none();
        Ok((!is_empty).then_some(filter))
    }

    pub fn takes(&self, record: &Record) -> bool {
        let key = record.key.as_deref().unwrap_or_default();
        let value = record.value.as_deref().unwrap_or_default();
        let has_header = |(name, beginning): &(String, String)| {
            let fits = |value: &[u8]| value.starts_with(beginning.as_bytes());
            record.headers.iter().any(|header| header.key == *name && fits(header.value.as_deref().unwrap_or_default()))
        };
        self.key.as_ref().is_none_or(|wanted| record.key.is_some() && key == wanted.as_bytes())
            && self.key_prefix.as_ref().is_none_or(|wanted| key.starts_with(wanted.as_bytes()))
            && self.header.as_ref().is_none_or(has_header)
            && self.contains.as_ref().is_none_or(|wanted| wanted.find(value).is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::{Header, TimestampMs};

    #[test]
    fn all_filters_must_hold() {
        let mut record = Record::new(TimestampMs(1), "the value").with_key("key-1");
        record.headers.push(Header { key: "h".into(), value: Some("abc".into()) });
        let takes = |text: &str| {
            let filter = Filter::take(&mut Query::parse(Some(text)).expect("text")).expect("good");
            filter.is_none_or(|filter| filter.takes(&record))
        };
        for good in ["", "key=key-1", "key_prefix=key", "header=h:ab", "contains=val", "contains=e%20v&key=key-1"] {
            assert!(takes(good), "{good}");
        }
        for bad in ["key=key", "key_prefix=y", "header=h:b", "header=g:", "contains=values", "contains=val&key=no"] {
            assert!(!takes(bad), "{bad}");
        }
    }
}
