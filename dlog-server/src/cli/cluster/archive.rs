//! The directory of a backup: its files, and the order in which they become durable.
//!
//! ```text
//! cluster.json                 which cluster it is of
//! groups.json                  how far consumer groups had come
//! users.json                   users, their grants and quotas
//! topics/NAME/topic.json       settings, and how much of each file below counts
//! topics/NAME/PARTITION.batches   Kafka's record batches, byte for byte as the cluster has them
//! ```
//!
//! A file of batches is synced before `topic.json` says how long it is. Bytes behind that length
//! come from a backup that was cut off. The next one keeps their intact batches.

pub mod batches;
pub mod groups;
mod users;

use crate::out;
use anyhow::{Context, bail};
use batches::Extent;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// The version of the directory's layout.
const VERSION: u32 = 1;

/// `cluster.json`.
#[derive(Serialize, Deserialize, Debug)]
struct ClusterFile {
    version: u32,
    cluster_id: String,
}

/// `topic.json`.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct TopicFile {
    /// The topic's name.
    pub name: String,
    /// Its id in the cluster: another topic of the same name has another one.
    pub id: u64,
    /// How many replicas each partition is to have.
    pub replicas: u32,
    /// Every setting, defaults too.
    pub config: BTreeMap<String, String>,
    /// When its newest backup ended; `None` before the first has.
    pub backed_up_at: Option<String>,
    /// How much of each partition's file counts, in order.
    pub partitions: Vec<Extent>,
}

impl TopicFile {
    /// Records of all partitions.
    pub fn records(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.records).sum()
    }

    /// Bytes of all partitions.
    pub fn bytes(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.bytes).sum()
    }

    fn is_in_order(&self) -> bool {
        (0..).zip(&self.partitions).all(|(number, has)| has.partition == number)
    }
}

/// A backup's directory, locked against others.
#[derive(Debug)]
pub struct Archive {
    dir: PathBuf,
    _lock: File,
}

impl Archive {
    /// The directory for a backup of this cluster; made, for its user alone, if it is missing.
    ///
    /// # Errors
    /// If it holds something else, or another cluster's backup, or another command works on it.
    pub fn for_backup(dir: &Path, cluster_id: &str) -> anyhow::Result<Archive> {
        let cannot = || format!("can't make {}", dir.display());
        DirBuilder::new().recursive(true).mode(0o700).create(dir).with_context(cannot)?;
        let archive = Archive { dir: dir.to_owned(), _lock: lock(dir, File::try_lock)? };
        let path = dir.join("cluster.json");
        match read_json::<ClusterFile>(&path)? {
            Some(known) => {
                check_version(&path, known.version)?;
                if known.cluster_id != cluster_id {
                    let (dir, other) = (dir.display(), known.cluster_id);
                    bail!("{dir} has a backup of cluster {other}, and this is {cluster_id}; give another directory");
                }
            }
            None => {
                let names = names(dir)?;
                // A new file system has a folder of its own.
                let foreign = names.iter().find(|name| !["lost+found", "cluster.json.new"].contains(&name.as_str()));
                if let Some(foreign) = foreign {
                    bail!("{} has no backup and isn't empty: it has {foreign}; give another directory", dir.display());
                }
                write_json(&path, &ClusterFile { version: VERSION, cluster_id: cluster_id.to_owned() })?;
            }
        }
        fs::create_dir_all(dir.join("topics")).with_context(cannot)?;
        sync_dir(dir)?;
        Ok(archive)
    }

    /// The directory of a backup that is there. Nothing is written to it.
    ///
    /// # Errors
    /// If it is none, or a backup works on it.
    pub fn for_restore(dir: &Path) -> anyhow::Result<Archive> {
        let path = dir.join("cluster.json");
        let known: Option<ClusterFile> = read_json(&path)?;
        let known =
            known.with_context(|| format!("{} has no backup; `dlog cluster backup DIR` makes one", dir.display()))?;
        check_version(&path, known.version)?;
        Ok(Archive { dir: dir.to_owned(), _lock: lock(dir, File::try_lock_shared)? })
    }

    /// Names of the topics that it has something of, sorted.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn topic_names(&self) -> anyhow::Result<Vec<String>> {
        names(&self.dir.join("topics"))
    }

    /// The saved description of a topic, if there is one.
    ///
    /// # Errors
    /// If it can't be read, or isn't consistent.
    pub fn topic(&self, name: &str) -> anyhow::Result<Option<TopicFile>> {
        let path = self.topic_dir(name).join("topic.json");
        let topic: Option<TopicFile> = read_json(&path)?;
        if topic.as_ref().is_some_and(|topic| topic.name != name || !topic.is_in_order()) {
            bail!("{} is damaged: its name isn't {name}, or its partitions aren't 0, 1, 2, …", path.display());
        }
        Ok(topic)
    }

    /// Saves a topic's description and syncs it. The topic's files must be synced before.
    ///
    /// # Errors
    /// If it can't be written.
    pub fn write_topic(&self, topic: &TopicFile) -> anyhow::Result<()> {
        let dir = self.topic_dir(&topic.name);
        if !dir.exists() {
            fs::create_dir(&dir).with_context(|| format!("can't make {}", dir.display()))?;
            sync_dir(&self.dir.join("topics"))?;
        }
        write_json(&dir.join("topic.json"), topic)
    }

    /// The file of a partition.
    pub fn partition_path(&self, topic: &str, partition: u32) -> PathBuf {
        self.topic_dir(topic).join(format!("{partition}.batches"))
    }

    fn topic_dir(&self, name: &str) -> PathBuf {
        self.dir.join("topics").join(name)
    }
}

/// The names in a folder, sorted.
fn names(dir: &Path) -> anyhow::Result<Vec<String>> {
    let cannot = || format!("can't read {}", dir.display());
    let mut names = Vec::new();
    for entry in fs::read_dir(dir).with_context(cannot)? {
        names.push(entry.with_context(cannot)?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// Holds the directory as long as the file lives. Where the file system knows no locks, it goes on
/// without.
fn lock(dir: &Path, take: impl Fn(&File) -> Result<(), TryLockError>) -> anyhow::Result<File> {
    let file = File::open(dir).with_context(|| format!("can't open {}", dir.display()))?;
    match take(&file) {
        Err(TryLockError::WouldBlock) => {
            bail!("another backup or restore works on {}; wait for its end", dir.display())
        }
        Err(TryLockError::Error(error)) => out::note(format!("can't lock {}: {error}", dir.display())),
        Ok(()) => {}
    }
    Ok(file)
}

fn check_version(path: &Path, version: u32) -> anyhow::Result<()> {
    if version != VERSION {
        bail!("{} says version {version}, and this dlog knows version {VERSION}; use a newer dlog", path.display());
    }
    Ok(())
}

/// Reads a JSON file; `None` if there is none.
fn read_json<T: DeserializeOwned>(path: &Path) -> anyhow::Result<Option<T>> {
    match fs::read(path) {
        Ok(bytes) => {
            let read = serde_json::from_slice(&bytes);
            read.map(Some).with_context(|| format!("{} is damaged", path.display()))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("can't read {}", path.display())),
    }
}

/// Writes a file anew: after a crash it is the old one or the new one.
fn write_json(path: &Path, value: &impl Serialize) -> anyhow::Result<()> {
    let new = path.with_extension("json.new");
    let write = || -> anyhow::Result<()> {
        let mut file = File::create(&new)?;
        file.write_all(&serde_json::to_vec_pretty(value)?)?;
        file.write_all(b"\n")?;
        file.sync_all()?;
        fs::rename(&new, path)?;
        sync_dir(path.parent().unwrap_or(Path::new(".")))
    };
    write().with_context(|| format!("can't write {}", path.display()))
}

/// Makes names in a folder durable.
fn sync_dir(dir: &Path) -> anyhow::Result<()> {
    File::open(dir).and_then(|dir| dir.sync_all()).with_context(|| format!("can't sync {}", dir.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_belongs_to_one_cluster_and_one_command_at_a_time() {
        let dir = tempfile::tempdir().expect("a folder");
        let said = |result: anyhow::Result<Archive>| format!("{:#}", result.expect_err("refused"));
        assert!(said(Archive::for_restore(dir.path())).contains("has no backup"));
        let first = Archive::for_backup(dir.path(), "a").expect("an empty folder");
        assert!(said(Archive::for_restore(dir.path())).contains("another backup or restore works on"));
        drop(first);
        assert!(said(Archive::for_backup(dir.path(), "b")).contains("a backup of cluster a"));
        let readers = [Archive::for_restore(dir.path()), Archive::for_restore(dir.path())];
        assert!(readers.iter().all(Result::is_ok), "several may read");
        assert!(said(Archive::for_backup(dir.path(), "a")).contains("another backup or restore works on"));
        let other = tempfile::tempdir().expect("a folder");
        fs::write(other.path().join("identity"), "").expect("our own file");
        assert!(said(Archive::for_backup(other.path(), "a")).contains("isn't empty: it has identity"));
    }

    #[test]
    fn what_is_said_of_a_topic_comes_back() {
        let dir = tempfile::tempdir().expect("a folder");
        let archive = Archive::for_backup(dir.path(), "a").expect("an empty folder");
        assert_eq!(archive.topic("t").expect("readable"), None);
        let config = [("retention.ms".to_owned(), "5".to_owned())].into();
        let partitions = vec![Extent { partition: 0, bytes: 9, records: 2, first_offset: 3, next_offset: 5 }];
        let topic = TopicFile { name: "t".into(), id: 7, replicas: 3, config, backed_up_at: None, partitions };
        archive.write_topic(&topic).expect("written");
        assert_eq!(archive.topic("t").expect("readable"), Some(topic));
        assert_eq!(archive.topic_names().expect("readable"), ["t"]);
        fs::write(dir.path().join("topics/t/topic.json"), "{").expect("our own file");
        assert!(format!("{:#}", archive.topic("t").expect_err("damaged")).contains("topic.json is damaged"));
    }
}
