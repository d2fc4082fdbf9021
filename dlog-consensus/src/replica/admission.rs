//! Admission of proposals on a leader. All checks come first, then one step of the raft crate
//! appends all admitted proposals. So the base offsets are known, and no proposal is dropped
//! without an answer.

use super::Replica;
use crate::bound::SizeLimit;
use crate::chain::Chain;
use crate::input::Proposal;
use crate::message::raft_entry;
use crate::options::{COMMAND_BYTES_MAX, PENDING_REQUESTS_MAX};
use crate::output::{Appended, Output, Reply};
use crate::producers::{Decision, KnownBatch, SequenceError};
use crate::proposal::Pending;
use bytes::Bytes;
use dlog_core::Acks;
use dlog_core::batch::{self, BatchHeader, ProducerSequence};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::frame::FRAME_HEADER_BYTES;
use dlog_core::mutants::{self, Mutant};
use dlog_core::transaction::ProducerEpoch;
use dlog_core::{
    FrameKind, LogIndex, MonotonicTime, Offset, ProducerId, RequestId, Term, copy, limits,
};
use raft_proto::eraftpb::{Entry, Message, MessageType};

/// The most bytes of entries in one step; a single larger batch is still taken. They become one
/// write, which must fit into one group of the journal.
const STEP_BYTES_MAX: usize = limits::STANDARD_BATCH_BYTES_MAX + limits::KIB;
/// When a client may retry after a refusal because of a missing leader or too many pending
/// requests.
const RETRY_SOON_MS: u32 = 20;

/// The entries and requests of one step.
struct Step {
    entries: Vec<Entry>,
    waiting: Vec<Pending>,
    bytes: usize,
    next_index: LogIndex,
    next_offset: Offset,
    /// The last bound in the log or in these entries.
    bound: SizeLimit,
}

impl Step {
    fn frame_bytes(&self) -> u64 {
        (self.bytes + self.entries.len() * FRAME_HEADER_BYTES) as u64
    }

    /// Adds the entry of a proposal's bound, if the log needs it.
    fn note_bound(&mut self, bound: SizeLimit, term: Term) {
        if bound.replaces(self.bound) {
            let payload = bound.encode();
            self.bytes += payload.len();
            self.entries.push(raft_entry(FrameKind::Bound, term, self.next_index, payload));
            (self.next_index, self.bound) = (self.next_index.next(), bound);
        }
    }
}

/// When a proposal gets its entry.
enum Admitted {
    Now,
    /// Once the coordinator has confirmed this producer's transaction.
    AfterCheck(ProducerEpoch),
    /// See [`Reply::NotAppended`].
    Never {
        look_to: Offset,
    },
}

impl Replica {
    fn begin_step(&self) -> Step {
        let last = self.driver.storage().view.last();
        let next_index = last.index.next();
        let next_offset = last.next_offset;
        Step {
            entries: Vec::new(),
            waiting: Vec::new(),
            bytes: 0,
            next_index,
            next_offset,
            bound: self.bound(),
        }
    }

    pub(super) fn propose_all(
        &mut self,
        now: MonotonicTime,
        proposals: Vec<Proposal>,
        out: &mut Vec<Output>,
    ) {
        let proposals = self.keep_early(proposals, out);
        let mut step = self.begin_step();
        for proposal in proposals {
            if step.bytes > 0
                && step.bytes + proposal.batch.len() + SizeLimit::BYTES_MAX > STEP_BYTES_MAX
            {
                self.take_step(now, step, out);
                step = self.begin_step();
            }
            let request = proposal.request;
            let chain = proposal.chain.clone();
            let is_copy = proposal.after.is_some();
            let result =
                self.admit(now, &proposal, &mut step).and_then(|admitted| match admitted {
                    Admitted::Now => Ok(()),
                    Admitted::Never { look_to } => {
                        out.push(Output::Reply {
                            request,
                            result: Ok(Reply::NotAppended { look_to }),
                        });
                        Ok(())
                    }
                    Admitted::AfterCheck(producer) => self.hold(now, (proposal, producer), out),
                });
            match result {
                Ok(()) => {}
                // A successor may have taken the batches in between, and clients take these for
                // fatal.
                Err(error)
                    if !is_copy
                        && matches!(
                            error.code,
                            ErrorCode::OutOfOrderSequence | ErrorCode::UnknownProducerId
                        ) =>
                {
                    self.refuse_if_leading(request, error, out);
                }
                Err(error) => {
                    chain.inspect(|chain| chain.note(&error));
                    out.push(Output::Reply { request, result: Err(error) });
                }
            }
        }
        self.take_step(now, step, out);
    }

    pub(super) fn propose_command(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        (command, term): (Bytes, Option<Term>),
        out: &mut Vec<Output>,
    ) {
        let mut step = self.begin_step();
        match self.admit_command(request, command, term, &mut step) {
            Ok(()) => self.take_step(now, step, out),
            Err(error) => out.push(Output::Reply { request, result: Err(error) }),
        }
    }

    /// Appends an entry that the replica itself makes, with the request that waits for it, if there
    /// is one. The caller has chosen the index in `waiting`, so no other entry may be appended
    /// before this call.
    pub(super) fn propose_entry(
        &mut self,
        now: MonotonicTime,
        kind: FrameKind,
        payload: Bytes,
        waiting: Option<Pending>,
        out: &mut Vec<Output>,
    ) -> Result<(), ErrorDetail> {
        let mut step = self.begin_step();
        self.check_room(payload.len(), &step)?;
        step.bytes = payload.len();
        step.entries.push(raft_entry(kind, self.term(), step.next_index, payload));
        step.waiting.extend(waiting);
        self.take_step(now, step, out);
        Ok(())
    }

    /// Appends an entry, and answers `request` with [`Reply::Command`] once it is committed, or at
    /// once with the refusal.
    pub(super) fn propose_for(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        (kind, payload): (FrameKind, Bytes),
        out: &mut Vec<Output>,
    ) {
        let term = self.term();
        let index = self.driver.storage().view.last().index.next();
        let pending =
            Pending { request, acks: Acks::Quorum, index, term, reply: Reply::Command { index } };
        if let Err(error) = self.propose_entry(now, kind, payload, Some(pending), out) {
            out.push(Output::Reply { request, result: Err(error) });
        }
    }

    /// Proposes the admitted entries. The checks ensure that the crate doesn't drop them.
    fn take_step(&mut self, now: MonotonicTime, step: Step, out: &mut Vec<Output>) {
        if !step.entries.is_empty() {
            let mut message = Message::default();
            message.set_msg_type(MessageType::MsgPropose);
            message.from = self.replica.0;
            message.set_entries(step.entries.into());
            if let Err(error) = self.driver.call(|raw| raw.step(message)) {
                self.producers.undo();
                self.recent_keys = None;
                let text = format!("the proposal was dropped ({error}); send it again");
                let error = ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Replication, text);
                let replies = step.waiting.into_iter();
                out.extend(
                    replies
                        .map(|p| Output::Reply { request: p.request, result: Err(error.clone()) }),
                );
                return;
            }
            self.driver.note_commit_sent();
            self.driver.fill_windows();
        }
        self.producers.keep();
        for pending in step.waiting {
            if mutants::is(Mutant::DuplicateAckedAtOnce) && pending.index == LogIndex::ZERO {
                out.push(Output::Reply { request: pending.request, result: Ok(pending.reply) });
                continue;
            }
            self.pending.push(pending);
        }
        self.settle(now, out);
    }

    /// Checks one proposal and adds it to the step. After an error the step is unchanged.
    fn admit(
        &mut self,
        now: MonotonicTime,
        proposal: &Proposal,
        step: &mut Step,
    ) -> Result<Admitted, ErrorDetail> {
        let Proposal { request, ref batch, any_first_sequence, ref chain, acks, .. } = *proposal;
        self.check_leading()?;
        chain.as_ref().map_or(Ok(()), |chain| self.check_chain(chain))?;
        let bound_bytes =
            if proposal.bound.replaces(step.bound) { SizeLimit::BYTES_MAX } else { 0 };
        self.check_room(batch.len() + bound_bytes, step)?;
        if self.log.has_state() {
            let text = "the topic is internal to dlog and accepts no records";
            return Err(ErrorDetail::rejected(ErrorCode::InvalidArgument, Stage::Admission, text));
        }
        let header =
            BatchHeader::decode(batch).map_err(|error| error.to_detail(Stage::Admission))?;
        check_batch(proposal, &header, step.next_offset)?;
        if let Some(after) = proposal.after {
            return self.admit_copy(proposal, &header, after, step).map(|()| Admitted::Now);
        }
        let producer =
            ProducerEpoch { id: ProducerId(header.producer_id), epoch: header.producer_epoch };
        if self.held.has(producer.id) {
            return Ok(Admitted::AfterCheck(producer));
        }
        if self.early.is_for_bound {
            // There was no room for it behind the batches that wait, and it must not overtake them.
            return Err(overloaded("batches that wait until its size is known"));
        }
        // A commit must not rest on a batch that a new leader lacks.
        let acks =
            if header.is_transactional() && acks == Acks::Leader { Acks::Quorum } else { acks };
        let term = self.term();
        let below_bound = self.check_bound(step.bound.or_newer(proposal.bound), step.frame_bytes());
        let original = self.find_original(&header, any_first_sequence, &below_bound)?;
        if let Some(guard) = proposal.guard
            && (original.is_none() || mutants::is(Mutant::ConditionBeforeDuplicate))
            && let Some(look_to) = self.check_guard(now, guard, step.next_offset)?
        {
            return Ok(Admitted::Never { look_to });
        }
        if let Some(original) = original {
            let base_offset = original.base_offset;
            let last_offset = original.last_offset();
            let reply = Reply::Appended(Appended { base_offset, last_offset, duplicate: true });
            let at_once = mutants::is(Mutant::DuplicateAckedAtOnce);
            let index = if at_once { LogIndex::ZERO } else { original.index };
            step.waiting.push(Pending { request, acks, index, term, reply });
            return Ok(Admitted::Now);
        }
        below_bound?;
        self.check_space()?;
        if self.needs_check(&header)? {
            return Ok(Admitted::AfterCheck(producer));
        }
        self.append(proposal, &header, (step.next_offset, acks), step);
        Ok(Admitted::Now)
    }

    /// A copy's expected end does the work of a producer's sequence number.
    fn admit_copy(
        &mut self,
        proposal: &Proposal,
        header: &BatchHeader,
        after: Offset,
        step: &mut Step,
    ) -> Result<(), ErrorDetail> {
        let end = step.next_offset;
        if after != end && !(after > end && mutants::is(Mutant::CopyAtAnyEnd)) {
            let text = format!("the log ends at offset {end}, and the copy expects {after}");
            return Err(ErrorDetail::rejected(
                ErrorCode::OutOfOrderSequence,
                Stage::Admission,
                text,
            ));
        }
        if copy::end_after(end, header).is_none() {
            let text = format!(
                "a batch at offset {} can't follow the log's end, {end}",
                header.base_offset
            );
            return Err(ErrorDetail::rejected(ErrorCode::InvalidArgument, Stage::Admission, text));
        }
        self.check_bound(step.bound.or_newer(proposal.bound), step.frame_bytes())?;
        self.check_space()?;
        self.append(proposal, header, (header.base_offset, proposal.acks), step);
        Ok(())
    }

    /// Adds an admitted batch to the step.
    fn append(
        &mut self,
        proposal: &Proposal,
        header: &BatchHeader,
        (base_offset, acks): (Offset, Acks),
        step: &mut Step,
    ) {
        let &Proposal { request, ref batch, append_time, .. } = proposal;
        let term = self.term();
        step.note_bound(proposal.bound, term);
        let index = step.next_index;
        if let Some(sequence) = header.producer()
            && !header.is_control()
        {
            self.producers.note(sequence, header.record_count, base_offset, index);
        }
        let last_offset = base_offset.plus(u64::from(header.record_count - 1));
        let reply = Reply::Appended(Appended { base_offset, last_offset, duplicate: false });
        step.waiting.push(Pending { request, acks, index, term, reply });
        let payload = batch::stamp(batch, base_offset, term, append_time);
        step.entries.push(raft_entry(FrameKind::Records, term, index, payload));
        step.bytes += batch.len();
        (step.next_index, step.next_offset) = (index.next(), last_offset.plus(1));
        self.note_keys(proposal.keys.as_deref(), step.next_offset);
    }

    fn admit_command(
        &mut self,
        request: RequestId,
        command: Bytes,
        decided_in: Option<Term>,
        step: &mut Step,
    ) -> Result<(), ErrorDetail> {
        self.check_leading()?;
        if decided_in.is_some_and(|term| term != self.term())
            && !mutants::is(Mutant::CommandOfAnyTerm)
        {
            return Err(self.not_leader(false));
        }
        self.check_room(command.len(), step)?;
        if !self.log.has_state() || command.is_empty() || command.len() > COMMAND_BYTES_MAX {
            let text =
                format!("log {} does not take a command of {} bytes", self.log, command.len());
            return Err(ErrorDetail::rejected(ErrorCode::InvalidArgument, Stage::Admission, text));
        }
        let term = self.term();
        let index = step.next_index;
        step.bytes += command.len();
        step.entries.push(raft_entry(FrameKind::Command, term, index, command));
        step.waiting.push(Pending {
            request,
            acks: Acks::Quorum,
            index,
            term,
            reply: Reply::Command { index },
        });
        Ok(())
    }

    /// Checks a batch's sequence number. Returns the original if the batch is a duplicate, and
    /// `None` if it is new. A batch that follows a refused one gets the error of `below_bound`,
    /// since clients take a gap for a fault.
    fn find_original(
        &self,
        header: &BatchHeader,
        any_first_sequence: bool,
        below_bound: &Result<(), ErrorDetail>,
    ) -> Result<Option<KnownBatch>, ErrorDetail> {
        let Some(sequence) = header.producer() else { return Ok(None) };
        if !self.driver.raft().apply_to_current_term() && !mutants::is(Mutant::EarlyProducers) {
            let text = "the new leader has not yet applied the entries of earlier terms; retry in \
                        a moment";
            let error = ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Admission, text);
            return Err(error.with_retry_after_ms(RETRY_SOON_MS));
        }
        match self.producers.decide(sequence, header.record_count) {
            Ok(Decision::Append) => Ok(None),
            Ok(Decision::Duplicate(original)) => Ok(Some(original)),
            Err(SequenceError::Unknown { .. })
                if any_first_sequence && self.is_no_retry(header) =>
            {
                Ok(None)
            }
            Err(error) if error.follows_gap() => {
                below_bound.clone().and(Err(sequence_error(sequence, error)))
            }
            Err(error) => Err(sequence_error(sequence, error)),
        }
    }

    /// Checks that this replica leads and isn't handing over.
    pub(super) fn check_leading(&self) -> Result<(), ErrorDetail> {
        if !self.driver.is_leader() {
            return Err(self.not_leader(false));
        }
        if self.is_handing_over() {
            let text = "leadership is being transferred; ask for the partition's leader again";
            let error = ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Admission, text);
            return Err(error.with_retry_after_ms(RETRY_SOON_MS));
        }
        Ok(())
    }

    /// Checks that a new leader's producer table includes the entries of all earlier leaders.
    pub(super) fn check_applied_earlier_terms(&self) -> Result<(), ErrorDetail> {
        if self.driver.raft().apply_to_current_term() {
            return Ok(());
        }
        let text = "the new leader has not yet applied the entries of earlier terms";
        Err(ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Admission, text))
    }

    /// Checks that the earlier proposals of a chain are in this leader's log.
    fn check_chain(&self, chain: &Chain) -> Result<(), ErrorDetail> {
        if !chain.is_of(self.term()) {
            let text = "leadership was lost while earlier batches were in flight; send the batches \
                        again in order";
            return Err(ErrorDetail::rejected(ErrorCode::NotLeader, Stage::Admission, text));
        }
        chain.refusal().map_or(Ok(()), |error| Err(error.clone()))
    }

    /// Checks the bounds of pending requests, uncommitted bytes and pinned bytes. The crate would
    /// silently drop entries beyond the second bound.
    fn check_room(&self, bytes: usize, step: &Step) -> Result<(), ErrorDetail> {
        let uncommitted = self.driver.raft().uncommitted_size() + step.bytes;
        let pinned = self.driver.storage().view.pinned_bytes() + step.bytes;
        let full = if self.pending.len() + step.waiting.len() >= PENDING_REQUESTS_MAX {
            "requests"
        } else if uncommitted > 0 && uncommitted + bytes > self.options.uncommitted_bytes_max {
            "bytes that are not yet replicated"
        } else if pinned > 0 && pinned + bytes > self.options.pinned_bytes_max {
            "bytes that are not yet written out"
        } else {
            return Ok(());
        };
        Err(overloaded(full))
    }

    /// The error for a replica that doesn't lead, with the known leader. `unknown` is for requests
    /// whose entries may still be committed.
    pub(super) fn not_leader(&self, unknown: bool) -> ErrorDetail {
        let leader =
            self.leader().filter(|leader| *leader != self.replica).map(|leader| leader.node());
        let (code, text) = match (unknown, leader) {
            (true, _) => (
                ErrorCode::NotLeader,
                "leadership was lost before the records were committed; they may or may not have \
                 been appended",
            ),
            (false, Some(_)) => (ErrorCode::NotLeader, "another replica leads this partition"),
            (false, None) => (
                ErrorCode::NoLeader,
                "no leader is known; an election is under way or a majority is missing",
            ),
        };
        let error = if unknown {
            ErrorDetail::unknown(code, Stage::Replication, text)
        } else {
            ErrorDetail::rejected(code, Stage::Admission, text)
        };
        error.with_leader(leader, None).with_retry_after_ms(RETRY_SOON_MS)
    }
}

/// Checks the header fields that the frame needs. The service has already validated the whole
/// batch.
fn check_batch(
    proposal: &Proposal,
    header: &BatchHeader,
    next_offset: Offset,
) -> Result<(), ErrorDetail> {
    let wrong = |code, text: String| Err(ErrorDetail::rejected(code, Stage::Admission, text));
    let bytes = &proposal.batch;
    let closes_gap =
        proposal.after.is_some() && header.is_control() && header.producer_id == copy::CLOSER.0;
    if !closes_gap
        && (header.is_control() || (header.is_transactional() && proposal.transaction.is_none()))
    {
        return wrong(
            ErrorCode::InvalidBatch,
            "the batch is a marker, or lacks its transactional id".to_owned(),
        );
    }
    if bytes.len() > limits::BATCH_BYTES_MAX {
        return wrong(ErrorCode::BatchTooLarge, format!("the batch has {} bytes", bytes.len()));
    }
    let records = header.record_count;
    let counts = records > 0
        && records <= limits::RECORDS_PER_BATCH_MAX
        && records == header.last_offset_delta.saturating_add(1);
    if header.total_bytes() != bytes.len() || !counts {
        return wrong(
            ErrorCode::InvalidBatch,
            "the batch's length or record count is wrong".to_owned(),
        );
    }
    if next_offset.0 + u64::from(records) > Offset::MAX.0 {
        return wrong(ErrorCode::InvalidArgument, "the partition has no offsets left".to_owned());
    }
    Ok(())
}

pub(super) fn overloaded(what: &str) -> ErrorDetail {
    let text = format!("the partition has reached its limit of {what}; retry in a moment");
    ErrorDetail::rejected(ErrorCode::Overloaded, Stage::Admission, text)
        .with_retry_after_ms(RETRY_SOON_MS)
}

fn sequence_error(batch: ProducerSequence, error: SequenceError) -> ErrorDetail {
    let code = match error {
        SequenceError::OutOfOrder { .. } => ErrorCode::OutOfOrderSequence,
        SequenceError::Epoch { .. } => ErrorCode::InvalidProducerEpoch,
        SequenceError::Unknown { .. } => ErrorCode::UnknownProducerId,
    };
    ErrorDetail::rejected(code, Stage::Admission, format!("producer {}: {error}", batch.id))
}

impl Replica {
    pub(super) fn term(&self) -> Term {
        Term(self.driver.raft().term)
    }
}
