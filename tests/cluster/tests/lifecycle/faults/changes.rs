//! The changes of topics during a fault. Once one is confirmed, it binds every node.

use super::fault::Fault;
use super::history::{History, Mark};
use super::offsets;
use crate::lifecycle::kafka::{Client, Position};
use crate::lifecycle::life::Life;
use crate::lifecycle::model::{Partition, Topic};
use crate::lifecycle::producers;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::wait;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{DeleteRecordsRequest, MetadataRequest, OffsetCommitRequest};
use std::time::{Duration, Instant};

/// It is trimmed, and gets more partitions.
pub const TRIMMED: &str = "trimmed";
/// It begins each round with a small `retention.bytes`.
const PROTECTED: &str = "protected";
/// It is deleted and created again.
const RENEWED: &str = "renewed";
/// So many that each node probably coordinates one.
const GROUPS: [&str; 8] = ["g0", "g1", "g2", "g3", "g4", "g5", "g6", "g7"];
/// The groups' offset in [`RENEWED`] before its deletion, and after it.
const OLD_OFFSET: i64 = 100;
const NEW_OFFSET: i64 = 150;

type Change = fn(&mut Life, &Fault, &History);

const CHANGES: [(&str, Change); 4] =
    [("protect", protect), ("renew", renew), ("grow", grow), ("trim", trim)];

/// The changes of one round, in their order.
pub struct Changes(Vec<(&'static str, Change)>);

impl Changes {
    /// Call it while the cluster is whole.
    pub fn prepare(life: &mut Life) -> Changes {
        if life.topics.is_empty() {
            [TRIMMED, RENEWED].into_iter().for_each(|name| create(life, name, ""));
        } else {
            step(life, format!("topic alter {PROTECTED} --config protected=false"));
            step(life, format!("topic delete {PROTECTED} --yes"));
        }
        create(life, PROTECTED, "--config segment.bytes=64KiB --config retention.bytes=64KiB");
        life.wait_in_sync();
        let mut client = Client::new(life);
        GROUPS.iter().for_each(|group| {
            client.commit(group, RENEWED, 0, Position { offset: OLD_OFFSET as u64, epoch: -1 })
        });
        // The first comes before the nodes have noticed the fault.
        let mut order = CHANGES.to_vec();
        order.rotate_left(life.random.below(CHANGES.len()));
        Changes(order)
    }

    pub fn run(&mut self, life: &mut Life, fault: &Fault, history: &History, bound: Duration) {
        for (name, change) in &self.0 {
            let began = Instant::now();
            life.doing = name;
            change(life, fault, history);
            history.note(format!("`{name}` took {:.1?}", began.elapsed()));
        }
        // Only now, so that one wrong answer doesn't hide those of the later changes.
        history.assert_well(bound);
        life.doing = "faults";
    }

    /// Call it once the cluster is whole again.
    pub fn check(self, life: &mut Life) {
        let mut client = Client::new(life);
        for group in GROUPS {
            let offset = client.committed(group, RENEWED, 0).map(|position| position.offset as i64);
            assert_eq!(offset, Some(NEW_OFFSET), "the acknowledged commit of {group}");
        }
    }
}

fn step(life: &mut Life, line: String) {
    life.step(format!("{line} --timeout 60s"));
}

fn create(life: &mut Life, name: &'static str, flags: &str) {
    let count = life.cluster().nodes.len();
    step(life, format!("topic create {name} --partitions {count} --replicas 3 {flags}"));
    let (id, settings, tiering, was_compacted, discards_new) = Default::default();
    let partitions = vec![Partition::default(); count];
    life.topics.insert(
        name,
        Topic { name, id, replicas: 3, settings, tiering, was_compacted, discards_new, partitions },
    );
}

/// `None` if the node has closed the connection.
fn ask_node<T>(
    life: &Life,
    node: usize,
    ask: impl FnOnce(&mut Kafka) -> Result<T, String>,
) -> Option<T> {
    let address = life.cluster().nodes[node].options().client_address();
    ask(&mut Kafka::try_at(&address, life.user_login().as_ref())?).ok()
}

/// The model keeps all records, so a reader notices if retention goes by the old limit.
fn protect(life: &mut Life, fault: &Fault, history: &History) {
    step(
        life,
        format!(
            "topic alter {PROTECTED} --config retention.bytes=unlimited --config protected=true \
             --yes"
        ),
    );
    let partitions = 0..life.topics[PROTECTED].partitions.len() as u32;
    let rows = Vec::from_iter(
        partitions.clone().flat_map(|number| life.append_exactly(PROTECTED, number, 80, 3_000)),
    );
    producers::command(life, PROTECTED, &rows)
        .args(["--compression", "none", "--batch-bytes", "16KiB"])
        .ok();
    let all = partitions.map(|it| {
        DeleteRecordsPartition::default().with_partition_index(it as i32).with_offset(-1)
    });
    let topic = DeleteRecordsTopic::default()
        .with_name(text(PROTECTED).into())
        .with_partitions(all.collect());
    let request = DeleteRecordsRequest::default().with_timeout_ms(10_000).with_topics(vec![topic]);
    for node in fault.running() {
        let answer = ask_node(life, node, |kafka| kafka.try_ask(2, &request));
        if answer
            .is_some_and(|answer| answer.topics[0].partitions.iter().any(|one| one.error_code == 0))
        {
            history
                .violation(format!("n{} has deleted the records of a protected topic", node + 1));
        }
    }
}

fn renew(life: &mut Life, fault: &Fault, history: &History) {
    step(life, format!("topic delete {RENEWED} --yes"));
    create(life, RENEWED, "");
    for group in GROUPS {
        for node in fault.running() {
            if ask_node(life, node, |kafka| offsets::committed(kafka, group, RENEWED, 0))
                == Some(Some(OLD_OFFSET))
            {
                history.violation(format!(
                    "n{} gives {group} the offset of a deleted topic",
                    node + 1
                ));
            }
        }
        let one = OffsetCommitRequestPartition::default().with_committed_offset(NEW_OFFSET);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(text(RENEWED).into())
            .with_partitions(vec![one]);
        let request = OffsetCommitRequest::default()
            .with_group_id(text(group).into())
            .with_topics(vec![topic]);
        wait::until(&format!("a node acknowledges the commit of {group}"), wait::LONG, || {
            let answers = fault
                .running()
                .into_iter()
                .filter_map(|node| ask_node(life, node, |it| it.try_ask(8, &request)));
            answers
                .map(|answer| answer.topics[0].partitions[0].error_code)
                .find(|error| *error == 0)
        });
    }
    producers::by_grpc_to(life, RENEWED);
}

fn grow(life: &mut Life, fault: &Fault, _: &History) {
    let count = life.topics[TRIMMED].partitions.len() + 1;
    step(life, format!("topic alter {TRIMMED} --partitions {count} --yes"));
    life.topic(TRIMMED).partitions.resize_with(count, Partition::default);
    let named = MetadataRequestTopic::default().with_name(Some(text(TRIMMED).into()));
    let request = MetadataRequest::default().with_topics(Some(vec![named]));
    for node in fault.connected() {
        // A node learns of a change a moment after its confirmation.
        wait::until(
            &format!("n{} no longer tells the old partitions", node + 1),
            super::PROGRESS_WITHIN,
            || {
                let answer = ask_node(life, node, |kafka| kafka.try_ask(12, &request))?;
                (answer.topics[0].error_code != 0 || answer.topics[0].partitions.len() == count)
                    .then_some(())
            },
        );
    }
    producers::by_grpc_to(life, TRIMMED);
}

fn trim(life: &mut Life, _: &Fault, history: &History) {
    producers::by_grpc_to(life, TRIMMED);
    let number = life.random.below(life.cluster().nodes.len()) as u32;
    let to = life.partition(TRIMMED, number).end() - 1;
    step(life, format!("topic trim {TRIMMED} --partition {number} --to {to} --yes"));
    life.partition(TRIMMED, number).log_start = to;
    history.raise(Mark::Start(TRIMMED, number as i32), to as i64);
}
