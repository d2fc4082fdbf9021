//! Runs requests that compute for long on threads of their own.
//!
//! The threads that serve sockets also step the replicas, and a small node has only one. A request
//! with 200,000 elements would delay every ack for as long as it is decoded and answered.

use super::ELEMENT_BYTES;
use std::io;
use std::sync::LazyLock;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinSet;

/// The most elements of a request that isn't heavy. Handling this many takes about a millisecond.
pub const LIGHT_ELEMENTS_MAX: usize = 2000;
/// The same in decoded bytes.
pub const LIGHT_BYTES_MAX: usize = LIGHT_ELEMENTS_MAX * ELEMENT_BYTES;

/// Always the same few threads, because the allocator keeps freed memory for each thread.
static THREADS: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    let threads = std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(4));
    Builder::new_multi_thread().worker_threads(threads).thread_name("dlog-heavy").build()
});

/// Whether a request that needs this much additional memory when decoded is heavy.
pub fn is_heavy(decoded_bytes: usize) -> bool {
    decoded_bytes > LIGHT_BYTES_MAX
}

/// Runs `work` on those threads if it is heavy, and here otherwise. Dropping the future ends it.
/// Its timers and the tasks that it spawns belong to the caller's runtime.
pub async fn run_if<T: Send + 'static>(
    is_heavy: bool,
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    let Some(threads) = is_heavy.then(|| THREADS.as_ref().ok()).flatten() else {
        return work.await;
    };
    let home = Handle::current();
    let mut work = Box::pin(work);
    let mut task = JoinSet::new();
    let polled = std::future::poll_fn(move |context| {
        let _entered = home.enter();
        work.as_mut().poll(context)
    });
    task.spawn_on(polled, threads.handle());
    let joined = task.join_next().await.expect("one was spawned");
    joined.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}
