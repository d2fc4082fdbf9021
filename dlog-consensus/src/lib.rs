//! Consensus between the replicas of one log. The code is pure: it uses no file, socket, thread,
//! wall clock or ambient randomness.
//!
//! # The protocol
//!
//! A [`Replica`] is a state machine around the raft crate's `RawNode`. [`Replica::step`] takes one
//! [`Input`] and appends [`Output`]s. The shell executes them in order and at once, because the
//! replica itself delays every output that must wait for a sync or a majority. A [`Host`] steps
//! many replicas on one thread.
//!
//! *Append.* A producer's batches come in as [`Input::ProposeAll`]. The leader checks sequence and
//! bounds, gives base offsets, stamps each batch in one copy, and hands them to raft as entries.
//! The bytes of an entry's frame depend only on the entry and the log before it, so all replicas
//! hold the same bytes. The frames go out in one [`Output::Write`] and, at the same time, in
//! messages to the followers. A follower checks every entry (contiguity, batch CRC, base offset =
//! its own log end) before raft sees it, writes, and answers only when the write is durable
//! ([`Input::Persisted`]).
//!
//! *Commit.* An entry is committed once a majority has it durable. The leader's own sync is only
//! one vote, so a slow disk of the leader delays nothing while a majority of others is faster.
//! Replies are sent in the order of the requests, once the requested acks are reached. The high
//! watermark is the offset after the commit index. Readers stop at the read bound: the part of it
//! that this replica has in its segments.
//!
//! *Before the sync.* A leader's messages may leave before its own sync only if no hard state waits
//! for the disk: then term and vote are durable, and after a restart it can't lead the same term
//! with other entries. A follower's answer to a heartbeat may leave on the same condition, since it
//! promises nothing about the log. All other messages wait for every write before them
//! (`ready.rs`).
//!
//! *Elections.* Elections use pre-vote and check-quorum. Each replica draws its timeouts from its
//! own seeded generator. A replica that waits for its disk doesn't campaign. When a leader loses
//! leadership, every waiting request fails with `not_leader`, outcome unknown.
//!
//! *Catch-up.* Frames stay in memory until they are applied and written to their segment. Older
//! frames, for a slow peer, are read with [`Output::ReadEntries`], one read at a time for each
//! peer.
//!
//! *Exactly once.* The producer table follows from the committed log. The leader adds its in-flight
//! batches to it. A duplicate waits for the original's ack and returns its offsets.
//!
//! *Retention.* The leader appends an entry that moves the log start. Each replica that applies it
//! stores the new start, and readers see nothing below it. Storage then drops old segments
//! ([`Input::LocalStart`]). A peer that needs them gets a snapshot without records (`snapshot.rs`).
//! It contains the point at which the log continues, and the state as of that point. Silent
//! producers are removed by entries, too.
//!
//! *Membership.* An [`Intent`] names the replicas that should belong to the log. The shell may give
//! it to every replica. The leader changes the membership in steps: add learners, wait until they
//! have caught up, change the voters through a joint state, remove learners that aren't wanted. The
//! next step follows from the applied membership and the newest intent alone
//! (`replica/change_step.rs`), so a new leader continues where the last one stopped. The leader
//! leaves a joint state even if it knows no intent. A leader that is about to lose its vote hands
//! over leadership first. When the membership is as intended, the leader appends an entry that
//! notes the intent, so that all replicas ignore older intents. After a majority has confirmed that
//! this replica still leads, it emits [`Output::Confirmed`]. A configuration entry takes effect
//! when it is committed and durable here. After a snapshot, entries up to its entry C have no
//! effect, since the snapshot has the membership as of C.
//!
//! *Start.* Storage gives a `RestoredReplica`. A [`ReplicaLoader`] says which frames it needs,
//! replays them, and checks everything that would make the raft crate panic.
//!
//! # What the shell must guarantee
//!
//! Writes of a replica are made durable in the order of their ids. [`Input::WrittenOut`] and
//! [`Input::Persisted`] arrive in the order in which they happened. The replica in a message's
//! `from` belongs to the authenticated node that sent it. Two starts of a node use different seeds.
//!
//! # Caveats
//!
//! * A membership change waits without end for a new voter that never comes. [`Status::change`]
//!   names the voter; a newer intent ends the wait.
//! * A removed replica gets no message about it. It stops receiving the log. If it was cut off
//!   before it lost its vote, it asks for votes in vain.
//! * A state machine's state above 256 MiB ([`dlog_core::limits::STATE_BYTES_MAX`]) isn't sent: a
//!   replica that needs it can't catch up.
//! * Raft trusts its members, so a forged message from an authenticated member can still lie. It
//!   can't panic the machine, open a gap or replace committed frames.
//! * A full producer table forgets the producer that was silent longest, however short that is. If
//!   that producer then repeats its very first batch, it is taken for a new producer.
//! * `acks=all` counts a replica as in sync if it was heard within an election timeout. So a
//!   replica that has just fallen silent delays these acks by up to that time.
//! * Committed commands go to their state machine's apply thread at once. That queue has no bound.

mod bound;
mod chain;
mod configuration;
pub mod damaged;
#[doc(hidden)]
pub mod decoders;
mod election;
pub mod error;
pub mod forced;
mod giving;
pub mod host;
pub mod input;
pub mod log_view;
pub mod membership;
pub mod message;
pub mod options;
pub mod output;
mod payload;
mod producers;
mod proposal;
mod raft_storage;
mod ready;
mod repair;
mod replica;
pub mod replica_loader;
pub mod snapshot;
pub mod state_image;
pub mod status;
mod topology;
mod transactions;

pub use bound::{SizeLimit, Span};
pub use chain::Chain;
pub use damaged::{DamagedReplica, Intact};
pub use dlog_core::Acks;
pub use dlog_replication::Intent;
pub use error::{LoadError, Refusal};
pub use host::{Host, HostOutputs};
pub use input::{FetchError, Input, Proposal};
pub use membership::{Membership, MembershipError, Standing, decode_membership, encode_membership};
pub use message::{MessageContext, MessageKind, NUMBER_MAX, PeerMessage, WireEntry, WireSnapshot};
pub use options::{RETRIES_END_AFTER, ReplicaOptions};
pub use output::{Appended, FetchId, Output, ReplicaProgress, Reply, Role, WriteId};
pub use payload::LogStart;
pub use repair::FaultStatus;
pub use replica::Replica;
pub use replica::held::retry as retry_transactional;
pub use replica_loader::{ReplicaLoader, StateFound};
pub use state_image::{StateImage, StateImageError};
pub use status::{ChangeStatus, ChangeStep, PeerStatus, ProducerStatus, Status};
pub use topology::Topology;
pub use transactions::OpenTransaction;
