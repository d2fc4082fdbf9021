//! [`History`]: what all threads of a life have seen. A failure prints its last events.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const EVENTS_KEPT: usize = 25;
const VIOLATIONS_SHOWN: usize = 20;
/// Progress is an event only after a pause of this length.
const NOTABLE_PAUSE: Duration = Duration::from_secs(3);

/// An offset that never goes back.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mark {
    Start(&'static str, i32),
    End(&'static str, i32),
    /// That of a group in a partition of the clients' topic.
    Committed(String, i32),
}

#[derive(Clone)]
pub struct History(Arc<Mutex<Timeline>>);

struct Timeline {
    began: Instant,
    events: VecDeque<String>,
    /// When each activity of a client last got on.
    progress: BTreeMap<String, Instant>,
    /// The longest pause of this round, and whose it was.
    longest: (Duration, String),
    floors: BTreeMap<Mark, i64>,
    violations: Vec<String>,
    is_stopped: bool,
    has_pause: bool,
}

impl History {
    pub fn new() -> History {
        let (events, progress, longest, floors, violations, is_stopped) = Default::default();
        let state = Timeline {
            began: Instant::now(),
            events,
            progress,
            longest,
            floors,
            violations,
            is_stopped,
            has_pause: false,
        };
        History(Arc::new(Mutex::new(state)))
    }

    fn state(&self) -> MutexGuard<'_, Timeline> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn note(&self, event: String) {
        let mut state = self.state();
        let event = format!("{:7.1?} {event}", state.began.elapsed());
        state.events.push_back(event);
        if state.events.len() > EVENTS_KEPT {
            state.events.pop_front();
        }
    }

    /// Notes a breach of safety. The main thread fails at its next check.
    pub fn violation(&self, what: String) {
        self.note(format!("WRONG: {what}"));
        self.state().violations.push(what);
    }

    /// An activity has got on. The first call begins to watch it.
    pub fn progress(&self, activity: &str) {
        let before = self.state().progress.insert(activity.to_owned(), Instant::now());
        let pause = before.map(|before| before.elapsed()).unwrap_or_default();
        if pause > self.state().longest.0 {
            self.state().longest = (pause, activity.to_owned());
        }
        if pause >= NOTABLE_PAUSE {
            self.note(format!("{activity} goes on after {pause:.1?}"));
        }
    }

    pub fn begin_round(&self, has_pause: bool) {
        self.state().longest = Default::default();
        self.state().has_pause = has_pause;
    }

    /// Whether the present fault, or the one that has just ended, is a pause.
    pub fn may_have_met_a_pause(&self) -> bool {
        self.state().has_pause
    }

    pub fn longest_pause(&self) -> String {
        let (pause, activity) = self.state().longest.clone();
        format!("{pause:.1?} ({activity})")
    }

    pub fn has_progressed_after(&self, time: Instant) -> bool {
        self.state().progress.values().all(|last| *last > time)
    }

    pub fn floor(&self, mark: &Mark) -> i64 {
        self.state().floors.get(mark).copied().unwrap_or(-1)
    }

    /// No request that begins from now on may get a lower offset.
    pub fn raise(&self, mark: Mark, offset: i64) {
        self.state()
            .floors
            .entry(mark)
            .and_modify(|floor| *floor = offset.max(*floor))
            .or_insert(offset);
    }

    /// Lets the background threads end.
    pub fn stop(&self) {
        self.state().is_stopped = true;
    }

    pub fn is_stopped(&self) -> bool {
        self.state().is_stopped
    }

    #[track_caller]
    pub fn assert_no_violation(&self) {
        let count = self.state().violations.len();
        assert!(count == 0, "{count} answers were wrong");
    }

    /// Nothing is wrong, and nobody has stood still for longer than `bound` in this round.
    #[track_caller]
    pub fn assert_well(&self, bound: Duration) {
        self.assert_no_violation();
        let mut pauses = Vec::from_iter(
            self.state().progress.iter().map(|(it, last)| (last.elapsed(), it.clone())),
        );
        pauses.push(self.state().longest.clone());
        pauses.retain(|(pause, _)| *pause > bound);
        assert!(pauses.is_empty(), "these stood still for too long: {pauses:.1?}");
    }
}

/// Prints the first violations and the last events if it is dropped by a failure, whichever check
/// has failed.
pub struct Report(pub History);

impl Drop for Report {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let state = self.0.state();
            state
                .violations
                .iter()
                .take(VIOLATIONS_SHOWN)
                .for_each(|what| eprintln!("faults: wrong: {what}"));
            eprintln!(
                "--- the last events ---\n{}",
                Vec::from_iter(state.events.iter().cloned()).join("\n")
            );
        }
    }
}
