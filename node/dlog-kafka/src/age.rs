//! [`Age`]: when a connection was accepted. In the old protocol of transactions, coordinators know
//! a late request only by its connection: the client has repeated it on a newer one.

use super::request::Fault;
use dlog_core::MonotonicTime;
use dlog_groups::transactions::TransactionError;
use dlog_node::api::NodeContext;
use dlog_node_coordinator::CoordinatorContext;
use kafka_protocol::messages::ApiKey;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// How long a connection must be idle before it is closed, so that this rarely crosses a request.
const IDLE_BEFORE_CLOSE: Duration = Duration::from_millis(50);

/// The age of one connection.
#[derive(Debug)]
pub struct Age {
    accepted: Instant,
    is_too_old: AtomicBool,
    /// Whether the client gives up a transaction when a coordinator refuses a request once.
    repeats_no_request: AtomicBool,
}

impl Age {
    pub fn new(accepted: Instant) -> Age {
        Age {
            accepted,
            is_too_old: AtomicBool::new(false),
            repeats_no_request: AtomicBool::new(false),
        }
    }

    /// When it was accepted, by the clock of the node's coordinators.
    pub fn accepted(&self, context: &NodeContext) -> MonotonicTime {
        context.clock().at(self.accepted)
    }

    /// Notes a request of a client that hasn't described itself.
    pub fn note_request(&self, request: &[u8]) {
        self.repeats_no_request.fetch_or(is_of_kafkajs(request) == Some(true), Ordering::Relaxed);
    }

    /// Waits for the length of the next request.
    ///
    /// # Errors
    /// Also if a new coordinator would refuse the connection, and the client can't handle that. It
    /// connects again when it finds the connection closed.
    pub async fn wait_idle(
        &self,
        context: impl FnOnce() -> Option<Arc<CoordinatorContext>>,
        length: impl Future<Output = Result<u32, Fault>>,
    ) -> Result<u32, Fault> {
        let context = self.repeats_no_request.load(Ordering::Relaxed).then(context).flatten();
        let Some(context) = context else { return length.await };
        let outlived = async {
            context.coordinator_takes_over(self.accepted(context.node())).await;
            tokio::time::sleep(IDLE_BEFORE_CLOSE).await;
        };
        tokio::select! {
            biased;
            length = length => length,
            () = outlived => Err(Fault::Later("a coordinator has moved to this node")),
        }
    }

    /// Notes a coordinator's refusal of one of the connection's requests.
    pub fn note(&self, error: &TransactionError) {
        self.is_too_old.fetch_or(*error == TransactionError::Late, Ordering::Relaxed);
    }

    /// Whether it must be closed after the answer, so that a client that still uses it connects
    /// again.
    pub fn is_too_old(&self) -> bool {
        self.is_too_old.load(Ordering::Relaxed)
    }
}

/// Whether a request shows KafkaJS, which doesn't name itself, and sends ApiVersions on its first
/// connection only. sarama sends the same versions of other requests, so these count only with
/// KafkaJS's default client id, or if they are about a transaction.
fn is_of_kafkajs(request: &[u8]) -> Option<bool> {
    let ([0, key, 0, version, ..], rest) = request.split_first_chunk::<8>()? else { return None };
    let (client, body) = split_string(rest)?;
    let is_transactional = match (ApiKey::try_from(i16::from(*key)).ok()?, version) {
        (ApiKey::ApiVersions, 2) | (ApiKey::AddPartitionsToTxn, 1) => true,
        (ApiKey::Metadata, 6) => false,
        (ApiKey::Produce, 7) | (ApiKey::InitProducerId, 1) => !split_string(body)?.0.is_empty(),
        (ApiKey::FindCoordinator, 2) => split_string(body)?.1 == [1],
        _ => return None,
    };
    Some(is_transactional || client == b"kafkajs")
}

/// Splits off a string, which is empty if it is null.
fn split_string(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(usize::try_from(i16::from_be_bytes(*length)).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_without_transactions_is_not_taken_for_kafkajs() {
        let cases: [(ApiKey, u8, &str, &[u8], bool); 8] = [
            (ApiKey::Metadata, 6, "sarama", b"", false),
            (ApiKey::FindCoordinator, 2, "sarama", b"\0\x01g\0", false),
            (ApiKey::Produce, 7, "sarama", b"\xff\xff", false),
            (ApiKey::InitProducerId, 1, "sarama", b"\xff\xff", false),
            (ApiKey::Metadata, 6, "kafkajs", b"", true),
            (ApiKey::ApiVersions, 2, "shop", b"", true),
            (ApiKey::FindCoordinator, 2, "shop", b"\0\x01t\x01", true),
            (ApiKey::Produce, 7, "shop", b"\0\x01t", true),
        ];
        for (key, version, client, body, is_known) in cases {
            let head = [0, key as u8, 0, version, 0, 0, 0, 1, 0, client.len() as u8];
            let request = [&head, client.as_bytes(), body].concat();
            assert_eq!(is_of_kafkajs(&request), Some(is_known), "{key:?} of {client}");
        }
    }
}
