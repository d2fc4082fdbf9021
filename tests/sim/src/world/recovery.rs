//! A forced recovery: all processes die, some disks are lost, and production code recovers the
//! others. A new world then begins on those disks. Its checkers inherit what must still hold.

use super::World;
use crate::checkers::LogChecks;
use crate::checkers::log_matching::CommittedLog;
use crate::checkers::rescue::Rescue;
use crate::clients::operators::Purpose;
use crate::harness::SHARD;
use crate::node::{Lost, Node, directory_of, id_of, name_of};
use crate::report::Failure;
use dlog_core::limits::voter_count;
use dlog_core::write::RestoredReplica;
use dlog_core::{Identity, LogId, LogIndex};
use dlog_recovery::{
    Action, Choices, GAP_DEFAULT, Plan, Refusal, Report, StoredState, StoredStates,
};
use dlog_replication::bootstrap::group_zero_replica;
use dlog_replication::command::AdmitNode;
use dlog_replication::planner::{Seen, next_steps};
use dlog_replication::{CommandBody, SetMetadataVoters};
use dlog_storage::directory::identity;
use dlog_storage::recovery::aside;
use dlog_storage::{LoseUnsynced, ShardStore, SimDisk, StorageError};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

/// What a world knows of the recovery with which it began.
pub struct Recovered {
    founders: usize,
    /// The new nodes that aren't admitted yet.
    joining: Range<usize>,
}

fn failed(error: impl ToString) -> Failure {
    Failure::crash(format!("the recovery fails: {}", error.to_string()))
}

impl World {
    /// How many nodes have formed the cluster.
    pub(super) fn founders(&self) -> usize {
        self.recovered.as_ref().map_or(self.nodes.len(), |recovered| recovered.founders)
    }

    pub(super) fn recover(&mut self) -> Result<(), Failure> {
        // Such a recovery forces every log, so that several replicas of one often stay.
        let is_rolled_back = self.fault_random.u8(0..3) == 0;
        let survivors = self.lose_some(is_rolled_back);
        let reports = survivors.iter().map(|(node, identity)| self.survey(*node, identity));
        let mut reports = reports.collect::<Result<Vec<_>, _>>().map_err(failed)?;
        let mut choices = Choices {
            survivors: survivors.keys().copied().map(name_of).collect(),
            gap: GAP_DEFAULT,
            is_rolled_back,
            ..Choices::default()
        };
        let plan = loop {
            reports.iter_mut().for_each(|report| report.choices = choices.clone());
            match Plan::of(&reports) {
                Err(Refusal::Damaged { partitions, .. }) => {
                    choices.discarded.extend(partitions.split(',').map(String::from))
                }
                // The survivors had not come far enough to know their cluster, so all nodes go on.
                Err(Refusal::NoCatalogue | Refusal::Removed(_) | Refusal::OtherNodes) => {
                    self.options.recoveries = 0;
                    return Ok(());
                }
                plan => break plan.map_err(failed)?,
            }
        };
        self.note(format_args!(
            "nodes {:?} are recovered, discarding {:?}",
            survivors.keys(),
            choices.discarded
        ));
        let (mut usable, nodes) = (Vec::new(), Vec::from_iter(survivors.keys().copied()));
        let rescue = Rescue::before(self.copies_of(&nodes), &plan).map_err(failed)?;
        for ((node, identity), report) in survivors.iter().zip(&reports) {
            let is_usable = |it: &RestoredReplica| {
                report
                    .replicas
                    .iter()
                    .any(|one| one.id() == it.state.replica && one.damage.is_none())
            };
            usable.extend(self.replicas_with_aside(*node)?.into_iter().filter(is_usable));
            self.apply_plan(*node, identity, &plan)?;
        }
        rescue.check(self.copies_of(&nodes), &mut self.fault_random)?;
        self.begin_again(&plan, &usable)
    }

    fn copies_of(&self, nodes: &[usize]) -> Vec<SimDisk> {
        nodes.iter().map(|node| self.nodes[*node].disk.copy(0)).collect()
    }

    /// Ends all processes, and draws the survivors.
    fn lose_some(&mut self, may_keep_all: bool) -> BTreeMap<usize, Identity> {
        let mut all = Vec::new();
        for node in Vec::from_iter((0..self.nodes.len()).filter(|node| !self.is_lost(*node))) {
            let lose =
                if self.fault_random.bool() { self.draw_loss() } else { LoseUnsynced::Nothing };
            self.kill(node, lose);
            self.make_room(node);
            all.extend(
                identity::load(&self.nodes[node].disk, "")
                    .ok()
                    .flatten()
                    .map(|identity| (node, identity)),
            );
        }
        let count = self.fault_random.usize(1..(all.len() + usize::from(may_keep_all)).max(2));
        self.fault_random.choose_multiple(all, count).into_iter().collect()
    }

    fn survey(&mut self, node: usize, identity: &Identity) -> Result<Report, StorageError> {
        let one = &mut self.nodes[node];
        let mut states = StoredStates::from([(
            group_zero_replica(identity.node),
            StoredState::read(&one.state)?,
        )]);
        for replica in one.states.found()?.into_keys() {
            states.insert(replica, StoredState::read(&one.states.of(replica))?);
        }
        let is_readable = self.fault_random.u8(0..8) > 0;
        dlog_recovery::make_durable(&one.disk, identity, self.options.store)?;
        dlog_recovery::survey(
            &one.disk,
            identity,
            self.options.store,
            is_readable.then_some(states),
        )
    }

    fn replicas_on_disk(&self, node: usize) -> Result<Vec<RestoredReplica>, Failure> {
        Ok(ShardStore::open(self.nodes[node].disk.copy(0), "", SHARD, self.options.store)
            .map_err(failed)?
            .1)
    }

    fn replicas_with_aside(&self, node: usize) -> Result<Vec<RestoredReplica>, Failure> {
        let disk = self.nodes[node].disk.copy(0);
        let open = || ShardStore::open(disk.clone(), "", SHARD, self.options.store).map_err(failed);
        open()?.0.close(Vec::new()).map_err(failed)?;
        aside::bring_back(&disk, SHARD, |_| true).map_err(failed)?;
        Ok(open()?.1)
    }

    /// Power goes in the middle of the first attempts, and after the last.
    fn apply_plan(&mut self, node: usize, identity: &Identity, plan: &Plan) -> Result<(), Failure> {
        for _ in 0..self.fault_random.u8(0..4) {
            let (lose, disk) = (self.draw_loss(), &self.nodes[node].disk);
            let calls_max = [50, 200, 800][self.fault_random.usize(0..3)];
            disk.cut_power_after(self.fault_random.u64(0..calls_max));
            self.counts.recoveries_resumed +=
                u64::from(dlog_recovery::apply(disk, identity, self.options.store, plan).is_err());
            self.kill(node, lose);
        }
        let Node { disk, state, states, .. } = &mut self.nodes[node];
        (*state, *states) = Default::default();
        for new in dlog_recovery::apply(disk, identity, self.options.store, plan).map_err(failed)? {
            let store = if new.replica == group_zero_replica(identity.node) {
                state.clone()
            } else {
                states.of(new.replica)
            };
            new.store(&store).map_err(failed)?;
        }
        self.kill(node, LoseUnsynced::All);
        let is_rival = |it: &RestoredReplica| {
            plan.catalogue
                .partition_of_log(it.state.log)
                .is_some_and(|info| !info.holders.contains(&it.state.replica))
        };
        let rival = self.replicas_on_disk(node)?.into_iter().find(is_rival);
        rival.map_or(Ok(()), |it| {
            Err(Failure::correctness(format!(
                "replica {} could still be elected",
                it.state.replica
            )))
        })
    }

    fn begin_again(&mut self, plan: &Plan, usable: &[RestoredReplica]) -> Result<(), Failure> {
        let (catalogue, founders) = (Rc::new(plan.catalogue.clone()), self.founders());
        let joining =
            catalogue.nodes_ever()..catalogue.nodes_ever() + founders - catalogue.nodes().len();
        let options = self.options.after_recovery(joining.end, &mut self.fault_random);
        let mut old = std::mem::replace(self, World::new(options));
        while old.schedule.take().is_some() {}
        old.operators.give_up_all();
        (self.options.seed, self.phase_since, self.topics_made) =
            (old.options.seed, old.schedule.now(), old.topics_made);
        (self.schedule, self.trace, self.counts, self.operators) =
            (old.schedule, old.trace, old.counts, old.operators);
        self.recovered = Some(Recovered { founders, joining });
        self.nodes.iter_mut().for_each(|node| node.lost = Some(Lost::Damaged));
        for (number, node) in old
            .nodes
            .into_iter()
            .enumerate()
            .filter(|(number, _)| catalogue.node(id_of(*number)).is_some())
        {
            self.nodes[number] = Node { start_due: false, ..node };
        }
        self.directory.remember(old.directory);
        self.directory.see(&catalogue).map_err(Failure::correctness)?;
        self.checkers.catalogues = old.checkers.catalogues.after_recovery();
        self.counts.recovered_transactions += plan.transactions.len() as u64;
        for (&log, of_log) in &plan.logs {
            *self.checkers.of(log) = if log.has_state() {
                LogChecks { log: CommittedLog::after(catalogue.applied()), ..LogChecks::default() }
            } else {
                self.note(format_args!(
                    "log {log}: {:?} on {:?}",
                    of_log.action,
                    of_log.remaining.replicas()
                ));
                self.counts.recovered[of_log.action as usize] += 1;
                inherited(
                    old.checkers.logs.remove(&log).unwrap_or_default(),
                    log,
                    of_log.action,
                    usable,
                )
            };
        }
        // The nodes themselves delete the replicas of a deleted topic.
        for (log, checks) in old
            .checkers
            .logs
            .into_iter()
            .filter(|(log, _)| catalogue.was_deleted(*log) && !log.has_state())
        {
            *self.checkers.of(log) = inherited(checks, log, Action::Keep, usable);
        }
        self.begin();
        catalogue
            .topics()
            .filter(|topic| !topic.name.is_reserved())
            .for_each(|topic| self.allocate(topic.topic));
        Ok(())
    }

    /// New nodes join one by one, and the production planner gives them replicas.
    pub(super) fn regrow(&mut self) {
        let is_busy = self.operators.pending().any(|pending| pending.purpose == Purpose::Other);
        let Some(Recovered { joining, founders }) = self.recovered.as_mut().filter(|_| !is_busy)
        else {
            return;
        };
        let (catalogue, next) = (Rc::clone(self.directory.catalogue()), joining.start);
        let commands = if catalogue.node(id_of(next)).is_some() {
            (joining.start, self.nodes[next].lost) = (next + 1, None);
            return self.start_after(next, 0);
        } else if next < joining.end {
            let (name, directory) = (name_of(next), directory_of(next).to_vec());
            vec![CommandBody::AdmitNode(AdmitNode {
                peer_address: format!("{name}:2"),
                name,
                directory,
            })]
        } else if catalogue.metadata_voters().intended.len() < voter_count(*founders) {
            vec![CommandBody::SetMetadataVoters(SetMetadataVoters {
                nodes: self.sound_nodes(),
                intent: 0,
            })]
        } else if self.has_regrown() {
            return;
        } else {
            next_steps(&catalogue, &Seen::well(&catalogue))
        };
        commands.into_iter().for_each(|body| self.command(body, Purpose::Other));
    }

    pub(super) fn has_regrown(&self) -> bool {
        let catalogue = self.directory.catalogue();
        self.recovered.as_ref().is_none_or(|recovered| {
            catalogue.metadata_voters().intended.len() == recovered.founders
                && catalogue.topics().all(|topic| {
                    catalogue
                        .partitions_of(topic.topic)
                        .all(|it| it.intended.len() >= topic.replicas as usize)
                })
        })
    }
}

/// A kept log loses nothing. Another one loses only what no usable replica had.
fn inherited(
    mut before: LogChecks,
    log: LogId,
    action: Action,
    usable: &[RestoredReplica],
) -> LogChecks {
    let acks = before.acks.after_recovery(before.log.end());
    if action == Action::Keep {
        return LogChecks {
            log: before.log,
            acks,
            stamps: before.stamps,
            tables: before.tables,
            members: before.members,
            ..LogChecks::default()
        };
    }
    let replicas = usable.iter().filter(|it| it.state.log == log);
    // A recovery prefers the highest term, even if its leader has committed nothing.
    // Then a replica with a lower term keeps only what it knows to be committed.
    let in_vain =
        replicas.clone().map(|it| it.last.term).max().filter(|term| !before.log.has_term(*term));
    let last_committed = |it: &RestoredReplica| {
        let term_at = |index| {
            it.term_starts
                .iter()
                .rfind(|start| start.index <= index)
                .map_or(it.local_start.term, |start| start.term)
        };
        let last = if Some(it.last.term) < in_vain { it.state.commit } else { it.last.index };
        (1..=last.0)
            .map(LogIndex)
            .rfind(|index| before.log.term_at(*index) == Some(term_at(*index)))
    };
    before.log.keep_up_to(replicas.filter_map(last_committed).max().unwrap_or_default());
    LogChecks { log: before.log, acks, stamps: before.stamps, ..LogChecks::default() }
}
