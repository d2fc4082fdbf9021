//! Shares a shard's replicator between a task and a thread. The task runs on the runtime of the
//! sockets and handles messages, so that messages between nodes need no change of threads. The
//! thread handles ticks, so that elections and the watch on the disk continue even if the runtime
//! is busy.

use super::{NextTurn, ReplicatorShell};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use tokio::sync::Notify;

/// How often the sockets are polled for more messages before a turn.
const GATHER_POLLS_MAX: usize = 4;

/// A replicator behind a lock. A holder of the lock must never wait for a disk, a peer or a client.
pub struct SharedReplicator {
    replicator: Mutex<ReplicatorShell>,
    woken: Arc<Notify>,
}

impl SharedReplicator {
    /// Shares a replicator. `woken` is notified of every message.
    pub fn new(replicator: ReplicatorShell, woken: Arc<Notify>) -> Arc<SharedReplicator> {
        Arc::new(SharedReplicator { replicator: Mutex::new(replicator), woken })
    }

    fn lock(&self) -> MutexGuard<'_, ReplicatorShell> {
        self.replicator.lock().expect("a panic ends the process")
    }

    /// The thread's loop: runs a turn for each tick until the shard stops.
    pub fn tick(&self) {
        loop {
            let (next, to_tick) = {
                let mut replicator = self.lock();
                (replicator.turn(), replicator.until_tick())
            };
            if next != NextTurn::WithMessage {
                // The task has no timer for ticks, and must hear of anything that is due sooner.
                self.woken.notify_one();
            }
            if next == NextTurn::Never {
                return;
            }
            std::thread::sleep(to_tick);
        }
    }

    /// The task's loop: runs a turn after each notification until the shard stops.
    pub async fn serve(self: Arc<SharedReplicator>) {
        loop {
            let next = self.lock().turn();
            match next {
                NextTurn::Never => return,
                // Let the sockets' tasks send the messages of this turn first.
                NextTurn::Now => {
                    tokio::task::yield_now().await;
                    continue;
                }
                NextTurn::Within(wait) => {
                    _ = tokio::time::timeout(wait, self.woken.notified()).await
                }
                NextTurn::WithMessage => self.woken.notified().await,
            }
            self.gather().await;
        }
    }

    /// Lets the other ready tasks run while they bring more messages. tokio runs a woken task
    /// first, so each request would otherwise get its own turn, its own messages to peers, and
    /// often its own sync.
    async fn gather(&self) {
        let mut queued = self.lock().queue.len();
        go_to_back().await;
        for _ in 0..GATHER_POLLS_MAX {
            let before = std::mem::replace(&mut queued, self.lock().queue.len());
            if queued <= before {
                return;
            }
            tokio::task::yield_now().await;
        }
    }
}

/// Puts this task behind those that are ready. Unlike `yield_now`, this doesn't poll the sockets,
/// so a lone request pays no system call for it.
async fn go_to_back() {
    let mut is_back = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut is_back, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
