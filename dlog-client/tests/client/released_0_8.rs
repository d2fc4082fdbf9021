//! All that version 0.8.0 added for programs, used once as they use it: what is missing or changed
//! fails to compile. What later versions add has no place here.

use dlog_client::queue::{self, QueueDescription, QueueSettings, Verdict};
use dlog_client::{Admin, Error, Record, TimestampMs, TopicId, v1};
use std::time::Duration;

fn description(queue: QueueDescription) {
    let _: bool = queue.is_ordered;
    let _: Duration = queue.delay_max;
}

async fn administer(admin: Admin, id: TopicId, jobs: &[v1::JobRange]) {
    let admin: Admin = admin.only_topic(id);
    let _: Result<u64, Error> = admin.discard_delayed_jobs("mail", jobs).await;
}

fn discards(request: v1::DiscardDelayedRequest, response: v1::DiscardDelayedResponse) {
    let _: String = request.queue;
    let _: Vec<v1::JobRange> = request.jobs;
    let _: bool = request.includes_new;
    let _: u64 = response.discarded;
}

#[test]
fn programs_written_for_version_0_8_0_still_compile_and_mean_the_same() {
    // These are never called, since their arguments come from a cluster.
    let _ = (description, administer, discards);

    let hour = Duration::from_secs(3600);
    let mut settings = QueueSettings::default();
    assert_eq!((settings.ordered, settings.delay_max), (None, None));
    settings.ordered = Some(true);
    settings.delay_max = Some(hour);

    let job = || Record::new(TimestampMs::NONE, "job");
    let timed = job().with_deliver_at(TimestampMs(5)).with_deliver_at(TimestampMs(7));
    assert_eq!(timed, job().with_header("dlog.deliver.at", Some("7".into())));
    let delayed: Record = queue::delayed(job(), hour);
    assert_eq!(delayed.headers[0].key, "dlog.deliver.at");

    let reason = || String::from("busy");
    assert_eq!(Verdict::release(Some(hour), reason()), Verdict::FailAfter(hour, reason()));
    assert_eq!(Verdict::release(None, reason()), Verdict::Fail(reason()));
}
