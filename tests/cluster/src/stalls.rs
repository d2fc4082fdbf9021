//! [`Stalls`]: pauses a node now and then, as an overloaded machine does. `make stress` turns it
//! on.

use crate::Random;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The longest time between two pauses of a node.
const RUN_MS_MAX: usize = 15_000;
/// The longest pause.
const PAUSE_MS_MAX: usize = 700;

/// The process runs undisturbed once this is dropped.
#[derive(Debug)]
pub struct Stalls {
    stop: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Stalls {
    /// `None` unless `DLOG_TEST_STALLS` is set.
    pub fn of(pid: u32) -> Option<Stalls> {
        std::env::var_os("DLOG_TEST_STALLS")?;
        // Unlike its id, a handle never comes to mean another process.
        let process = pidfd_open(Pid::from_raw(pid as i32)?, PidfdFlags::empty())
            .expect("a child of this test");
        let (stop, stopped) = mpsc::channel();
        let mut random = Random::of_seed(pid.into());
        let thread = thread::spawn(move || {
            for (ms_max, signal) in
                [(RUN_MS_MAX, Signal::STOP), (PAUSE_MS_MAX, Signal::CONT)].into_iter().cycle()
            {
                let waited =
                    stopped.recv_timeout(Duration::from_millis(random.below(ms_max) as u64));
                if waited != Err(RecvTimeoutError::Timeout)
                    || pidfd_send_signal(&process, signal).is_err()
                {
                    break;
                }
            }
            // The process may have ended.
            let _ = pidfd_send_signal(&process, Signal::CONT);
        });
        Some(Stalls { stop, thread: Some(thread) })
    }
}

impl Drop for Stalls {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
