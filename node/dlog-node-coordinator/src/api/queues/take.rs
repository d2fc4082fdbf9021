//! A take: the coordinator locks offsets, and this node reads them. What it can't deliver, or
//! what is not due, it reports in a second exchange.

use super::examining::{Examined, Part, examine};
use super::{QueueApi, Source};
use dlog_node_runtime::base::errors::{no_memory, shutting_down};
use dlog_node_runtime::shard::read::{Content, PartitionReader, Wanted};

use bytes::Bytes;
use dlog_core::Offset;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::queue::JOBS_MAX;
use dlog_groups::queue::exchange::{Exchange, Exchanged, Lock, Settlement, Span, Verdict};
use dlog_groups::queue::schedule::Examiner;

use dlog_memory::Reservation;
use dlog_protocol::Isolation;
use dlog_replication::level::LEVEL_OF_DEFAULT_DELAYS;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

/// A take begins no read after this time, since the locks of its jobs are running.
const READS_BEGIN_WITHIN: Duration = Duration::from_millis(500);
/// A partition whose read takes longer is passed over.
const READ_WITHIN: Duration = Duration::from_secs(2);
/// Retries become due, and locks end, without any news of the partitions.
const ASK_EVERY: Duration = Duration::from_millis(100);
/// How long a take goes on if all that it locks turns out to be no job.
const SEARCH_FOR: Duration = Duration::from_secs(3);

/// A request for jobs. The caller has checked the permissions.
pub struct Take {
    pub queue: String,
    pub holder: u64,
    /// The id of one of Kafka's consumers; otherwise it is empty.
    pub member: String,
    /// They apply first.
    pub settlements: Vec<Settlement>,
    /// Whether Kafka's rules apply to them. Only Kafka's clients get compressed batches.
    pub is_kafka: bool,
    /// With 0, it only finds out whether there are jobs.
    pub count: u32,
    pub bytes_max: usize,
    pub sources: Vec<Source>,
    pub wait: Duration,
}

/// Locked jobs with their records.
pub struct Jobs {
    pub lock: Lock,
    /// A batch of exactly the lock's offsets.
    pub batch: Bytes,
}

pub struct Taken {
    /// The coordinator's last answer, with the refusals of its first.
    pub answer: Exchanged,
    /// By partition and offset.
    pub jobs: Vec<Jobs>,
    /// It counts the batches.
    pub memory: Reservation,
    /// Why there may be jobs that this take didn't get.
    pub error: Option<ErrorDetail>,
}

impl Taken {
    fn count(&self) -> u64 {
        self.jobs.iter().map(|jobs| jobs.lock.span.end - jobs.lock.span.first).sum()
    }

    /// When the take should end, if no later than `deadline`.
    fn ends_at(&self, deadline: Instant) -> Instant {
        let wait_max = self.answer.wait_max_ms.map(|ms| Duration::from_millis(ms.into()));
        wait_max.map_or(deadline, |wait| deadline.min(Instant::now() + wait))
    }

    /// Replaces it with the result of a later search, which has settled nothing.
    fn followed_by(self, later: Taken) -> Taken {
        Taken { answer: Exchanged { refused: self.answer.refused, ..later.answer }, ..later }
    }
}

impl QueueApi {
    /// Settles jobs, and takes others. It is safe to cancel: what it has locked is then given back.
    ///
    /// # Errors
    /// Those of [`QueueApi::exchange`], if the first exchange fails.
    pub async fn take(self: &Arc<Self>, take: Take) -> Result<Taken, ErrorDetail> {
        let (mut reply, answer) = oneshot::channel();
        let api = Arc::clone(self);
        tokio::spawn(async move {
            let taken = api.run(&take, &mut reply).await;
            if let Err(Ok(taken)) = reply.send(taken) {
                let back = taken
                    .jobs
                    .iter()
                    .map(|jobs| Settlement::new(jobs.lock.span, take.holder, Verdict::GiveBack));
                api.report(&take, back.collect()).await;
            }
        });
        answer.await.unwrap_or_else(|_| Err(shutting_down()))
    }

    async fn run<T>(
        &self,
        take: &Take,
        reply: &mut oneshot::Sender<T>,
    ) -> Result<Taken, ErrorDetail> {
        if take.wait.is_zero() {
            return self.search_acknowledged(take).await;
        }
        let mut deadline = Instant::now() + take.wait;
        let mut offered = Vec::from_iter(take.sources.iter().map(Source::offer));
        let mut taken = self.search(take, take.settlements.clone()).await?;
        let is_over =
            |taken: &Taken| !taken.jobs.is_empty() || take.count == 0 && taken.answer.has_jobs;
        if is_over(&taken) {
            return Ok(taken);
        }
        let line = self.lines.line(&take.queue, &take.sources);
        let mut first = line.try_lock().ok();
        while !is_over(&taken) {
            deadline = taken.ends_at(deadline);
            if deadline <= Instant::now() {
                break;
            }
            let turn = async {
                if first.is_none() {
                    // The one before may have left jobs.
                    return first = Some(line.lock().await);
                }
                tokio::select! {
                    () = sleep(ASK_EVERY) => {}
                    () = Source::any_grows(&take.sources, offered) => {}
                }
            };
            tokio::select! {
                biased;
                () = reply.closed() => break,
                () = self.groups.closing().cancelled() => break,
                () = tokio::time::sleep_until(deadline) => break,
                () = turn => {}
            }
            offered = take.sources.iter().map(Source::offer).collect();
            match self.search(take, Vec::new()).await {
                Ok(later) => taken = taken.followed_by(later),
                Err(error) => return Ok(Taken { error: Some(error), ..taken }),
            }
        }
        Ok(taken)
    }

    /// Searches all records that were acknowledged before the call. If it finds no job and could
    /// not read them all, the result has an error.
    async fn search_acknowledged(&self, take: &Take) -> Result<Taken, ErrorDetail> {
        let offered = Vec::from_iter(take.sources.iter().map(Source::offer));
        let taken = self.search(take, take.settlements.clone()).await?;
        if take.count == 0 || !taken.jobs.is_empty() || taken.error.is_some() {
            return Ok(taken);
        }
        let ends = join_all(take.sources.iter().map(Source::catch_up)).await;
        let mut failure = None;
        let mut has_grown = false;
        for ((source, offer), end) in take.sources.iter().zip(offered).zip(ends) {
            match end {
                Ok(end) => has_grown |= end > offer.span.end,
                Err(error) => failure = Some(source.unreadable(error)),
            }
        }
        if !has_grown && failure.is_none() {
            return Ok(taken);
        }
        Ok(match self.search(take, Vec::new()).await {
            Ok(later) => taken.followed_by(Taken { error: later.error.or(failure), ..later }),
            Err(error) => Taken { error: Some(error), ..taken },
        })
    }

    /// Takes until it has a job, or the coordinator has none.
    async fn search(
        &self,
        take: &Take,
        settlements: Vec<Settlement>,
    ) -> Result<Taken, ErrorDetail> {
        let deadline = Instant::now() + SEARCH_FOR;
        let mut count = take.count;
        let mut taken = self.round(take, settlements, count).await?;
        while taken.jobs.is_empty() && !taken.answer.locks.is_empty() {
            // Otherwise each job that isn't due would cost two synced steps.
            let more =
                if taken.answer.reads_times() { count.saturating_mul(2).min(JOBS_MAX) } else { 0 };
            count = take.count.max(more);
            let text = "it takes long to pass offsets that have no jobs that are due; try again";
            let later = if Instant::now() < deadline {
                self.round(take, Vec::new(), count).await
            } else {
                Err(ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Storage, text))
            };
            match later {
                Ok(later) => {
                    let error = later.error.clone().or(taken.error.take());
                    taken = Taken { error, ..taken.followed_by(later) };
                }
                Err(error) => return Ok(Taken { error: taken.error.or(Some(error)), ..taken }),
            }
        }
        Ok(taken)
    }

    /// Locks up to `count` offsets, which may be more than the take wants.
    async fn round(
        &self,
        take: &Take,
        settlements: Vec<Settlement>,
        count: u32,
    ) -> Result<Taken, ErrorDetail> {
        let mut error = None;
        let mut offers = Vec::new();
        for source in &take.sources {
            match self.lines.failure(&take.queue, source.replica.log) {
                Some(failure) => error = Some(failure),
                None => offers.push(source.offer()),
            }
        }
        let Take { holder, is_kafka, .. } = *take;
        let exchange = Exchange {
            queue: take.queue.clone(),
            settlements,
            is_kafka,
            holder,
            count,
            offers,
            member: take.member.clone(),
            ..Exchange::default()
        };
        let mut answer = self.exchange(exchange).await?;
        answer.locks.sort_unstable_by_key(|lock| lock.span);

        // If the queue has just stopped delaying jobs, nothing would cut the locks to the wanted
        // count.
        let mut has_room = count == take.count || answer.reads_times();
        let mut taken = Taken {
            answer,
            jobs: Vec::new(),
            memory: self.context().node.memory().answers.reservation(),
            error,
        };
        let mut reports = Vec::new();
        let deadline = Instant::now() + READS_BEGIN_WITHIN;
        for mut lock in taken.answer.locks.clone() {
            let source =
                take.sources.iter().find(|source| source.partition == lock.span.partition());
            let source = source
                .filter(|source| self.lines.failure(&take.queue, source.replica.log).is_none());
            if let Some(source) = source
                && has_room
                && Instant::now() < deadline
            {
                let read = timeout(
                    READ_WITHIN,
                    self.read(take, source, &mut lock, &mut taken, &mut reports, deadline),
                )
                .await;
                let read = read.unwrap_or_else(|_| Err(too_slow()));
                has_room = read != Ok(false);
                if let Err(error) = read.map_err(|error| source.unreadable(error)) {
                    self.lines.pass_over(&take.queue, source.replica.log, error.clone());
                    taken.error = Some(error);
                }
            }
            if !lock.span.offsets().is_empty() {
                reports.push(Settlement::new(lock.span, holder, Verdict::GiveBack));
            }
        }
        self.report(take, reports).await;
        Ok(taken)
    }

    /// Reads the jobs of a lock, as far as they fit. `lock` keeps the rest. Returns whether more
    /// could fit.
    async fn read(
        &self,
        take: &Take,
        source: &Source,
        lock: &mut Lock,
        taken: &mut Taken,
        reports: &mut Vec<Settlement>,
        deadline: Instant,
    ) -> Result<bool, ErrorDetail> {
        let isolation =
            if taken.answer.is_committed { Isolation::Committed } else { Isolation::Uncommitted };
        let reader = PartitionReader::new(&source.replica, isolation);
        while !lock.span.offsets().is_empty()
            && (taken.jobs.is_empty() || taken.memory.bytes() < take.bytes_max)
        {
            let catalogue = self.context().node.catalogue();
            if let Some(end) = catalogue
                .partition_of_log(source.replica.log)
                .and_then(|it| it.gaps.end_of(lock.span.first))
            {
                reports.push(Settlement::new(
                    Span::new(source.partition, lock.span.first..end),
                    take.holder,
                    Verdict::Skip,
                ));
                lock.span.first = end.min(lock.span.end);
                continue;
            }
            let offsets = Offset(lock.span.first)..Offset(lock.span.end);
            let bytes_max = take.bytes_max.saturating_sub(taken.memory.bytes());
            let wanted = Wanted {
                offsets,
                bytes_max,
                is_plain: !take.is_kafka || taken.answer.reads_times(),
            };
            for piece in reader.pieces(&self.splits, self.context().node.memory(), &wanted).await? {
                let span = Span::new(source.partition, piece.offsets.start.0..piece.offsets.end.0);
                let parts = match piece.content {
                    Content::Batch(batch) => self.parts_of(
                        take,
                        source,
                        taken,
                        Jobs { lock: Lock { span, ..*lock }, batch },
                    ),
                    Content::Nothing => {
                        let compacted = source.replica.reader().map(|it| it.compaction().to());
                        let is_compacted = Some(piece.offsets.start) < compacted;
                        let skip = Settlement::new(span, take.holder, Verdict::Skip);
                        vec![Part::Withheld(Settlement { is_compacted, ..skip })]
                    }
                    // The next offer has the new log start, and so they are counted as lost.
                    Content::Deleted => return Ok(true),
                    Content::Undecodable => vec![Part::undecodable(span, take.holder)],
                };
                for part in parts {
                    let end = part.span().end;
                    match part {
                        Part::Withheld(settlement) => reports.push(settlement),
                        Part::Due(span, batch) => {
                            let bytes = taken.memory.bytes() + batch.len();
                            if bytes > take.bytes_max && !taken.jobs.is_empty() {
                                return Ok(false);
                            }
                            taken.memory.resize(bytes).await.map_err(|_| no_memory())?;
                            let consumed = &self.context().node.metrics().consumed;
                            reader.count_sent(
                                std::slice::from_ref(&batch),
                                Offset(span.first),
                                consumed,
                            );
                            taken.jobs.push(Jobs { lock: Lock { span, ..*lock }, batch });
                        }
                    }
                    lock.span.first = end.min(lock.span.end);
                }
                if lock.span.first < span.end.min(lock.span.end) {
                    return Ok(false);
                }
            }
            // Jobs that aren't due fill no answer, so only the time bounds their reads.
            if taken.answer.reads_times() && Instant::now() >= deadline {
                break;
            }
        }
        Ok(lock.span.offsets().is_empty())
    }

    /// The parts of a batch, as far as the take wants more jobs.
    fn parts_of(&self, take: &Take, source: &Source, taken: &Taken, jobs: Jobs) -> Vec<Part> {
        let Jobs { lock: Lock { span, is_hurried, .. }, batch } = jobs;
        if !taken.answer.reads_times() {
            return vec![Part::Due(span, batch)];
        }
        let examiner = Examiner { is_hurried, ..self.examiner(span, taken.answer.delay_max_ms) };
        let wanted = u64::from(take.count).saturating_sub(taken.count());
        let Examined { parts, in_seconds } = examine(&examiner, take.holder, span, batch, wanted);
        if let Some((offset, time)) = in_seconds {
            let job = format!("{}:{}:{offset}", source.name, span.index);
            self.context().groups.times_in_seconds.note(&take.queue, job, time);
        }
        parts
    }

    pub(super) fn examiner(&self, span: Span, delay_max_ms: u32) -> Examiner {
        let catalogue = self.context().node.catalogue();
        let is_strict = catalogue.level() >= LEVEL_OF_DEFAULT_DELAYS;
        let age_limit = catalogue.topic(span.partition().0).and_then(|it| it.settings.age_limit());
        let clocks = self.context().node.clock_agreement();
        let confirmed = clocks.confirmed_clock();
        Examiner {
            delay_max: Duration::from_millis(delay_max_ms.into()),
            retention: if is_strict { age_limit.map(Duration::from_millis) } else { None },
            refuses_seconds: is_strict,
            now: confirmed.map_or_else(|| clocks.best_guess(), dlog_core::AgreedTime::time),
            is_clock_confirmed: confirmed.is_some(),
            is_hurried: false,
        }
    }

    /// Settles jobs that reach no worker. If that fails, their locks run out.
    async fn report(&self, take: &Take, settlements: Vec<Settlement>) {
        if settlements.is_empty() {
            return;
        }
        let exchange = Exchange { queue: take.queue.clone(), settlements, ..Exchange::default() };
        if let Err(error) = self.exchange(exchange).await {
            tracing::debug!(queue = take.queue, %error, "jobs that no worker has got stay locked");
        }
    }
}

fn too_slow() -> ErrorDetail {
    ErrorDetail::rejected(
        ErrorCode::Timeout,
        Stage::Storage,
        "the disk or the object store didn't answer in time",
    )
}
