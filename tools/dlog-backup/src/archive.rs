//! The directory of a backup: its files, and the order in which they become durable.
//!
//! ```text
//! cluster.json                 the source cluster, and what belongs to the backup
//! groups.json                  the committed offsets of consumer groups
//! defaults.json                the defaults of new topics, if the cluster has had any
//! users.json                   users, their grants and quotas
//! topics/NAME/topic.json       settings, and the valid length of each file below
//! topics/NAME/PARTITION.batches   Kafka record batches, byte for byte as in the cluster
//! topics/NAME/PARTITION-RUN.tail  those behind a transaction that was open
//! ```
//!
//! A file of batches is synced before `topic.json` records its length. Bytes after that length
//! come from an interrupted backup. The next backup keeps their intact batches.

pub mod batches;
mod contents;
pub mod defaults;
pub mod gaps;
pub mod groups;
pub mod jobs;
pub mod letters;
pub mod new_backup;
mod staging;
pub mod tails;
pub mod users;

use anyhow::{Context, bail};
use batches::{BatchReader, Extent};
use contents::Contents;
use dlog_format::out;
use gaps::Gap;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io::{ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use tails::Tail;

/// The version of the directory's layout.
const VERSION: u32 = 1;
/// Names that a directory may have and still count as empty: those of file systems and file
/// managers, and that of a first backup that was interrupted at once.
const IGNORED: [&str; 5] =
    ["lost+found", ".DS_Store", "Thumbs.db", "desktop.ini", "cluster.json.new"];
/// The bit of a mode that marks a directory as shared by all users.
const STICKY: u32 = 0o1000;

/// `cluster.json`.
#[derive(Serialize, Deserialize, Debug)]
struct ClusterFile {
    version: u32,
    cluster_id: String,
    contents: Option<Contents>,
}

impl ClusterFile {
    fn new(cluster_id: &str, contents: Option<Contents>) -> ClusterFile {
        ClusterFile { version: VERSION, cluster_id: cluster_id.to_owned(), contents }
    }
}

/// A JSON file of a backup that is damaged or missing.
#[derive(Debug, thiserror::Error)]
#[error("{path} is damaged ({why})")]
pub struct BadFile {
    pub path: String,
    pub why: String,
}

impl BadFile {
    pub fn new(path: &Path, why: impl Into<String>) -> BadFile {
        BadFile { path: path.display().to_string(), why: why.into() }
    }
}

/// `topic.json`.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicFile {
    pub name: String,
    /// A topic that is deleted and created again has a different id.
    pub id: u64,
    /// The replication factor.
    pub replicas: u32,
    /// The settings that were set. Backups up to version 0.9 also have some defaults.
    pub config: BTreeMap<String, String>,
    /// The names of the settings that weren't set; empty if version 0.2 made the backup.
    #[serde(default)]
    pub config_defaults: Vec<String>,
    /// When its newest backup ended; `None` before the first has.
    pub backed_up_at: Option<String>,
    /// The valid part of each partition's file, in partition order.
    pub partitions: Vec<Extent>,
    /// Each partition's log start at the newest backup; empty if version 0.2 made that.
    #[serde(default)]
    pub log_starts: Vec<u64>,
    /// How many offsets right below a log start had no record that a reader gets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hidden_below_start: BTreeMap<u32, u64>,
    /// Each partition's `tombstones_below` when its first record was saved; missing ones are 0. No
    /// saved record belongs to a key that a tombstone below it has deleted.
    #[serde(default)]
    pub tombstones_below: Vec<u64>,
    /// The offset up to which a partition was read, if markers or aborted records followed its last
    /// saved record. Their deletion is no loss.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub read_to: BTreeMap<u32, u64>,
    /// The transactions that were open when the backup of a survivor went past them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open_transactions: Vec<PassedTransaction>,
    /// The nodes that were saved with `--node` since the last backup from the leaders.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub survivors: BTreeSet<String>,
    /// The other records that survivors couldn't give, and that no later run has added.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<Gap>,
    /// The partitions whose files end with records that weren't known to be committed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unconfirmed: BTreeMap<u32, Unconfirmed>,
    /// The run at whose cut it ends, which is a time in microseconds. `None` if it ends at none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut: Option<u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tails: BTreeMap<u32, Tail>,
    /// The offsets that tails have covered. A cluster that was restored into them may lack a
    /// transaction that has committed since.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub passed: BTreeMap<u32, Vec<Range<u64>>>,
}

#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Unconfirmed {
    pub node: String,
    pub from: u64,
}

/// A transaction whose records a partition's file lacks.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct PassedTransaction {
    pub partition: u32,
    pub producer_id: i64,
    /// The offset from which they were left out.
    pub from: u64,
}

impl TopicFile {
    fn extents(&self) -> impl Iterator<Item = &Extent> {
        self.partitions.iter().chain(self.tails.values().map(|tail| &tail.has))
    }

    pub fn records(&self) -> u64 {
        self.extents().map(|has| has.records).sum()
    }

    pub fn bytes(&self) -> u64 {
        self.extents().map(|has| has.bytes).sum()
    }

    /// A partition's log start at the newest backup.
    pub fn log_start(&self, partition: u32) -> u64 {
        let at = partition as usize;
        self.log_starts.get(at).copied().unwrap_or(self.partitions[at].first_offset)
    }

    /// A reader before this offset had lost records at the newest backup.
    pub fn lost_below(&self, partition: u32) -> u64 {
        let hidden = self.hidden_below_start.get(&partition).copied().unwrap_or(0);
        self.log_start(partition).saturating_sub(hidden)
    }

    /// The offset up to which a partition's main file is complete.
    pub fn stable_end(&self, partition: u32) -> u64 {
        let read_to = self.read_to.get(&partition).copied().unwrap_or(0);
        self.partitions[partition as usize].next_offset.max(self.log_start(partition)).max(read_to)
    }

    /// Where a partition ends after a restore; `None` if the backup lacks it.
    pub fn end(&self, partition: u32) -> Option<u64> {
        let of_tail = self.tails.get(&partition).map_or(0, |tail| tail.has.next_offset);
        self.partitions.get(partition as usize).map(|_| self.stable_end(partition).max(of_tail))
    }

    /// The settings that were set.
    pub fn own_settings(&self) -> BTreeMap<String, String> {
        let mut own = self.config.clone();
        own.retain(|key, _| !self.config_defaults.contains(key));
        own
    }

    fn is_in_order(&self) -> bool {
        !self.partitions.is_empty()
            && (0..).zip(&self.partitions).all(|(number, has)| has.partition == number)
            && self.tails.iter().all(|(number, tail)| {
                tail.has.partition == *number && (*number as usize) < self.partitions.len()
            })
    }
}

/// A backup's directory, locked against others.
#[derive(Debug)]
pub struct Archive {
    dir: PathBuf,
    /// The id of the cluster that it is a backup of.
    pub cluster_id: String,
    /// `None` if only version 0.2 has written to it.
    contents: Mutex<Option<Contents>>,
    _lock: File,
}

impl Archive {
    /// Opens the directory for a backup of this cluster. Creates it if necessary, and makes it
    /// accessible only to its owner.
    ///
    /// # Errors
    /// If it holds other files or another cluster's backup, or another command is using it.
    pub fn for_backup(dir: &Path, cluster_id: &str) -> anyhow::Result<Archive> {
        let cannot = || format!("can't create {}", dir.display());
        DirBuilder::new().recursive(true).mode(0o700).create(dir).with_context(cannot)?;
        let lock = lock(dir, File::try_lock)?;
        let path = dir.join("cluster.json");
        let contents = match read_json::<ClusterFile>(&path)? {
            Some(known) => {
                check_version(&path, known.version)?;
                if known.cluster_id != cluster_id {
                    let dir = dir.display();
                    let other = known.cluster_id;
                    bail!(
                        "{dir} has a backup of cluster {other}, but this is cluster {cluster_id}; \
                         use another directory"
                    );
                }
                known.contents
            }
            None => {
                if let Some(foreign) = first_file(dir)? {
                    bail!(
                        "{} has no backup and isn't empty: it contains {foreign}; use another \
                         directory",
                        dir.display()
                    );
                }
                write_json(&path, &ClusterFile::new(cluster_id, None))?;
                None
            }
        };
        make_private(dir)?;
        Ok(Archive {
            dir: dir.to_owned(),
            cluster_id: cluster_id.to_owned(),
            contents: Mutex::new(contents),
            _lock: lock,
        })
    }

    /// Opens an existing backup, read-only.
    ///
    /// # Errors
    /// If the directory has no backup, or a backup is writing to it.
    pub fn for_restore(dir: &Path) -> anyhow::Result<Archive> {
        let path = dir.join("cluster.json");
        let no_backup = || {
            format!(
                "{} has no backup (no cluster.json); `dlog cluster backup DIR` creates one",
                dir.display()
            )
        };
        let lock =
            dir.exists().then(|| lock(dir, File::try_lock_shared)).with_context(no_backup)??;
        let ClusterFile { version, cluster_id, contents } =
            read_json(&path)?.with_context(no_backup)?;
        check_version(&path, version)?;
        Ok(Archive { dir: dir.to_owned(), cluster_id, contents: Mutex::new(contents), _lock: lock })
    }

    /// The saved description of a topic, if there is one.
    ///
    /// # Errors
    /// If it can't be read, or isn't consistent.
    pub fn topic(&self, name: &str) -> anyhow::Result<Option<TopicFile>> {
        let path = self.current(self.topic_path(name));
        let topic: Option<TopicFile> = read_json(&path)?;
        if topic.as_ref().is_some_and(|topic| topic.name != name || !topic.is_in_order()) {
            bail!(BadFile::new(
                &path,
                format!("its name isn't {name}, or its partitions aren't 0, 1, 2, …")
            ));
        }
        Ok(topic)
    }

    /// Corrects the numbers of records if version 0.2 wrote the description.
    ///
    /// # Errors
    /// If a file of batches can't be read.
    pub fn recount(&self, mut topic: TopicFile) -> anyhow::Result<TopicFile> {
        if topic.log_starts.is_empty() {
            for has in topic.partitions.iter_mut().filter(|has| has.bytes > 0) {
                *has =
                    BatchReader::recount(&self.partition_path(&topic.name, has.partition), *has)?;
            }
        }
        Ok(topic)
    }

    /// Saves a topic's description and syncs it. The topic's files must be synced before.
    ///
    /// # Errors
    /// If it can't be written.
    pub fn write_topic(&self, topic: &TopicFile) -> anyhow::Result<()> {
        self.write_topic_at(&self.topic_path(&topic.name), topic)
    }

    /// As [`Archive::write_topic`], but it counts only after [`Archive::finish`].
    ///
    /// # Errors
    /// If it can't be written.
    pub fn stage_topic(&self, topic: &TopicFile) -> anyhow::Result<()> {
        self.write_topic_at(&staging::staged(&self.topic_path(&topic.name)), topic)
    }

    fn write_topic_at(&self, path: &Path, topic: &TopicFile) -> anyhow::Result<()> {
        // Other topics go on during the syncs.
        tokio::task::block_in_place(|| {
            private_dir(&self.topic_dir(&topic.name))?;
            write_json(path, topic)
        })
    }

    pub fn topic_path(&self, topic: &str) -> PathBuf {
        self.topic_dir(topic).join("topic.json")
    }

    pub fn partition_path(&self, topic: &str, partition: u32) -> PathBuf {
        self.topic_dir(topic).join(format!("{partition}.batches"))
    }

    pub fn topic_dir(&self, name: &str) -> PathBuf {
        self.dir.join("topics").join(name)
    }
}

/// The names in a directory, sorted; none if it is missing.
fn names(dir: &Path) -> anyhow::Result<Vec<String>> {
    let cannot = || format!("can't read {}", dir.display());
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.with_context(cannot)?,
    };
    let mut names = Vec::new();
    for entry in entries {
        names.push(entry.with_context(cannot)?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// A name in a directory, unless the directory counts as empty.
fn first_file(dir: &Path) -> anyhow::Result<Option<String>> {
    Ok(names(dir)?
        .into_iter()
        .find(|name| !IGNORED.contains(&name.as_str()) && !name.starts_with("._")))
}

/// Locks the directory until the returned file is dropped. Continues without a lock if the file
/// system doesn't support locks.
fn lock(dir: &Path, take: impl Fn(&File) -> Result<(), TryLockError>) -> anyhow::Result<File> {
    let file = File::open(dir).with_context(|| format!("can't open {}", dir.display()))?;
    match take(&file) {
        Err(TryLockError::WouldBlock) => {
            bail!("another backup or restore is using {}; wait for it to finish", dir.display())
        }
        Err(TryLockError::Error(error)) => {
            out::note(format!("can't lock {}: {error}", dir.display()))
        }
        Ok(()) => {}
    }
    Ok(file)
}

fn check_version(path: &Path, version: u32) -> anyhow::Result<()> {
    if version != VERSION {
        bail!(
            "{} has format version {version}, but this dlog supports version {VERSION}; use a \
             newer dlog",
            path.display()
        );
    }
    Ok(())
}

/// Reads a JSON file; `None` if there is none.
fn read_json<T: DeserializeOwned>(path: &Path) -> anyhow::Result<Option<T>> {
    match fs::read(path) {
        Ok(bytes) => serde_json::from_slice(&bytes)
            .map(Some)
            .map_err(|error| BadFile::new(path, error.to_string()).into()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("can't read {}", path.display())),
    }
}

/// Replaces a file atomically.
fn write_json(path: &Path, value: &impl Serialize) -> anyhow::Result<()> {
    let new = path.with_extension("json.new");
    let write = || -> anyhow::Result<()> {
        let mut file = private_file(&new, OpenOptions::new().create(true).truncate(true))?;
        file.write_all(&serde_json::to_vec_pretty(value)?)?;
        file.write_all(b"\n")?;
        file.sync_all()?;
        fs::rename(&new, path)?;
        sync_dir(path.parent().unwrap_or(Path::new(".")))
    };
    write().with_context(|| format!("can't write {}", path.display()))
}

/// Closes a backup's directory to others, also if it existed before or version 0.2 wrote to it.
fn make_private(dir: &Path) -> anyhow::Result<()> {
    // A sticky directory, such as /tmp, is shared on purpose. And that of another user, such as a
    // mount point, refuses the change. So what is inside must be private too.
    if dir.metadata().is_ok_and(|dir| dir.permissions().mode() & STICKY == 0) {
        private_dir(dir)?;
    }
    for name in ["cluster.json", groups::FILE, users::FILE] {
        let _ = fs::set_permissions(dir.join(name), Permissions::from_mode(0o600));
    }
    private_dir(&dir.join("topics"))
}

/// Opens a file for writing, and lets only its owner read it.
fn private_file(path: &Path, options: &mut OpenOptions) -> std::io::Result<File> {
    let file = options.write(true).mode(0o600).open(path)?;
    // For a file that was there already. Some file systems have no modes, and refuse this.
    let _ = file.set_permissions(Permissions::from_mode(0o600));
    Ok(file)
}

/// Creates a directory if it is missing, accessible only to its owner.
fn private_dir(dir: &Path) -> anyhow::Result<()> {
    if dir.is_dir() {
        let _ = fs::set_permissions(dir, Permissions::from_mode(0o700));
        return Ok(());
    }
    DirBuilder::new()
        .mode(0o700)
        .create(dir)
        .with_context(|| format!("can't create {}", dir.display()))?;
    sync_dir(dir.parent().unwrap_or(Path::new(".")))
}

/// Makes names in a directory durable.
fn sync_dir(dir: &Path) -> anyhow::Result<()> {
    File::open(dir)
        .and_then(|dir| dir.sync_all())
        .with_context(|| format!("can't sync {}", dir.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::missing::Why;

    #[test]
    fn a_directory_belongs_to_one_cluster_and_one_command_at_a_time() {
        let dir = tempfile::tempdir().expect("a folder");
        let said = |result: anyhow::Result<Archive>| format!("{:#}", result.expect_err("refused"));
        assert!(said(Archive::for_restore(dir.path())).contains("has no backup"));
        let first = Archive::for_backup(dir.path(), "a").expect("an empty folder");
        assert!(
            said(Archive::for_restore(dir.path())).contains("another backup or restore is using")
        );
        drop(first);
        assert!(said(Archive::for_backup(dir.path(), "b")).contains("a backup of cluster a"));
        let readers = [Archive::for_restore(dir.path()), Archive::for_restore(dir.path())];
        assert!(readers.iter().all(Result::is_ok), "several may read");
        assert!(
            said(Archive::for_backup(dir.path(), "a"))
                .contains("another backup or restore is using")
        );
        let other = tempfile::tempdir().expect("a folder");
        fs::write(other.path().join("identity"), "").expect("our own file");
        assert!(
            said(Archive::for_backup(other.path(), "a"))
                .contains("isn't empty: it contains identity")
        );
    }

    #[test]
    fn an_existing_directory_becomes_private_unless_it_is_shared_or_refused() {
        let modes_after = |mode: u32, file: &str| {
            let dir = tempfile::tempdir().expect("a folder");
            let path = dir.path().join(file);
            fs::write(&path, r#"{"version":1,"cluster_id":"a"}"#).expect("our own file");
            for (path, mode) in [(dir.path(), mode), (path.as_path(), 0o644)] {
                fs::set_permissions(path, Permissions::from_mode(mode)).expect("our own");
            }
            drop(Archive::for_backup(dir.path(), "a"));
            [dir.path(), path.as_path()]
                .map(|path| path.metadata().expect("it exists").permissions().mode() & 0o1777)
        };
        assert_eq!(modes_after(0o755, "cluster.json"), [0o700, 0o600]);
        assert_eq!(modes_after(0o1777, "cluster.json"), [0o1777, 0o600]);
        assert_eq!(modes_after(0o755, "foreign"), [0o755, 0o644]);
    }

    #[test]
    fn what_is_said_of_a_topic_comes_back() {
        let dir = tempfile::tempdir().expect("a folder");
        let archive = Archive::for_backup(dir.path(), "a").expect("an empty folder");
        assert_eq!(archive.topic("t").expect("readable"), None);
        let config = [("retention.ms".to_owned(), "5".to_owned())].into();
        let partitions =
            vec![Extent { partition: 0, bytes: 9, records: 2, first_offset: 3, next_offset: 5 }];
        let topic = TopicFile {
            name: "t".into(),
            id: 7,
            replicas: 3,
            config,
            config_defaults: vec!["retention.ms".into()],
            backed_up_at: None,
            partitions,
            log_starts: vec![4],
            hidden_below_start: [(0, 1)].into(),
            tombstones_below: vec![2],
            read_to: [(0, 6)].into(),
            open_transactions: vec![PassedTransaction { partition: 0, producer_id: 1, from: 4 }],
            survivors: ["n1".to_owned()].into(),
            cut: Some(8),
            tails: [(0, Tail { run: 8, has: Extent::empty(0) })].into(),
            passed: [(0, vec![6..9, 12..14])].into(),
            gaps: vec![Gap { partition: 0, why: Why::InStore, offsets: Some(0..3) }],
            unconfirmed: [(0, Unconfirmed { node: "n1".into(), from: 4 })].into(),
        };
        archive.write_topic(&topic).expect("written");
        assert_eq!(archive.topic("t").expect("readable"), Some(topic));
        assert_eq!(archive.topic_names().expect("readable"), ["t"]);
        fs::write(dir.path().join("topics/t/topic.json"), "{").expect("our own file");
        assert!(
            format!("{:#}", archive.topic("t").expect_err("damaged"))
                .contains("topic.json is damaged")
        );
    }
}
