//! [`Refusal`]: why there is no plan, and what to do instead.

use super::recoveries_before;
use crate::report::Report;
use dlog_core::{LogId, LogIndex, NodeId};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::LoadError;
use dlog_replication::level::past;

const BACKUP: &str = "save the records with `dlog cluster backup DIR --data-dir DATA`, and restore \
                      them into a new cluster";

#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(
        "the report of {0} was made with other --survivors, --gap, --rolled-back or --discard; run \
         the same command on every survivor, and copy the reports again"
    )]
    OtherChoices(String),
    #[error(
        "the reports are not those of one cluster's survivors; check --data-dir on each, and run \
         the command again with an empty folder for --reports"
    )]
    OtherNodes,
    #[error("no survivor can read the cluster's metadata; {BACKUP}")]
    NoCatalogue,
    #[error("the cluster's feature level is {0}, and a recovery needs {least} to {most}; \
             {BACKUP}", least = past::COPIES, most = dlog_replication::LEVEL)]
    Level(u32),
    #[error(
        "{0} was removed from the cluster, or had not joined it yet; leave it out of --survivors"
    )]
    Removed(String),
    #[error(
        "{0} has less than another survivor has seen of it. If its report is old, copy the present \
         one; if its directory comes from a snapshot or has lost a shard, add --rolled-back"
    )]
    RolledBack(String),
    #[error(
        "{0} has missed a recovery that another survivor has been through, so each may have \
         records that the other lacks. Save each side with `dlog cluster backup DIR --data-dir \
         DATA`, and name only one side as survivors"
    )]
    MissedRecovery(String),
    #[error("the cluster's terms are used up; {BACKUP}")]
    TermsUsedUp,
    #[error(
        "only damaged replicas have some records of {partitions}: {why}. Replicas repair each \
         other while their nodes run. Otherwise save what is intact with `dlog cluster backup DIR \
         --data-dir DATA`, and add --discard {partitions}. A partition of __coordinator holds \
         groups and queues, which that backup doesn't save"
    )]
    Damaged { partitions: String, why: String },
    #[error("--discard names {0}, which is no partition; write TOPIC/N")]
    UnknownPartition(String),
    #[error(
        "the recovered metadata would be invalid ({0}); this is a bug in dlog, please report it"
    )]
    Inconsistent(LoadError),
}

pub(super) fn check_reports(reports: &[&Report]) -> Result<(), Refusal> {
    let first = reports.first().ok_or(Refusal::OtherNodes)?;
    if let Some(other) = reports.iter().find(|report| report.choices != first.choices) {
        return Err(Refusal::OtherChoices(format!("{} or {}", first.name, other.name)));
    }
    let are_all =
        first.choices.survivors == reports.iter().map(|report| report.name.clone()).collect();
    if are_all && reports.iter().all(|report| report.cluster == first.cluster) {
        Ok(())
    } else {
        Err(Refusal::OtherNodes)
    }
}

pub(super) fn check_survivors(reports: &[&Report], catalogue: &Catalogue) -> Result<(), Refusal> {
    // Readers of older levels know no gaps.
    if !(past::COPIES..=dlog_replication::LEVEL).contains(&catalogue.level()) {
        return Err(Refusal::Level(catalogue.level()));
    }
    for report in reports {
        let info = catalogue
            .node(NodeId(report.node))
            .ok_or_else(|| Refusal::Removed(report.name.clone()))?;
        let metadata =
            report.replicas.iter().find(|it| it.log == Some(LogId::GROUP_ZERO.0) && it.last > 0);
        if metadata.is_some_and(|it| {
            recoveries_before(LogIndex(it.last)) < recoveries_before(catalogue.applied())
        }) {
            return Err(Refusal::MissedRecovery(report.name.clone()));
        }
        let lacks = |(shard, group): (&u16, &u64)| report.groups.get(shard).unwrap_or(&0) < group;
        let mut seen = reports.iter().filter_map(|other| other.peers.get(&report.node));
        let is_behind = info.boot > report.boot.0
            || seen.any(|(boot, groups)| *boot > report.boot.0 || groups.iter().any(lacks));
        if is_behind && !report.choices.is_rolled_back {
            return Err(Refusal::RolledBack(report.name.clone()));
        }
    }
    Ok(())
}
