//! Runs the TLS handshakes of clients on a thread of their own.
//!
//! A handshake computes for about as long as an ack takes. When many clients connect at once,
//! hundreds of them would queue before the acks of the clients that are already there.

use dlog_protocol::wire::Wire;
use std::io;
use std::sync::LazyLock;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

/// It only computes. The sockets stay with the runtime that accepted them.
static HANDSHAKES: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread().worker_threads(1).thread_name("dlog-handshake").build()
});

/// Runs `handshake` on that thread, or here if it couldn't be started. Dropping the future ends it.
pub(super) async fn aside(
    handshake: impl Future<Output = io::Result<Wire>> + Send + 'static,
) -> io::Result<Wire> {
    let Ok(runtime) = &*HANDSHAKES else { return handshake.await };
    let mut task = JoinSet::new();
    task.spawn_on(handshake, runtime.handle());
    task.join_next().await.expect("one was spawned")?
}
