//! The parameters that say which records a read returns.

use super::problem::Problem;
use super::query::Query;
use dlog_client::{Condition, Filter, FilterError};

/// Takes the conditions of a request: each `where`, and the four parameters that are short for one.
pub fn filter(query: &mut Query) -> Result<Filter, Problem> {
    let header = |text: &str| match text.split_once(':') {
        Some((name, prefix)) => Ok(Condition::header_prefix(name, prefix)),
        None => Err(format!("{text:?} is not a header filter; write NAME:PREFIX")),
    };
    let short = [
        query.one("key")?.map(Condition::key_equals),
        query.one("key_prefix")?.map(Condition::key_prefix),
        query.read("header", header)?,
        query.one("contains")?.map(Condition::value_contains),
    ];
    let invalid = |error: FilterError| Problem::invalid(error.to_string());
    let written: Result<Vec<Condition>, _> =
        query.all("where").iter().map(|text| text.parse()).collect();
    Filter::new(short.into_iter().flatten().chain(written.map_err(invalid)?)).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::{Header, Record, TimestampMs};

    fn assert_matches(record: &Record, good: &[&str], bad: &[&str]) {
        for text in good.iter().chain(bad) {
            let filter = filter(&mut Query::parse(Some(text)).expect("text")).expect("valid");
            assert_eq!(filter.matches(record), good.contains(text), "{text}");
        }
    }

    #[test]
    fn all_conditions_must_hold() {
        let mut record = Record::new(TimestampMs(1), "the value").with_key("key-1");
        record.headers.push(Header { key: "h=".into(), value: Some("a:bc".into()) });
        let good = [
            "",
            "key=key-1",
            "key_prefix=key",
            "header=h=:a:b",
            "contains=e%20v&where=key^=k&where=value*=t",
        ];
        let bad = [
            "key=key",
            "key=+key-1",
            "key_prefix=y",
            "header=h=:b",
            "header=h:",
            "contains=val&where=key=no",
        ];
        assert_matches(&record, &good, &bad);
    }

    #[test]
    fn an_empty_prefix_matches_null_and_an_empty_key_does_not() {
        let mut record = Record::new(TimestampMs(1), "");
        (record.value, record.headers) = (None, vec![Header { key: "h".into(), value: None }]);
        assert_matches(
            &record,
            &["key_prefix=", "contains=", "header=h:"],
            &["key=", "header=h:a"],
        );
    }
}
