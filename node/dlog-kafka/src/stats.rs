//! Counts the requests and errors of Kafka's clients.

use super::apis::APIS;
use dlog_metrics::kafka::KafkaStats;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use std::ops::Range;

/// Kafka's error codes.
const ERRORS: Range<i16> = -1..140;

/// Counters for all supported requests and all errors.
pub fn new() -> KafkaStats {
    let name = |code| {
        ResponseError::try_from_code(code).map(|error| error.to_string()).unwrap_or_default()
    };
    KafkaStats::new(APIS.iter().map(|api| format!("{:?}", api.key)), ERRORS.map(name).collect())
}

pub fn count_request(stats: &KafkaStats, key: ApiKey) {
    if let Some(request) = index_of(key) {
        stats.count_request(request);
    }
}

/// Counts an error that a client gets. The code 0 is no error.
pub fn count_error(stats: &KafkaStats, key: ApiKey, error: i16) {
    if let Some(request) = index_of(key)
        && error != 0
        && ERRORS.contains(&error)
    {
        stats.count_error(request, error.abs_diff(ERRORS.start).into());
    }
}

fn index_of(key: ApiKey) -> Option<usize> {
    APIS.iter().position(|api| api.key == key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_metrics::kafka::Program;

    #[test]
    fn errors_are_counted_by_name() {
        let seen = new();
        for error in [6, 0, 6, -1, 139, 9999, i16::MIN] {
            count_error(&seen, ApiKey::Fetch, error);
        }
        let fetch = |error: &str, count| ("Fetch".to_string(), error.to_string(), count);
        let told: Vec<_> =
            seen.errors().filter(|(_, error, _)| !error.starts_with("Unknown error")).collect();
        assert_eq!(told, [fetch("UnknownServerError", 1), fetch("NotLeaderOrFollower", 2)]);
    }

    #[test]
    fn a_program_is_listed_as_long_as_it_is_connected() {
        let seen = new();
        let program = Program { name: "librdkafka 2.16.2".into(), address: None };
        let (first, second) = (seen.connect(program.clone()), seen.connect(program.clone()));
        assert_eq!(seen.clients(), [(program.clone(), 2)]);
        drop(first);
        assert_eq!(seen.clients(), [(program, 1)]);
        drop(second);
        assert!(seen.clients().is_empty());
    }
}
