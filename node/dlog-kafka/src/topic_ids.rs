//! The UUIDs by which Kafka names topics. They consist of the first eight bytes of the cluster's id
//! and the topic's id, so no two topics ever share one.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dlog_core::TopicId;
use dlog_storage::ClusterId;
use uuid::Uuid;

pub fn uuid_of(cluster: ClusterId, topic: TopicId) -> Uuid {
    let [high, _] = halves(cluster.0);
    Uuid::from_u64_pair(high, topic.0)
}

/// The topic of a UUID; `None` if it is from another cluster.
pub fn topic_of(cluster: ClusterId, uuid: Uuid) -> Option<TopicId> {
    let (high, low) = uuid.as_u64_pair();
    (high == halves(cluster.0)[0]).then_some(TopicId(low))
}

/// The cluster's id in Kafka's form: 22 characters of URL-safe base64.
pub fn cluster_text(cluster: ClusterId) -> String {
    URL_SAFE_NO_PAD.encode(cluster.0)
}

fn halves(id: [u8; 16]) -> [u64; 2] {
    let id = u128::from_be_bytes(id);
    [(id >> 64) as u64, id as u64]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_topic_of_each_cluster_has_its_own() {
        let [one, two] = [ClusterId([7; 16]), ClusterId([8; 16])];
        let uuid = uuid_of(one, TopicId(3));
        assert_eq!(topic_of(one, uuid), Some(TopicId(3)));
        assert_eq!(topic_of(two, uuid), None);
        assert_eq!(uuid.to_string(), "07070707-0707-0707-0000-000000000003");
    }

    #[test]
    fn a_cluster_has_22_letters() {
        assert_eq!(cluster_text(ClusterId([0; 16])), "A".repeat(22));
        assert_eq!(cluster_text(ClusterId([0xff; 16])), format!("{}w", "_".repeat(21)));
        // The expected text is that of Python's `base64.urlsafe_b64encode(bytes(range(16)))`.
        let counted = std::array::from_fn(|at| at as u8);
        assert_eq!(cluster_text(ClusterId(counted)), "AAECAwQFBgcICQoLDA0ODw");
    }
}
