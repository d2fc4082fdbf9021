//! [`NodeState`]: the state of a node in its cluster, and the command that changes it.

use std::fmt;

/// The state of a node in its cluster. The logs of group 0 contain the numbers, so they are never
/// reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u32)]
pub enum NodeState {
    /// The node holds replicas and leads partitions.
    #[default]
    Active = 0,
    /// The node holds replicas, but should lead no partition, because an operator is going to stop
    /// it for a while.
    Draining = 1,
    /// All replicas move to other nodes. Then the node is removed.
    Decommissioning = 2,
    /// The node was decommissioned or lost. Its id is never reused, but another node may get its
    /// name.
    Removed = 3,
}

impl NodeState {
    /// Its number.
    pub const fn number(self) -> u32 {
        self as u32
    }

    /// The state with this number, if there is one.
    pub const fn from_number(number: u32) -> Option<NodeState> {
        Some(match number {
            0 => NodeState::Active,
            1 => NodeState::Draining,
            2 => NodeState::Decommissioning,
            3 => NodeState::Removed,
            _ => return None,
        })
    }

    /// The state's name in commands and in the protocol.
    pub const fn name(self) -> &'static str {
        match self {
            NodeState::Active => "active",
            NodeState::Draining => "draining",
            NodeState::Decommissioning => "decommissioning",
            NodeState::Removed => "removed",
        }
    }

    /// Whether the node may lead partitions.
    pub const fn may_lead(self) -> bool {
        matches!(self, NodeState::Active)
    }

    /// Whether new replicas may be placed on the node.
    pub const fn takes_replicas(self) -> bool {
        matches!(self, NodeState::Active | NodeState::Draining)
    }
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Sets the state of a node. If the node already has this state, the command succeeds without a
/// change.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SetNodeState {
    /// The node.
    #[prost(uint32, tag = "1")]
    pub node: u32,
    /// The number of a [`NodeState`].
    #[prost(uint32, tag = "2")]
    pub state: u32,
    /// The number of the state that the sender has seen. If the node has another state by now, the
    /// command is refused.
    #[prost(uint32, optional, tag = "3")]
    pub from: Option<u32>,
    /// Only for [`NodeState::Removed`]: whether the node is lost with all its replicas. If `false`,
    /// the command is refused while the node holds replicas.
    #[prost(bool, tag = "4")]
    pub lost: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_lead_back_and_never_change() {
        let states: Vec<NodeState> = (0..10).filter_map(NodeState::from_number).collect();
        let told: Vec<String> =
            states.iter().map(|state| format!("{}={state}", state.number())).collect();
        assert_eq!(told.join(" "), "0=active 1=draining 2=decommissioning 3=removed");
        assert!(states.iter().all(|state| state.takes_replicas() || !state.may_lead()));
    }
}
