//! Lists of media types or encodings in a header, with their weights.

use super::header;
use super::response::{EVENTS, JSON, LINES};
use tonic::codegen::http::HeaderMap;

/// The weight that a header such as `Accept` gives to `wanted`, if it names it.
fn weight(headers: &HeaderMap, name: &str, wanted: &str) -> Option<f32> {
    header(headers, name)?.split(',').find_map(|item| {
        let mut parts = item.split(';').map(str::trim);
        parts.next().filter(|first| first.eq_ignore_ascii_case(wanted))?;
        Some(parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0))
    })
}

/// Whether a header such as `Accept` or `Content-Type` names `wanted`, and not with weight 0.
pub fn names(headers: &HeaderMap, name: &str, wanted: &str) -> bool {
    weight(headers, name, wanted).is_some_and(|weight| weight > 0.0)
}

/// The media type in which a request wants records: [`EVENTS`], [`LINES`] or [`JSON`]. A stream has
/// to be named, and wins if the weights are equal.
pub fn preferred(headers: &HeaderMap) -> &'static str {
    let of = |kind| weight(headers, "accept", kind);
    let page = [JSON, "application/*", "*/*"].into_iter().find_map(of).unwrap_or(0.0);
    let [events, lines] = [EVENTS, LINES].map(|kind| of(kind).unwrap_or(0.0));
    let (stream, weight) = if events >= lines { (EVENTS, events) } else { (LINES, lines) };
    if weight > 0.0 && weight >= page { stream } else { JSON }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::codegen::http::header::ACCEPT;

    #[test]
    fn the_heaviest_type_wins() {
        for (accept, wanted) in [
            ("*/*", JSON),
            ("text/html", JSON),
            ("text/event-stream", EVENTS),
            ("Application/X-NDJSON, */*", LINES),
            ("application/json, text/event-stream", EVENTS),
            ("application/json, text/event-stream;q=0.1", JSON),
            (
                "application/json;q=0.2, */*, application/x-ndjson; q=0.5, text/event-stream;q=0.3",
                LINES,
            ),
            ("text/event-stream;q=0", JSON),
        ] {
            assert_eq!(
                preferred(&HeaderMap::from_iter([(ACCEPT, accept.parse().expect("text"))])),
                wanted,
                "{accept}"
            );
        }
    }
}
