//! A consumer with a fetch session, which commits its offsets as the member of a group.

use super::brokers::{Brokers, KeyType, Refused, check};
use super::progress::Progress;
use dlog_cluster_tests::kafka::text;
use dlog_core::batch::BatchHeader;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, FetchRequest, GroupId, OffsetCommitRequest,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;

const FETCH_VERSION: i16 = 17;
const READ_COMMITTED: i8 = 1;
const FETCHES_PER_COMMIT: i32 = 20;

/// The next offset of each partition.
type Offsets = BTreeMap<i32, i64>;

/// The first node's consumer has no session, like those of librdkafka, and reads only committed
/// transactions, as they do.
pub fn consume(brokers: &mut Brokers, node: usize, progress: &Progress) -> Result<(), Refused> {
    let has_session = node > 0;
    let mut member = Member::new(brokers)?;
    let mut offsets = Offsets::from_iter(brokers.partitions[node].iter().map(|it| (*it, 0)));
    let mut request = FetchRequest::default()
        .with_max_wait_ms(200)
        .with_min_bytes(1)
        .with_max_bytes(50 << 20)
        .with_isolation_level(if has_session { 0 } else { READ_COMMITTED })
        .with_session_epoch(if has_session { 0 } else { -1 })
        .with_topics(topics(brokers, &offsets));
    let mut fetches = 0;
    while !progress.is_done() {
        let answer = brokers.connections[node].ask(FETCH_VERSION, &request);
        check("Fetch", answer.error_code)?;
        let mut moved = Offsets::new();
        for partition in answer.responses.iter().flat_map(|topic| &topic.partitions) {
            check("Fetch", partition.error_code)?;
            if let Some(next) = partition.records.as_deref().and_then(next_offset) {
                moved.insert(partition.partition_index, next);
                progress.note_read();
            }
        }
        offsets.extend(&moved);
        if answer.session_id == 0 {
            request.topics = topics(brokers, &offsets);
        } else {
            request.session_id = answer.session_id;
            request.session_epoch += 1;
            request.topics = topics(brokers, &moved);
        }
        fetches += 1;
        if fetches % FETCHES_PER_COMMIT == 0 {
            member.heartbeat(brokers)?;
            member.commit(brokers, &offsets)?;
        }
    }
    Ok(())
}

fn topics(brokers: &Brokers, offsets: &Offsets) -> Vec<FetchTopic> {
    let partition = |(partition, offset): (&i32, &i64)| {
        FetchPartition::default()
            .with_partition(*partition)
            .with_fetch_offset(*offset)
            .with_partition_max_bytes(1 << 20)
    };
    let partitions = offsets.iter().map(partition).collect();
    vec![FetchTopic::default().with_topic_id(brokers.topic_id).with_partitions(partitions)]
}

/// The offset after the last of these batches.
fn next_offset(mut batches: &[u8]) -> Option<i64> {
    let mut next = None;
    while let Ok(header) = BatchHeader::decode(batches)
        && let Some(rest) = batches.get(header.total_bytes()..)
    {
        next = Some(header.next_offset().0 as i64);
        batches = rest;
    }
    next
}

/// The only member of a new group.
struct Member {
    group: GroupId,
    id: StrBytes,
    epoch: i32,
    coordinator: usize,
}

impl Member {
    fn new(brokers: &mut Brokers) -> Result<Member, Refused> {
        let name = format!("reader-{}", fastrand::u32(..));
        let coordinator = brokers.coordinator(KeyType::Group, &name)?;
        let mut member =
            Member { group: GroupId(text(&name)), id: text(&name), epoch: 0, coordinator };
        member.heartbeat(brokers)?;
        Ok(member)
    }

    fn heartbeat(&mut self, brokers: &mut Brokers) -> Result<(), Refused> {
        let mut request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch);
        if self.epoch == 0 {
            request.rebalance_timeout_ms = 60_000;
            request.subscribed_topic_names = Some(vec![brokers.topic.clone()]);
            request.topic_partitions = Some(Vec::new());
        }
        let answer = brokers.connections[self.coordinator].ask(1, &request);
        check("ConsumerGroupHeartbeat", answer.error_code)?;
        self.epoch = answer.member_epoch;
        Ok(())
    }

    fn commit(&self, brokers: &mut Brokers, offsets: &Offsets) -> Result<(), Refused> {
        let partition = |(partition, offset): (&i32, &i64)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(*offset)
        };
        let topic = OffsetCommitRequestTopic::default()
            .with_name(brokers.topic.clone())
            .with_partitions(offsets.iter().map(partition).collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(self.epoch)
            .with_topics(vec![topic]);
        let answer = brokers.connections[self.coordinator].ask(9, &request);
        let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|partition| check("OffsetCommit", partition.error_code))
    }
}
