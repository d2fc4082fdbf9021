//! [`Brokers`]: a client's connections to all nodes, and what it knows of one topic.

use dlog_cluster_tests::Cluster;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::socket::Login;
use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest, TopicName};
use uuid::Uuid;

/// An answer with an error code.
pub struct Refused {
    pub request: &'static str,
    pub code: i16,
}

pub fn check(request: &'static str, code: i16) -> Result<(), Refused> {
    if code == 0 { Ok(()) } else { Err(Refused { request, code }) }
}

/// Kafka's numbers for what a coordinator is looked up by.
#[derive(Clone, Copy)]
pub enum KeyType {
    Group = 0,
    Transaction = 1,
}

/// Nodes are named by their index in the cluster.
pub struct Brokers {
    pub connections: Vec<Kafka>,
    /// The partitions that each node leads.
    pub partitions: Vec<Vec<i32>>,
    pub topic: TopicName,
    pub topic_id: Uuid,
    ports: Vec<i32>,
}

impl Brokers {
    pub fn connect(cluster: &Cluster, login: Option<&Login>, topic: &str) -> Brokers {
        let topic = TopicName(text(topic));
        let ports = Vec::from_iter(cluster.nodes.iter().map(|node| node.options().client.into()));
        let mut connections =
            Vec::from_iter(cluster.nodes.iter().map(|node| Kafka::with_login(node, login)));
        let metadata = connections[0].ask(12, &MetadataRequest::default().with_topics(None));
        let found = metadata.topics.iter().find(|it| it.name.as_ref() == Some(&topic));
        let found = found.expect("the topic exists");
        let led_at = |port: &i32| {
            let broker = metadata.brokers.iter().find(|broker| broker.port == *port);
            let id = broker.map(|broker| broker.node_id);
            let led = found.partitions.iter().filter(|it| Some(it.leader_id) == id);
            led.map(|it| it.partition_index).collect()
        };
        let partitions = ports.iter().map(led_at).collect();
        Brokers { connections, partitions, topic, topic_id: found.topic_id, ports }
    }

    pub fn coordinator(&mut self, key_type: KeyType, key: &str) -> Result<usize, Refused> {
        let request = FindCoordinatorRequest::default()
            .with_key_type(key_type as i8)
            .with_coordinator_keys(vec![text(key)]);
        let found = &self.connections[0].ask(4, &request).coordinators[0];
        check("FindCoordinator", found.error_code)?;
        Ok(self.ports.iter().position(|port| *port == found.port).expect("one of the nodes"))
    }
}
