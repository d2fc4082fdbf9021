//! The nodes of the cluster: their names, addresses and states, and the next replica number of
//! each.

pub(crate) mod admission;

use super::state::{Key, NodeValue};
use crate::bootstrap::check_node_name;
use crate::changes::Changes;
use crate::command::{FoundingMember, RegisterNode};
use crate::node_state::NodeState;
use crate::outcome::{CommandOutcome, Rejection, RejectionCode, shown};
use dlog_core::limits::{ADDRESS_BYTES_MAX, NODE_NAME_BYTES_MAX, NODES_MAX, SHARDS_MAX};
use dlog_core::{NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet, btree_map};

/// Bytes of a directory id.
pub const DIRECTORY_ID_BYTES: usize = 16;
/// Listeners for clients that one node may have.
pub const CLIENT_LISTENERS_MAX: usize = 16;
/// Bytes of a node's version string.
const VERSION_BYTES_MAX: usize = 64;
/// The first replica number that the catalogue assigns on a node. Number 1 is the node's replica of
/// group 0.
const FIRST_REPLICA_NUMBER: u32 = 2;

/// The catalogue's entry of one node.
///
/// Invariants: `node` and `name` never change; `boot` never goes back; `directory`, once known,
/// stays.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeInfo {
    /// Its id, from 1.
    pub node: NodeId,
    pub name: String,
    /// Its rack. A node without one counts as a rack of its own.
    pub rack: Option<String>,
    /// `HOST:PORT` for clients of its first listener; empty until it has registered.
    pub client_address: String,
    /// The addresses of its other listeners for clients, in their order.
    pub further_client_addresses: Vec<String>,
    /// `HOST:PORT` for other nodes; empty until it has registered.
    pub peer_address: String,
    /// The version of its software; empty until it has registered.
    pub version: String,
    /// Its number of shards; 0 until it has registered.
    pub shards: u32,
    /// Its boot number; 0 until it has registered.
    pub boot: u64,
    /// Its directory id, if known.
    pub directory: Option<[u8; DIRECTORY_ID_BYTES]>,
    /// Whether it was admitted to the running cluster and hasn't registered yet. Until then it gets
    /// no replicas.
    pub is_awaited: bool,
    /// Its state in the cluster.
    pub state: NodeState,
    next_replica: u32,
}

impl NodeInfo {
    fn new(node: NodeId, name: &str) -> NodeInfo {
        NodeInfo {
            node,
            name: name.to_owned(),
            rack: None,
            client_address: String::new(),
            further_client_addresses: Vec::new(),
            peer_address: String::new(),
            version: String::new(),
            shards: 0,
            boot: 0,
            directory: None,
            is_awaited: false,
            state: NodeState::Active,
            next_replica: FIRST_REPLICA_NUMBER,
        }
    }

    /// Whether the node has registered. Before that, the catalogue knows it only from the bootstrap
    /// set or from its admission.
    pub fn is_registered(&self) -> bool {
        self.boot > 0
    }

    /// Whether replicas may be placed on the node. `false` before it has registered.
    pub fn takes_replicas(&self) -> bool {
        self.state.takes_replicas() && !self.is_awaited
    }

    /// Whether the node may lead partitions. `false` before it has registered.
    pub fn may_lead(&self) -> bool {
        self.state.may_lead() && !self.is_awaited
    }

    /// What it advertises to clients, in the order of its listeners.
    pub fn client_addresses(&self) -> impl Iterator<Item = &String> {
        [&self.client_address].into_iter().chain(&self.further_client_addresses)
    }

    /// The node's address for clients that use the listener with this number, from 0. If the node
    /// has fewer listeners, this is its first address.
    pub fn client_address_at(&self, listener: usize) -> &str {
        let further =
            listener.checked_sub(1).and_then(|after| self.further_client_addresses.get(after));
        further.unwrap_or(&self.client_address)
    }

    /// The number that the next replica on this node gets.
    pub fn next_replica(&self) -> u32 {
        self.next_replica
    }
}

/// All nodes.
///
/// Invariant: `by_name` has the same nodes as `by_id`, except the removed ones. Removed nodes stay
/// in `by_id` for ever, because replica ids may contain their ids, and no other node may get these.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Nodes {
    by_id: BTreeMap<NodeId, NodeInfo>,
    by_name: BTreeMap<String, NodeId>,
}

/// Nodes that weren't removed, by id.
struct Members<'a> {
    all: btree_map::Values<'a, NodeId, NodeInfo>,
    left: usize,
}

impl<'a> Iterator for Members<'a> {
    type Item = &'a NodeInfo;

    fn next(&mut self) -> Option<&'a NodeInfo> {
        let next = self.all.find(|info| info.state != NodeState::Removed)?;
        self.left -= 1;
        Some(next)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Members<'_> {}

impl Nodes {
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &NodeInfo> {
        Members { all: self.by_id.values(), left: self.by_name.len() }
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<&NodeInfo> {
        self.ever(node).filter(|info| info.state != NodeState::Removed)
    }

    pub(crate) fn by_name(&self, name: &str) -> Option<&NodeInfo> {
        self.by_name.get(name).and_then(|node| self.by_id.get(node))
    }

    /// The nodes that were removed, by id.
    pub(crate) fn removed(&self) -> impl Iterator<Item = &NodeInfo> {
        self.by_id.values().filter(|info| info.state == NodeState::Removed)
    }

    /// The number of nodes, with those that were removed.
    pub(crate) fn count_ever(&self) -> usize {
        self.by_id.len()
    }

    /// The node, even if it was removed.
    pub(crate) fn ever(&self, node: NodeId) -> Option<&NodeInfo> {
        self.by_id.get(&node)
    }

    /// The number of nodes that accept replicas.
    pub(crate) fn takers(&self) -> usize {
        self.iter().filter(|info| info.takes_replicas()).count()
    }

    /// Sets the state of a known node.
    pub(crate) fn set_state(&mut self, node: NodeId, state: NodeState, changes: &mut Changes) {
        let Some(info) = self.by_id.get_mut(&node) else { return };
        info.state = state;
        put(info, changes);
        if state == NodeState::Removed {
            self.by_name.remove(&info.name);
        }
    }

    pub(crate) fn load(&mut self, node: NodeId, value: NodeValue) -> Result<(), String> {
        let directory = match value.directory.as_slice() {
            [] => None,
            bytes => Some(bytes.try_into().map_err(|_| "a directory id has 16 bytes".to_owned())?),
        };
        let info = NodeInfo {
            node,
            name: value.name,
            rack: Some(value.rack).filter(|rack| !rack.is_empty()),
            client_address: value.client_address,
            further_client_addresses: value.further_client_addresses,
            peer_address: value.peer_address,
            version: value.version,
            shards: value.shards,
            boot: value.boot,
            directory,
            is_awaited: value.is_awaited,
            state: NodeState::from_number(value.state).ok_or("the node is in no known state")?,
            next_replica: value.next_replica,
        };
        if info.state != NodeState::Removed {
            self.by_name.insert(info.name.clone(), node);
        }
        self.by_id.insert(node, info);
        Ok(())
    }

    pub(crate) fn save_all(&self, changes: &mut Changes) {
        for info in self.by_id.values() {
            put(info, changes);
        }
    }

    fn insert(&mut self, info: NodeInfo, changes: &mut Changes) {
        put(&info, changes);
        self.by_name.insert(info.name.clone(), info.node);
        self.by_id.insert(info.node, info);
    }

    /// Adds the nodes of the bootstrap set. Nodes that registered before must be among them.
    pub(crate) fn found(
        &mut self,
        members: &[FoundingMember],
        changes: &mut Changes,
    ) -> Result<(), Rejection> {
        if members.is_empty() || members.len() > NODES_MAX {
            let message = format!(
                "a bootstrap set has 1 to {NODES_MAX} nodes, this one has {}",
                members.len()
            );
            return Err(Rejection::new(RejectionCode::InvalidNode, message));
        }
        let mut ids = BTreeSet::new();
        let mut names = BTreeSet::new();
        let mut infos = Vec::with_capacity(members.len());
        for member in members {
            let node = NodeId(member.node);
            check_name(node, &member.name)?;
            let Ok(directory) = <[u8; DIRECTORY_ID_BYTES]>::try_from(member.directory.as_slice())
            else {
                return Err(Rejection::new(
                    RejectionCode::InvalidNode,
                    "a directory id has 16 bytes",
                ));
            };
            if !ids.insert(node) || !names.insert(member.name.as_str()) {
                let message = format!(
                    "node {} ({}) stands twice in the bootstrap set",
                    node,
                    shown(&member.name)
                );
                return Err(Rejection::new(RejectionCode::NodeConflict, message));
            }
            self.check_known(node, &member.name, Some(directory))?;
            let mut info =
                self.get(node).cloned().unwrap_or_else(|| NodeInfo::new(node, &member.name));
            info.directory = Some(directory);
            infos.push(info);
        }
        if let Some(stranger) = self.by_id.values().find(|info| !ids.contains(&info.node)) {
            let message =
                format!("node {} is registered but not in the bootstrap set", stranger.name);
            return Err(Rejection::new(RejectionCode::NodeConflict, message));
        }
        infos.into_iter().for_each(|info| self.insert(info, changes));
        Ok(())
    }

    /// Registers a node. Once the cluster is `founded`, only nodes that the catalogue has can
    /// register.
    pub(crate) fn register(
        &mut self,
        register: &RegisterNode,
        founded: bool,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        let node = NodeId(register.node);
        check_name(node, &register.name)?;
        check_register(register)?;
        let directory = <[u8; DIRECTORY_ID_BYTES]>::try_from(register.directory.as_slice()).ok();
        self.check_known(node, &register.name, directory)?;
        let known = self.get(node);
        if known.is_none() && founded {
            let message =
                format!("node {} ({}) is not a node of this cluster", node, shown(&register.name));
            return Err(Rejection::new(RejectionCode::NodeConflict, message));
        }
        if known.is_none() && self.by_id.len() >= NODES_MAX {
            let message = format!("the cluster has {NODES_MAX} nodes, which is the limit");
            return Err(Rejection::new(RejectionCode::LimitReached, message));
        }
        if let Some(boot) = known.map(|info| info.boot).filter(|&boot| register.boot < boot) {
            let message = format!(
                "node {} registers with boot {}, but boot {boot} did before; is a copy of its data \
                 directory running?",
                register.name, register.boot
            );
            return Err(Rejection::new(RejectionCode::StaleBoot, message));
        }
        let mut info = known.cloned().unwrap_or_else(|| NodeInfo::new(node, &register.name));
        info.rack = Some(register.rack.clone()).filter(|rack| !rack.is_empty());
        info.client_address.clone_from(&register.client_address);
        info.further_client_addresses.clone_from(&register.further_client_addresses);
        info.peer_address.clone_from(&register.peer_address);
        info.version.clone_from(&register.version);
        info.shards = register.shards;
        info.boot = register.boot;
        info.directory = directory.or(info.directory);
        info.is_awaited = false;
        self.insert(info, changes);
        Ok(CommandOutcome::NodeRegistered { node })
    }

    /// Rejects a node whose id or directory belongs to a removed node.
    pub(crate) fn check_gone(
        &self,
        node: NodeId,
        directory: Option<[u8; DIRECTORY_ID_BYTES]>,
    ) -> Result<(), Rejection> {
        let is_it = |info: &&NodeInfo| {
            info.node == node || (directory.is_some() && info.directory == directory)
        };
        let Some(gone) = self.removed().find(is_it) else { return Ok(()) };
        let message = format!(
            "node {} (id {}) was removed from this cluster, and its data directory with it; start \
             with an empty one",
            gone.name, gone.node
        );
        Err(Rejection::new(RejectionCode::NodeConflict, message))
    }

    /// Rejects a node whose id, name or directory contradicts the known ones.
    fn check_known(
        &self,
        node: NodeId,
        name: &str,
        directory: Option<[u8; DIRECTORY_ID_BYTES]>,
    ) -> Result<(), Rejection> {
        let conflict = |message: String| Err(Rejection::new(RejectionCode::NodeConflict, message));
        self.check_gone(node, directory)?;
        if let Some(other) = self.by_name(name).filter(|other| other.node != node) {
            return conflict(format!(
                "the name {} belongs to node {}; choose another --name",
                shown(name),
                other.node
            ));
        }
        let Some(known) = self.get(node) else { return Ok(()) };
        if known.name != name {
            return conflict(format!(
                "node {node} is named {}, not {}",
                shown(&known.name),
                shown(name)
            ));
        }
        match (known.directory, directory) {
            (Some(one), Some(other)) if one != other => conflict(format!(
                "node {name} is known with another data directory; a wiped or copied directory is \
                 a new node"
            )),
            _ => Ok(()),
        }
    }

    /// Checks that all nodes of these sets are known, and have a free number for each new replica.
    pub(crate) fn check_replicas(&self, sets: &[Vec<NodeId>]) -> Result<(), Rejection> {
        let mut wanted: BTreeMap<NodeId, u32> = BTreeMap::new();
        sets.iter().flatten().for_each(|&node| *wanted.entry(node).or_default() += 1);
        for (node, count) in wanted {
            if self.get(node).and_then(|info| info.next_replica.checked_add(count)).is_none() {
                let message = format!("node {node} has no replica ids left");
                return Err(Rejection::new(RejectionCode::LimitReached, message));
            }
        }
        Ok(())
    }

    /// Assigns a replica id to every member of every set. Call
    /// [`check_replicas`](Self::check_replicas) before.
    pub(crate) fn take_replicas(
        &mut self,
        sets: &[Vec<NodeId>],
        changes: &mut Changes,
    ) -> Vec<Vec<ReplicaId>> {
        let mut take = |node: NodeId| {
            let info = self.by_id.get_mut(&node).expect("check_replicas found every node");
            let replica = ReplicaId::new(node, info.next_replica);
            info.next_replica += 1;
            replica
        };
        let replicas =
            sets.iter().map(|set| set.iter().map(|&node| take(node)).collect()).collect();
        let touched: BTreeSet<NodeId> = sets.iter().flatten().copied().collect();
        touched.iter().filter_map(|&node| self.get(node)).for_each(|info| put(info, changes));
        replicas
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        if self.by_name.len() + self.removed().count() != self.by_id.len() {
            return Err("two nodes have one name".to_owned());
        }
        for info in self.by_id.values() {
            if check_name(info.node, &info.name).is_err()
                || info.next_replica < FIRST_REPLICA_NUMBER
            {
                return Err(format!(
                    "node {} has a name or a replica number that is not possible",
                    info.node
                ));
            }
        }
        Ok(())
    }
}

fn put(info: &NodeInfo, changes: &mut Changes) {
    let value = NodeValue {
        name: info.name.clone(),
        rack: info.rack.clone().unwrap_or_default(),
        client_address: info.client_address.clone(),
        further_client_addresses: info.further_client_addresses.clone(),
        peer_address: info.peer_address.clone(),
        version: info.version.clone(),
        shards: info.shards,
        boot: info.boot,
        directory: info.directory.map(Vec::from).unwrap_or_default(),
        next_replica: info.next_replica,
        is_awaited: info.is_awaited,
        state: info.state.number(),
    };
    changes.put(Key::Node(info.node), &value);
}

fn check_name(node: NodeId, name: &str) -> Result<(), Rejection> {
    if node.0 == 0 {
        return Err(Rejection::new(RejectionCode::InvalidNode, "node ids begin at 1"));
    }
    check_node_name(name)
        .map_err(|error| Rejection::new(RejectionCode::InvalidNode, error.to_string()))
}

fn is_printable(text: &str) -> bool {
    text.chars().all(|c| !c.is_control())
}

fn check_address(what: &str, address: &str) -> Result<(), Rejection> {
    if address.is_empty() || address.len() > ADDRESS_BYTES_MAX || !is_printable(address) {
        let message = format!(
            "the {what} address {} is not possible: write HOST:PORT, at most {ADDRESS_BYTES_MAX} \
             bytes",
            shown(address)
        );
        return Err(Rejection::new(RejectionCode::InvalidNode, message));
    }
    Ok(())
}

fn check_register(register: &RegisterNode) -> Result<(), Rejection> {
    let invalid = |message: String| Err(Rejection::new(RejectionCode::InvalidNode, message));
    if register.further_client_addresses.len() >= CLIENT_LISTENERS_MAX {
        return invalid(format!("a node has at most {CLIENT_LISTENERS_MAX} addresses for clients"));
    }
    for address in [&register.client_address].into_iter().chain(&register.further_client_addresses)
    {
        check_address("client", address)?;
    }
    check_address("peer", &register.peer_address)?;
    if register.rack.len() > NODE_NAME_BYTES_MAX || !is_printable(&register.rack) {
        return invalid(format!(
            "the rack {} is not a name of at most {NODE_NAME_BYTES_MAX} bytes",
            shown(&register.rack)
        ));
    }
    if register.version.len() > VERSION_BYTES_MAX || !is_printable(&register.version) {
        return invalid(format!("the version {} is not possible", shown(&register.version)));
    }
    if !(1..=u32::from(SHARDS_MAX)).contains(&register.shards) {
        return invalid(format!(
            "{} shards are not possible; allowed are 1 to {SHARDS_MAX}",
            register.shards
        ));
    }
    if register.boot == 0 {
        return invalid("boot numbers begin at 1".to_owned());
    }
    if !register.directory.is_empty() && register.directory.len() != DIRECTORY_ID_BYTES {
        return invalid("a directory id has 16 bytes".to_owned());
    }
    Ok(())
}
