//! Asks every node for offsets, all the time. Whoever answers must give no lower one than was known
//! when the request began.

use super::history::{History, Mark};
use super::{changes, clients};
use crate::lifecycle::kafka::EARLIEST;
use crate::lifecycle::life::Life;
use dlog_cluster_tests::kafka::{Kafka, text};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{ListOffsetsRequest, OffsetFetchRequest};
use std::thread::JoinHandle;
use std::time::Duration;

const LATEST: i64 = -1;
const PAUSE: Duration = Duration::from_millis(20);

/// Starts a thread for each node.
pub fn watch(life: &Life, history: &History, groups: &[String]) -> Vec<JoinHandle<()>> {
    let of_partition = |partition| {
        let committed = groups.iter().map(move |group| Mark::Committed(group.clone(), partition));
        committed
            .chain([Mark::End(clients::TOPIC, partition), Mark::Start(changes::TRIMMED, partition)])
    };
    let marks = Vec::from_iter((0..life.cluster().nodes.len() as i32).flat_map(of_partition));
    let threads = life.cluster().nodes.iter().map(|node| {
        let (name, address, login) =
            (node.name().to_owned(), node.options().client_address(), life.user_login());
        let (history, marks) = (history.clone(), marks.clone());
        std::thread::spawn(move || {
            let mut kafka = None;
            for mark in marks.iter().cycle().take_while(|_| !history.is_stopped()) {
                std::thread::sleep(PAUSE);
                kafka = kafka.or_else(|| Kafka::try_at(&address, login.as_ref()));
                let floor = history.floor(mark);
                match kafka.as_mut().map(|kafka| ask(kafka, mark)) {
                    Some(Ok(Some(offset))) if offset < floor => {
                        history.violation(format!(
                            "{name} gives {offset} for {mark:?}, after {floor} was known"
                        ));
                    }
                    Some(Ok(Some(offset))) => history.raise(mark.clone(), offset),
                    Some(Ok(None)) => {}
                    Some(Err(_)) | None => kafka = None,
                }
            }
        })
    });
    threads.collect()
}

/// `None` if the node refuses; an error if the connection has ended.
fn ask(kafka: &mut Kafka, mark: &Mark) -> Result<Option<i64>, String> {
    match *mark {
        Mark::Start(topic, partition) => listed(kafka, topic, partition, EARLIEST),
        Mark::End(topic, partition) => listed(kafka, topic, partition, LATEST),
        Mark::Committed(ref group, partition) => committed(kafka, group, clients::TOPIC, partition),
    }
}

/// As [`ask`], by ListOffsets.
pub fn listed(
    kafka: &mut Kafka,
    topic: &str,
    partition: i32,
    time: i64,
) -> Result<Option<i64>, String> {
    let one = ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(time);
    let of = ListOffsetsTopic::default().with_name(text(topic).into()).with_partitions(vec![one]);
    let answer = kafka.try_ask(
        7,
        &ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![of]),
    )?;
    let one = &answer.topics[0].partitions[0];
    Ok((one.error_code == 0).then_some(one.offset))
}

/// As [`ask`]. The offset is -1 if the group has none.
pub fn committed(
    kafka: &mut Kafka,
    group: &str,
    topic: &str,
    partition: i32,
) -> Result<Option<i64>, String> {
    let of = OffsetFetchRequestTopic::default()
        .with_name(text(topic).into())
        .with_partition_indexes(vec![partition]);
    let request =
        OffsetFetchRequest::default().with_group_id(text(group).into()).with_topics(Some(vec![of]));
    let answer = kafka.try_ask(7, &request)?;
    let one = answer.topics.first().and_then(|topic| topic.partitions.first());
    Ok(one
        .filter(|one| answer.error_code == 0 && one.error_code == 0)
        .map(|one| one.committed_offset))
}
