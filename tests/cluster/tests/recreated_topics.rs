//! An offset that a Kafka client has read in a deleted topic isn't committed in its successor.

use crate::gaps::run;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Turn, wait};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    FindCoordinatorRequest, OffsetCommitRequest, TxnOffsetCommitRequest,
};

const REFUSED: Option<ResponseError> = Some(ResponseError::UnknownTopicOrPartition);

fn epoch(cluster: &Cluster, topic: &str) -> i32 {
    cluster.dlog(["produce", topic, "--timeout", "60s"]).stdin("one\ntwo\n").ok();
    let term = cluster.describe(topic)["partitions"][0]["term"].as_i64().expect("a term");
    term.try_into().expect("a small term")
}

/// Commits an offset of the group `g` in each topic, and returns their errors.
pub fn commit(cluster: &Cluster, offsets: &[(&str, i64, i32)]) -> Vec<Option<ResponseError>> {
    let topic = |&(name, offset, epoch): &(&str, i64, i32)| {
        let one = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        let partitions = vec![one.with_committed_leader_epoch(epoch)];
        OffsetCommitRequestTopic::default().with_name(text(name).into()).with_partitions(partitions)
    };
    let request = OffsetCommitRequest::default().with_group_id(text("g").into());
    let request = request.with_topics(offsets.iter().map(topic).collect());
    wait::until_ok("the coordinator answers", wait::LONG, || {
        let found = Kafka::to(&cluster.nodes[0])
            .ask(3, &FindCoordinatorRequest::default().with_key(text("g")));
        let coordinator =
            cluster.nodes.iter().find(|node| i32::from(node.options().client) == found.port);
        let topics = Kafka::to(coordinator.ok_or("there is none")?).ask(8, &request).topics;
        let errors = Vec::from_iter(
            topics.iter().map(|it| ResponseError::try_from_code(it.partitions[0].error_code)),
        );
        let is_final = errors.iter().all(|error| error.is_none() || *error == REFUSED);
        if is_final { Ok(errors) } else { Err(format!("{errors:?}")) }
    })
}

fn commit_in_transaction(cluster: &Cluster, topic: &str, epoch: i32) -> Option<ResponseError> {
    let one = TxnOffsetCommitRequestPartition::default()
        .with_committed_offset(2)
        .with_committed_leader_epoch(epoch);
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(text(topic).into())
        .with_partitions(vec![one]);
    let request = TxnOffsetCommitRequest::default().with_transactional_id(text("t").into());
    let request = request.with_group_id(text("g").into()).with_topics(vec![topic]);
    ResponseError::try_from_code(
        Kafka::to(&cluster.nodes[0]).ask(3, &request).topics[0].partitions[0].error_code,
    )
}

#[test]
fn only_copies_take_the_epochs_of_an_earlier_topic() {
    let turn = Turn::take("recreated");
    let [cluster, source] =
        ["cluster", "source"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    run(&cluster, "topic create other anew restored");
    let (other, old) =
        (epoch(&cluster, "other"), epoch(&cluster, "anew").max(epoch(&cluster, "restored")));
    let backup = turn.dir().join("backup");
    cluster.dlog(["cluster", "backup", "--topic", "restored"]).args([&backup]).ok();
    for topic in ["anew", "restored"] {
        run(&cluster, &format!("topic delete {topic} --yes"));
    }
    run(&cluster, "topic create anew");
    let new = epoch(&cluster, "anew");

    assert_eq!(commit(&cluster, &[("anew", 2, old), ("other", 2, other)]), [REFUSED, None]);
    assert_eq!(commit_in_transaction(&cluster, "anew", old), REFUSED);
    assert_eq!(run(&cluster, "consume anew --group g --timeout 60s").text(), "one\ntwo\n");
    for (offset, epoch) in [(2, new), (2, 0), (2, -1), (0, old)] {
        assert_eq!(
            commit(&cluster, &[("anew", offset, epoch)]),
            [None],
            "offset {offset} in epoch {epoch}"
        );
    }

    cluster.dlog(["cluster", "restore", "--keep-offsets"]).args([&backup]).ok();
    run(&source, "topic create mirrored");
    let of_source = epoch(&source, "mirrored");
    run(&cluster, &format!("mirror run --once --source {}", source.servers()));
    run(&cluster, &format!("mirror promote --yes --source {}", source.servers()));
    assert_eq!(commit(&cluster, &[("restored", 2, old), ("mirrored", 2, of_source)]), [None, None]);
    [cluster, source].into_iter().for_each(Cluster::finish);
}
