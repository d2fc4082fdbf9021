//! [`Candidates`]: which of a log's surviving replicas it goes on with.

use crate::report::ReplicaReport;
use dlog_consensus::Membership;
use dlog_core::limits::REPLICAS_PER_PARTITION_MAX;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{Frame, ReplicaId};
use dlog_replication::quorum::majority;
use std::collections::BTreeSet;

/// The surviving replicas of one log.
#[derive(Default)]
pub(super) struct Candidates<'a>(pub(super) Vec<&'a ReplicaReport>);

impl<'a> Candidates<'a> {
    /// A replica that is aside counts like any that lags. But it may be of a history that was given
    /// up, so it never wins against a later term.
    fn usable(&self) -> impl Iterator<Item = &'a ReplicaReport> + Clone {
        let usable = self.0.iter().copied().filter(|it| it.is_usable());
        let term = usable.clone().filter(|it| !it.is_aside).map(|it| it.term_at(it.last)).max();
        usable.filter(move |it| !it.is_aside || Some(it.term_at(it.last)) >= term)
    }

    /// The one that an election would prefer, of those that have all that is known to be committed.
    pub(super) fn best(&self) -> Option<&'a ReplicaReport> {
        let usable = self.usable();
        let furthest = usable.clone().max_by_key(|it| it.commit)?;
        let whole = usable.filter(|it| it.has_committed_of(furthest));
        let rank = |it: &&ReplicaReport| (it.term_at(it.last), it.last);
        if mutants::is(Mutant::RecoveryDropsTail) {
            whole.min_by_key(rank)
        } else {
            whole.max_by_key(rank)
        }
    }

    /// The replicas with which a forced log goes on: `best`, and those with the same entries,
    /// apart from empty ones at the end. A node has one of them at most, and one in use is
    /// preferred.
    pub(super) fn equal_to(&self, best: &ReplicaReport) -> Vec<ReplicaId> {
        let mut equal =
            Vec::from_iter(self.usable().filter(|it| it.empty_entries_up_to(best).is_some()));
        equal.sort_by_key(|it| (it.id().node(), it.is_aside));
        equal.dedup_by_key(|it| it.id().node());
        equal.iter().map(|it| it.id()).take(REPLICAS_PER_PARTITION_MAX as usize).collect()
    }

    /// The last entries of `best` that one of those replicas lacks.
    pub(super) fn empty_end_of(&self, best: &ReplicaReport) -> Vec<Frame> {
        let lacking = self.usable().filter_map(|it| it.empty_entries_up_to(best));
        lacking.max_by_key(Vec::len).unwrap_or_default()
    }

    /// The intact replicas that count, if they are a quorum of every membership that one of them
    /// may reach.
    pub(super) fn quorum(&self, counts: impl Fn(ReplicaId) -> bool) -> Option<Vec<ReplicaId>> {
        let intact = self.0.iter().filter(|it| it.damage.is_none() && counts(it.id()));
        let ids = BTreeSet::from_iter(intact.clone().map(|it| it.id()));
        let is_majority = |voters: &BTreeSet<_>| {
            voters.is_empty() || voters.intersection(&ids).count() >= majority(voters.len())
        };
        let is_quorum =
            |it: Membership| is_majority(&it.voters) && is_majority(&it.voters_outgoing);
        (!ids.is_empty() && intact.flat_map(|it| it.memberships()).all(is_quorum))
            .then(|| ids.into_iter().collect())
    }

    /// The damage of a replica that has committed entries which the best one lacks.
    pub(super) fn damage_in_the_way(&self) -> Option<&'a str> {
        let best = self.best();
        let mut unusable = self.0.iter().filter(|it| !it.is_usable());
        unusable.find(|it| best.is_none_or(|best| !best.has_committed_of(it)))?.damage.as_deref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::NodeId;

    /// The node, the terms of the entries, and how many are committed, such as `1:112:2`. Then come
    /// any of `damaged`, `aside`, and `forked` for other entries in the same terms.
    fn replica(text: &str) -> ReplicaReport {
        let parts = Vec::from_iter(text.split(':'));
        let [node, commit] =
            [parts[0], parts[2]].map(|number| number.parse::<u32>().expect("a number"));
        let is_aside = parts.contains(&"aside");
        ReplicaReport {
            replica: ReplicaId::new(NodeId(node), is_aside.into()).0,
            is_aside,
            damage: parts.contains(&"damaged").then(|| text.to_owned()),
            commit: commit.into(),
            last: parts[1].len() as u64,
            crc: parts.contains(&"forked").into(),
            terms: (1..).zip(parts[1].bytes().map(|term| u64::from(term - b'0'))).collect(),
            ..ReplicaReport::default()
        }
    }

    #[test]
    fn the_choice_of_replicas() {
        for (case, replicas, staying, is_refused) in [
            ("one survivor", "1:112:2", &[0][..], false),
            ("equal ones all stay", "1:112:3 2:112:3 3:112:3", &[0, 1, 2], false),
            ("whatever they know of commits", "1:112:1 2:112:3", &[0, 1], false),
            ("a shorter one goes", "1:112:2 2:11:2 3:112:2", &[0, 2], false),
            ("the whole tail stays", "1:1111:2 2:11:2 3:11:2", &[0], false),
            ("a later term beats a longer log", "1:1111:1 2:12:1", &[1], false),
            ("but not a commit", "1:1111:3 2:12:1", &[0], false),
            (
                "equal terms don't prove equal entries",
                "1:11:2:forked 2:11:2 3:11:2",
                &[1, 2],
                false,
            ),
            ("a damaged one goes", "1:11:2:damaged 2:11:2", &[1], false),
            ("its commits are not given up unasked", "1:111:3:damaged 2:11:2", &[1], true),
            ("only a damaged one", "1:11:2:damaged", &[], true),
            ("those aside come back", "1:11:2:aside 2:11:2:aside 3:1:1:aside", &[0, 1], false),
            ("before a new one that lags", "1:111:3:aside 1:1:1", &[0], false),
            ("not beside it on one node", "1:11:2:aside 1:11:2 2:11:2:aside", &[1, 2], false),
            ("and never against a later term", "1:1111:4:aside 2:9:1", &[1], false),
        ] {
            let replicas = Vec::from_iter(replicas.split(' ').map(replica));
            let found = Candidates(replicas.iter().collect());
            let chosen = found.best().map(|best| found.equal_to(best)).unwrap_or_default();
            assert_eq!(
                chosen,
                Vec::from_iter(staying.iter().map(|at: &usize| replicas[*at].id())),
                "{case}"
            );
            assert_eq!(found.damage_in_the_way().is_some(), is_refused, "{case}");
        }
    }
}
