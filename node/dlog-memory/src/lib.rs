//! The memory that clients may use on a node. One rule holds for Kafka's protocol, gRPC and HTTP:
//!
//! - Memory is reserved as bytes arrive, not when they are announced ([`Arriving`]).
//! - What a request becomes when it is decoded is reserved before it is decoded, and an answer is
//!   counted until it is sent.
//! - Reservations of different sizes don't compete ([`Pool`]), and long computations have their own
//!   threads ([`heavy`]).
//! - Every wait has a deadline, whether for memory or for a client ([`Reservation`]).
//!
//! `docs/developers/decisions/0028-memory-of-clients.md` has the reasons.

mod arriving;
pub mod budget;
pub mod heavy;
pub mod parts;
mod pool;
mod reservation;

#[cfg(test)]
mod tests;

pub use arriving::Arriving;
pub use budget::Budget;
pub use pool::Pool;
pub use reservation::{Deadlines, NoMemory, Reservation, TooSlow};

use dlog_core::limits::{self, KIB, MIB};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The largest reservation. A request or an answer that needs more is refused.
pub const RESERVATION_BYTES_MAX: usize = 128 * MIB;
/// What one element of a list in a request costs: decoded, while it is handled, and in the answer.
pub const ELEMENT_BYTES: usize = 512;
/// What a request without lists costs beyond its own bytes.
pub const REQUEST_BYTES: usize = KIB;
/// The limit of each pool for each shard. A node with more shards moves more bytes at once.
const POOL_BYTES_PER_SHARD: usize = 64 * MIB;
/// The same for the appends that are arriving from other nodes. A stream has one bundle of them at
/// a time.
const PEER_BYTES_PER_SHARD: usize = 16 * MIB;
/// Reads from logs at once, for each shard. A read learns the size of its first batch only by
/// reading it, so this limits the memory that isn't reserved yet.
const READS_PER_SHARD: usize = 4;
/// Partitions in all fetch sessions, for each shard. Each takes about 1 KiB.
const SESSION_PARTITIONS_PER_SHARD: usize = 16 << 10;

const _: () = assert!(limits::KAFKA_REQUEST_BYTES_MAX < RESERVATION_BYTES_MAX);

/// The pools of a node. A task that holds memory of one pool waits only for the pools listed after
/// it, so the waits can't form a cycle.
#[derive(Debug)]
pub struct Memory {
    /// Bodies of HTTP requests and their records. The gateway passes them on as gRPC requests.
    pub uploads: Pool,
    /// Requests of Kafka's protocol and of gRPC.
    pub requests: Pool,
    /// Answers of all protocols that aren't sent yet.
    pub answers: Pool,
    /// Parts of answers that the HTTP/2 library holds. Nobody waits for this pool.
    pub parts: Pool,
    /// Appends of other nodes, until their shard has them. No client uses this pool.
    pub peers: Pool,
    /// Permits for reads from logs that may need the disk.
    pub reads: Semaphore,
    /// A permit for each partition in a fetch session. A client that gets none goes without a
    /// session.
    pub session_partitions: Arc<Semaphore>,
}

impl Memory {
    /// The pools of a node with this many shards.
    pub fn new(shards: usize) -> Memory {
        let bytes = shards * POOL_BYTES_PER_SHARD;
        let answers = bytes.min(limits::KAFKA_ANSWERS_BYTES_MAX);
        Memory {
            uploads: Pool::new(POOL_BYTES_PER_SHARD),
            requests: Pool::new(bytes.min(limits::NODE_IN_FLIGHT_BYTES_MAX)),
            answers: Pool::new(answers),
            parts: Pool::new(answers / 4),
            peers: Pool::new(shards * PEER_BYTES_PER_SHARD),
            reads: Semaphore::new(shards * READS_PER_SHARD),
            session_partitions: Arc::new(Semaphore::new(shards * SESSION_PARTITIONS_PER_SHARD)),
        }
    }

    /// The clients' pools by the names that they have in metrics.
    pub fn pools(&self) -> [(&'static str, &Pool); 4] {
        [
            ("uploads", &self.uploads),
            ("requests", &self.requests),
            ("answers", &self.answers),
            ("parts", &self.parts),
        ]
    }
}
