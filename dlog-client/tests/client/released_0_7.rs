//! All that version 0.7.0 added for programs, used once as they use it: what is missing or changed
//! fails to compile. What later versions add has no place here.

use dlog_client::queue::{QueueDescription, QueueSettings};
use dlog_client::v1;
use std::time::Duration;

fn dead_jobs(queue: QueueDescription) {
    let _: (bool, bool) = (queue.remembers_dead, queue.is_dead_incomplete);
    let _: (Option<u64>, Option<u64>) = (queue.dead_waiting, queue.died);
    let _: (Vec<String>, Option<Duration>) = (queue.letter_topics, queue.oldest_ready);
}

fn details(details: v1::QueueDetails) {
    let v1::QueueDetails {
        described,
        dead_waiting,
        died,
        oldest_ready_ms,
        dead_incomplete,
        letter_topics,
        ..
    } = details;
    let _: (Option<v1::DescribeQueueResponse>, Vec<String>) = (described, letter_topics);
    let _: (u64, u64, Option<u64>, bool) = (dead_waiting, died, oldest_ready_ms, dead_incomplete);
}

fn letters(listed: v1::ListLettersResponse, changed: v1::ChangeLettersResponse) {
    let v1::ListLettersResponse {
        ranges,
        next,
        tails,
        deaths,
        hidden,
        tails_are_empty,
        has_history,
        ..
    } = listed;
    let _: (Option<v1::JobRange>, Vec<v1::JobRange>) = (next, tails);
    let _: (u64, bool, bool) = (hidden, tails_are_empty, has_history);
    for v1::LetterRange { letters, jobs, counted, .. } in ranges {
        let _: (Option<v1::JobRange>, Option<v1::JobRange>, bool) = (letters, jobs, counted);
    }
    for v1::Death { jobs, reason, at_ms, .. } in deaths {
        let _: (Option<v1::JobRange>, String, i64) = (jobs, reason, at_ms);
    }
    let v1::ChangeLettersResponse { changed, claimed, .. } = changed;
    let _: (u64, Vec<v1::JobRange>) = (changed, claimed);
}

#[test]
fn programs_written_for_version_0_7_0_still_compile_and_mean_the_same() {
    // These are never called, since their arguments come from a cluster.
    let _ = (dead_jobs, details, letters);

    let mut settings = QueueSettings::default();
    assert_eq!(settings.remembers_dead, None);
    settings.remembers_dead = Some(false);
    assert!(settings.check().is_ok());

    use v1::LetterChange::{Claim, Discard, Release, Restore, Retry, Sent};
    assert_eq!([Retry, Discard, Claim, Sent, Release, Restore].map(i32::from), [1, 2, 3, 4, 5, 6]);
}
