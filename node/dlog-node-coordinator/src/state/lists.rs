//! Lists from the coordinators on this node, and from those that have just left it.

use super::coordinator::Waiting;
use super::{Groups, log_of};
use crate::state::context::CoordinatorContext;
use dlog_core::limits::COORDINATORS;
use dlog_core::{LogId, MonotonicTime};
use dlog_groups::coordinator::list_stored;
use dlog_groups::request::Listed;
use dlog_groups::{Answer, Now, Request};
use dlog_node::api::coordinators::LogState;
use dlog_node_runtime::base::clock::wall_clock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// Kafka's clients ask each node for its part of a list, and would miss a coordinator that moves to
/// a node which has answered. So its last node feels responsible for this long.
const OVERLAP: Duration = Duration::from_secs(5);

/// The logs that this node has led.
#[derive(Default)]
pub struct Led(Mutex<Logs>);

#[derive(Default)]
struct Logs {
    led: BTreeMap<LogId, Leadership>,
    /// When a Kafka client last asked for a list.
    listed: Option<MonotonicTime>,
}

struct Leadership {
    /// When this node last gave a list before it began.
    missed: Option<MonotonicTime>,
    /// `None` while it lasts.
    end: Option<MonotonicTime>,
    /// `None` once the replica is deleted.
    state: Option<Arc<LogState>>,
}

impl Led {
    pub(super) fn begins(&self, log: LogId, state: &Arc<LogState>) {
        let Logs { led, listed } = &mut *self.0.lock().expect("no holder panics");
        led.insert(log, Leadership { missed: *listed, end: None, state: Some(Arc::clone(state)) });
    }

    pub(super) fn ends(&self, log: LogId, now: MonotonicTime, is_deleted: bool) {
        if let Some(led) = self.0.lock().expect("no holder panics").led.get_mut(&log) {
            led.end.get_or_insert(now);
            led.state.take_if(|_| is_deleted);
        }
    }
}

impl Groups {
    /// The coordinators that belong in this node's answer to a Kafka client that asked at `asked`,
    /// with their states if these still exist.
    pub(crate) fn lately_led(&self, asked: MonotonicTime) -> BTreeMap<u32, Option<Arc<LogState>>> {
        let Logs { led, listed } = &mut *self.led.0.lock().expect("no holder panics");
        *listed = Some(asked).max(*listed);
        let led = (0..COORDINATORS).filter_map(|number| Some((number, led.get(&log_of(number))?)));
        let lately = led.filter(|(_, led)| led.end.is_none_or(|end| asked < end.plus(OVERLAP)));
        lately.map(|(number, led)| (number, led.state.clone())).collect()
    }

    /// When this node stopped leading a coordinator's log, unless it leads it now.
    pub(crate) fn led_until(&self, log: LogId) -> Option<MonotonicTime> {
        self.led.0.lock().expect("no holder panics").led.get(&log)?.end
    }

    /// Whether this node leads a coordinator's log, and none of its recent lists lacks it.
    pub(crate) fn is_in_all_lists(&self, log: LogId, now: MonotonicTime) -> bool {
        let logs = self.led.0.lock().expect("no holder panics");
        logs.led.get(&log).is_some_and(|led| {
            led.end.is_none() && led.missed.is_none_or(|at| now >= at.plus(OVERLAP))
        })
    }

    /// Sends a request for a list to each coordinator on this node. With `asked`, those of
    /// [`Groups::lately_led`] answer too.
    pub(crate) async fn ask_all(
        context: &Arc<CoordinatorContext>,
        request: &Request,
        asked: Option<MonotonicTime>,
    ) -> Vec<(u32, Answer, Arc<LogState>)> {
        let lately = asked.into_iter().flat_map(|asked| context.groups.lately_led(asked));
        let lately = lately.filter_map(|(number, state)| Some((number, state?)));
        let mut tasks = JoinSet::new();
        for (number, state) in
            BTreeMap::from_iter(lately.chain(context.groups.led_states(&context.node)))
        {
            let context = Arc::clone(context);
            let request = request.clone();
            tasks.spawn(async move {
                match context.groups.ask_number(&context.node, number, request.clone()).await {
                    Ok(answer) => Some((number, answer.ok()?, state)),
                    Err(_) => {
                        let now = Now {
                            monotonic: asked?,
                            wall: dlog_groups::WallClock::Own(wall_clock()),
                        };
                        let nobody = Waiting(oneshot::channel().0);
                        let read = move || {
                            Some((number, list_stored(now, &*state, request, nobody)?, state))
                        };
                        tokio::task::spawn_blocking(read).await.ok()?
                    }
                }
            });
        }
        tasks.join_all().await.into_iter().flatten().collect()
    }

    /// The groups of the coordinators of [`Groups::ask_all`], by the coordinator's number.
    pub(crate) async fn list_here(
        context: &Arc<CoordinatorContext>,
        asked: Option<MonotonicTime>,
    ) -> BTreeMap<u32, Vec<Listed>> {
        let groups = |(number, answer, _)| {
            if let Answer::Groups(all) = answer { Some((number, all)) } else { None }
        };
        Groups::ask_all(context, &Request::List, asked)
            .await
            .into_iter()
            .filter_map(groups)
            .collect()
    }
}
