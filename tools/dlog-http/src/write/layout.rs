//! [`Layout`]: how the body of a write holds its records, by its content type and parameters.

use crate::header;
use crate::input::{self, LineFormat};
use crate::problem::Problem;
use crate::query::Query;
use crate::response::{JSON, LINES};
use dlog_client::Record;
use dlog_format::records::time::Unit;
use tonic::codegen::http::HeaderMap;

/// JSON lines have no registered type, so senders use all of these.
const LINE_TYPES: [&str; 8] = [
    LINES,
    "application/ndjson",
    "application/jsonl",
    "application/x-jsonl",
    "application/jsonlines",
    "application/x-jsonlines",
    "application/json-lines",
    "application/stream+json",
];

/// The beginnings of types that wrap their content, and what to send instead. As a value, the
/// wrapping would be stored with it.
const WRAPPING_TYPES: [(&str, &str); 2] = [
    ("multipart/form-data", "send the file itself as the body, as `curl --data-binary @FILE` does"),
    (
        "application/vnd.kafka.",
        "send the list in `records` as application/json, with `json` in place of `value` for JSON, \
         and {\"base64\":…} for bytes",
    ),
];

#[derive(Debug)]
pub enum Layout {
    /// The body is the value of a record with these other parts.
    Value(Record),
    /// JSON with records, whose timestamps have this unit.
    Document(Option<Unit>),
    Lines(LineFormat),
}

impl Layout {
    /// Takes the parameters that describe the records.
    ///
    /// # Errors
    /// 400 for a wrong parameter, 415 for a type that wraps its content.
    pub fn from_request(headers: &HeaderMap, query: &mut Query) -> Result<Layout, Problem> {
        let raw = query.switch("raw")?;
        let lines = query.switch("lines")?;
        let unit = query.read("timestamp_unit", Unit::named)?;
        let kind = header(headers, "content-type").unwrap_or_default();
        let kind = kind.split([';', ',']).next().unwrap_or_default().trim().to_ascii_lowercase();
        if raw && lines {
            return Err(Problem::invalid(
                "give either raw, for one record, or lines, for a record of each line",
            ));
        }
        if raw {
            return Ok(Layout::Value(input::template(query, unit)?));
        }
        if let Some((_, advice)) = WRAPPING_TYPES.iter().find(|(start, _)| kind.starts_with(start))
        {
            let text = format!(
                "dlog doesn't unwrap {kind}: {advice}. To store the body as one record, add ?raw"
            );
            return Err(Problem::unsupported_body(&text));
        }
        Ok(match kind.as_str() {
            _ if lines => Layout::Lines(LineFormat::Values(input::template(query, unit)?)),
            JSON => Layout::Document(unit),
            kind if LINE_TYPES.contains(&kind) => Layout::Lines(LineFormat::Records(unit)),
            _ => Layout::Value(input::template(query, unit)?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_come_before_the_type() {
        for (kind, query, expected) in [
            ("Application/JSON; charset=utf-8", "", "Document"),
            ("application/json", "raw", "Value"),
            ("application/json", "lines", "Lines(Values"),
            ("application/jsonlines", "timestamp_unit=s", "Lines(Records(Some(S"),
            ("application/jsonlines", "raw", "Value"),
            ("application/cloudevents+json", "", "Value"),
            ("application/vnd.kafka.json.v2+json", "", "415"),
            ("multipart/form-data; boundary=x", "lines", "415"),
            ("multipart/form-data; boundary=x", "raw", "Value"),
            ("text/plain", "raw&lines", "400"),
            ("text/plain", "timestamp=1766400000", "400"),
            ("text/plain", "timestamp_unit=h", "400"),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("content-type", kind.parse().expect("a header"));
            let found =
                match Layout::from_request(&headers, &mut Query::parse(Some(query)).expect("text"))
                {
                    Ok(layout) => format!("{layout:?}"),
                    Err(problem) => problem.status.to_string(),
                };
            assert!(found.starts_with(expected), "{kind} with {query:?}: {found}");
        }
    }
}
