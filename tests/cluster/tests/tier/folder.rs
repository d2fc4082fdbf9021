//! [`Folder`]: a store on this machine's disk, whose objects a test can see and damage.

use dlog_cluster_tests::cluster::entries;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

pub struct Folder {
    pub path: PathBuf,
}

pub struct Object {
    pub path: PathBuf,
    pub offsets: Range<u64>,
}

impl Folder {
    /// Makes `dir/store`.
    pub fn new(dir: &Path) -> Folder {
        let path = dir.join("store");
        fs::create_dir_all(&path).expect("our own folder");
        Folder { path }
    }

    pub fn url(&self) -> String {
        format!("file://{}", self.path.display())
    }

    /// The objects of all logs, by log and then by offset.
    pub fn objects(&self) -> Vec<Object> {
        let logs =
            entries(&self.path).into_iter().flat_map(|cluster| entries(&cluster.join("logs")));
        logs.flat_map(|log| entries(&log)).filter_map(Object::at).collect()
    }

    /// Copies the store into `dir/store`.
    pub fn copy_to(&self, dir: &Path) -> Folder {
        let copy = Folder::new(dir);
        copy_folder(&self.path, &copy.path);
        copy
    }

    /// Leaves an empty folder in its place, as a missing mount does.
    pub fn unmount(&self) {
        fs::rename(&self.path, self.path.with_extension("away")).expect("it is mounted");
        fs::create_dir_all(&self.path).expect("our own folder");
    }

    /// Hides whatever was written to the empty folder, as a mount does.
    pub fn mount(&self) {
        let hidden = tempfile::tempdir_in(self.path.with_file_name("")).expect("our own folder");
        fs::rename(&self.path, hidden.path().join("store")).expect("it is there");
        fs::rename(self.path.with_extension("away"), &self.path).expect("it was unmounted");
    }
}

/// Files that vanish meanwhile are left out.
pub fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("our own folder");
    for path in entries(from) {
        let target = to.join(path.file_name().expect("a name"));
        if path.is_dir() { copy_folder(&path, &target) } else { drop(fs::copy(&path, target)) }
    }
}

impl Object {
    /// `None` for a file that is still being written.
    fn at(path: PathBuf) -> Option<Object> {
        let fields = Vec::from_iter(path.file_name()?.to_str()?.strip_suffix(".dlog")?.split('-'));
        let offsets = fields.get(3)?.parse().ok()?..fields[0].parse().ok()?;
        Some(Object { path, offsets })
    }
}
