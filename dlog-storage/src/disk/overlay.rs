//! [`Overlay`]: a disk that reads another one, and keeps its own changes in memory. A shard can be
//! opened on it to see what a start would find, without a write to its files.

use super::whole_file::join;
use super::{Disk, DiskFile};
use dlog_core::TimestampMs;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard};

const PAGE_BYTES: u64 = 4096;

#[derive(Clone)]
pub struct Overlay<D: Disk> {
    base: D,
    /// By path. An entry also decides about all paths below it that have none.
    entries: Arc<Mutex<Entries<D>>>,
}

type Entries<D> = BTreeMap<String, Entry<D>>;

#[derive(Clone)]
enum Entry<D: Disk> {
    Missing,
    NewFolder,
    File(OverlayFile<D>),
    /// Whatever the base has at this path.
    Base(String),
}

pub struct OverlayFile<D: Disk> {
    clock: D,
    content: Arc<Mutex<Content<D::File>>>,
}

// Deriving it would demand that the base's files can be cloned.
impl<D: Disk> Clone for OverlayFile<D> {
    fn clone(&self) -> Self {
        OverlayFile { clock: self.clock.clone(), content: Arc::clone(&self.content) }
    }
}

struct Content<F> {
    base: Option<F>,
    /// So many bytes of the base still count. A truncation lowers that.
    base_bytes: u64,
    bytes: u64,
    /// The changed pages, by their positions.
    pages: BTreeMap<u64, Vec<u8>>,
    modified: TimestampMs,
}

impl<D: Disk> Overlay<D> {
    pub fn new(base: &D) -> Overlay<D> {
        Overlay { base: base.clone(), entries: Arc::default() }
    }

    fn entries(&self) -> MutexGuard<'_, Entries<D>> {
        self.entries.lock().expect("no holder panics")
    }

    fn find(&self, path: &str) -> Entry<D> {
        let entries = self.entries();
        if let Some(entry) = entries.get(path) {
            return entry.clone();
        }
        let nearest = path
            .rmatch_indices('/')
            .find_map(|(at, _)| Some((entries.get(&path[..at])?, &path[at..])));
        match nearest {
            None => Entry::Base(path.to_owned()),
            Some((Entry::Base(folder), rest)) => Entry::Base(format!("{folder}{rest}")),
            Some(_) => Entry::Missing,
        }
    }

    fn exists(&self, path: &str) -> bool {
        !self.list(path).is_err_and(|error| error.kind() == ErrorKind::NotFound)
    }

    fn add_file(
        &self,
        path: &str,
        base: Option<D::File>,
        modified: TimestampMs,
    ) -> io::Result<OverlayFile<D>> {
        let bytes = base.as_ref().map_or(Ok(0), DiskFile::len)?;
        let content = Content { base, base_bytes: bytes, bytes, pages: BTreeMap::new(), modified };
        let file = OverlayFile { clock: self.base.clone(), content: Arc::new(Mutex::new(content)) };
        self.entries().insert(path.to_owned(), Entry::File(file.clone()));
        Ok(file)
    }

    /// Removes a path. Returns the entries below it, each with the rest of its path.
    fn take(&self, path: &str) -> Vec<(String, Entry<D>)> {
        let mut entries = self.entries();
        entries.insert(path.to_owned(), Entry::Missing);
        let below = entries.extract_if(paths_below(path), |_, _| true);
        below.map(|(inner, entry)| (inner[path.len()..].to_owned(), entry)).collect()
    }
}

/// The sign after `/` is `0`.
fn paths_below(folder: &str) -> std::ops::Range<String> {
    if folder.is_empty() {
        String::new()..char::MAX.to_string()
    } else {
        format!("{folder}/")..format!("{folder}0")
    }
}

impl<D: Disk> Disk for Overlay<D> {
    type File = OverlayFile<D>;

    fn open(&self, path: &str) -> io::Result<Self::File> {
        match self.find(path) {
            Entry::Missing => Err(ErrorKind::NotFound.into()),
            Entry::NewFolder => Err(ErrorKind::IsADirectory.into()),
            Entry::File(file) => Ok(file),
            Entry::Base(base) => {
                self.add_file(path, Some(self.base.open(&base)?), self.base.modified(&base)?)
            }
        }
    }

    fn create(&self, path: &str) -> io::Result<Self::File> {
        if self.exists(path) {
            return Err(ErrorKind::AlreadyExists.into());
        }
        if !self.exists(path.rsplit_once('/').map_or("", |(folder, _)| folder)) {
            return Err(ErrorKind::NotFound.into());
        }
        self.add_file(path, None, self.now())
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        for folder in path.match_indices('/').map(|(at, _)| &path[..at]).chain([path]) {
            if !self.exists(folder) {
                self.entries().insert(folder.to_owned(), Entry::NewFolder);
            }
        }
        Ok(())
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let mut names = match self.find(path) {
            Entry::Missing => return Err(ErrorKind::NotFound.into()),
            Entry::File(_) => return Err(ErrorKind::NotADirectory.into()),
            Entry::NewFolder => BTreeSet::new(),
            Entry::Base(base) => self.base.list(&base)?.into_iter().collect(),
        };
        let prefix_bytes = join(path, "").len();
        for (inner, entry) in self.entries().range(paths_below(path)) {
            let name = &inner[prefix_bytes..];
            if matches!(entry, Entry::Missing) {
                names.remove(name);
            } else if !name.contains('/') {
                names.insert(name.to_owned());
            }
        }
        Ok(names.into_iter().collect())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if !self.exists(from) {
            return Err(ErrorKind::NotFound.into());
        }
        let entry = self.find(from);
        let below = self.take(from);
        self.take(to);
        let mut entries = self.entries();
        entries.insert(to.to_owned(), entry);
        entries.extend(below.into_iter().map(|(rest, entry)| (format!("{to}{rest}"), entry)));
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        match self.list(path) {
            Ok(_) => return Err(ErrorKind::IsADirectory.into()),
            Err(error) if error.kind() == ErrorKind::NotADirectory => self.take(path),
            Err(error) => return Err(error),
        };
        Ok(())
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        if !self.list(path)?.is_empty() {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        self.take(path);
        Ok(())
    }

    fn sync_dir(&self, _path: &str) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(u64::MAX / 2)
    }

    fn now(&self) -> TimestampMs {
        self.base.now()
    }

    fn modified(&self, path: &str) -> io::Result<TimestampMs> {
        match self.find(path) {
            Entry::Base(base) => self.base.modified(&base),
            _ => Ok(self.open(path)?.content().modified),
        }
    }

    fn set_modified(&self, path: &str, at: TimestampMs) -> io::Result<()> {
        self.open(path)?.content().modified = at;
        Ok(())
    }
}

impl<D: Disk> OverlayFile<D> {
    fn content(&self) -> MutexGuard<'_, Content<D::File>> {
        self.content.lock().expect("no holder panics")
    }
}

impl<F: DiskFile> Content<F> {
    /// Reads what the base has at a position, and zeros after it.
    fn read_base(&self, into: &mut [u8], position: u64) -> io::Result<()> {
        into.fill(0);
        let count = self.base_bytes.saturating_sub(position).min(into.len() as u64) as usize;
        if let Some(base) = &self.base
            && count > 0
        {
            base.read_at(&mut into[..count], position)?;
        }
        Ok(())
    }

    fn write(&mut self, mut bytes: &[u8], mut position: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            let start = position - position % PAGE_BYTES;
            let within = (position % PAGE_BYTES) as usize;
            let (part, rest) = bytes.split_at(bytes.len().min(PAGE_BYTES as usize - within));
            if !self.pages.contains_key(&start) {
                let mut page = vec![0; PAGE_BYTES as usize];
                self.read_base(&mut page, start)?;
                self.pages.insert(start, page);
            }
            self.pages.get_mut(&start).expect("it was just added")[within..][..part.len()]
                .copy_from_slice(part);
            (bytes, position) = (rest, position + part.len() as u64);
            self.bytes = self.bytes.max(position);
        }
        Ok(())
    }
}

impl<D: Disk> DiskFile for OverlayFile<D> {
    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        let content = self.content();
        let count = content.bytes.saturating_sub(position).min(into.len() as u64);
        content.read_base(&mut into[..count as usize], position)?;
        for (start, page) in content.pages.range(position - position % PAGE_BYTES..position + count)
        {
            let from = position.max(*start);
            let end = (position + count).min(start + PAGE_BYTES);
            let changed = &page[(from - start) as usize..(end - start) as usize];
            into[(from - position) as usize..][..changed.len()].copy_from_slice(changed);
        }
        Ok(count as usize)
    }

    fn write_at(&self, parts: &[&[u8]], mut position: u64) -> io::Result<()> {
        let mut content = self.content();
        content.modified = self.clock.now();
        for part in parts {
            content.write(part, position)?;
            position += part.len() as u64;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        let mut content = self.content();
        content.pages.split_off(&bytes);
        if let Some(page) = content.pages.get_mut(&(bytes - bytes % PAGE_BYTES)) {
            page[(bytes % PAGE_BYTES) as usize..].fill(0);
        }
        (content.bytes, content.base_bytes, content.modified) =
            (bytes, content.base_bytes.min(bytes), self.clock.now());
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.content().bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimDisk;

    #[test]
    fn it_conforms_and_writes_nothing() {
        let base = SimDisk::with_seed(1);
        crate::disk::disk_conformance::check(&Overlay::new(&base));
        assert!(base.list("").expect("listed").is_empty());
    }

    #[test]
    fn changes_lie_over_the_files_of_the_base() {
        let (base, old) = (SimDisk::with_seed(1), Vec::from_iter((0..10_000).map(|at| at as u8)));
        base.create_dir("a").expect("made");
        for path in ["a/changed", "a/removed", "a/same"] {
            base.create(path).and_then(|file| file.write_at(&[&old], 0)).expect("written");
        }
        let overlay = Overlay::new(&base);
        let file = overlay.open("a/changed").expect("there");
        file.write_at(&[b"new"], 4095).and_then(|()| file.set_len(9000)).expect("changed");
        file.set_len(9002).and_then(|()| overlay.remove("a/removed")).expect("changed");
        overlay.rename("a", "b").expect("renamed");

        let read = |path| overlay.open(path).and_then(|file| file.read_vec(20_000, 0)).expect(path);
        assert_eq!(read("b/changed"), [&old[..4095], b"new", &old[4098..9000], &[0, 0]].concat());
        assert_eq!(read("b/same"), old);
        assert_eq!(overlay.list("b").expect("listed"), ["changed", "same"]);
        assert_eq!(overlay.list("").expect("listed"), ["b"]);
        assert_eq!(
            base.open("a/changed").and_then(|file| file.read_vec(20_000, 0)).expect("there"),
            old
        );
    }
}
