//! What a script does to a node's directory: decay, copies, an empty disk.

use super::stage::Stage;
use crate::harness::SHARD;
use dlog_storage::directory::identity;
use dlog_storage::{Disk, SimDisk, inspect};

impl Stage {
    /// Decay: both headers of a node's last journal group lose a bit.
    pub(super) fn decay(&mut self, node: &str) -> Result<(), String> {
        let one = self.cluster.node_mut(self.down(node)?);
        let folder = "shard-0/journal";
        let mut last: Option<(u64, String, u64, u64)> = None;
        for file in one.disk.list(folder).map_err(|error| error.to_string())? {
            let path = format!("{folder}/{file}");
            let visit = &mut |at: dlog_storage::journal::GroupAt, _: &[_]| {
                if last.as_ref().is_none_or(|(number, ..)| *number < at.number) {
                    last = Some((at.number, path.clone(), at.position, at.bytes));
                }
            };
            let read = inspect::journal(&one.disk, &path, SHARD.shard, Some(SHARD.cluster), visit);
            // The next file is made ready without a header.
            read.map_err(|error| error.to_string())?;
        }
        let (number, path, position, bytes) = last.ok_or("its journal holds no group")?;
        one.disk.flip(&path, position + 20, 1);
        one.disk.flip(&path, position + bytes - 44, 1);
        one.tampered = true;
        self.say(format!("{node}: a bit of each header of group {number} flips"));
        Ok(())
    }

    /// Keeps a copy of a node's directory, as a backup would.
    pub(super) fn copy(&mut self, node: &str) -> Result<(), String> {
        let id = self.node(node)?;
        let copy = self.cluster.node(id).disk.copy(id.0);
        let identity =
            identity::load(&copy, "").ok().flatten().ok_or("its directory has no identity")?;
        self.copies.insert(id.node(), copy);
        self.say(format!("{node}'s directory is copied, as of boot {}", identity.boot.number));
        Ok(())
    }

    /// Puts the copy in the directory's place.
    pub(super) fn restore(&mut self, node: &str) -> Result<(), String> {
        let id = self.down(node)?;
        let copy = self.copies.get(&id.node()).ok_or("there is no copy")?.copy(id.0);
        self.cluster.node_mut(id).replace_disk(copy);
        self.say(format!("{node}'s directory is replaced by its copy"));
        Ok(())
    }

    /// An empty disk in a node's place, set up anew under its old name and number.
    pub(super) fn wipe(&mut self, node: &str) -> Result<(), String> {
        let id = self.down(node)?;
        self.cluster.node_mut(id).replace_disk(SimDisk::with_seed(id.0));
        self.say(format!(
            "{node}'s directory is wiped, and set up again under its old name and number"
        ));
        Ok(())
    }
}
