//! Take and Settle for dlog's own clients, which name jobs by receipts.

use super::{Jobs, QueueApi, Source, Take, Taken, draw_holder};
use dlog_core::batch::decode_records;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::MIB;
use dlog_core::queue::{JOBS_MAX, Receipt, WAIT_MAX, check_settling, check_topics};
use dlog_groups::queue::exchange::{Exchange, Refused, Settlement, Span, Verdict};
use dlog_memory::Reservation;
use dlog_node::api::lookup;
use dlog_node_runtime::auth::{Caller, Direction, Operation, Permission};
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::{TopicRef, v1};
use prost::Message as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A request's settlements. Those of neighbouring jobs are joined, since the coordinator stores
/// runs.
struct Joined {
    settlements: Vec<Settlement>,
    /// For each of the request: the number of its joined one, and its offset.
    places: Vec<(u32, u64)>,
}

impl Joined {
    fn lock_lost(&self, refused: &[Refused]) -> Vec<bool> {
        let is_lost = |(number, offset): &(u32, u64)| {
            refused
                .iter()
                .any(|refused| refused.number == *number && refused.span.offsets().contains(offset))
        };
        self.places.iter().map(is_lost).collect()
    }
}

impl QueueApi {
    /// Ends or renews locks.
    ///
    /// # Errors
    /// `permission_denied`, `invalid_argument`, and those of [`QueueApi::exchange`].
    pub async fn settle(
        &self,
        caller: &Caller,
        request: v1::SettleRequest,
    ) -> Result<v1::SettleResponse, ErrorDetail> {
        self.groups.check(caller, Operation::Read, &request.queue, [])?;
        let joined = self.join(caller, &request.queue, request.settlements)?;
        let exchange = Exchange {
            queue: request.queue,
            settlements: joined.settlements.clone(),
            ..Exchange::default()
        };
        let answer = self.exchange(exchange).await?;
        Ok(v1::SettleResponse {
            lock_lost: joined.lock_lost(&answer.refused),
            lock_ms: answer.lock_ms,
        })
    }

    fn join(
        &self,
        caller: &Caller,
        queue: &str,
        all: Vec<v1::Settlement>,
    ) -> Result<Joined, ErrorDetail> {
        check_settling(all.len(), None, "").map_err(invalid_argument)?;
        let mut single = all
            .into_iter()
            .map(|one| settlement(queue, one))
            .zip(0..)
            .map(|(one, at)| Ok((one?, at)))
            .collect::<Result<Vec<(Settlement, usize)>, ErrorDetail>>()?;
        let catalogue = self.context().node.catalogue();
        for topic in BTreeSet::from_iter(single.iter().map(|(one, _)| one.span.partition().0)) {
            // The jobs of a deleted topic are nobody's secret.
            if !catalogue.was_topic_deleted(topic) {
                lookup::check_permission(
                    caller,
                    Operation::Read,
                    &catalogue,
                    &TopicRef::Id(topic),
                )?;
            }
        }
        single.sort_by_key(|(one, _)| one.span);
        let mut joined = Joined { settlements: Vec::new(), places: vec![(0, 0); single.len()] };
        for (one, at) in single {
            let offset = one.span.first;
            let is_next = |last: &&mut Settlement| {
                last.span.partition() == one.span.partition()
                    && last.span.end == offset
                    && **last == Settlement { span: last.span, ..one.clone() }
            };
            match joined.settlements.last_mut().filter(is_next) {
                Some(last) => last.span.end += 1,
                None => joined.settlements.push(one),
            }
            joined.places[at] = (joined.settlements.len() as u32 - 1, offset);
        }
        Ok(joined)
    }

    /// Takes jobs of the partitions that this node leads. The reservation counts the answer.
    ///
    /// # Errors
    /// As [`QueueApi::settle`]; `overloaded` while the caller's quota is used up.
    pub async fn take_jobs(
        self: &Arc<Self>,
        caller: &Caller,
        v1::TakeRequest { queue, topics, count, wait_ms, settlements }: v1::TakeRequest,
    ) -> Result<(v1::TakeResponse, Reservation), ErrorDetail> {
        let topics = BTreeSet::from_iter(topics);
        let wait = Duration::from_millis(wait_ms.into());
        self.groups.check(caller, Operation::Read, &queue, &topics)?;
        check_topics(topics.len()).map_err(invalid_argument)?;
        if count > JOBS_MAX || wait > WAIT_MAX {
            return Err(invalid_argument(format!(
                "a take gets {JOBS_MAX} jobs, and waits {WAIT_MAX:?}, at most"
            )));
        }
        let joined = self.join(caller, &queue, settlements)?;
        caller.check_quota(Direction::Consume)?;
        let (sources, partitions) = self.sources(&topics);
        let holder = draw_holder();
        let take = Take {
            queue: queue.clone(),
            holder,
            member: String::new(),
            settlements: joined.settlements.clone(),
            is_kafka: false,
            count,
            bytes_max: MIB,
            sources: sources.clone(),
            wait,
        };
        let Taken { answer, jobs, mut memory, error } = tokio::select! {
            biased;
            error = loses(caller, &queue, &topics) => return Err(error),
            taken = self.take(take) => taken?,
        };
        caller.charge(Direction::Consume, memory.bytes());
        let (topics, hidden): (Vec<_>, Vec<_>) =
            answer.topics.into_iter().partition(|topic| caller.sees_topic(topic));
        let error = error.or_else(|| {
            let text =
                format!("{} may not read {} of the queue's topics", caller.name(), hidden.len());
            (!hidden.is_empty())
                .then(|| ErrorDetail::rejected(ErrorCode::PermissionDenied, Stage::Service, text))
        });
        let response = v1::TakeResponse {
            jobs: jobs.iter().flat_map(|jobs| messages(&queue, holder, &sources, jobs)).collect(),
            lock_ms: answer.lock_ms,
            deliveries: answer.deliveries,
            lock_lost: joined.lock_lost(&answer.refused),
            has_jobs: answer.has_jobs,
            topics,
            partitions,
            led: sources.len() as u32,
            error: error.map(|error| self.context().node.error_message(error)),
        };
        // The jobs are locked, so they are sent even if their receipts find no memory.
        let _ = memory.try_resize(response.encoded_len());
        Ok((response, memory))
    }

    /// The partitions of these topics that this node leads, and the number of all.
    fn sources(&self, topics: &BTreeSet<String>) -> (Vec<Source>, u32) {
        let catalogue = self.context().node.catalogue();
        let mut sources = Vec::new();
        let mut partitions = 0;
        for topic in topics.iter().filter_map(|name| catalogue.topic_by_name(name)) {
            partitions += topic.partitions;
            sources.extend(catalogue.partitions_of(topic.topic).filter_map(|info| {
                let (replica, _) = self.context().node.leading_replica(info.log).ok()?;
                Some(Source {
                    name: topic.name.to_string(),
                    partition: (topic.topic, info.index),
                    replica,
                })
            }));
        }
        (sources, partitions)
    }
}

/// Waits until a caller may no longer take these jobs.
pub async fn loses(
    caller: &Caller,
    queue: &str,
    topics: impl IntoIterator<Item = &String>,
) -> ErrorDetail {
    let of_topics = topics.into_iter().map(|topic| Permission::topic(Operation::Read, topic));
    let all = of_topics.chain([Permission::group(Operation::Read, queue)]);
    futures_util::future::select_all(all.map(|permission| Box::pin(caller.loses(Some(permission)))))
        .await
        .0
}

fn settlement(queue: &str, one: v1::Settlement) -> Result<Settlement, ErrorDetail> {
    let Receipt { topic, partition, offset, holder } =
        Receipt::parse(&one.receipt, queue).map_err(invalid_argument)?;
    check_settling(1, one.delay_ms.map(Duration::from_millis), &one.reason)
        .map_err(invalid_argument)?;
    let verdict = match one.verdict() {
        v1::Verdict::Unspecified => return Err(invalid_argument("a settlement needs a verdict")),
        v1::Verdict::Release => Verdict::Release,
        _ if one.delay_ms.is_some() => return Err(invalid_argument("only a release has a delay")),
        v1::Verdict::Reject => Verdict::Reject,
        _ if !one.reason.is_empty() => {
            return Err(invalid_argument("only a release or a reject has a reason"));
        }
        v1::Verdict::Accept => Verdict::Accept,
        v1::Verdict::Renew => Verdict::Renew,
        v1::Verdict::GiveBack => Verdict::GiveBack,
    };
    let span = Span::new((topic, partition), offset.0..offset.0 + 1);
    Ok(Settlement {
        delay_ms: one.delay_ms,
        reason: one.reason,
        ..Settlement::new(span, holder, verdict)
    })
}

fn messages(
    queue: &str,
    holder: u64,
    sources: &[Source],
    Jobs { lock, batch }: &Jobs,
) -> Vec<v1::Job> {
    let (topic, partition) = lock.span.partition();
    let name =
        sources.iter().find(|source| source.partition.0 == topic).map_or("", |source| &source.name);
    // A record that can't be decoded stays locked, and dies like one that kills its workers.
    let records = decode_records(batch).into_iter().flatten().flatten();
    let jobs = records.map(|found| {
        let dlog_core::Record { timestamp, key, value, headers } = found.record;
        let headers = headers
            .into_iter()
            .map(|header| v1::Header { key: header.key, value: header.value })
            .collect();
        v1::Job {
            topic: name.to_owned(),
            partition: partition.0,
            offset: found.offset.0,
            record: Some(v1::Record { timestamp_ms: Some(timestamp.0), key, value, headers }),
            delivery: lock.delivery,
            receipt: Receipt { topic, partition, offset: found.offset, holder }.text(queue),
        }
    });
    jobs.collect()
}
