//! Nothing costs more than its job, a node refuses what it can't hold, and new nodes take their
//! share.

mod costs;
mod limits;
mod long;
mod shares;

use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Ran, wait};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest};
use std::ops::Range;

const MIB: u64 = 1 << 20;
/// The commits that are sent before their answers are read.
const COMMITS_AT_ONCE: usize = 50;

#[track_caller]
fn dlog(cluster: &Cluster, line: &str) -> Ran {
    cluster.dlog(line.split(' ')).args(["--timeout", "80s"]).run()
}

#[track_caller]
fn ok(cluster: &Cluster, line: &str) -> Ran {
    dlog(cluster, line).expect_code(0)
}

/// The sum of a figure over the nodes' processes.
fn of_nodes(cluster: &mut Cluster, figure: impl Fn(u32) -> u64) -> u64 {
    cluster.nodes.iter_mut().map(|node| figure(node.process().pid())).sum()
}

/// Commits offsets below `end` in the first partitions of the topic `t`, for the groups with these
/// numbers. Returns how many of them were refused for lack of room.
fn commit_groups(cluster: &Cluster, groups: Range<i64>, partitions: i32, end: i64) -> usize {
    let request = |group: &i64| {
        let offset = |index: i32| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(index)
                .with_committed_offset((group * 7 + i64::from(index)) % end)
        };
        let topic = OffsetCommitRequestTopic::default()
            .with_name(text("t").into())
            .with_partitions((0..partitions).map(offset).collect());
        OffsetCommitRequest::default()
            .with_generation_id_or_member_epoch(-1)
            .with_group_id(text(&format!("g{group}")).into())
            .with_topics(vec![topic])
    };
    let mut nodes = Vec::from_iter(cluster.nodes.iter().map(Kafka::to));
    nodes[0].ask(3, &FindCoordinatorRequest::default().with_key(text("g")));
    let mut left = Vec::from_iter(groups);
    let mut refused = 0;
    wait::until("each group has found its coordinator", 5 * wait::LONG, || {
        for kafka in &mut nodes {
            for some in std::mem::take(&mut left).chunks(COMMITS_AT_ONCE) {
                some.iter().for_each(|group| kafka.send(7, &request(group)));
                for group in some {
                    let answer = kafka.receive::<OffsetCommitRequest>(7);
                    match ResponseError::try_from_code(answer.topics[0].partitions[0].error_code) {
                        None => {}
                        Some(ResponseError::GroupMaxSizeReached) => refused += 1,
                        Some(_) => left.push(*group),
                    }
                }
            }
        }
        left.is_empty().then_some(refused)
    })
}

/// Gives each partition of the topic `t` about so many bytes, in batches of 250 kB.
fn fill(cluster: &Cluster, partitions: Range<u32>, bytes: usize) {
    let lines = format!("{}\n", "x".repeat(999)).repeat(bytes / 1000);
    for partition in partitions {
        let line = format!("produce t -p {partition} --batch-bytes 250KB --compression none");
        cluster.dlog(line.split(' ')).stdin(lines.clone()).ok();
    }
}
