//! [`Machines`]: the clock of each node, and its way to the object store.

use super::fault::{Fault, Kind};
use crate::clocks;
use crate::leaders::{own_way_to, restore};
use crate::tier::Folder;
use dlog_cluster_tests::NodeOptions;
use std::path::{Path, PathBuf};

pub struct Machines {
    clocks: Vec<PathBuf>,
    ways: Vec<PathBuf>,
}

impl Machines {
    pub fn equip(dir: &Path, store: &Folder, nodes: &mut [NodeOptions]) -> Machines {
        let library = clocks::library().expect("libfaketime (package faketime)");
        let mut machines = Machines { clocks: Vec::new(), ways: Vec::new() };
        for node in nodes {
            let clock = dir.join(format!("clock-of-{}", node.name));
            clocks::set_clock(&clock, "+0");
            node.env.extend(clocks::variables(&library, &clock));
            machines.clocks.push(clock);
            machines.ways.push(own_way_to(store, node));
        }
        machines
    }

    pub fn begin(&self, fault: &Fault) {
        match fault.kind {
            Kind::Clock => {
                let is_behind = fault.other == (fault.node + 1) % fault.nodes;
                clocks::set_clock(
                    &self.clocks[fault.node],
                    if is_behind { "-3600" } else { "+3600" },
                )
            }
            Kind::Store => std::fs::remove_file(&self.ways[fault.node]).expect("our own link"),
            _ => {}
        }
    }

    pub fn end(&self, fault: &Fault, store: &Folder) {
        match fault.kind {
            Kind::Clock => clocks::set_clock(&self.clocks[fault.node], "+0"),
            Kind::Store => restore(store, &self.ways[fault.node]),
            _ => {}
        }
    }
}
