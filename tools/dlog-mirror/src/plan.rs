//! Decides what a mirror does next, and what it says of the copy. It is pure.
//!
//! Two rules hold for all facts, and the tests check them against a model of both sides:
//! - No step deletes a record that the source has.
//! - Without an obstacle, dlog has every record that the source can still give, and each group's
//!   offset.

mod groups;
mod records;
#[cfg(test)]
mod tests;
mod topics;

pub use groups::differences;
pub use records::may_lack_tombstones;

use super::facts::{Config, Facts};
use super::selection::Selection;
use super::verdict::{Finding, Severity, Verdict, list};
use dlog_client::v1::GroupPosition;
use std::collections::BTreeMap;

/// The command that asks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// Its `--config` is all that differs from the source, unless a topic records more.
    #[default]
    Run,
    /// `status` and `verify`.
    Watch,
    Promote,
}

#[derive(Clone, Debug, Default)]
pub struct Options {
    pub purpose: Purpose,
    pub selection: Selection,
    /// `--config`.
    pub config: Config,
    /// Of new topics; 0 for the cluster's default.
    pub replicas: u32,
    pub dry_run: bool,
    pub accepts_loss: bool,
    /// Whether promoted topics that were deleted in dlog are copied again.
    pub recopies: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    Create {
        topic: String,
        partitions: u32,
        config: Config,
    },
    /// Makes a mirror of a topic that has never had a record.
    Adopt {
        topic: String,
        config: Config,
    },
    Alter {
        topic: String,
        config: Config,
    },
    /// Its failure stops nothing else.
    AlterTiering {
        topic: String,
        config: Config,
    },
    Grow {
        topic: String,
        partitions: u32,
    },
    Trim {
        topic: String,
        starts: BTreeMap<u32, u64>,
        /// Whether these copies begin at 0, so that they may never have had the deleted records.
        is_first: bool,
    },
    Commit {
        group: String,
        positions: Vec<GroupPosition>,
        /// The settings with which the group first becomes a queue.
        queue: Option<Config>,
    },
}

#[derive(Debug, Default)]
pub struct Plan {
    pub steps: Vec<Step>,
    /// It is about the facts as they are, before the steps.
    pub verdict: Verdict,
}

impl Plan {
    fn find(&mut self, finding: Finding) {
        self.verdict.findings.push(finding);
    }
}

pub fn plan(facts: &Facts, options: &Options) -> Plan {
    let mut plan = Plan::default();
    for topic in &facts.topics {
        let state = topics::plan(facts, topic, options, &mut plan);
        plan.verdict.states.push(state);
    }
    for group in &facts.groups.all {
        groups::plan(facts, group, options, &mut plan);
    }
    passed_over(facts, options, &mut plan);
    plan
}

/// The topics that a promotion ends the mirror of: also stopped ones, but none of another source.
pub fn promotable(facts: &Facts) -> impl Iterator<Item = usize> {
    let is_of_source =
        |source: &str| facts.cluster.as_ref().is_none_or(|id| source.split('/').next() == Some(id));
    let topics = facts.topics.iter().enumerate();
    topics
        .filter(move |(_, topic)| topic.is_active() && topic.mirrors().is_some_and(is_of_source))
        .map(|(at, _)| at)
}

/// Says what the facts don't cover.
fn passed_over(facts: &Facts, options: &Options, plan: &mut Plan) {
    let is_narrowed = !options.selection.topics.is_empty();
    if facts.cluster.is_none() {
        let detail = "the source's side is unknown, and so is what dlog lacks of it".to_owned();
        plan.find(Finding::new("source_unknown", Severity::Unknown, detail, ""));
    }
    if !facts.passed_over.is_empty() && (!is_narrowed || options.purpose == Purpose::Promote) {
        let detail =
            format!("the source has topics that aren't selected: {}", list(&facts.passed_over));
        let next = "before you switch the source off, copy them with --topic, or leave them out \
                    with --exclude";
        plan.find(Finding::new("topics_passed_over", Severity::Warning, detail, next));
    }
    if facts.leaves_out_schemas {
        let detail =
            "the topic _schemas isn't selected, and without it no Avro or Protobuf can be decoded"
                .to_owned();
        plan.find(Finding::new(
            "schemas_left_out",
            Severity::Warning,
            detail,
            "copy it with --topic _schemas",
        ));
    }
    if !facts.hidden.named.is_empty() {
        let names = list(&facts.hidden.named);
        let detail =
            format!("the source's login may not see these topics, which its ACLs name: {names}");
        let next = "give it Read and DescribeConfigs on them, or leave them out with --exclude";
        plan.find(Finding::new("topics_hidden", Severity::Obstacle, detail, next));
    }
    if facts.hidden.is_unproven {
        let detail =
            "the source's login may not read the ACLs, so it is unknown which topics they hide"
                .to_owned();
        let next = "give it Describe on the cluster, or name each topic with --topic";
        plan.find(Finding::new("topics_hidden", Severity::Obstacle, detail, next));
    }
    if facts.hidden.by_default {
        let detail = "the source's login may not see every topic".to_owned();
        let next = "give it Describe on all topics, or name those that you need with --topic";
        plan.find(Finding::new("topics_hidden", Severity::Warning, detail, next));
    }
    for why in &facts.groups.failures {
        let detail = format!("the source hasn't listed all groups: {why}");
        plan.find(Finding::new(
            "groups_unknown",
            Severity::Unknown,
            detail,
            "remove the cause, or give --no-groups",
        ));
    }
    for pattern in &facts.groups.hidden {
        let detail = format!("the source's login may not see every group that matches {pattern}");
        let next = "give it Describe on the cluster, name each with --group, or give --no-groups";
        plan.find(Finding::new("groups_hidden", Severity::Obstacle, detail, next));
    }
    for pattern in &facts.groups.unmatched {
        let detail =
            format!("--group {pattern} matches no group that has committed offsets at the source");
        plan.find(Finding::new(
            "group_unmatched",
            Severity::Obstacle,
            detail,
            "give one --group for each name",
        ));
    }
}
