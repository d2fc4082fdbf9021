//! Topics and their partitions, with the nodes that should hold them.

pub(crate) mod intents;
mod stored;

use super::added::check_partitions;
use super::ids::Ids;
use super::load::Load;
use super::nodes::Nodes;
use super::state::Key;
use super::tiering;
use crate::changes::Changes;
use crate::command::{AlterTopic, CreateTopic, DeleteTopic, PreferLeader};
use crate::outcome::{CommandOutcome, Rejection, RejectionCode, shown};
use crate::settings::{SettingChanges, SettingError, TopicSettings};
use crate::shared_map::SharedMap;
use dlog_core::limits::{
    COORDINATOR_SEGMENT_BYTES, COORDINATOR_TOPIC, COORDINATORS, REPLICAS_PER_PARTITION_MAX,
};
use dlog_core::recovery_gaps::RecoveryGaps;
use dlog_core::topic_name::{RESERVED_PREFIX, TopicName};
use dlog_core::{
    LogId, LogIndex, LogKind, NodeId, PartitionIndex, ReplicaId, Term, TimestampMs, TopicId,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use stored::{put_partition, put_topic};

/// The only namespace.
pub const NAMESPACE_DEFAULT: &str = "default";
/// Replicas of each partition if a command gives no number. A cluster with fewer nodes gets one on
/// each.
pub const REPLICAS_DEFAULT: u32 = 3;

/// A topic in the catalogue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicInfo {
    pub topic: TopicId,
    /// Always [`NAMESPACE_DEFAULT`].
    pub namespace: String,
    /// Unique in the namespace.
    pub name: TopicName,
    pub partitions: u32,
    /// How many replicas each partition should have. For the coordinators' topic it is only the
    /// first number: see [`Catalogue::replicas_wanted`](super::Catalogue::replicas_wanted).
    pub replicas: u32,
    /// The settings that were chosen. All others have their defaults.
    pub settings: TopicSettings,
    /// When a client asked for the topic. For display only.
    pub requested_at: TimestampMs,
    /// The group 0 index of the command that created it. It is also the intent of its first
    /// replicas.
    pub created_at: LogIndex,
    /// The log of partition 0. The other partitions have greater log ids, in order.
    pub first_log: LogId,
    /// Whether it is tiered or ever was, so that records may be in the object store.
    pub was_tiered: bool,
    /// Whether it has left a policy under which its logs may have been compacted.
    pub left_compaction: bool,
}

/// A partition in the catalogue. The first replica of a set is the one that was chosen to lead.
///
/// Invariants: the sets have no node twice; `preferred` is in `intended`; `holders` holds
/// `intended` and `confirmed`, and nothing else once the newest intent is confirmed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionInfo {
    pub topic: TopicId,
    /// Its number in the topic, from 0.
    pub index: PartitionIndex,
    pub log: LogId,
    /// The first voters. They are kept for ever: a new replica starts from them if its log still
    /// begins at index 1.
    pub creation: Vec<ReplicaId>,
    /// The term in which its replicas start. It is above all terms that clients know from deleted
    /// topics.
    pub first_term: Term,
    /// The group 0 index of the command that added it; 0 if it was created with its topic.
    pub added_at: LogIndex,
    /// The replicas that it should have.
    pub intended: Vec<ReplicaId>,
    /// The group 0 index of the command that set `intended`.
    pub intent: LogIndex,
    /// The replicas that its leader last confirmed.
    pub confirmed: Vec<ReplicaId>,
    /// The intent for which `confirmed` was confirmed.
    pub confirmed_intent: LogIndex,
    /// The index of the confirmed membership in the partition's own log; 0 for the first
    /// membership.
    pub confirmed_membership: LogIndex,
    /// Every replica that may exist on a node, in rising order: the intended ones, the confirmed
    /// ones, and those of intents that were given up since the last confirmation. A node deletes
    /// any other replica, and its id is never used again.
    pub holders: Vec<ReplicaId>,
    /// The replica that should lead while it is able to.
    pub preferred: ReplicaId,
    /// Whether an operator has chosen its replicas or leader. The planner then leaves both as they
    /// are.
    pub chosen: bool,
    /// What forced recoveries have skipped since level 8.
    pub gaps: RecoveryGaps,
}

impl PartitionInfo {
    /// The nodes of the intended replicas.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.intended.iter().map(|replica| replica.node()).collect()
    }

    /// The replicas that must be kept, in rising order: the intended ones and the last confirmed
    /// ones. A majority of the confirmed ones decides until the next confirmation.
    pub fn needed(&self) -> BTreeSet<ReplicaId> {
        self.intended.iter().chain(&self.confirmed).copied().collect()
    }

    /// The intended replica on `node`.
    pub fn replica_on(&self, node: NodeId) -> Option<ReplicaId> {
        self.intended.iter().copied().find(|replica| replica.node() == node)
    }
}

/// A checked `CreateTopic` command.
pub(crate) struct CreatePlan {
    name: TopicName,
    pub(crate) partitions: u32,
    pub(crate) replicas: u32,
    pub(crate) settings: TopicSettings,
    requested_at: TimestampMs,
    /// Whether the client chose the nodes.
    chosen: bool,
}

impl CreatePlan {
    /// The topic `__coordinator`, in a cluster where `takers` nodes accept replicas.
    pub(crate) fn of_coordinators(takers: u32) -> CreatePlan {
        let mut settings = TopicSettings::default();
        settings
            .set("segment.bytes", &COORDINATOR_SEGMENT_BYTES.to_string())
            .expect("it is in its range");
        CreatePlan {
            name: TopicName::new(COORDINATOR_TOPIC).expect("it is a name"),
            partitions: COORDINATORS,
            replicas: takers.clamp(1, REPLICAS_DEFAULT),
            settings,
            requested_at: TimestampMs(0),
            chosen: false,
        }
    }
}

/// All topics and partitions, with indexes to find them.
///
/// Invariants: see [`check`](Self::check). `by_name`, `by_log` and `by_node` are the indexes,
/// computed from `topics` and `partitions`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Topics {
    topics: SharedMap<TopicId, TopicInfo>,
    partitions: SharedMap<(TopicId, PartitionIndex), PartitionInfo>,
    by_name: SharedMap<TopicName, TopicId>,
    by_log: SharedMap<LogId, (TopicId, PartitionIndex)>,
    by_node: BTreeMap<NodeId, SharedMap<ReplicaId, (TopicId, PartitionIndex)>>,
    /// What the partitions add up to, so that placing one doesn't count them all.
    load: Load,
}

/// Checks a `CreateTopic` command. Returns `None` if the topic exists and the command allows that.
pub(crate) fn check_create(
    create: &CreateTopic,
    level: u32,
    topics: &Topics,
    nodes: &Nodes,
) -> Result<Option<CreatePlan>, Rejection> {
    let reject = |code, message: String| Err(Rejection::new(code, message));
    check_namespace(&create.namespace)?;
    let name = match TopicName::new(&create.name) {
        Ok(name) => name,
        Err(error) => return reject(RejectionCode::InvalidTopicName, error.to_string()),
    };
    if name.is_reserved() {
        return reject(
            RejectionCode::InvalidTopicName,
            format!("the name {name} is dlog's own; choose another"),
        );
    }
    if level < crate::level::past::RESERVED_NAMES && name.as_str().starts_with(RESERVED_PREFIX) {
        let message = format!(
            "the name {name} begins with __, which older versions refuse: first finish the \
             upgrade, `dlog cluster finish-upgrade`"
        );
        return reject(RejectionCode::InvalidTopicName, message);
    }
    if topics.by_name.contains_key(&name) {
        return if create.if_not_exists {
            Ok(None)
        } else {
            reject(RejectionCode::TopicExists, format!("the topic {name} exists already"))
        };
    }
    let partitions = create.partitions.max(1);
    check_partitions(partitions, partitions, topics)?;
    let node_count = nodes.takers() as u32;
    let replicas = match create.replicas {
        0 => node_count.clamp(1, REPLICAS_DEFAULT),
        replicas if replicas > REPLICAS_PER_PARTITION_MAX => {
            let message = format!(
                "{replicas} replicas are too many; allowed are 1 to {REPLICAS_PER_PARTITION_MAX}"
            );
            return reject(RejectionCode::InvalidArgument, message);
        }
        replicas => replicas,
    };
    let settings = create.settings.clone().unwrap_or_default();
    check_settings(&settings)?;
    tiering::check_policy(&settings)?;
    let settings = settings.clone().activated(&settings, level);
    let requested_at = TimestampMs(create.requested_at_ms);
    Ok(Some(CreatePlan {
        name,
        partitions,
        replicas,
        settings,
        requested_at,
        chosen: !create.assignment.is_empty(),
    }))
}

impl Topics {
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &TopicInfo> {
        self.topics.values()
    }

    pub(crate) fn get(&self, topic: TopicId) -> Option<&TopicInfo> {
        self.topics.get(&topic)
    }

    pub(crate) fn by_name(&self, name: &str) -> Option<&TopicInfo> {
        self.by_name.get(name).and_then(|topic| self.topics.get(topic))
    }

    pub(crate) fn partition(
        &self,
        topic: TopicId,
        index: PartitionIndex,
    ) -> Option<&PartitionInfo> {
        self.partitions.get(&(topic, index))
    }

    pub(crate) fn partition_of_log(&self, log: LogId) -> Option<&PartitionInfo> {
        self.by_log.get(&log).and_then(|place| self.partitions.get(place))
    }

    pub(crate) fn partitions_of(&self, topic: TopicId) -> impl Iterator<Item = &PartitionInfo> {
        self.partitions
            .range((topic, PartitionIndex(0))..=(topic, PartitionIndex(u32::MAX)))
            .map(|(_, info)| info)
    }

    pub(crate) fn partitions(&self) -> impl ExactSizeIterator<Item = &PartitionInfo> {
        self.partitions.values()
    }

    pub(crate) fn replicas_on(
        &self,
        node: NodeId,
    ) -> impl Iterator<Item = (ReplicaId, &PartitionInfo)> {
        let places = self.by_node.get(&node).into_iter().flat_map(SharedMap::iter);
        places.filter_map(|(&replica, place)| Some((replica, self.partitions.get(place)?)))
    }

    pub(crate) fn changed_since(&self, before: &Topics) -> BTreeSet<(TopicId, PartitionIndex)> {
        let mut changed = BTreeSet::new();
        changed.extend(self.partitions.differing(&before.partitions));
        for &topic in self.topics.differing(&before.topics) {
            let all = (topic, PartitionIndex(0))..=(topic, PartitionIndex(u32::MAX));
            changed.extend(self.partitions.range(all).map(|(place, _)| *place));
        }
        changed
    }

    pub(crate) fn replica_count(&self, node: NodeId) -> u64 {
        self.by_node.get(&node).map_or(0, SharedMap::len) as u64
    }

    pub(crate) fn load(&self) -> &Load {
        &self.load
    }

    pub(crate) fn first_log_in(&self, logs: Range<LogId>) -> Option<LogId> {
        self.by_log.range(logs).next().map(|(&log, _)| log)
    }

    /// The answer to a `CreateTopic` with `if_not_exists` if the topic exists.
    pub(crate) fn existing(&self, create: &CreateTopic) -> CommandOutcome {
        let known = self.by_name(&create.name).map(|info| (info.topic, info.partitions));
        let (topic, partitions) = known.unwrap_or_default();
        CommandOutcome::TopicCreated { topic, partitions, created: false }
    }

    /// Creates a topic from a plan, its ids, and the replicas of each partition, leaders first.
    pub(crate) fn create(
        &mut self,
        index: LogIndex,
        topic: TopicId,
        (first_log, first_term): (LogId, Term),
        plan: CreatePlan,
        replicas: Vec<Vec<ReplicaId>>,
        changes: &mut Changes,
    ) {
        let info = TopicInfo {
            topic,
            namespace: NAMESPACE_DEFAULT.to_owned(),
            name: plan.name,
            partitions: plan.partitions,
            replicas: plan.replicas,
            was_tiered: plan.settings.remote_storage(),
            left_compaction: false,
            settings: plan.settings,
            requested_at: plan.requested_at,
            created_at: index,
            first_log,
        };
        put_topic(&info, changes);
        self.by_name.insert(info.name.clone(), topic);
        self.topics.insert(topic, info);
        self.place(
            index,
            (topic, PartitionIndex(0)),
            (first_log, first_term),
            replicas,
            plan.chosen,
            changes,
        );
    }

    /// Creates partitions of a topic. They are numbered from `first` and have logs from
    /// `first_log`. `replicas` has those of each partition, leaders first.
    pub(crate) fn place(
        &mut self,
        index: LogIndex,
        (topic, first): (TopicId, PartitionIndex),
        (first_log, first_term): (LogId, Term),
        replicas: Vec<Vec<ReplicaId>>,
        chosen: bool,
        changes: &mut Changes,
    ) {
        let added_at = if first.0 > 0 { index } else { LogIndex::ZERO };
        for (number, set) in (0u32..).zip(replicas) {
            let mut holders = set.clone();
            holders.sort_unstable();
            let partition = PartitionInfo {
                topic,
                index: PartitionIndex(first.0 + number),
                log: LogId(first_log.0 + u64::from(number)),
                preferred: set[0],
                creation: set.clone(),
                first_term,
                added_at,
                confirmed: set.clone(),
                intended: set,
                intent: index,
                confirmed_intent: index,
                confirmed_membership: LogIndex::ZERO,
                holders,
                chosen,
                gaps: RecoveryGaps::default(),
            };
            put_partition(&partition, changes);
            self.index_partition(&partition);
            self.partitions.insert((topic, partition.index), partition);
        }
    }

    pub(crate) fn check_delete(&self, delete: &DeleteTopic) -> Result<TopicId, Rejection> {
        let info = self.find(&delete.namespace, &delete.name, delete.topic)?;
        if info.first_log.kind() == LogKind::Coordinator {
            let message =
                format!("the topic {} keeps consumer groups and can't be deleted", info.name);
            return Err(Rejection::new(RejectionCode::InvalidTopicName, message));
        }
        Ok(info.topic)
    }

    /// Deletes an existing topic. Returns its logs, with neighbours merged into one range.
    pub(crate) fn delete(&mut self, topic: TopicId, changes: &mut Changes) -> Vec<Range<LogId>> {
        let info = self.topics.remove(&topic).expect("check_delete found it");
        self.by_name.remove(&info.name);
        changes.delete(Key::Topic(topic));
        let mut logs: Vec<Range<LogId>> = Vec::new();
        for number in 0..info.partitions {
            let place = (topic, PartitionIndex(number));
            let Some(partition) = self.partitions.remove(&place) else { continue };
            changes.delete(Key::Partition(topic, place.1));
            self.unindex_partition(&partition);
            let end = LogId(partition.log.0 + 1);
            match logs.last_mut().filter(|run| run.end == partition.log) {
                Some(run) => run.end = end,
                None => logs.push(partition.log..end),
            }
        }
        logs
    }

    /// Checks an `AlterTopic` command. Returns the topic, and its settings after the change.
    pub(crate) fn check_alter(
        &self,
        alter: &AlterTopic,
        level: u32,
    ) -> Result<(&TopicInfo, TopicSettings), Rejection> {
        let info = self.find(&alter.namespace, &alter.name, alter.topic)?;
        let settings = alter.settings.clone().unwrap_or_default();
        check_settings(&settings)?;
        let wanted = SettingChanges {
            settings,
            defaults: alter.defaults.clone(),
            inherited: alter.inherited.clone(),
        };
        if wanted.is_empty() && alter.replicas == 0 {
            let message = "no setting to change was given; write --config key=value";
            return Err(Rejection::new(RejectionCode::InvalidArgument, message));
        }
        Ok((
            info,
            info.settings
                .altered(&wanted)
                .map_err(refuse_setting)?
                .activated(&wanted.settings, level),
        ))
    }

    /// Replaces an existing topic, whose name and partitions stay the same.
    pub(crate) fn replace(&mut self, info: TopicInfo, changes: &mut Changes) {
        put_topic(&info, changes);
        self.topics.insert(info.topic, info);
    }

    /// Sets the preferred leader of a partition. It may be the preferred one already.
    pub(crate) fn prefer(
        &mut self,
        prefer: &PreferLeader,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        let topic = TopicId(prefer.topic);
        let index = PartitionIndex(prefer.partition);
        let node = NodeId(prefer.node);
        let Some(partition) = self.partitions.get_mut(&(topic, index)) else {
            let message = format!(
                "there is no partition {index} of a topic with id {topic}; was it deleted?"
            );
            return Err(Rejection::new(RejectionCode::UnknownTopic, message));
        };
        let Some(replica) = partition.replica_on(node) else {
            let message =
                format!("node {node} holds no replica of the partition; see `dlog partition list`");
            return Err(Rejection::new(RejectionCode::InvalidArgument, message));
        };
        if partition.preferred != replica || !partition.chosen {
            self.load.hand_over(partition.preferred.node(), node);
            (partition.preferred, partition.chosen) = (replica, true);
            put_partition(partition, changes);
        }
        Ok(CommandOutcome::LeaderPreferred { replica })
    }

    /// Finds a topic by name. `topic` must be its id, or 0.
    pub(crate) fn find(
        &self,
        namespace: &str,
        name: &str,
        topic: u64,
    ) -> Result<&TopicInfo, Rejection> {
        check_namespace(namespace)?;
        let info = self.by_name(name).ok_or_else(|| {
            let message = format!("there is no topic {}; see `dlog topic list`", shown(name));
            Rejection::new(RejectionCode::UnknownTopic, message)
        })?;
        if topic != 0 && topic != info.topic.0 {
            let message = format!(
                "the topic {} is another one now: it was deleted and made again",
                info.name
            );
            return Err(Rejection::new(RejectionCode::UnknownTopic, message));
        }
        Ok(info)
    }

    /// Sets the number of partitions of an existing topic.
    pub(crate) fn set_partitions(
        &mut self,
        topic: TopicId,
        partitions: u32,
        changes: &mut Changes,
    ) {
        let info = self.topics.get_mut(&topic).expect("it was found");
        info.partitions = partitions;
        put_topic(info, changes);
    }

    /// Rebuilds the indexes after all topics and partitions are loaded.
    pub(crate) fn index(&mut self) {
        self.by_name = self.topics.values().map(|info| (info.name.clone(), info.topic)).collect();
        let partitions = std::mem::take(&mut self.partitions);
        partitions.values().for_each(|partition| self.index_partition(partition));
        self.partitions = partitions;
    }

    fn index_partition(&mut self, partition: &PartitionInfo) {
        let place = (partition.topic, partition.index);
        self.by_log.insert(partition.log, place);
        self.load.add(partition);
        for replica in partition.needed() {
            self.by_node.entry(replica.node()).or_default().insert(replica, place);
        }
    }

    fn unindex_partition(&mut self, partition: &PartitionInfo) {
        self.by_log.remove(&partition.log);
        self.load.remove(partition);
        for replica in &partition.needed() {
            let Some(on_node) = self.by_node.get_mut(&replica.node()) else { continue };
            on_node.remove(replica);
            if on_node.is_empty() {
                self.by_node.remove(&replica.node());
            }
        }
    }

    pub(crate) fn check(&self, nodes: &Nodes, ids: &Ids, applied: LogIndex) -> Result<(), String> {
        let mut partitions = 0u64;
        for info in self.topics.values() {
            partitions += u64::from(info.partitions);
            if info.topic >= ids.next_topic() || info.created_at > applied || info.partitions == 0 {
                return Err(format!("topic {} is not possible", info.topic));
            }
            let count = self.partitions_of(info.topic).count() as u64;
            if count != u64::from(info.partitions) {
                return Err(format!(
                    "topic {} has {count} of {} partitions",
                    info.topic, info.partitions
                ));
            }
        }
        if partitions != self.partitions.len() as u64 || partitions != self.by_log.len() as u64 {
            return Err("a partition has no topic, or two have one log".to_owned());
        }
        let mut load = Load::default();
        self.partitions().for_each(|partition| load.add(partition));
        if load != self.load {
            return Err("the nodes' load is not that of the partitions".to_owned());
        }
        if self.by_name.len() != self.topics.len() {
            return Err("two topics have one name".to_owned());
        }
        let mut replicas = 0;
        for partition in self.partitions.values() {
            replicas += partition.needed().len();
            self.check_partition(partition, nodes, ids, applied).map_err(|reason| {
                format!("partition {}/{}: {reason}", partition.topic, partition.index)
            })?;
        }
        if self.by_node.values().map(SharedMap::len).sum::<usize>() == replicas {
            Ok(())
        } else {
            Err("two partitions have one replica".to_owned())
        }
    }

    fn check_partition(
        &self,
        partition: &PartitionInfo,
        nodes: &Nodes,
        ids: &Ids,
        applied: LogIndex,
    ) -> Result<(), &'static str> {
        let first_log =
            self.get(partition.topic).map(|info| info.first_log).ok_or("it has no topic")?;
        let before = partition.index.0.checked_sub(1).map(PartitionIndex);
        let follows = match before.and_then(|before| self.partition(partition.topic, before)) {
            Some(before) => partition.log > before.log,
            None => partition.log == first_log,
        };
        let was_given = match partition.log.kind() {
            LogKind::Metadata => false,
            LogKind::Coordinator => true,
            LogKind::Records => partition.log < ids.next_log(),
        };
        if !follows || !was_given {
            return Err("its log is not possible");
        }
        for set in
            [&partition.creation, &partition.intended, &partition.confirmed, &partition.holders]
        {
            let distinct: BTreeSet<NodeId> = set.iter().map(|replica| replica.node()).collect();
            if set.is_empty() || distinct.len() != set.len() {
                return Err("a replica set is empty or has a node twice");
            }
            let given = |replica: &ReplicaId| {
                nodes
                    .ever(replica.node())
                    .is_some_and(|info| replica.number() < info.next_replica())
            };
            if !set.iter().all(given) {
                return Err("a replica was never given");
            }
        }
        let mut named = partition.intended.iter().chain(&partition.confirmed);
        if !named.all(|replica| partition.holders.contains(replica)) {
            return Err("a replica that is intended or confirmed may not stand anywhere");
        }
        if partition.is_confirmed() && partition.holders.len() != partition.intended.len() {
            return Err("a replica that is out of use may still stand");
        }
        if !partition.intended.contains(&partition.preferred) {
            return Err("its preferred leader is none of its replicas");
        }
        if partition.added_at > partition.intent
            || partition.intent > applied
            || partition.confirmed_intent > partition.intent
        {
            Err("its intent is of the future")
        } else {
            Ok(())
        }
    }
}

fn check_namespace(namespace: &str) -> Result<(), Rejection> {
    match namespace {
        "" | NAMESPACE_DEFAULT => Ok(()),
        other => {
            let message = format!(
                "there is no namespace {}; the only one is {NAMESPACE_DEFAULT}",
                shown(other)
            );
            Err(Rejection::new(RejectionCode::InvalidArgument, message))
        }
    }
}

fn check_settings(settings: &TopicSettings) -> Result<(), Rejection> {
    settings.validate().map_err(refuse_setting)
}

pub(super) fn refuse_setting(error: SettingError) -> Rejection {
    Rejection::new(RejectionCode::InvalidSetting, error.to_string())
}
