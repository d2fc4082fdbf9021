//! The node's thread for key compaction. Every few seconds it checks the compacted logs that are
//! led here, and it runs their passes in turns, at a limited rate.

mod led;
mod pace;

use crate::state::context::NodeContext;
use dlog_core::LogId;
use dlog_node_runtime::base::random::random;
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_storage::compaction::CleanerOptions;
use led::{Led, Turn};
use pace::Pace;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Time between two checks of all logs. A random fifth is added, so that nodes don't work in step.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Time between two checks of a log whose requested pass can't begin yet.
const REQUESTED_EVERY: Duration = Duration::from_millis(100);
/// The longest sleep while a pass waits for its segments, which don't wake the thread.
const POLL_EVERY: Duration = Duration::from_millis(10);
/// The most passes at once. Those of small logs mostly wait for commits.
const PASSES_MAX: usize = 16;

/// The running thread. It ends when this is dropped.
pub struct CleanerThread {
    stops: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl CleanerThread {
    /// Starts the thread. Call it inside the runtime.
    pub fn spawn(context: &Arc<NodeContext>) -> std::io::Result<CleanerThread> {
        let stops = Arc::new(AtomicBool::new(false));
        let shared = Arc::clone(context);
        let runtime = Handle::current();
        let stop = Arc::clone(&stops);
        let run = move || Cleaners::new(shared, runtime).run(&stop);
        let thread = thread::Builder::new().name("dlog-cleaner".to_owned()).spawn(run)?;
        let _ = context.replicas.cleaner.set(thread.thread().clone());
        Ok(CleanerThread { stops, thread: Some(thread) })
    }

    /// Waits until the thread has ended its step. The next leader continues the passes.
    pub fn stop(mut self) {
        self.interrupt();
        let _ = self.thread.take().map(JoinHandle::join);
    }

    fn interrupt(&self) {
        self.stops.store(true, Ordering::Release);
        self.thread.iter().for_each(|thread| thread.thread().unpark());
    }
}

impl Drop for CleanerThread {
    fn drop(&mut self) {
        self.interrupt();
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// The cleaners of all compacted logs that are led here.
struct Cleaners {
    context: Arc<NodeContext>,
    runtime: Handle,
    waker: Waker,
    logs: BTreeMap<LogId, Led>,
    /// Logs that wait for their check.
    queue: VecDeque<LogId>,
    /// Logs with a running pass, and their sizes.
    passes: BTreeMap<LogId, u64>,
    /// Logs whose requested pass hasn't begun.
    requested: BTreeSet<LogId>,
    pace: Pace,
}

impl Cleaners {
    fn new(context: Arc<NodeContext>, runtime: Handle) -> Cleaners {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let (logs, queue, passes, requested) = Default::default();
        let pace = Pace::new(context.clock.now());
        Cleaners { context, runtime, waker, logs, queue, passes, requested, pace }
    }

    fn run(mut self, stops: &AtomicBool) {
        // Producers come first when the processors are busy. Only on Linux is this per thread.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::nice(5);
        let mut next_check = Instant::now();
        let mut next_retry = Instant::now();
        while !stops.load(Ordering::Acquire) {
            let now = Instant::now();
            if now >= next_check && self.queue.is_empty() {
                next_check = now + CHECK_EVERY + CHECK_EVERY.mul_f64(random().f64() / 5.0);
                self.queue_all();
            }
            let mut urgent = std::mem::take(
                &mut *self.context.replicas.compaction_requests.lock().expect("no holder panics"),
            );
            if now >= next_retry {
                next_retry = now + REQUESTED_EVERY;
                urgent.append(&mut self.requested);
            }
            urgent.into_iter().for_each(|log| self.queue.push_front(log));
            let wait = if self.take_turns() {
                self.pace.pause(self.context.clock.now())
            } else if !self.passes.is_empty() {
                POLL_EVERY
            } else if !self.requested.is_empty() {
                REQUESTED_EVERY
            } else {
                next_check.saturating_duration_since(Instant::now())
            };
            thread::park_timeout(wait);
        }
    }

    /// Queues the logs that need a cleaner, first those whose pass has waited the longest.
    fn queue_all(&mut self) {
        let mut handles = self.context.replicas.all();
        // Most logs need no cleaner, and each turn costs a system call.
        handles.retain(|handle| self.passes.contains_key(&handle.log) || self.renew(handle));
        let mut logs = Vec::from_iter(handles.iter().map(|handle| handle.log));
        self.logs.retain(|log, _| logs.binary_search(log).is_ok());
        let waits_since = |log: &LogId| self.logs.get(log).and_then(Led::waits_since);
        logs.sort_by_key(|log| (waits_since(log).is_none(), waits_since(log)));
        self.queue = logs.into();
    }

    /// Steps each running pass once, and checks the next log. Returns whether there is more to do.
    fn take_turns(&mut self) -> bool {
        let share = dlog_node_runtime::shard::background_share(&self.context.shards);
        self.pace.observe(
            self.context.clock.now(),
            self.context.metrics.appended_records.get(),
            share,
        );
        if !self.pace.pause(self.context.clock.now()).is_zero() {
            return true;
        }
        let mut logs: Vec<LogId> = self.passes.keys().copied().collect();
        let next = (logs.len() < PASSES_MAX).then(|| self.queue.pop_front()).flatten();
        logs.extend(next);
        logs.into_iter().fold(next.is_some(), |is_busy, log| self.step(log) | is_busy)
    }

    /// Returns whether the log's pass did some work.
    fn step(&mut self, log: LogId) -> bool {
        self.passes.remove(&log);
        let Some(handle) = self.context.replicas.get(log).filter(|handle| self.renew(handle))
        else {
            self.logs.remove(&log);
            return false;
        };
        // One large log, and beside it small ones that add up to the size of a large one.
        let large = CleanerOptions::default().large_log_bytes;
        let turn = Turn {
            wall: self.context.clock_agreement.wall_clock(),
            context: &self.context,
            runtime: &self.runtime,
            waker: &self.waker,
            may_be_large: self.passes.values().all(|bytes| *bytes <= large),
            small_bytes: large
                .saturating_sub(self.passes.values().filter(|bytes| **bytes <= large).sum()),
        };
        let began = self.context.clock.now();
        let led = self.logs.get_mut(&log).expect("just renewed");
        let step = led.step(&handle, &turn);
        self.passes.extend(led.pass_bytes().map(|bytes| (log, bytes)));
        if led.is_about_to_begin(self.context.clock.now()) {
            self.requested.insert(log);
        }
        self.pace.pay(began, &step, led.may_yield(&handle))
    }

    /// Gives a log a cleaner for its present term and settings. Returns `false` if it needs none.
    fn renew(&mut self, handle: &ReplicaHandle) -> bool {
        let before = self.logs.remove(&handle.log);
        let Some(led) = Led::renewed(before, &self.context, handle) else { return false };
        self.logs.insert(handle.log, led);
        true
    }
}
