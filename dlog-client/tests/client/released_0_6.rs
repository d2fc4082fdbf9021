//! All that version 0.6.0 added for programs, used once as they use it: what is missing or changed
//! fails to compile. What later versions add has no place here.

use dlog_client::queue::WorkerOptions;
use dlog_client::{Admin, Error, ErrorReason, v1};
use std::collections::BTreeMap;

type Config = BTreeMap<String, String>;

async fn topics(admin: Admin) -> Result<(), Error> {
    let v1::TopicDefaults { config, notes } = admin.topic_defaults().await?;
    let _: Config = notes;
    let v1::Deletion { records, is_upper_bound } = admin.deletion_by("t", &config).await?;
    let _: (u64, bool) = (records, is_upper_bound);
    let _: v1::TopicDefaults = admin.alter_topic_defaults(config, true).await?;
    Ok(())
}

async fn jobs(admin: Admin) -> Result<(), Error> {
    let _ = [v1::JobState::Locked, v1::JobState::Delayed, v1::JobState::Dying];
    let v1::ListJobsResponse { jobs, next, hidden, keeps_dead } =
        admin.list_jobs("q", v1::JobState::Dead).await?;
    let _: (Option<v1::JobRange>, u64, bool) = (next, hidden, keeps_dead);
    for change in
        [v1::DeadJobsChange::Retry, v1::DeadJobsChange::Discard, v1::DeadJobsChange::Restore]
    {
        let _: u64 = admin.change_dead_jobs("q", change, &jobs).await?;
    }
    for v1::JobRange { topic, topic_id, partition, first, end, deliveries, left_ms } in jobs {
        let _: (String, u64, u32, u64, u64) = (topic, topic_id, partition, first, end);
        let _: (Option<u32>, Option<u64>) = (deliveries, left_ms);
    }
    Ok(())
}

#[test]
fn programs_written_for_version_0_6_0_still_compile_and_mean_the_same() {
    type Task = Box<dyn Future<Output = Result<(), Error>> + Send>;
    // These are never called, since they would need a cluster.
    let _ = |admin| Box::new(topics(admin)) as Task;
    let _ = |admin| Box::new(jobs(admin)) as Task;

    let added = [
        (ErrorReason::TieredStorage, "tiered_storage", 10u8),
        (ErrorReason::InvalidSetting, "invalid_setting", 11),
    ];
    for (reason, name, number) in added {
        assert_eq!((reason.name(), reason.number()), (name, number));
        assert_eq!(ErrorReason::ALL[usize::from(number) - 1], reason);
    }
    assert!(WorkerOptions::default().isolates);
    assert!(!WorkerOptions::default().without_isolation().isolates);
}
