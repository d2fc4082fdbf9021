//! The first answer of a node that has just started is about the present, by every protocol.

use crate::wire;
use dlog_cluster_tests::cluster::partitions;
use dlog_cluster_tests::kafka::{self, Kafka};
use dlog_cluster_tests::{Cluster, Node, Turn, scrape, wait};
use dlog_protocol::v1::{self, cluster_client::ClusterClient};
use kafka_protocol::messages::MetadataRequest;
use std::io::{Read, Write};
use std::net::TcpStream;

const TOPIC: &str = "grown";
const NODES: usize = 3;

/// Asks a node once. Returns the partitions that it tells, or `None` if it doesn't answer yet.
type Door = fn(&Node) -> Option<usize>;

fn by_kafka(node: &Node) -> Option<usize> {
    // It closes the connection until it runs.
    let mut stream = TcpStream::connect(node.options().client_address()).ok()?;
    let all = MetadataRequest::default().with_topics(None);
    stream.write_all(&kafka::encode(4, &all)).and_then(|()| stream.read_exact(&mut [0; 4])).ok()?;
    let answer = Kafka::to(node).ask(4, &all);
    assert_eq!(answer.brokers.len(), NODES, "a peer that wasn't heard yet isn't down");
    Some(answer.topics[0].partitions.len())
}

fn by_grpc(node: &Node) -> Option<usize> {
    wire::run(async {
        let mut client =
            ClusterClient::connect(format!("http://{}", node.options().client_address()))
                .await
                .ok()?;
        let answer = client
            .metadata(v1::MetadataRequest { all_topics: true, ..Default::default() })
            .await
            .ok()?;
        Some(answer.into_inner().topics[0].partitions.len())
    })
}

fn by_http(node: &Node) -> Option<usize> {
    let page =
        scrape::get(node.options().client, &format!("/v1/topics/{TOPIC}"), "application/json")
            .ok()?;
    Some(partitions(&serde_json::from_str(&page.body).ok()?).len()).filter(|count| *count > 0)
}

#[test]
fn know_what_changed_while_the_node_was_down() {
    let turn = Turn::take("first-answers");
    let mut cluster = Cluster::start(&turn, NODES);
    cluster.create_topic(TOPIC, 1, &[]);
    let doors: [(&str, Door); 3] = [("Kafka", by_kafka), ("gRPC", by_grpc), ("HTTP", by_http)];
    for (count, (name, door)) in (2..).zip(doors) {
        assert_eq!(cluster.nodes[0].terminate(), 0);
        cluster.dlog(["topic", "alter", "--yes", TOPIC, "--partitions", &count.to_string()]).ok();
        cluster.nodes[0].start();
        let told = wait::until("it answers", wait::LONG, || door(&cluster.nodes[0]));
        assert_eq!(told, count, "by {name}");
        cluster.wait_healthy();
    }
    cluster.finish();
}
