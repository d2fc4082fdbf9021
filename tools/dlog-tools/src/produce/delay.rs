//! The options of `dlog produce` that delay jobs.

use dlog_client::Admin;
use dlog_core::queue::{KIND, Settings, settings};
use dlog_core::text::{command, escape};
use dlog_format::out;
use dlog_format::records::schedule::Schedule;
use std::time::Duration;

/// The queues only decide on a warning, so a cluster that is slow to tell isn't awaited.
const WAIT: Duration = Duration::from_secs(2);

#[derive(clap::Args, Debug)]
pub struct DelayArgs {
    /// Queues deliver each record only this long after it was read, at most 7d; other readers get
    /// it at once
    #[arg(long, value_name = "DURATION", value_parser = Schedule::after)]
    delay: Option<Schedule>,
    /// The same with a point in time, like 2030-01-01T09:00:00Z, or milliseconds since 1970
    #[arg(long, value_name = "TIME", value_parser = Schedule::at, conflicts_with = "delay")]
    deliver_at: Option<Schedule>,
}

impl DelayArgs {
    pub fn schedule(&self) -> Option<Schedule> {
        self.delay.or(self.deliver_at)
    }

    /// Names the topic's queues that would ignore the delay, or let its jobs die.
    pub async fn warn(&self, admin: &Admin, topic: &str) {
        let Some(schedule) = self.schedule() else { return };

        // A login that may only write can't see the queues.
        let _ = tokio::time::timeout(WAIT, warn_of_queues(admin, topic, schedule.delay())).await;
    }
}

async fn warn_of_queues(
    admin: &Admin,
    topic: &str,
    delay: Duration,
) -> Result<(), dlog_client::Error> {
    for group in
        admin.list_group_names(Some(topic)).await?.into_iter().filter(|group| group.kind == KIND)
    {
        let mut own = admin.queue_definition(&group.group).await?.settings;
        own.retain(|name, _| settings::is_known(name));
        let Ok(settings) = Settings::parse(&own) else { continue };
        let Settings { delay_max, is_ordered, .. } = settings;
        let name = escape(&group.group);
        let alter = command("dlog queue alter", &[&group.group], "--delay-max DURATION");
        if is_ordered && settings.reads_times() {
            if !delay.is_zero() {
                out::note(format!("warning: queue {name} is ordered, so these jobs may die"));
            }
        } else if is_ordered {
            out::note(format!("warning: queue {name} is ordered, and ignores the delay"));
        } else if delay_max.is_zero() {
            out::note(format!("warning: queue {name} ignores the delay; `{alter}` changes that"));
        } else if delay > delay_max {
            out::note(format!(
                "warning: queue {name} allows less, so these jobs may die; `{alter}` changes that"
            ));
        }
    }
    Ok(())
}
