//! [`Unsynced`]: lists the changes that a power loss may undo, so that a test can try every
//! combination.

use super::state::{DiskContents, Node};
use super::{LoseUnsynced, SimDisk};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

/// One unsynced change. A power loss keeps or loses it independently of the others, with two
/// exceptions. A change of names is kept only together with earlier changes of the same names. A
/// sector after the end of its file is never visible.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unsynced {
    /// 512 bytes of a file.
    Sector {
        /// The file's name, or its number if it has no name.
        file: String,
        /// The number of the sector, from 0.
        sector: u64,
    },
    /// A file's length.
    Length {
        /// The same as for a sector.
        file: String,
    },
    /// A creation, removal or rename.
    Names {
        /// The number among the unsynced changes of names, from the oldest.
        number: usize,
        /// The names that change.
        names: Vec<String>,
    },
}

impl Unsynced {
    /// Whether it would be on the journal's own disk.
    pub fn is_of_journal(&self) -> bool {
        match self {
            Unsynced::Sector { file, .. } | Unsynced::Length { file } => file.contains("/journal/"),
            Unsynced::Names { names, .. } => names.iter().any(|name| name.contains("/journal/")),
        }
    }
}

impl SimDisk {
    /// All unsynced changes: first those of names, from the oldest, then those of files. Sectors of
    /// a failed sync are left out, because a power loss always loses them.
    pub fn unsynced(&self) -> Vec<Unsynced> {
        self.lock().unsynced()
    }

    /// Simulates a power loss and a restart, like [`SimDisk::crash`]. Of all unsynced changes,
    /// exactly those in `kept` survive.
    pub fn crash_keeping(&self, kept: &[Unsynced]) {
        self.lock().crash_keeping(&kept.iter().cloned().collect());
    }

    /// A new disk in the same state, including unsynced changes, as after a crash of the process
    /// alone.
    pub fn fork(&self, seed: u64) -> SimDisk {
        let state = self.lock();
        let options = super::SimDiskOptions { seed, ..state.options };
        let mut forked = DiskContents {
            inodes: state.inodes.clone(),
            next_inode: state.next_inode,
            names: state.names.clone(),
            durable_names: state.durable_names.clone(),
            pending: state.pending.clone(),
            ..DiskContents::new(options)
        };
        forked.options.lose_unsynced = LoseUnsynced::Nothing;
        forked.crash();
        forked.options = options;
        SimDisk { shared: Arc::new(Mutex::new(forked)) }
    }
}

impl DiskContents {
    fn file_label(&self, inode: u64) -> String {
        let name = self
            .names
            .iter()
            .find(|(_, node)| **node == Node::File(inode))
            .map(|(name, _)| name.clone());
        name.unwrap_or_else(|| format!("#{inode}"))
    }

    pub(super) fn unsynced(&self) -> Vec<Unsynced> {
        let mut all = Vec::new();
        for (number, change) in self.pending.iter().enumerate() {
            let names = change.changes.iter().map(|(name, _)| name.clone()).collect();
            all.push(Unsynced::Names { number, names });
        }
        for (number, inode) in &self.inodes {
            let resized = inode.durable_len != inode.bytes.len() as u64;
            if !resized && inode.unsynced.is_empty() {
                continue;
            }
            let file = self.file_label(*number);
            if resized {
                all.push(Unsynced::Length { file: file.clone() });
            }
            all.extend(
                inode
                    .unsynced_sectors()
                    .map(|sector| Unsynced::Sector { file: file.clone(), sector }),
            );
        }
        all
    }

    pub(super) fn crash_keeping(&mut self, kept: &BTreeSet<Unsynced>) {
        let labels: Vec<(u64, String)> =
            self.inodes.keys().map(|inode| (*inode, self.file_label(*inode))).collect();
        let is_kept = |number: usize| {
            kept.iter().any(|at| matches!(at, Unsynced::Names { number: n, .. } if *n == number))
        };
        self.lose_process();
        // `settle` begins with the newest change.
        let mut number = self.pending.len();
        self.settle(|_| {
            number -= 1;
            is_kept(number)
        });
        self.lose_names();
        for (inode, file) in labels {
            // The file was removed with its last name.
            let Some(inode) = self.inodes.get_mut(&inode) else { continue };
            let new = kept.contains(&Unsynced::Length { file: file.clone() });
            let len = if new { inode.bytes.len() as u64 } else { inode.durable_len };
            inode.crash_keeping(len, |sector| {
                kept.contains(&Unsynced::Sector { file: file.clone(), sector })
            });
        }
        self.refresh_named();
    }
}
