//! [`Rights`]: the grants of one user, sorted so that a check doesn't look at each of them.

use super::{Grant, Operation, Resource};
use std::collections::BTreeMap;
use std::ops::Bound;

/// A set of operations, one bit each.
type Operations = u16;

const fn bit(operation: Operation) -> Operations {
    1 << operation as i32
}

/// The operations whose grant allows `wanted` on the same resource.
const fn implying(wanted: Operation) -> Operations {
    let using = bit(Operation::Read) | bit(Operation::Write);
    let others = match wanted {
        Operation::Describe => using | bit(Operation::Delete) | bit(Operation::Alter),
        Operation::DescribeConfigs => using | bit(Operation::AlterConfigs),
        _ => 0,
    };
    bit(Operation::All) | bit(wanted) | others
}

/// The operations whose grant on the cluster allows `wanted` on everything.
const fn implying_everywhere(wanted: Operation) -> Operations {
    bit(Operation::All)
        | match wanted {
            Operation::Describe | Operation::DescribeConfigs => {
                bit(Operation::Describe) | bit(Operation::Alter)
            }
            Operation::Create => bit(Operation::Create),
            _ => 0,
        }
}

/// The operations by resource, by whether the name is a prefix, and by name.
///
/// Invariant: no map and no set of operations is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Rights(BTreeMap<(Resource, bool), BTreeMap<String, Operations>>);

impl Rights {
    /// Adds a grant; `false` if it was there.
    pub(super) fn insert(&mut self, grant: &Grant) -> bool {
        let names = self.0.entry((grant.resource(), grant.is_prefix)).or_default();
        let held = names.entry(grant.name.clone()).or_default();
        std::mem::replace(held, *held | bit(grant.operation())) != *held
    }

    /// Removes a grant; `false` if it wasn't there.
    pub(super) fn remove(&mut self, grant: &Grant) -> bool {
        let Some(names) = self.0.get_mut(&(grant.resource(), grant.is_prefix)) else {
            return false;
        };
        let Some(held) = names.get_mut(&grant.name) else { return false };
        let was_there = std::mem::replace(held, *held & !bit(grant.operation())) != *held;
        if *held == 0 {
            names.remove(&grant.name);
            self.0.retain(|_, names| !names.is_empty());
        }
        was_there
    }

    /// The number of grants.
    pub(super) fn len(&self) -> usize {
        self.0.values().flat_map(BTreeMap::values).map(|held| held.count_ones() as usize).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn grants(&self, user: &str) -> Vec<Grant> {
        let mut grants = Vec::new();
        for (&(resource, is_prefix), names) in &self.0 {
            for (name, held) in names {
                let operations = Operation::all().filter(|operation| held & bit(*operation) != 0);
                grants.extend(operations.map(|operation| Grant {
                    is_prefix,
                    ..Grant::new(user, operation, resource, name)
                }));
            }
        }
        grants
    }

    pub(super) fn allows(&self, wanted: Operation, resource: Resource, name: &str) -> bool {
        self.on_name(resource, name) & implying(wanted) != 0
            || self.on_prefixes(resource, name) & implying(wanted) != 0
            || self.on_name(Resource::Cluster, "") & implying_everywhere(wanted) != 0
    }

    /// Of the grants on the cluster, only the one to create topics is no part of a role.
    pub(super) fn allows_without_role(
        &self,
        wanted: Operation,
        resource: Resource,
        name: &str,
    ) -> bool {
        if wanted == Operation::Create && self.on_name(Resource::Cluster, "") & bit(wanted) != 0 {
            return true;
        }
        let held = self.on_name(resource, name) | self.on_prefixes(resource, name);
        resource != Resource::Cluster && held & implying(wanted) != 0
    }

    fn on_name(&self, resource: Resource, name: &str) -> Operations {
        self.0
            .get(&(resource, false))
            .and_then(|names| names.get(name))
            .copied()
            .unwrap_or_default()
    }

    /// The operations on all prefixes of `name`. They sort before it, the longest last. A key that
    /// is no prefix shows how long the next one can be at most.
    fn on_prefixes(&self, resource: Resource, name: &str) -> Operations {
        let Some(prefixes) = self.0.get(&(resource, true)) else { return 0 };
        let mut found = 0;
        let mut end = Bound::Included(name);
        while let Some((key, held)) = prefixes.range::<str, _>((Bound::Unbounded, end)).next_back()
        {
            let shared = key.bytes().zip(name.bytes()).take_while(|(a, b)| a == b).count();
            if shared == key.len() {
                found |= held;
                end = Bound::Excluded(key);
            } else {
                end = Bound::Included(&name[..name.floor_char_boundary(shared)]);
            }
        }
        found
    }
}
