//! Keeps a node's journals on a second volume, and moves them there and back.
//!
//! A journal that is older than the data can look like a clean end. So each start puts its boot
//! into a stamp on both volumes, and the next start demands that they agree.
//!
//! The data directory's stamp alone says where the journals are. A move first names its target
//! there as a leftover, then copies, and then swaps the two names. So after a crash there is one
//! valid copy, and the next start removes the other.

mod stamp;
#[cfg(test)]
mod tests;

pub use crate::disk::os_disk::Place;
use crate::journal::file::{FILL_BYTES, generation_of, read_whole};
use crate::log::quarantine::remove_if_there;
use crate::recovery::{ShardPaths, list, sync_up};
use crate::{Disk, DiskFile, Identity, StorageError};
use dlog_core::ShardId;
use stamp::{IN_DATA, IN_JOURNALS, Stamp};

/// Where a data directory's journals were at its last start.
///
/// # Errors
/// The disk's errors, also for a damaged stamp.
pub fn recorded<D: Disk>(data: &D) -> Result<Place, StorageError> {
    Ok(Stamp::load(data, IN_DATA)?.map_or(Place::DataDir, |stamp| stamp.other))
}

/// A data directory, and the folders in which its journals may be.
pub struct JournalDirs<'a, D> {
    pub identity: &'a Identity,
    /// The absolute path of the data directory.
    pub data_dir: &'a str,
    /// Gives the disk below an absolute path, without creating anything.
    pub open: &'a dyn Fn(&str) -> D,
}

impl<D: Disk> JournalDirs<'_, D> {
    /// Finds the valid journals: at `wanted`, where their volume may be mounted now, or where they
    /// were.
    ///
    /// # Errors
    /// [`StorageError::NeedsOperator`] if they are missing, another node's, or of another boot.
    pub fn find(&self, wanted: &Place) -> Result<Place, StorageError> {
        let mut own = self.own_stamp()?;
        if own.other != Place::DataDir
            && *wanted != Place::DataDir
            && self.check(wanted, &own).is_ok()
        {
            own.other = wanted.clone();
        }
        self.check(&own.other, &own)?;
        self.refuse_copy(&own).map(|()| own.other)
    }

    /// Checks, for a data directory that is empty, that no node has its journals at `wanted`.
    ///
    /// # Errors
    /// [`StorageError::NeedsOperator`] if one has; the disk's errors.
    pub fn check_new(&self, wanted: &Place) -> Result<(), StorageError> {
        let Some(found) = self.stamp_at(wanted)? else { return Ok(()) };
        let journals = self.path(wanted);
        let owner = self.path(&found.other);
        let detail = if owner == self.data_dir {
            format!(
                "the data directory is empty, but {journals} has its journal: is its volume \
                 mounted? Keep the journal, which the data needs. Empty it only if the data is \
                 lost for good"
            )
        } else {
            format!(
                "the data directory is empty, but {journals} has the journal of {owner}: correct \
                 --data-dir, or give --journal-dir an empty folder"
            )
        };
        self.refuse(&Place::DataDir, detail)
    }

    /// Brings the journals to `wanted`, which must exist, and stamps them with this boot. The
    /// shards must be closed.
    ///
    /// # Errors
    /// Those of [`JournalDirs::find`]; the same if `wanted` has other journals; the disks' errors.
    pub fn settle(&self, wanted: &Place) -> Result<(), StorageError> {
        let data = self.disk(&Place::DataDir);
        let boot = self.identity.boot;
        let mut own = Stamp { other: self.find(wanted)?, ..self.own_stamp()? };
        if own.other == Place::DataDir
            && *wanted == Place::DataDir
            && !Stamp::exists(&data, IN_DATA)
        {
            return Ok(());
        }
        // What was read may be only in the page cache, and the next steps depend on it.
        sync_up(&data, "")?;
        sync_up(&self.disk(&own.other), "")?;
        self.remove_leftover(&mut own)?;
        if own.other == *wanted {
            // Until both stamps have the new boot, either is valid.
            own.boots = [self.stamp_at(wanted)?.map_or(boot, |found| found.boots[0]), boot];
            own.save(&data, IN_DATA)?;
            self.claim(wanted)?;
        } else {
            self.refuse_used(wanted)?;
            own.leftover = Some(wanted.clone());
            own.save(&data, IN_DATA)?;
            self.claim(wanted)?;
            self.copy(&own.other, wanted)?;
            own.leftover = Some(std::mem::replace(&mut own.other, wanted.clone()));
        }
        own.boots = [boot; 2];
        own.save(&data, IN_DATA)?;
        self.remove_leftover(&mut own)?;
        if *wanted == Place::DataDir { Stamp::remove(&data, IN_DATA) } else { Ok(()) }
    }

    /// Writes a running node's stamps again if another program has removed one. Returns whether it
    /// did.
    ///
    /// # Errors
    /// The disks' errors.
    pub fn restore(&self, place: &Place) -> Result<bool, StorageError> {
        let disks = [(self.disk(&Place::DataDir), IN_DATA), (self.disk(place), IN_JOURNALS)];
        // If all is being removed, a stamp alone would claim files that are gone.
        let is_due = disks.iter().any(|(disk, names)| !Stamp::exists(disk, *names))
            && disks.iter().all(|(disk, _)| disk.list("shard-0").is_ok());
        if is_due {
            let Identity { directory, boot, .. } = *self.identity;
            Stamp { directory, boots: [boot; 2], other: place.clone(), leftover: None }
                .save(&disks[0].0, IN_DATA)?;
            self.claim(place)?;
        }
        Ok(is_due)
    }

    fn path<'a>(&'a self, place: &'a Place) -> &'a str {
        match place {
            Place::DataDir => self.data_dir,
            Place::Folder(path) => path,
        }
    }

    fn disk(&self, place: &Place) -> D {
        (self.open)(self.path(place))
    }

    fn refuse<T>(&self, place: &Place, detail: impl Into<String>) -> Result<T, StorageError> {
        Err(StorageError::NeedsOperator {
            path: self.path(place).to_owned(),
            detail: detail.into(),
        })
    }

    fn shards(&self) -> impl Iterator<Item = ShardPaths> {
        (0..self.identity.shards).map(|shard| ShardPaths::new("", ShardId(shard)))
    }

    fn own_stamp(&self) -> Result<Stamp, StorageError> {
        let unstamped = Stamp { directory: self.identity.directory, ..Stamp::default() };
        Ok(Stamp::load(&self.disk(&Place::DataDir), IN_DATA)?.unwrap_or(unstamped))
    }

    fn stamp_at(&self, place: &Place) -> Result<Option<Stamp>, StorageError> {
        Stamp::load(&self.disk(place), IN_JOURNALS)
    }

    fn check(&self, place: &Place, own: &Stamp) -> Result<(), StorageError> {
        let what = match self.stamp_at(place)? {
            _ if *place == Place::DataDir => return Ok(()),
            None => "the node's journal is missing".to_owned(),
            Some(found) if found.directory != own.directory => {
                "this is the journal of another node".to_owned()
            }
            Some(found) if own.boots.contains(&found.boots[0]) => return Ok(()),
            Some(found) => format!(
                "this journal (start {}) and the data directory (start {}) are not from the same \
                 start, so one of them is a snapshot or a copy",
                found.boots[0].number, own.boots[1].number
            ),
        };
        self.refuse(
            place,
            format!("{what}; mount the right volume, or name its folder with --journal-dir"),
        )
    }

    /// A copy of a data directory must not take the journals from its original.
    fn refuse_copy(&self, own: &Stamp) -> Result<(), StorageError> {
        let owner = self
            .stamp_at(&own.other)?
            .map(|it| it.other)
            .filter(|it| self.path(it) != self.data_dir);
        let is_waiting = |owner: &Place| {
            Stamp::load(&self.disk(owner), IN_DATA).is_ok_and(|it| it.as_ref() == Some(own))
        };
        let Some(owner) = owner.filter(is_waiting) else { return Ok(()) };
        let detail = format!(
            "{} uses this journal too; rename that directory, or give --journal-dir a copy of the \
             journal's folder",
            self.path(&owner)
        );
        self.refuse(&own.other, detail)
    }

    fn refuse_used(&self, place: &Place) -> Result<(), StorageError> {
        let disk = self.disk(place);
        let mut is_used = self.stamp_at(place)?.is_some();
        for shard in self.shards() {
            is_used |=
                list(&disk, &shard.journal)?.iter().any(|name| generation_of(name).is_some());
        }
        let advice = match place {
            Place::DataDir => "start with the same --journal-dir as before",
            Place::Folder(_) => {
                "give --journal-dir an empty folder, or empty this one if that node is gone for \
                 good"
            }
        };
        let detail = format!(
            "it has the journal of another node, or of another state of this one; {advice}"
        );
        if is_used { self.refuse(place, detail) } else { Ok(()) }
    }

    /// Stamps a folder, and makes the journals' folders in it.
    fn claim(&self, place: &Place) -> Result<(), StorageError> {
        let disk = self.disk(place);
        let other = Place::Folder(self.data_dir.to_owned());
        if *place != Place::DataDir {
            let Identity { directory, boot, .. } = *self.identity;
            Stamp { directory, boots: [boot; 2], other, leftover: None }
                .save(&disk, IN_JOURNALS)?;
        }
        self.shards().try_for_each(|ShardPaths { journal, .. }| {
            disk.create_dir(&journal)
                .map_err(|error| StorageError::io("create", &journal, error))?;
            sync_up(&disk, &journal)
        })
    }

    fn copy(&self, from: &Place, to: &Place) -> Result<(), StorageError> {
        let source = self.disk(from);
        let target = self.disk(to);
        for ShardPaths { journal, .. } in self.shards() {
            for name in list(&source, &journal)?.iter().filter(|name| generation_of(name).is_some())
            {
                let path = format!("{journal}/{name}");
                tracing::info!(path, to = self.path(to), "moving a journal file");
                let bytes = read_whole(&source, &path)?;
                let write = || {
                    let file = target.create(&path)?;
                    // A large write makes the kernel cache the file in large pages.
                    // Small writes to such pages are slower.
                    (0..)
                        .step_by(FILL_BYTES)
                        .zip(bytes.chunks(FILL_BYTES))
                        .try_for_each(|(at, part)| file.write_at(&[part], at))?;
                    // Retention takes this time for that of the records.
                    target.set_modified(&path, source.modified(&path)?)?;
                    file.sync_data()
                };
                write().map_err(|error| {
                    StorageError::io("write", &format!("{}/{path}", self.path(to)), error)
                })?;
            }
            sync_up(&target, &journal)?;
        }
        Ok(())
    }

    fn remove_leftover(&self, own: &mut Stamp) -> Result<(), StorageError> {
        let Some(place) = own.leftover.take() else { return Ok(()) };
        let disk = self.disk(&place);
        // Another volume may be mounted there by now.
        let is_stale =
            |found: Stamp| found.directory == own.directory && !own.boots.contains(&found.boots[0]);
        if place == Place::DataDir || self.stamp_at(&place)?.is_some_and(is_stale) {
            for ShardPaths { dir, journal, .. } in
                self.shards().filter(|it| disk.list(&it.journal).is_ok())
            {
                let names = list(&disk, &journal)?;
                let mut files = names
                    .iter()
                    .filter(|name| generation_of(name.trim_end_matches(".tmp")).is_some());
                files.try_for_each(|name| remove_if_there(&disk, &format!("{journal}/{name}")))?;
                sync_up(&disk, &journal)?;
                // A folder with anything else in it stays.
                _ = disk.remove_dir(&journal).and_then(|()| disk.remove_dir(&dir));
            }
            Stamp::remove(&disk, IN_JOURNALS)?;
        } else if disk.list("").is_ok() {
            // An earlier start may have removed its stamp without a sync.
            sync_up(&disk, "")?;
        }
        own.save(&self.disk(&Place::DataDir), IN_DATA)
    }
}
