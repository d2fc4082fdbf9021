//! An idempotent producer for each protocol. Each goes on with the same id after a refusal.

use super::TOPIC;
use bytes::Bytes;
use dlog_client::{Client, ClientOptions, ErrorReason, Producer, ProducerOptions};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Node, wait};
use dlog_core::{BatchBuilder, Codec, ProducerId, Record, TimestampMs};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use tokio::runtime::Runtime;

/// No batch is larger, with its frame.
pub const BATCH_BYTES_MAX: u64 = 1400;

/// What became of each value: its offset, or `None` if the partition was full.
pub type Results = Vec<(String, Option<u64>)>;

fn value(protocol: &str, number: i32) -> String {
    format!("{protocol} {number:0500}")
}

fn new_producer_id(http: &mut Http) -> i64 {
    http.ask("POST /v1/producers", "", "").json(201)["producer"].as_i64().expect("an id")
}

pub struct Grpc {
    producer: Producer,
    runtime: Runtime,
    next: i32,
}

impl Grpc {
    pub fn new(cluster: &Cluster) -> Grpc {
        let runtime = Runtime::new().expect("a runtime");
        let producer = runtime.block_on(async {
            let servers = cluster.nodes.iter().map(|node| node.options().client_address());
            let client = Client::connect(ClientOptions::new(servers)).await.expect("connected");
            let options = ProducerOptions {
                batch_bytes: 1200,
                timeout: wait::LONG,
                ..ProducerOptions::default()
            };
            client.producer(ProducerOptions { codec: Codec::None, ..options }).expect("valid")
        });
        Grpc { producer, runtime, next: 0 }
    }

    /// Sends several batches at once.
    pub fn write(&mut self) -> Results {
        let values = Vec::from_iter((self.next..self.next + 8).map(|number| value("grpc", number)));
        self.next += 8;
        let records = values
            .iter()
            .map(|value| (Some(0), Record::new(TimestampMs(1), value.clone())))
            .collect();
        let results = self
            .runtime
            .block_on(async { self.producer.send_all(TOPIC, records).await.expect("sent").await });
        let offsets = results.into_iter().map(|result| match result {
            Ok(delivered) => Some(delivered.offset.0),
            Err(error) if error.reason() == Some(ErrorReason::TopicFull) => None,
            Err(error) => panic!("{error}"),
        });
        values.into_iter().zip(offsets).collect()
    }
}

pub struct Web {
    http: Http,
    id: i64,
    pub sequence: i32,
}

impl Web {
    pub fn new(node: &Node) -> Web {
        let mut http = Http::to(node);
        Web { id: new_producer_id(&mut http), http, sequence: 0 }
    }

    pub fn write(&mut self) -> Results {
        let (id, sequence, value) = (self.id, self.sequence, value("http", self.sequence));
        let request = format!(
            "POST /v1/topics/{TOPIC}/records?partition=0&producer={id}&sequence={sequence}"
        );
        let reply = wait::until("the leader answers", wait::LONG, || {
            Some(self.http.ask(&request, "", &value))
                .filter(|reply| !matches!(reply.status, 503 | 504))
        });
        if reply.status == 507 {
            let problem = reply.json(507);
            assert_eq!([&problem["code"], &problem["outcome"]], ["topic_full", "rejected"]);
            return vec![(value, None)];
        }
        self.sequence += 1;
        vec![(value, Some(reply.json(200)["results"][0]["offset"].as_u64().expect("an offset")))]
    }
}

pub struct Pipeline {
    id: ProducerId,
    sequence: i32,
}

impl Pipeline {
    pub fn new(node: &Node) -> Pipeline {
        Pipeline { id: ProducerId(new_producer_id(&mut Http::to(node))), sequence: 0 }
    }

    /// Sends three Kafka requests to a node, and reads no answer.
    pub fn send(&self, node: &Node) -> Kafka {
        let mut kafka = Kafka::to(node);
        for sequence in self.sequence..self.sequence + 3 {
            let mut builder = BatchBuilder::new(Codec::None).producer(self.id, 0, sequence);
            builder
                .push(&Record::new(TimestampMs(1), Bytes::from(value("kafka", sequence))))
                .expect("it fits");
            let data = PartitionProduceData::default()
                .with_records(Some(builder.build().expect("a batch")));
            let data = TopicProduceData::default()
                .with_name(text(TOPIC).into())
                .with_partition_data(vec![data]);
            kafka.send(
                11,
                &ProduceRequest::default()
                    .with_acks(-1)
                    .with_timeout_ms(10_000)
                    .with_topic_data(vec![data]),
            );
        }
        kafka
    }

    /// Sends the three to each running node in turn, until one answers them for good.
    pub fn write(&mut self, cluster: &Cluster) -> Results {
        let ask = |node: &Node| {
            let mut kafka = self.send(node);
            let offset = |_| {
                let answer = kafka
                    .receive::<ProduceRequest>(11)
                    .responses
                    .remove(0)
                    .partition_responses
                    .remove(0);
                match ResponseError::try_from_code(answer.error_code) {
                    None => Some(Some(answer.base_offset as u64)),
                    Some(ResponseError::PolicyViolation) => Some(None),
                    Some(error) if error.is_retriable() => None,
                    Some(error) => panic!("{error:?}: {answer:?}"),
                }
            };
            (0..3).map(offset).collect::<Option<Vec<_>>>()
        };
        let running = || cluster.nodes.iter().filter(|node| node.is_started());
        let offsets = wait::until("the leader answers", wait::LONG, || running().find_map(ask));
        let values = (self.sequence..).map(|sequence| value("kafka", sequence));
        self.sequence += offsets.iter().flatten().count() as i32;
        values.zip(offsets).collect()
    }
}
