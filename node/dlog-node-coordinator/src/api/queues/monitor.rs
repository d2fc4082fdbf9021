//! Keeps the counts of this node's queues current, for health and the metrics.

use super::QueueApi;
use crate::api::groups::GroupApi;
use crate::monitoring::lag::MEASURE_EVERY;
use crate::monitoring::queues::survey_all;
use crate::state::context::CoordinatorContext;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How long one measurement reads the times of jobs that no worker has asked for.
const BACKLOGS_READ_FOR: Duration = Duration::from_secs(1);

struct Monitor {
    api: Arc<QueueApi>,
    measured: Notify,
    /// By queue, why the last count of its letters didn't finish.
    troubles: Mutex<BTreeMap<String, String>>,
}

/// Runs until the node stops. A slow dead-letter topic delays no measurement.
pub async fn run(context: Arc<CoordinatorContext>) {
    let api = QueueApi::new(GroupApi::for_peers(context).forwarding());
    let monitor = Monitor { api, measured: Notify::new(), troubles: Mutex::default() };
    tokio::join!(monitor.keep_measuring(), monitor.keep_counting(), monitor.keep_finding_starts());
}

impl Monitor {
    async fn keep_measuring(&self) {
        let context = self.api.context();
        loop {
            tokio::time::sleep(MEASURE_EVERY).await;
            let mut queues = Vec::new();
            let surveyed = survey_all(context).await;
            let deadline = Instant::now() + BACKLOGS_READ_FOR;
            for mut queue in surveyed {
                if self.api.is_old_progress(&queue.described).await {
                    continue;
                }
                if let Some(definition) = queue.described.definition.as_ref()
                    && !queue.uncounted.is_empty()
                {
                    queue.counting_trouble = self
                        .troubles
                        .lock()
                        .expect("no holder panics")
                        .get(&definition.queue)
                        .cloned();
                }
                if let Some(name) = queue.described.definition.as_ref().map(|it| it.queue.clone()) {
                    self.api.read_backlog(&name, &mut queue, deadline).await;
                }
                queues.push(queue);
            }
            self.api.keep_backlogs(&queues);
            *context.groups.described_queues.lock().expect("no holder panics") = Arc::new(queues);
            self.measured.notify_one();
        }
    }

    async fn keep_finding_starts(&self) {
        loop {
            tokio::time::sleep(MEASURE_EVERY).await;
            self.api.find_delayed_starts().await;
        }
    }

    async fn keep_counting(&self) {
        loop {
            self.measured.notified().await;
            let queues = self.api.context().groups.queues();
            let mut troubles = BTreeMap::new();
            // The command of version 0.6 may have sent letters that are counted or remembered.
            for queue in queues.iter().filter(|queue| queue.kept > 0 || !queue.uncounted.is_empty())
            {
                let Some(definition) = &queue.described.definition else { continue };
                let trouble = match self.api.count_letters(&definition.queue, queue).await {
                    Ok(true) => continue,
                    Ok(false) => "they are still being read".to_owned(),
                    Err(error) => error.message,
                };
                troubles.insert(definition.queue.clone(), trouble);
            }
            *self.troubles.lock().expect("no holder panics") = troubles;
        }
    }
}
