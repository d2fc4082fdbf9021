//! `dlog cluster health` as text: on one screen, or with every reason.

use crate::show::cluster::is_warning;
use dlog_client::v1::{HealthReason, HealthResponse, PartitionCounts};
use dlog_core::text::escape;
use dlog_core::topic_name::RESERVED_PREFIX;

/// The subject of a last reason, which stands for those that the node has left out.
const LEFT_OUT: &str = "more";
/// The subjects that a line names beside its first.
const OTHER_SUBJECTS_MAX: usize = 2;
/// The reasons with which a partition has a leader, and may still acknowledge nothing.
const STOPPING_WRITES: [&str; 6] = [
    "disk_full",
    "journal_disk_full",
    "disk_stuck",
    "writes_stalled",
    "link_blocked",
    "single_not_allowed",
];

/// Says whether writes go on, and has one line for each code.
pub fn summary(health: &HealthResponse) -> String {
    let mut causes: Vec<Vec<&HealthReason>> = Vec::new();
    for reason in &health.reasons {
        match causes
            .iter_mut()
            .find(|cause| (&cause[0].code, cause[0].warning) == (&reason.code, reason.warning))
        {
            Some(cause) => cause.push(reason),
            None => causes.push(vec![reason]),
        }
    }
    let mut text = heading(health);
    text.extend(causes.iter().map(|cause| cause_line(health, cause)));
    if causes.len() < health.reasons.len() {
        text.push_str("--verbose shows each of them\n");
    }
    text
}

/// Lists every reason with its next step.
pub fn verbose(health: &HealthResponse) -> String {
    let mut text = heading(health);
    for reason in &health.reasons {
        let subject = escape(&reason.subject);
        let detail = escape(&reason.detail);
        text.push_str(&format!("{} {} {subject}: {detail}\n", label(health, reason), reason.code));
        if !reason.next.is_empty() {
            text.push_str(&format!("  next: {}\n", escape(&reason.next)));
        }
    }
    text
}

fn heading(health: &HealthResponse) -> String {
    if health.healthy { "HEALTHY\n".to_owned() } else { format!("UNHEALTHY\n{}\n", writes(health)) }
}

fn writes(health: &HealthResponse) -> String {
    let has =
        |code: &str| health.reasons.iter().any(|reason| reason.code == code && !reason.warning);
    let counts = if has("metadata_not_loaded") { None } else { health.partitions };
    let Some(counts) = counts else {
        return "Whether writes go on is unknown.".to_owned();
    };
    let PartitionCounts { total, without_leader, under_replicated } = counts;
    if without_leader > 0 {
        return format!("Writes have stopped in {without_leader} of {total} partitions.");
    }
    let text = if STOPPING_WRITES.into_iter().any(has) {
        "Some writes fail or wait."
    } else if has("metadata_without_leader") && total == 0 {
        "Whether writes go on is unknown."
    } else if has("metadata_without_leader") {
        "Running producers go on, but new ones may not start, and topics can't be created or \
         changed."
    } else if has("recovered_apart") {
        "Writes go on, but in two clusters that give out the same offsets."
    } else if under_replicated > 0 {
        "Writes go on; one more failure may stop them."
    } else {
        "Writes go on."
    };
    text.to_owned()
}

fn label(health: &HealthResponse, reason: &HealthReason) -> &'static str {
    if is_warning(health, reason) { "WARNING" } else { "REASON" }
}

/// One of the reasons with the same code, and how many others there are.
fn cause_line(health: &HealthResponse, cause: &[&HealthReason]) -> String {
    let mut listed = cause.to_vec();
    let is_cut = listed.len() > 1 && listed.pop_if(|last| last.subject == LEFT_OUT).is_some();
    // Operators know their own topics better than dlog's.
    listed.sort_by_key(|reason| reason.subject.starts_with(RESERVED_PREFIX));
    let first = listed[0];
    let counts = health.partitions.unwrap_or_default();
    let others = match (first.code.as_str(), listed.len()) {
        (_, 1) => String::new(),
        ("under_replicated", _) => {
            let thin = counts.under_replicated.saturating_sub(counts.without_leader);
            format!(" (one of {thin} among {} partitions)", counts.total)
        }
        _ => format!(" (also {})", subjects(&listed[1..], is_cut)),
    };
    let subject = escape(&first.subject);
    let detail = escape(&first.detail);
    let next = if first.next.is_empty() {
        String::new()
    } else {
        format!("; next: {}", escape(&first.next))
    };
    format!("{} {} {subject}{others}: {detail}{next}\n", label(health, first), first.code)
}

fn subjects(reasons: &[&HealthReason], is_cut: bool) -> String {
    let named = Vec::from_iter(
        reasons.iter().take(OTHER_SUBJECTS_MAX).map(|reason| escape(&reason.subject)),
    );
    match reasons.len() - named.len() {
        0 => named.join(", "),
        rest => {
            format!("{} and {}{rest} more", named.join(", "), if is_cut { "over " } else { "" })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn health(
        reasons: &[(&str, &str)],
        without_leader: u32,
        under_replicated: u32,
    ) -> HealthResponse {
        let reason = |(code, subject): &(&str, &str)| HealthReason {
            code: (*code).to_owned(),
            subject: (*subject).to_owned(),
            detail: "why".into(),
            next: "do".into(),
            warning: false,
        };
        let partitions = Some(PartitionCounts { total: 38, without_leader, under_replicated });
        HealthResponse {
            healthy: false,
            reasons: reasons.iter().map(reason).collect(),
            nodes: vec![],
            partitions,
        }
    }

    #[test]
    fn a_cause_takes_one_line() {
        let thin =
            ["__coordinator/0", "t/0", "t/1", "more"].map(|subject| ("under_replicated", subject));
        let damaged =
            ["a/0", "a/1", "a/2", "a/3", "more"].map(|subject| ("replica_damaged", subject));
        let health = health(&[&[("node_down", "n3")][..], &thin, &damaged].concat(), 0, 38);
        assert_eq!(
            summary(&health),
            "UNHEALTHY\nWrites go on; one more failure may stop them.\nREASON node_down n3: why; \
             next: do\nREASON under_replicated t/0 (one of 38 among 38 partitions): why; next: do\n\
             REASON replica_damaged a/0 (also a/1, a/2 and over 1 more): why; next: do\n--verbose \
             shows each of them\n"
        );
        assert_eq!(verbose(&health).matches(": why\n  next: do\n").count(), 10);
    }

    #[test]
    fn writes_are_never_said_to_go_on_when_they_may_not() {
        for (code, without_leader, says) in [
            ("no_leader", 2, "Writes have stopped in 2 of 38 partitions."),
            ("disk_full", 0, "Some writes fail or wait."),
            ("metadata_not_loaded", 0, "Whether writes go on is unknown."),
            (
                "metadata_without_leader",
                0,
                "Running producers go on, but new ones may not start, and topics can't be created \
                 or changed.",
            ),
            ("move_under_way", 0, "Writes go on."),
        ] {
            assert_eq!(writes(&health(&[(code, "n1")], without_leader, without_leader)), says);
        }
    }

    #[test]
    fn all_reasons_of_a_healthy_cluster_are_warnings() {
        let well = |reasons| HealthResponse { healthy: true, ..health(reasons, 0, 0) };
        assert_eq!(
            summary(&well(&[("insecure", "n1")])),
            "HEALTHY\nWARNING insecure n1: why; next: do\n"
        );
        assert_eq!(summary(&well(&[])), "HEALTHY\n");
    }
}
