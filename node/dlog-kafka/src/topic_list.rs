//! What the requests that create, extend and delete topics share: each has a list of topics, and
//! one topic's error doesn't affect the others.

use super::errors::KafkaError;
use dlog_replication::command::NodeSet;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;
use std::collections::HashMap;
use std::hash::Hash;

/// Checks each topic, passes those that pass to `execute` all at once, and pairs each topic with
/// its result. As in Kafka, a topic that is listed twice gets one error.
pub async fn each_once<
    Topic,
    Key: Hash + Eq,
    Checked,
    Done,
    Results: Future<Output = Vec<Done>>,
>(
    mut topics: Vec<Topic>,
    key: impl Fn(&Topic) -> Key,
    check: impl Fn(&Topic) -> Result<Checked, KafkaError>,
    execute: impl FnOnce(Vec<Checked>) -> Results,
) -> Vec<(Topic, Result<Done, KafkaError>)> {
    let mut is_repeated = HashMap::new();
    topics.retain(|topic| {
        !*is_repeated.entry(key(topic)).and_modify(|again| *again = true).or_insert(false)
    });
    let mut passed = Vec::new();
    let mut checks = Vec::new();
    for topic in &topics {
        checks.push(if is_repeated[&key(topic)] {
            refused(ResponseError::InvalidRequest, "the request names this topic more than once")
        } else {
            check(topic).map(|checked| passed.push(checked))
        });
    }
    let mut results = execute(passed).await.into_iter();
    let results = checks
        .into_iter()
        .map(|check| check.map(|()| results.next().expect("one for each that passed")));
    topics.into_iter().zip(results).collect()
}

pub fn refused<T>(error: ResponseError, text: impl Into<String>) -> Result<T, KafkaError> {
    Err((error.code(), text.into()))
}

/// A negative id becomes one that no node has.
pub fn node_set(brokers: &[BrokerId]) -> NodeSet {
    NodeSet { nodes: brokers.iter().map(|id| id.0.cast_unsigned()).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_topic_gets_its_own_result() {
        let check = |number: &i32| {
            if *number < 0 { refused(ResponseError::InvalidConfig, "") } else { Ok(*number) }
        };
        let double = |numbers: Vec<i32>| {
            std::future::ready(Vec::from_iter(numbers.into_iter().map(|n| n * 2)))
        };
        let results = each_once(vec![1, 7, -1, 7, 2, 7], |number| *number, check, double).await;
        let codes = Vec::from_iter(
            results.into_iter().map(|(number, done)| (number, done.map_err(|(code, _)| code))),
        );
        assert_eq!(codes, [(1, Ok(2)), (7, Err(42)), (-1, Err(40)), (2, Ok(4))]);
    }
}
