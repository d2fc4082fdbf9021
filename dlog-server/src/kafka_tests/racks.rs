//! What a follower answers to a consumer with `client.rack`. Its leader is node 2.

use super::*;
use dlog_core::Offset;
use dlog_node::testing::{apply, catalogue};
use dlog_replication::{CommandBody, RegisterNode};

const VERSION: i16 = 12;
/// The error, the preferred read replica, and whether there are records.
const SERVED: (i16, i32, bool) = (0, -1, true);
const TO_THE_LEADER: (i16, i32, bool) = (0, 2, false);
const NOT_LEADER: (i16, i32, bool) = (6, -1, false);

/// A follower in the rack `east`, with three batches of one record.
async fn follower() -> (TestNode, Client) {
    let node = TestNode::start().await;
    let mut known = catalogue();
    let mut client = Client::of(&node).await;
    for _ in 0..3 {
        let _: ProduceResponse = client.ask(ApiKey::Produce, 9, &produce(9, batch_of(1, 1))).await;
    }
    let name = "n1".into();
    let version = "0".into();
    let rack = "east".into();
    let client_address = "127.0.0.1:7001".into();
    let peer_address = "127.0.0.1:8001".into();
    let register = RegisterNode {
        node: 1,
        name,
        version,
        rack,
        client_address,
        peer_address,
        ..Default::default()
    };
    apply(&mut known, CommandBody::RegisterNode(RegisterNode { shards: 1, boot: 2, ..register }));
    node.catalogue.send_replace(known.into());
    node.follow();
    (node, client)
}

async fn fetched(client: &mut Client, rack: &str, from: i64) -> (i16, i32, bool) {
    let answer: FetchResponse =
        client.ask(ApiKey::Fetch, VERSION, &fetch(VERSION, from).with_rack_id(text(rack))).await;
    let answer = &answer.responses[0].partitions[0];
    (
        answer.error_code,
        answer.preferred_read_replica.0,
        answer.records.as_ref().is_some_and(|bytes| !bytes.is_empty()),
    )
}

#[tokio::test]
async fn a_follower_serves_only_its_rack_and_resets_no_offset() {
    let (node, mut client) = follower().await;
    assert_eq!(fetched(&mut client, "east", 0).await, SERVED);
    for rack in ["", "nowhere"] {
        assert_eq!(fetched(&mut client, rack, 0).await, NOT_LEADER);
    }
    for outside in [-1, 4] {
        assert_eq!(fetched(&mut client, "east", outside).await, TO_THE_LEADER);
    }
    node.change(|progress| progress.leader = None);
    for _ in ["without a leader", "without a replica"] {
        assert_eq!(fetched(&mut client, "east", 4).await, NOT_LEADER);
        assert!(
            matches!(fetched(&mut client, "east", 4).await, (0, 2 | 3, false)),
            "a client that stays is sent on"
        );
        node.remove_replica();
    }
}

#[tokio::test]
async fn a_follower_that_falls_behind_sends_a_waiting_consumer_back() {
    let (node, mut client) = follower().await;
    node.change(|progress| {
        (progress.high_watermark, progress.durable_bound) = (Offset(1), Offset(1))
    });
    assert_eq!(fetched(&mut client, "east", 2).await, TO_THE_LEADER);
}
