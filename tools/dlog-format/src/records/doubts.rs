//! Warnings about conditions that are valid, but probably don't match what their author means.

use super::framing::{Part, binary_format};
use dlog_client::encryption::is_sealed;
use dlog_client::{Client, Condition, ConsumerOptions, Filter, Selection, Start};
use dlog_core::filter::Test;
use std::time::Duration;

/// The longest wait for a sample. The read itself reports what is wrong with the topic.
const SAMPLE_WAIT: Duration = Duration::from_secs(1);

/// Notices the habits of other languages: `==`, and single quotes.
pub fn of_spelling(condition: &Condition) -> Option<String> {
    match (condition.test(), condition.operand()) {
        (Test::KeyEquals | Test::HeaderEquals, [b'=', ..]) => Some(format!(
            "{condition} looks for a text that begins with =; the operator is a single ="
        )),
        (_, [b'\'', .., b'\'']) if condition.test() != Test::ValueContains => Some(format!(
            "{condition} looks for a text with single quotes around it; leave them out"
        )),
        _ => None,
    }
}

/// Notices a condition on values in a topic whose latest records are encrypted, or in Avro or
/// Protobuf.
pub async fn of_values(
    client: &Client,
    filter: &Filter,
    reading: ConsumerOptions,
) -> Option<String> {
    let is_on_value = |condition: &&Condition| match condition.test() {
        Test::KeyEquals
        | Test::KeyPrefix
        | Test::HeaderExists
        | Test::HeaderEquals
        | Test::HeaderPrefix => false,
        _ => !condition.operand().is_empty(),
    };
    let condition = filter.conditions().iter().find(is_on_value)?;
    let sample = async {
        let latest = ConsumerOptions { from: Start::Last(1), to: None, follow: false, ..reading };
        let client = client.clone().with_selection(Selection::default());
        client.consumer(latest).await.ok()?.next().await?.ok()
    };
    let sample = tokio::time::timeout(SAMPLE_WAIT, sample).await.ok()??;
    if let Some(format) = Part::Value.frame(&sample.record).as_ref().and_then(binary_format) {
        return Some(format!(
            "{condition} sees only the bytes of {format}; `dlog consume --decode` sees its JSON"
        ));
    }
    is_sealed(&sample.record).then(|| {
        format!("{condition} can't match encrypted values without `dlog consume --decrypt-with`")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_doubled_operator_and_single_quotes_are_noticed() {
        let is_doubted = |text: &str| of_spelling(&text.parse().expect(text)).is_some();
        assert!(["key==k1", "header.n == 5", "/s='JFK'", "key='a'"].into_iter().all(is_doubted));
        assert!(
            !["key=a=", "key^==", "value*='a'", "/s=\"'a'\"", "key='", "header.n"]
                .into_iter()
                .any(is_doubted)
        );
    }
}
