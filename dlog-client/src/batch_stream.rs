//! [`BatchStream`]: the checked batches of one partition, from whichever replica answers. The
//! consumer, the HTTP gateway and the backup all read through it.

use crate::backoff::random_seed;
use crate::client::{Client, Retry};
use crate::clock::Clock;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::metadata::NodeInfo;
use crate::retry::{Next, Tries};
use crate::stream_permits::StreamPermit;
use crate::turns::Turns;
use bytes::Bytes;
use dlog_core::batch::{BatchLimits, validate};
use dlog_core::recovery_gaps::{self, RecoveryGaps};
use dlog_core::{
    BatchHeader, ErrorCode, ErrorDetail, NodeId, Offset, PartitionIndex, Stage, TopicId, TopicName,
};
use dlog_protocol::{TopicRef, services, status, v1};
use std::time::Duration;
use tokio::time::Instant;
use tonic::Streaming;

/// How long a replica waits for new records before it sends an empty response.
const WAIT: Duration = Duration::from_secs(1);
/// How long a replica may be silent before another is asked. It is less than half of the usual
/// timeout, so that there is time for the other.
const SILENCE: Duration = Duration::from_secs(4);
/// The longest wait for a replica to take the request.
const OPENING: Duration = Duration::from_secs(2);
/// The longest search for the leader. After it the known replicas are asked.
const FINDING: Duration = Duration::from_secs(3);
/// Each of these three waits, for a patient stream.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long a following stream looks for a current replica before its reader is told.
const BEHIND_AFTER: Duration = Duration::from_secs(5);
/// How long a stream may fail without a warning.
const WARN_AFTER: Duration = Duration::from_secs(30);

/// One response. It isn't part of the stable interface.
#[derive(Debug)]
pub struct CheckedBatches {
    /// Intact and in order, perhaps with gaps. The first may begin before the stream's position.
    pub batches: Vec<(BatchHeader, Bytes)>,
    /// The rest of the response.
    pub marks: v1::ConsumeResponse,
}

/// It isn't part of the stable interface.
pub struct BatchStream {
    client: Client,
    name: TopicName,
    id: TopicId,
    /// What the next replica is asked for. Its `from` is the first offset that hasn't been read.
    pub request: v1::ConsumeRequest,
    /// What forced recoveries have skipped, as of the last call.
    pub gaps: RecoveryGaps,
    /// The only node to read from.
    pub(crate) node: Option<NodeInfo>,
    pub(crate) rack: Option<String>,
    timeout: Duration,
    is_patient: bool,
    deadline: Deadline,
    /// Since when the stream waits for its caller. That time doesn't count against the deadline.
    idle_since: Option<Instant>,
    clock: Clock,
    turns: Turns,
    tries: Tries,
    stale_since: Option<Instant>,
    /// The first failure since the last response or warning.
    failing_since: Option<Instant>,
    /// The first failure since the last response.
    outage_since: Option<Instant>,
    open: Option<(NodeInfo, Streaming<v1::ConsumeResponse>, StreamPermit)>,
}

impl BatchStream {
    /// A stream with the client's isolation. It fails if it doesn't advance for `timeout`.
    pub fn new(
        client: &Client,
        name: TopicName,
        id: TopicId,
        partition: u32,
        timeout: Duration,
    ) -> BatchStream {
        let request = v1::ConsumeRequest {
            topic: Some((&TopicRef::Id(id)).into()),
            partition,
            max_wait_ms: WAIT.as_millis() as u32,
            // Version 0.9 would fill the gaps otherwise.
            accepts_gaps: true,
            isolation: client.isolation().to_message(),
            ..v1::ConsumeRequest::default()
        };
        BatchStream {
            client: client.clone(),
            name,
            id,
            request,
            gaps: RecoveryGaps::default(),
            node: None,
            rack: None,
            timeout,
            is_patient: false,
            deadline: Deadline::after(timeout),
            idle_since: Some(Instant::now()),
            clock: Clock::new(),
            turns: Turns::default(),
            tries: Tries::new(Retry::Always, random_seed()),
            stale_since: None,
            failing_since: None,
            outage_since: None,
            open: None,
        }
    }

    /// Waits as long as a replica shows that it is alive. Only failures count against `timeout`,
    /// and the last of them is returned as it is.
    #[must_use]
    pub fn patient(self, timeout: Duration) -> BatchStream {
        BatchStream { is_patient: true, timeout, deadline: Deadline::never(), ..self }
    }

    /// Reads only from the node at this address, and doesn't stop at open transactions.
    #[must_use]
    pub fn at_survivor(mut self, name: &str, address: &str) -> BatchStream {
        self.request.past_open_transactions = true;
        self.node = Some(NodeInfo {
            id: NodeId(0),
            name: name.into(),
            address: address.into(),
            rack: String::new(),
        });
        self
    }

    /// Goes on with these offsets, in a new call.
    pub fn seek(&mut self, from: u64, until: Option<u64>) {
        (self.request.from, self.request.until, self.open) = (from, until, None);
    }

    /// The next response; `None` at the end.
    ///
    /// # Errors
    /// `offset_out_of_range`, `unknown_topic`, and whatever outlasts the timeout.
    pub async fn next(&mut self) -> Result<Option<CheckedBatches>, Error> {
        if self.is_at_end() { Ok(None) } else { self.ask().await }
    }

    /// Asks a replica only for the gaps of recoveries, if one can end in the stream's range.
    ///
    /// # Errors
    /// As [`BatchStream::next`].
    pub async fn find_gaps(mut self) -> Result<RecoveryGaps, Error> {
        let offsets = self.request.from..self.request.until.unwrap_or(u64::MAX);
        self.seek(offsets.end, Some(offsets.end));
        while RecoveryGaps::may_end_in(&offsets)
            && let Err(error) = self.call().await
        {
            self.recover(error).await?;
        }
        Ok(self.gaps)
    }

    /// As [`BatchStream::next`], but a replica is asked at the end too, and may refuse.
    pub(crate) async fn ask(&mut self) -> Result<Option<CheckedBatches>, Error> {
        loop {
            match self.attempt().await {
                Err(error) => self.recover(error).await?,
                answer => return answer,
            }
        }
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.request.until.is_some_and(|until| self.request.from >= until)
    }

    /// Ends the call. The next attempt makes a new one.
    pub(crate) fn close(&mut self) {
        self.open = None;
    }

    /// Whether the call has ended, or another stream waits for its permit.
    pub(crate) fn should_yield(&self) -> bool {
        self.open.as_ref().is_none_or(|(_, _, permit)| permit.is_wanted())
    }

    /// Whether a following stream has found only replicas without a leader, or none, for a while.
    pub(crate) fn may_be_behind(&self) -> bool {
        self.request.follow
            && self.outage_since.is_some_and(|since| since.elapsed() >= BEHIND_AFTER)
    }

    /// Whether a replica outside the preferred rack has been read for this long.
    pub(crate) fn returns_to_rack(&mut self, after: Duration) -> bool {
        self.turns.goes_back(self.clock.now(), after)
    }

    /// Waits for one response of one replica. After an error, call [`BatchStream::recover`].
    pub(crate) async fn attempt(&mut self) -> Result<Option<CheckedBatches>, Error> {
        self.deadline = self
            .deadline
            .later_by(self.idle_since.take().map_or(Duration::ZERO, |since| since.elapsed()));
        let Some(answer) = self.receive().await? else { return Ok(None) };
        let answer = self.check(answer)?;
        if answer.marks.throttled {
            crate::quota::warn();
        }
        // Without `follow`, a response that only shows that the replica is alive gains no time.
        if self.request.follow
            || answer.marks.throttled
            || answer.marks.next_offset > self.request.from
        {
            let is_unbounded = self.request.follow || self.is_patient;
            self.deadline =
                if is_unbounded { Deadline::never() } else { Deadline::after(self.timeout) };
            self.tries.reset();
            self.turns.succeeded();
            self.outage_since = None;
            self.failing_since = None;
        }
        (self.request.from, self.idle_since) =
            (self.request.from.max(answer.marks.next_offset), Some(Instant::now()));
        Ok(Some(answer))
    }

    /// Decides whether to continue after an error, and waits before the next attempt.
    pub(crate) async fn recover(&mut self, error: Error) -> Result<(), Error> {
        if self.is_patient && self.deadline == Deadline::never() {
            self.deadline = Deadline::after(self.timeout);
        }
        if self.request.follow && error.code() == ErrorCode::NoLeader && self.open.is_some() {
            // The replica took the stream, so a reader at the end of a last survivor goes on
            // trying.
            self.deadline = Deadline::never();
        }
        // Another replica may have an intact copy of a damaged batch, or may repair it.
        self.tries.set_elsewhere(self.node.is_none() || self.is_patient);
        if error.code() == ErrorCode::WrongCluster && self.client.view().is_replaced {
            return Err(error.of_read());
        }
        self.outage_since.get_or_insert_with(Instant::now);
        self.warn_of_outage(&error);
        let error = match error.code() {
            _ if self.is_patient && self.deadline.has_passed() => return Err(error),
            // A node may not know an added partition yet.
            ErrorCode::UnknownPartition if self.is_patient => error,
            _ => self
                .tries
                .judge(error)
                .inspect_err(|error| _ = self.take_hint(error))
                .map_err(Error::of_read)?,
        };
        self.pause(error).await
    }

    /// A stream that follows tries for ever, so its silence must not pass for a quiet topic.
    fn warn_of_outage(&mut self, error: &Error) {
        if self.failing_since.get_or_insert_with(Instant::now).elapsed() >= WARN_AFTER {
            let topic = &self.name;
            let partition = self.request.partition;
            tracing::warn!("{topic}/{partition} can't be read, and is tried again: {error}");
            self.failing_since = None;
        }
    }

    /// Waits before the next attempt, which goes to another replica.
    pub(crate) async fn pause(&mut self, error: Error) -> Result<(), Error> {
        self.close();
        let failed_at = Instant::now();
        let hinted = self.take_hint(&error);
        let what = format!(
            "reading {}/{} from offset {}",
            self.name, self.request.partition, self.request.from
        );
        let deadline = if self.is_patient { Deadline::never() } else { self.deadline };
        if self.tries.pause(error, hinted, &what, deadline).await.map_err(Error::of_read)?
            == Next::Ask
        {
            self.stale_since = Some(failed_at);
        }
        self.turns.failed();
        self.idle_since = Some(Instant::now());
        Ok(())
    }

    fn take_hint(&self, error: &Error) -> bool {
        self.client.take_hint(&self.name, PartitionIndex(self.request.partition), error)
    }

    fn within(&self, usual: Duration) -> Duration {
        if self.is_patient { PATIENCE } else { self.deadline.remaining(usual) }
    }

    /// The replica to ask now: the chosen one, otherwise the next in turn.
    async fn replica(&mut self) -> Result<NodeInfo, Error> {
        let name = &self.name;
        let partition = PartitionIndex(self.request.partition);
        let within = Deadline::after(self.within(FINDING.min(self.timeout)));
        if let Some(node) = &mut self.node {
            // The node may have moved. If no other can say so, it is tried where it was.
            if let Some(since) = self.stale_since.take()
                && !self.is_patient
                && self.client.refresh(name, false, since, within).await.is_ok()
                && let Some(known) = self.client.node_by_id(node.id)
            {
                *node = known;
            }
            return Ok(node.clone());
        }
        let leader =
            self.client.leader(name, self.id, partition, self.stale_since.take(), within).await;
        let choose = |replicas: &_, leader| self.turns.choose(self.clock.now(), replicas, leader);
        self.client.replica_in_turn((name, partition), leader, self.rack.as_deref(), choose)
    }

    async fn call(
        &mut self,
    ) -> Result<(NodeInfo, Streaming<v1::ConsumeResponse>, StreamPermit), Error> {
        let node = self.replica().await?;
        let connections = self.client.connections();
        let asked_at = Instant::now();
        let permit = connections.permit(&node.address).await;
        self.deadline = self.deadline.later_by(asked_at.elapsed());
        let request = self.client.request(self.request.clone());
        let within = self.within(OPENING);
        let connection =
            connections.get_for(&node.address, &permit, Deadline::after(within)).await?;
        let mut log = services::log_client(connection.channel.clone());
        let call = async move {
            let response = log.consume(request).await?;
            let gaps =
                response.metadata().get(recovery_gaps::HEADER).and_then(|text| text.to_str().ok());
            let gaps = gaps.map(RecoveryGaps::parse).unwrap_or_default();
            Ok(response.map(|answers| (answers, permit, gaps)))
        };
        let (answers, permit, gaps) =
            self.client.call_on(&connection, &node.address, within, call).await?;
        self.gaps = gaps;
        Ok((node, answers, permit))
    }

    async fn receive(&mut self) -> Result<Option<v1::ConsumeResponse>, Error> {
        let open = match self.open.take() {
            Some(open) => open,
            None => self.call().await?,
        };
        let within = self.within(SILENCE);
        let is_at_end = self.is_at_end();
        let (NodeInfo { name, address, .. }, answers, _) = self.open.insert(open);
        let (code, text) = match tokio::time::timeout(within, answers.message()).await {
            Ok(Ok(None)) if !is_at_end => (ErrorCode::Unavailable, "ended the stream too early"),
            Ok(answer) => {
                return answer.map_err(|failure| {
                    Error::new(self.client.of_open_stream(status::from_status(&failure)))
                });
            }
            Err(_) => {
                self.client.connections().avoid(address);
                (ErrorCode::Timeout, "was silent for too long")
            }
        };
        Err(ErrorDetail::rejected(code, Stage::Connection, format!("node {name} {text}"))
            .with_node(name.clone())
            .into())
    }

    /// Intact batches are returned even if a damaged one follows. The next call begins with that
    /// one.
    fn check(&mut self, mut marks: v1::ConsumeResponse) -> Result<CheckedBatches, Error> {
        let mut next = Offset(self.request.from);
        let mut batches = Vec::with_capacity(marks.batches.len());
        for batch in std::mem::take(&mut marks.batches) {
            match check_batch(&batch, next, Offset(marks.next_offset), batches.is_empty()) {
                Ok(header) => {
                    next = header.next_offset();
                    batches.push((header, batch));
                }
                Err(text) if batches.is_empty() => {
                    let topic = &self.name;
                    let partition = self.request.partition;
                    let text = format!(
                        "what was read of {topic}/{partition} at offset {next} is damaged: {text}"
                    );
                    return Err(Error::rejected(ErrorCode::CorruptData, text));
                }
                Err(_) => {
                    (marks.next_offset, self.open) = (next.0, None);
                    break;
                }
            }
        }
        Ok(CheckedBatches { batches, marks })
    }
}

/// Checks a batch of a response that is read up to `next`, and ends at `end`. No CRC covers a
/// batch's offset, and one that is too great would look like a gap.
pub(crate) fn check_batch(
    batch: &Bytes,
    next: Offset,
    end: Offset,
    is_first: bool,
) -> Result<BatchHeader, String> {
    let header = validate(batch, BatchLimits::HARD).map_err(|error| error.to_string())?;
    let first = header.base_offset;
    let after = header.next_offset();
    if after <= next || after > end || (first < next && !is_first) {
        return Err(format!("a batch has offsets {first} to {after}, exclusive"));
    }
    Ok(header)
}
