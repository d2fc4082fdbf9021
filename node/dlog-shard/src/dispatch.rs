//! Gives the outputs of a replica that leave its shard to their receivers. The node and the
//! simulator differ only in their [`ReplicaPort`].

use crate::Tail;
use bytes::Bytes;
use dlog_consensus::{
    FetchId, Membership, Output, PeerMessage, Refusal, ReplicaProgress, Span, StateImage,
};
use dlog_core::limits::CATCH_UP_READ_BYTES_MAX;
use dlog_core::transaction::{AbortIndex, Check, CheckId};
use dlog_core::{Frame, LogIndex, ReplicaId};
use std::sync::Arc;

/// A read of old frames, from `from` to before `to`, for a peer that lags or repairs its log.
#[derive(Clone, Copy, Debug)]
pub struct Fetch {
    /// The replica that needs the frames.
    pub replica: ReplicaId,
    /// The replica that gets them.
    pub peer: ReplicaId,
    /// Names the answer.
    pub fetch: FetchId,
    pub from: LogIndex,
    pub to: LogIndex,
    /// The most bytes to read, except that at least one frame is read.
    pub max_bytes: usize,
}

/// Work for the state machine of a replica's log.
#[derive(Debug)]
pub enum StateWork {
    /// Apply committed commands, which follow the earlier ones.
    Commands(Vec<Frame>),
    /// A peer needs the state as of now.
    TakeState,
    /// A state as of `index` came with a snapshot. `origin` is stored with it.
    Install { index: LogIndex, state: StateImage, origin: Bytes },
    /// The replica is gone for good, and its state with it.
    Forget,
}

/// The receivers of one replica's outputs. [`Output`] explains what each has to do.
pub trait ReplicaPort {
    /// Why the outputs after one are not carried out.
    type Error;

    fn send(&mut self, message: PeerMessage) -> Result<(), Self::Error>;
    fn fetch(&mut self, fetch: Fetch);
    fn measure(&mut self, span: Span);
    fn apply(&mut self, work: StateWork);
    /// The tail that the replica's readers see, unless it has none.
    fn tail(&mut self) -> Option<&Tail>;
    fn progress(&mut self, now: ReplicaProgress) -> Result<(), Self::Error>;
    fn role(&mut self, now: ReplicaProgress);
    fn aborts(&mut self, aborts: Arc<AbortIndex>);
    fn check_transaction(&mut self, id: CheckId, check: Check);
    fn confirmed(&mut self, intent: LogIndex, membership_index: LogIndex, membership: Membership);
    fn refused(&mut self, from: ReplicaId, refusal: Refusal);
    fn fatal(&mut self, reason: String) -> Result<(), Self::Error>;
}

/// Carries out what a [`Replicator`](crate::Replicator) has passed on from a replica.
///
/// # Errors
/// Those of the port.
pub fn dispatch<P: ReplicaPort>(
    replica: ReplicaId,
    output: Output,
    port: &mut P,
) -> Result<(), P::Error> {
    match output {
        Output::Send { message } => port.send(message)?,
        Output::ReadEntries { fetch, from, to, max_bytes, peer } => {
            let max_bytes = max_bytes.min(CATCH_UP_READ_BYTES_MAX as u64) as usize;
            port.fetch(Fetch { replica, peer, fetch, from, to, max_bytes });
        }
        Output::Measure { span } => port.measure(span),
        Output::Apply { frames } => port.apply(StateWork::Commands(frames)),
        Output::TakeState => port.apply(StateWork::TakeState),
        Output::InstallState { index, state, origin } => {
            port.apply(StateWork::Install { index, state, origin });
        }
        Output::Unwritten(frames) => {
            if let Some(tail) = port.tail() {
                tail.add(frames);
            }
        }
        Output::Progress(now) => port.progress(now)?,
        Output::Role(now) => port.role(now),
        Output::Aborts(aborts) => port.aborts(aborts),
        Output::CheckTransaction { check, ask } => port.check_transaction(check, ask),
        Output::Confirmed { intent, membership_index, membership } => {
            port.confirmed(intent, membership_index, *membership);
        }
        Output::Refused { from, refusal } => port.refused(from, refusal),
        Output::Fatal { reason } => port.fatal(reason)?,
        Output::Write { .. }
        | Output::Reply { .. }
        | Output::Repair { .. }
        | Output::Compacted(_)
        | Output::Tiered(_)
        | Output::Intact => unreachable!("the replicator keeps this output within the shard"),
    }
    Ok(())
}
