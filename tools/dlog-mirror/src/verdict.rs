//! [`Verdict`]: everything that a copy lacks, that is unknown, or that was passed over.

use super::facts::MirrorState;
use std::ops::Range;

/// The most names in one message.
const NAMES_MAX: usize = 10;

#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// One for each topic of the facts.
    pub states: Vec<MirrorState>,
    /// The groups that have offsets in topics that are copied.
    pub groups: Vec<(String, GroupState)>,
    pub findings: Vec<Finding>,
}

/// A group has the last of these that one of its partitions has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupState {
    Equal,
    Behind,
    Ahead,
    InUse,
    Unknown,
}

impl GroupState {
    pub fn name(self) -> &'static str {
        ["equal", "behind", "ahead", "in_use", "unknown"][self as usize]
    }
}

/// What a finding means for a move. All but a warning keep `promote` from going on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Warning,
    /// A running mirror makes up for it.
    Lag,
    /// The copy works, but a promotion now would lose something.
    Obstacle,
    /// A side didn't answer, or a step has failed.
    Unknown,
    /// The copy lacks something that no mirror will bring.
    Loss,
}

impl Severity {
    pub fn name(self) -> &'static str {
        ["warning", "lag", "obstacle", "unknown", "loss"][self as usize]
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// What it is, for scripts.
    pub code: &'static str,
    pub severity: Severity,
    pub topic: Option<String>,
    pub partition: Option<u32>,
    pub group: Option<String>,
    pub offsets: Option<Range<u64>>,
    /// A whole sentence, with the names.
    pub detail: String,
    /// Why its topic is not copied, if that is what was found.
    pub cause: Option<String>,
    /// The ways out; may be empty.
    pub next: String,
}

impl Finding {
    pub fn new(
        code: &'static str,
        severity: Severity,
        detail: String,
        next: impl Into<String>,
    ) -> Finding {
        Finding {
            code,
            severity,
            topic: None,
            partition: None,
            group: None,
            offsets: None,
            detail,
            cause: None,
            next: next.into(),
        }
    }

    /// A topic is not copied in this state.
    pub fn stopped(
        topic: &str,
        state: MirrorState,
        severity: Severity,
        cause: String,
        next: String,
    ) -> Finding {
        let detail = format!("topic {topic} is not copied ({}): {cause}", state.name());
        Finding {
            cause: Some(cause),
            ..Finding::new(state.name(), severity, detail, next).of_topic(topic)
        }
    }

    #[must_use]
    pub fn of_topic(self, topic: &str) -> Finding {
        Finding { topic: Some(topic.to_owned()), ..self }
    }

    #[must_use]
    pub fn of_offsets(self, topic: &str, partition: usize, offsets: Range<u64>) -> Finding {
        Finding {
            partition: Some(partition as u32),
            offsets: Some(offsets),
            ..self.of_topic(topic)
        }
    }

    #[must_use]
    pub fn of_group(self, group: &str) -> Finding {
        Finding { group: Some(group.to_owned()), ..self }
    }

    /// Its lines for standard error.
    pub fn text(&self, is_error: bool) -> String {
        self.text_as(if is_error { "error" } else { "warning" })
    }

    pub fn text_as(&self, label: &str) -> String {
        let detail = dlog_core::text::escape(&self.detail);
        if self.next.is_empty() {
            format!("{label}: {detail}")
        } else {
            format!("{label}: {detail}\nnext: {}", self.next)
        }
    }
}

impl Verdict {
    fn worst(&self) -> Severity {
        self.findings.iter().map(|finding| finding.severity).max().unwrap_or(Severity::Warning)
    }

    pub fn name(&self) -> &'static str {
        ["complete", "behind", "behind", "unknown", "incomplete"][self.worst() as usize]
    }

    /// Whether an operator must look at it.
    pub fn is_alarming(&self) -> bool {
        self.worst() >= Severity::Unknown
    }

    /// Makes this the verdict on switching the source off. All that still depends on it is then a
    /// loss.
    pub fn demand_promoted(&mut self, names: impl Iterator<Item = String>) {
        for (name, state) in
            names.zip(&self.states).filter(|(_, state)| **state != MirrorState::Promoted)
        {
            let detail = format!("topic {name} is not promoted ({})", state.name());
            let next = "copy and promote it, or leave it out with --exclude";
            self.findings
                .push(Finding::new("not_promoted", Severity::Loss, detail, next).of_topic(&name));
        }
        let doubts = ["group_at_source", "topics_hidden", "topics_passed_over", "ends_unknown"];
        for finding in self
            .findings
            .iter_mut()
            .filter(|it| it.severity == Severity::Obstacle || doubts.contains(&it.code))
        {
            finding.severity = Severity::Unknown;
        }
    }

    /// Nobody can list what a source that still takes records will lose, so that can't be accepted.
    pub fn obstacles(&self, accepts_loss: bool) -> impl Iterator<Item = &Finding> {
        let blocks = move |it: &&Finding| {
            if accepts_loss { it.code == GROWING } else { it.severity > Severity::Warning }
        };
        self.findings.iter().filter(blocks)
    }
}

/// The code for a source that has taken records during a promotion.
pub const GROWING: &str = "growing";

/// Names for a message: the first ones, and how many more there are.
pub fn list(names: &[impl AsRef<str>]) -> String {
    let first = Vec::from_iter(names.iter().take(NAMES_MAX).map(AsRef::as_ref)).join(", ");
    if names.len() > NAMES_MAX {
        format!("{first} and {} more", names.len() - NAMES_MAX)
    } else {
        first
    }
}

/// A range of offsets for a message.
pub fn offsets(range: &Range<u64>) -> String {
    match range.end - range.start {
        1 => format!("the offset {}", range.start),
        _ => format!("the offsets {} to {}", range.start, range.end - 1),
    }
}
