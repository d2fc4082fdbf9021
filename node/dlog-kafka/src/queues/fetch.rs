//! ShareFetch and ShareAcknowledge. Acknowledgements go to the coordinator, so they count even if
//! this node no longer leads their partition.

use super::acks::{Acks, find};
use super::invalid;
use super::sessions::{CLOSES, Key, Named, OPENS, Opened, ShareSession};
use crate::errors::KafkaError;
use crate::{Broker, topic_ids};
use bytes::BytesMut;
use dlog_core::error::ErrorDetail;
use dlog_core::limits::MIB;
use dlog_core::queue::WAIT_MAX;
use dlog_groups::queue::exchange::{Exchange, Lock};
use dlog_groups::request::NAME_BYTES_MAX;
use dlog_memory::Reservation;
use dlog_node_coordinator::api::queues::{Jobs, Source, Take, Taken, loses};
use dlog_node_runtime::auth::{Direction, Operation, Permission};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_acknowledge_response::{
    self as acknowledged, ShareAcknowledgeTopicResponse,
};
use kafka_protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, PartitionData, ShareFetchableTopicResponse,
};
use kafka_protocol::messages::{
    ApiKey, GroupId, ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest,
    ShareFetchResponse,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most bytes of one answer, unless its first record is larger.
const BYTES_MAX: usize = 4 * MIB;
/// How long an answer is held back after an error that it can't show, so that the client doesn't
/// spin.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(200);

/// Checks what both requests begin with.
async fn key_of(
    broker: &Broker,
    group: Option<&GroupId>,
    member: Option<&StrBytes>,
) -> Result<Key, KafkaError> {
    let group = group.map_or("", |group| group.as_str());
    let member = member.map_or("", |member| member.as_str());
    broker.may(Permission::group(Operation::Read, group))?;
    if [group, member].iter().any(|id| id.is_empty() || id.len() > NAME_BYTES_MAX) {
        return Err(invalid("the ids of group and member have 1 to 1024 bytes"));
    }
    Ok((group.to_owned(), member.to_owned()))
}

fn of_session(error: ResponseError) -> KafkaError {
    (error.code(), "the member has to open another share session".to_owned())
}

/// Answers a ShareFetch. `memory` becomes the reservation of its records. The acquire mode is
/// ignored, since a take is always exact.
pub async fn fetch(
    broker: &Broker,
    opened: &mut Opened,
    request: ShareFetchRequest,
    memory: &mut Reservation,
) -> ShareFetchResponse {
    try_fetch(broker, opened, &request, memory).await.unwrap_or_else(|error| {
        let (code, text) = broker.code_and_text(ApiKey::ShareFetch, Err(error));
        ShareFetchResponse::default().with_error_code(code).with_error_message(text)
    })
}

async fn try_fetch(
    broker: &Broker,
    opened: &mut Opened,
    request: &ShareFetchRequest,
    memory: &mut Reservation,
) -> Result<ShareFetchResponse, KafkaError> {
    let key = key_of(broker, request.group_id.as_ref(), request.member_id.as_ref()).await?;
    let parts = || {
        request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| ((topic.topic_id, it.partition_index), it))
        })
    };
    let batches = || {
        parts().flat_map(|(named, part)| {
            part.acknowledgement_batches.iter().map(move |it| {
                (named, (it.first_offset, it.last_offset, &it.acknowledge_types[..]))
            })
        })
    };
    let epoch = request.share_session_epoch;
    let session = match epoch {
        OPENS if batches().next().is_some() => {
            return Err(invalid("a request that opens a session can't acknowledge"));
        }
        OPENS => opened.open(broker, &key),
        _ => broker.share_sessions.resume(&key, epoch),
    };
    let session = session.map_err(of_session)?;
    let forgotten = request
        .forgotten_topics_data
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
    let asked = session.change(parts().map(|(named, _)| named), forgotten).map_err(of_session)?;
    let acks = Acks::new(broker, session.holder, request.is_renew_ack, batches());

    let mut answers = Answers::default();
    let takes = epoch != CLOSES
        && !request.is_renew_ack
        && request.max_records > 0
        && request.max_bytes > 0;
    let sources = answers.sources(broker, if takes { &asked } else { &[] }, epoch == OPENS);
    let is_throttled = broker.throttle_ms(Direction::Consume, 0) > 0;
    let take =
        take_of(request, key, &session, &acks, if is_throttled { Vec::new() } else { sources });
    let topics = BTreeSet::from_iter(take.sources.iter().map(|source| source.name.clone()));
    let queue = take.queue.clone();
    let sources = take.sources.clone();
    session.stop_announcing();
    let taken = tokio::select! {
        biased;
        error = loses(&broker.caller, &queue, &topics) => return Err((ResponseError::GroupAuthorizationFailed.code(), error.message)),
        taken = broker.queues.take(take) => taken,
    };
    for (named, code) in acks.results(taken.as_ref().map(|taken| &taken.answer)) {
        answers.of(named).acknowledge_error_code = code;
    }
    let mut response = ShareFetchResponse::default();
    match taken {
        Ok(Taken { answer, jobs, memory: counted, error }) => {
            error.inspect(|error| warn(broker, &queue, error));
            answers.add_jobs(broker, &jobs);
            response.acquisition_lock_timeout_ms = answer.lock_ms as i32;
            response.throttle_time_ms = broker.throttle_ms(Direction::Consume, counted.bytes());
            *memory = counted;
        }
        Err(error) => {
            warn(broker, &queue, &error);
            tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
        }
    }
    if epoch == CLOSES {
        session.close().await;
    } else {
        session.announce(sources);
    }
    Ok(response.with_responses(answers.finish(broker)))
}

fn take_of(
    request: &ShareFetchRequest,
    (queue, member): Key,
    session: &ShareSession,
    acks: &Acks,
    sources: Vec<Source>,
) -> Take {
    let wait_ms = if sources.is_empty() { 0 } else { request.max_wait_ms.max(0) };
    Take {
        queue,
        holder: session.holder,
        member,
        settlements: acks.settlements(),
        is_kafka: true,
        count: if sources.is_empty() { 0 } else { request.max_records.unsigned_abs() },
        bytes_max: BYTES_MAX.min(request.max_bytes.unsigned_abs() as usize),
        sources,
        wait: Duration::from_millis(wait_ms.unsigned_abs().into()).min(WAIT_MAX),
    }
}

/// Clients have no error for this, and only get no records.
fn warn(broker: &Broker, queue: &str, error: &ErrorDetail) {
    broker.context().metrics().error(error.code);
    if let Some(times) =
        broker.context().warns(&format!("a take of {queue} fails with {}", error.code))
    {
        let queue = &*dlog_core::text::escape(queue);
        tracing::warn!(times, queue, %error, "a share consumer may not get all jobs");
    }
}

/// The partitions that an answer has news of.
#[derive(Default)]
struct Answers(BTreeMap<Named, PartitionData>);

impl Answers {
    fn of(&mut self, named: Named) -> &mut PartitionData {
        self.0.entry(named).or_insert_with(|| {
            let unknown = LeaderIdAndEpoch::default().with_leader_id(-1).with_leader_epoch(-1);
            let data =
                PartitionData::default().with_partition_index(named.1).with_current_leader(unknown);
            data.with_records(Some(Default::default()))
        })
    }

    /// The partitions that can be read here. The others get their errors.
    fn sources(&mut self, broker: &Broker, asked: &[Named], lists_all: bool) -> Vec<Source> {
        let catalogue = broker.context().catalogue();
        let mut sources = Vec::new();
        for named in asked {
            let source = find(broker, &catalogue, *named).and_then(|(topic, info)| {
                let (replica, _) = broker
                    .context()
                    .leading_replica(info.log)
                    .map_err(|_| ResponseError::NotLeaderOrFollower)?;
                Ok(Source {
                    name: topic.name.to_string(),
                    partition: (info.topic, info.index),
                    replica,
                })
            });
            if lists_all || source.is_err() {
                self.of(*named).error_code = source.as_ref().err().map_or(0, ResponseError::code);
            }
            sources.extend(source);
        }
        sources
    }

    fn add_jobs(&mut self, broker: &Broker, jobs: &[Jobs]) {
        for jobs in
            jobs.chunk_by(|one, next| one.lock.span.partition() == next.lock.span.partition())
        {
            let (topic, index) = jobs[0].lock.span.partition();
            let data =
                self.of((topic_ids::uuid_of(broker.context().cluster_id(), topic), index.0 as i32));
            let mut records =
                BytesMut::with_capacity(jobs.iter().map(|jobs| jobs.batch.len()).sum());
            for Jobs { lock: Lock { span, delivery, .. }, batch } in jobs {
                records.extend_from_slice(batch);
                let is_next = |last: &&mut AcquiredRecords| {
                    (last.last_offset + 1, last.delivery_count)
                        == (span.first as i64, *delivery as i16)
                };
                if data.acquired_records.last_mut().filter(is_next).is_none() {
                    let first = AcquiredRecords::default().with_first_offset(span.first as i64);
                    data.acquired_records.push(first.with_delivery_count(*delivery as i16));
                }
                data.acquired_records.last_mut().expect("there is one").last_offset =
                    span.end as i64 - 1;
            }
            data.records = Some(records.freeze());
        }
    }

    fn finish(self, broker: &Broker) -> Vec<ShareFetchableTopicResponse> {
        let mut topics = Vec::<ShareFetchableTopicResponse>::new();
        for ((topic, _), data) in self.0 {
            [data.error_code, data.acknowledge_error_code]
                .into_iter()
                .for_each(|code| broker.count_error(ApiKey::ShareFetch, code));
            match topics.last_mut().filter(|last| last.topic_id == topic) {
                Some(last) => last.partitions.push(data),
                None => topics.push(
                    ShareFetchableTopicResponse::default()
                        .with_topic_id(topic)
                        .with_partitions(vec![data]),
                ),
            }
        }
        topics
    }
}

/// Answers a ShareAcknowledge.
pub async fn acknowledge(
    broker: &Broker,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    try_acknowledge(broker, &request).await.unwrap_or_else(|error| {
        let (code, text) = broker.code_and_text(ApiKey::ShareAcknowledge, Err(error));
        ShareAcknowledgeResponse::default().with_error_code(code).with_error_message(text)
    })
}

async fn try_acknowledge(
    broker: &Broker,
    request: &ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, KafkaError> {
    let key = key_of(broker, request.group_id.as_ref(), request.member_id.as_ref()).await?;
    let session = match request.share_session_epoch {
        OPENS => Err(ResponseError::InvalidShareSessionEpoch),
        epoch => broker.share_sessions.resume(&key, epoch),
    };
    let session = session.map_err(of_session)?;
    let parts = || {
        request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| ((topic.topic_id, it.partition_index), it))
        })
    };
    let batches = parts().flat_map(|(named, part)| {
        part.acknowledgement_batches
            .iter()
            .map(move |it| (named, (it.first_offset, it.last_offset, &it.acknowledge_types[..])))
    });
    let acks = Acks::new(broker, session.holder, request.is_renew_ack, batches);
    let exchange = Exchange {
        queue: key.0,
        settlements: acks.settlements(),
        is_kafka: true,
        ..Exchange::default()
    };
    let answer = broker.queues.exchange(exchange).await;
    if request.share_session_epoch == CLOSES {
        session.close().await;
    }
    let mut results = BTreeMap::from_iter(parts().map(|(named, _)| (named, 0)));
    results.extend(acks.results(answer.as_ref()));
    let results = Vec::from_iter(results);
    let topics = results.chunk_by(|one, next| one.0.0 == next.0.0).map(|results| {
        let partitions = results.iter().map(|((_, index), code)| {
            broker.count_error(ApiKey::ShareAcknowledge, *code);
            let unknown =
                acknowledged::LeaderIdAndEpoch::default().with_leader_id(-1).with_leader_epoch(-1);
            acknowledged::PartitionData::default()
                .with_partition_index(*index)
                .with_error_code(*code)
                .with_current_leader(unknown)
        });
        ShareAcknowledgeTopicResponse::default()
            .with_topic_id(results[0].0.0)
            .with_partitions(partitions.collect())
    });
    let lock_ms = answer.map_or(0, |answer| answer.lock_ms as i32);
    Ok(ShareAcknowledgeResponse::default()
        .with_acquisition_lock_timeout_ms(lock_ms)
        .with_responses(topics.collect()))
}
