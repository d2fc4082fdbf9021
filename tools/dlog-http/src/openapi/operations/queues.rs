//! The calls of work queues.

use crate::jobs::{CHANGED_STATES, JobListJson, LIMIT_MAX, ORDERS, STATES, VALUE_BYTES_MAX};
use crate::openapi::Operation;
use crate::openapi::parameters::{
    choice, contains, dry_run, listing, number, query, required_text, string, switch, text,
};
use crate::queues::{ChangeJson, JobsJson, ReceiptsJson};
use dlog_format::show::queue::{QueueJson, ReportJson, ResultsJson};
use utoipa::openapi::Array;

fn by_query(call: Operation) -> Operation {
    call.common([required_text("name", "The name of the queue", "thumbnails")])
}

pub fn list_queues(call: Operation) -> Operation {
    let [prefix, after, limit, _] = listing();
    call.summary("Work queues with their counts")
        .common([prefix, after, limit])
        .parameters([contains()])
        .returns_page::<QueueJson>()
}

pub fn describe_queue(call: Operation) -> Operation {
    call.summary("One work queue: settings, and its jobs by state").returns::<QueueJson>()
}

pub fn describe_queue_by_query(call: Operation) -> Operation {
    by_query(call)
        .summary("One work queue, also if its name has a slash or is . or ..")
        .returns::<QueueJson>()
}

pub fn put_queue(call: Operation) -> Operation {
    call.summary("Create a work queue, or add topics and change settings")
        .accepts::<ChangeJson>()
        .returns::<QueueJson>()
}

pub fn put_queue_by_query(call: Operation) -> Operation {
    put_queue(by_query(call))
}

pub fn take_jobs(call: Operation) -> Operation {
    call.summary("Lock jobs; it answers as soon as it has any")
        .parameters([
            number("count", 1, Some(dlog_core::queue::JOBS_MAX), "The most jobs; 1 by default"),
            text("max_wait", "How long to wait if there is none, like 5s; at most 20s"),
        ])
        .returns::<JobsJson>()
}

fn settles(call: Operation, summary: &'static str) -> Operation {
    call.summary(summary).accepts::<ReceiptsJson>().returns::<ResultsJson>()
}

pub fn accept_jobs(call: Operation) -> Operation {
    settles(call, "Finish jobs, so that they never come again; after 504 it can be repeated")
}

pub fn release_jobs(call: Operation) -> Operation {
    settles(call, "Unlock jobs, so that they come again").parameters([
        text("delay", "Instead of the queue's retry delay, like 10m; at most 7d"),
        text("reason", "Why they have failed; at most 256 bytes"),
    ])
}

pub fn reject_jobs(call: Operation) -> Operation {
    settles(call, "Declare jobs dead")
        .parameters([text("reason", "Why they are dead; at most 256 bytes")])
}

pub fn renew_jobs(call: Operation) -> Operation {
    settles(call, "Start the locks of jobs again")
}

pub fn list_jobs(call: Operation) -> Operation {
    call.summary("A page of the jobs in one state, with their records and reasons")
        .parameters([
            choice("state", STATES, "dead by default"),
            choice("order", ORDERS, "newest lists the last deaths first, and counts the reasons; due lists delayed jobs \
                 by their times"),
            text("key", "Only the jobs with exactly this key"),
            text("search", "Only the jobs with this text in their key, or in the first 16 KiB of their \
                 value"),
            text("reason", "Only the dead jobs with this reason"),
            number("skip", 0, Some(u32::MAX), "The number of jobs to skip"),
            number("limit", 1, Some(LIMIT_MAX), "The maximum number of jobs; 50 by default"),
            number(
                "value_max",
                0,
                Some(VALUE_BYTES_MAX),
                "Truncate values to this many bytes; 1024 by default",
            ),
        ])
        .returns::<JobListJson>()
}

fn changes_dead_jobs(call: Operation, summary: &'static str) -> Operation {
    let job =
        query("job", "TOPIC:PARTITION:OFFSET of a job, or of its letter", Array::new(string()));
    let planned = switch(
        "planned",
        "A dry run also answers with a plan. Otherwise that answer is the body, and only its jobs \
         are changed",
    );
    let all = switch("all", "All jobs, in place of job");
    let reason = text("reason", "With all: only the dead jobs with this reason");
    call.summary(summary).common([dry_run(), all, job, reason, planned]).returns::<ReportJson>()
}

pub fn retry_jobs(call: Operation) -> Operation {
    changes_dead_jobs(
        call,
        "Redeliver dead jobs, or run delayed ones now; see problems and interrupted in the answer",
    )
    .parameters([
        choice("state", CHANGED_STATES, "dead by default"),
        switch("overwrite", "Also send letters back to compacted topics"),
    ])
}

pub fn discard_jobs(call: Operation) -> Operation {
    changes_dead_jobs(
        call,
        "Give up dead or delayed jobs; see problems and interrupted in the answer",
    )
    .parameters([choice("state", CHANGED_STATES, "dead by default")])
}

pub fn list_jobs_by_query(call: Operation) -> Operation {
    list_jobs(by_query(call))
}

pub fn retry_jobs_by_query(call: Operation) -> Operation {
    retry_jobs(by_query(call))
}

pub fn discard_jobs_by_query(call: Operation) -> Operation {
    discard_jobs(by_query(call))
}
