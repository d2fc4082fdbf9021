//! [`Plan`]: what becomes of each log, as a pure function of the survivors' reports.
//!
//! - A partition is *kept* if a quorum of its replicas has survived. Its own leader removes the
//!   rest.
//! - Otherwise it is *forced*: its best replica keeps all its entries, and skips the offsets that
//!   lost records may have had. Only the replicas that equal it, or lack only empty entries, stay
//!   members: shorter ones could elect a leader without the gap. Without a replica, it begins
//!   *empty*.
//! - Group 0 and the coordinators restart from a snapshot of their best state.

mod candidates;
mod choosing;
mod refusal;
mod transactions;

pub use refusal::Refusal;

use crate::report::{ReplicaReport, Report};
use crate::state::Entries;
use candidates::Candidates;
use choosing::Chooser;
use dlog_consensus::Membership;
use dlog_core::mutants::{self, Mutant};
use dlog_core::transaction::Marker;
use dlog_core::write::LogPoint;
use dlog_core::{Frame, LogId, LogIndex, NodeId, Offset, Term};
use dlog_replication::Catalogue;
use dlog_replication::bootstrap::group_zero_replica;
use dlog_replication::catalogue::recovery::{Recovery, Remaining, SKIPPED_TERMS};
use dlog_replication::catalogue::{AuditEntry, NodeInfo};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub const GAP_DEFAULT: u64 = dlog_core::recovery_gaps::GAP_MIN;
/// The greatest gap, well below the offsets at which a log with an unknown end goes on.
pub const GAP_MAX: u64 = 100 * GAP_DEFAULT;
/// Intents, size bounds and tombstones hold indexes of group 0, so lost ones must not come again.
const SKIPPED_INDEXES: u64 = 1 << 32;
/// Kafka's leader epochs have 31 bits.
const TERM_MAX: u64 = 1 << 30;
/// Unique ids have only 10 bits for their node, so few node ids can be spared.
const SKIPPED_NODES: u32 = 8;

/// How many recoveries came before an index of group 0.
pub fn recoveries_before(index: LogIndex) -> u64 {
    index.0 / SKIPPED_INDEXES
}

pub struct Plan {
    /// Survivors with the same reports have the same id.
    pub id: u32,
    /// `false` if nothing is lost, damaged or rolled back.
    pub is_needed: bool,
    /// The nodes that are removed.
    pub lost: Vec<NodeInfo>,
    /// The catalogue afterwards.
    pub catalogue: Catalogue,
    pub logs: BTreeMap<LogId, LogPlan>,
    /// How the open transactions end.
    pub transactions: Vec<Marker>,
    /// The term of all that the recovery writes.
    pub term: Term,
    pub(crate) at_ms: i64,
    /// The last start of each survivor, if they were rolled back.
    pub(crate) boots: Vec<(NodeId, (u64, u64))>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Keep,
    Force,
    Empty,
}

pub struct LogPlan {
    pub action: Action,
    pub remaining: Remaining,
    pub(crate) change: Change,
}

pub(crate) enum Change {
    None,
    /// The log's replicas get a gap up to `end`, these markers, and the entries that make them the
    /// only members.
    Append {
        /// The empty entries up to `after`, for the replicas that lack them.
        empty_end: Vec<Frame>,
        after: LogPoint,
        membership: Membership,
        markers: Vec<Marker>,
        end: Offset,
    },
    /// All its replicas get this state.
    Restart {
        membership: Membership,
        state: Entries,
    },
}

impl LogPlan {
    /// The offsets that the log skips. Lost records are among them.
    pub fn gap(&self) -> Option<Range<Offset>> {
        let Change::Append { after, end, .. } = self.change else { return None };
        (after.next_offset < end).then_some(after.next_offset..end)
    }

    /// The gap without the markers at its end.
    fn unused_offsets(&self) -> Option<Range<u64>> {
        let Change::Append { markers, .. } = &self.change else { return None };
        self.gap().map(|gap| gap.start.0..gap.end.0.saturating_sub(markers.len() as u64))
    }
}

impl Plan {
    /// `reports` has one report of each survivor, in any order.
    ///
    /// # Errors
    /// Why the recovery would be unsafe or impossible.
    pub fn of(reports: &[Report]) -> Result<Plan, Refusal> {
        let reports = Vec::from_iter(
            BTreeMap::from_iter(reports.iter().map(|it| (it.node, it))).into_values(),
        );
        refusal::check_reports(&reports)?;
        let choices = &reports[0].choices;
        let all = Vec::from_iter(reports.iter().flat_map(|it| &it.replicas));
        let metadata = Candidates(
            all.iter().copied().filter(|it| it.log == Some(LogId::GROUP_ZERO.0)).collect(),
        );
        let before = metadata.best().and_then(ReplicaReport::catalogue);
        let before =
            before.filter(|catalogue| catalogue.cluster().is_some()).ok_or(Refusal::NoCatalogue)?;
        refusal::check_survivors(&reports, &before)?;

        let term = Term(
            all.iter().map(|it| it.term).fold(before.first_term().0, u64::max) + SKIPPED_TERMS,
        );
        if term.0 > TERM_MAX {
            return Err(Refusal::TermsUsedUp);
        }
        let jump = if mutants::is(Mutant::RecoveryWithoutJump) { 1 } else { SKIPPED_INDEXES };
        let intents =
            all.iter().flat_map(|it| it.memberships()).map(|membership| membership.intent.0);
        let of_states = all
            .iter()
            .filter(|it| it.log.is_none_or(|log| LogId(log).has_state()))
            .map(|it| it.last);
        let index = LogIndex(of_states.chain(intents).max().unwrap_or(0) + jump);
        let at_ms = reports.iter().map(|report| report.at_ms).max().unwrap_or(0);
        let survivors =
            BTreeMap::from_iter(reports.iter().map(|report| (NodeId(report.node), report.boot.0)));

        let mut chooser =
            Chooser::new(&before, choices, &all, survivors.keys().copied().collect(), index);
        let mut logs = chooser.choose_all()?;
        let transactions = transactions::end_all(&before, &all, &mut logs, at_ms);
        let lost = Vec::from_iter(
            before.nodes().filter(|info| !survivors.contains_key(&info.node)).cloned(),
        );
        let knows_all_nodes = before.nodes_ever() == 1
            || (metadata.quorum(|_| true).is_some() && !choices.is_rolled_back);
        let recovery = Recovery {
            index,
            term,
            survivors,
            removed_through: if knows_all_nodes {
                NodeId(0)
            } else {
                last_possible_node(&before, &reports)
            },
            logs: logs.iter().map(|(log, plan)| (*log, plan.remaining.clone())).collect(),
            gaps: logs
                .iter()
                .filter_map(|(log, plan)| Some((*log, plan.unused_offsets()?)))
                .collect(),
            audit: audit_entry(&reports, &lost, at_ms),
        };
        let catalogue = before.recovered(&recovery).map_err(Refusal::Inconsistent)?;
        logs.insert(LogId::GROUP_ZERO, of_group_zero(&catalogue));

        let is_damaged =
            reports.iter().any(|it| it.is_damaged) || all.iter().any(|it| it.damage.is_some());
        let is_needed = !lost.is_empty() || is_damaged || choices.is_rolled_back;
        // A CRC over a file that ends with its own CRC is the same for all files of one length.
        let id = reports
            .iter()
            .map(|it| it.encode())
            .fold(0, |crc, it| crc32c::crc32c_append(crc, &it[..it.len() - 4]));
        let rolled_back = if choices.is_rolled_back { &reports[..] } else { &[] };
        let boots = rolled_back.iter().map(|it| (NodeId(it.node), it.boot)).collect();
        Ok(Plan { id, is_needed, lost, catalogue, logs, transactions, term, at_ms, boots })
    }
}

fn last_possible_node(catalogue: &Catalogue, reports: &[&Report]) -> NodeId {
    let memberships =
        reports.iter().flat_map(|it| &it.replicas).flat_map(ReplicaReport::memberships);
    let members =
        memberships.flat_map(|membership| membership.members()).map(|replica| replica.node().0);
    let known = catalogue.nodes().chain(catalogue.removed_nodes()).map(|info| info.node.0);
    let seen =
        known.chain(members).chain(reports.iter().flat_map(|report| report.peers.keys().copied()));
    NodeId(seen.max().unwrap_or(0) + SKIPPED_NODES)
}

fn audit_entry(reports: &[&Report], lost: &[NodeInfo], at_ms: i64) -> AuditEntry {
    let mut what = "recover the cluster by force".to_owned();
    what.extend(lost.iter().map(|info| format!("; remove node {}", info.name)));
    what.truncate(what.floor_char_boundary(dlog_core::limits::AUDIT_TEXT_BYTES_MAX));
    AuditEntry { at_ms, node: reports[0].name.clone(), what, ..AuditEntry::default() }
}

/// Its replicas keep their ids, which follow from their nodes.
fn of_group_zero(catalogue: &Catalogue) -> LogPlan {
    let all = BTreeSet::from_iter(catalogue.nodes().map(|info| group_zero_replica(info.node)));
    let mut membership =
        Membership::of_creation(catalogue.metadata_voters().replicas(), catalogue.applied());
    membership.learners = &all - &membership.voters;
    let change =
        Change::Restart { membership, state: Entries(catalogue.entries().into_iter().collect()) };
    LogPlan { action: Action::Force, remaining: Remaining::Kept(all.into_iter().collect()), change }
}
