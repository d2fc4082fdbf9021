//! Loads a catalogue from the entries of a state store or a snapshot, and lists those entries.

use super::Catalogue;
use super::state::{ClusterValue, Key, LevelValue};
use crate::changes::{Changes, decode};
use crate::command::SetTierStore;
use dlog_core::{LogId, LogIndex};
use std::sync::Arc;

/// The reason why stored entries aren't a valid catalogue: the state store is damaged, or a newer
/// version wrote it. The node must not start with it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// A key that this version doesn't know.
    #[error(
        "the state store holds the key {key}, which this version doesn't know; start the version \
         that wrote it"
    )]
    Key {
        /// The key, escaped.
        key: String,
    },
    /// A value that can't be read.
    #[error("the value of {key} in the state store can't be read ({reason})")]
    Value {
        /// The key, escaped.
        key: String,
        /// What is wrong.
        reason: String,
    },
    /// Entries that contradict each other.
    #[error("the state store contradicts itself: {reason}")]
    Inconsistent {
        /// What is wrong.
        reason: String,
    },
}

impl Catalogue {
    /// The catalogue as of `applied`, from every entry of the state store (or of a snapshot), in
    /// any order.
    ///
    /// # Errors
    /// [`LoadError`] if an entry can't be read or the entries contradict each other.
    pub fn load<I, K, V>(applied: LogIndex, entries: I) -> Result<Catalogue, LoadError>
    where
        I: IntoIterator<Item = (K, V)>,
        K: AsRef<[u8]>,
        V: AsRef<[u8]>,
    {
        let mut catalogue = Catalogue { applied, ..Catalogue::default() };
        for (key, value) in entries {
            let key = key.as_ref();
            let value = value.as_ref();
            let shown = || key.escape_ascii().to_string();
            let parsed = Key::decode(key).ok_or_else(|| LoadError::Key { key: shown() })?;
            catalogue
                .load_entry(parsed, value)
                .map_err(|reason| LoadError::Value { key: shown(), reason })?;
        }
        catalogue.topics.index();
        catalogue.check().map_err(|reason| LoadError::Inconsistent { reason })?;
        Ok(catalogue)
    }

    fn load_entry(&mut self, key: Key, value: &[u8]) -> Result<(), String> {
        match key {
            Key::Cluster => {
                let value: ClusterValue = decode(value)?;
                self.cluster = Some(
                    value.cluster.try_into().map_err(|_| "a cluster id has 16 bytes".to_owned())?,
                );
                Ok(())
            }
            Key::Level => {
                let value: LevelValue = decode(value)?;
                (self.level, self.deleted_tiered.first_log) =
                    (value.level, LogId(value.first_recorded_log));
                Ok(())
            }
            Key::Metadata => {
                self.metadata.load(decode(value)?);
                Ok(())
            }
            Key::Tier => decode(value).map(|set: SetTierStore| self.tier_store = Some(set.id())),
            Key::Ids => self.ids.load(decode(value)?),
            Key::Node(node) => self.nodes.load(node, decode(value)?),
            Key::Topic(topic) => self.topics.load_topic(topic, decode(value)?),
            Key::Partition(topic, index) => {
                self.topics.load_partition(topic, index, decode(value)?)
            }
            Key::Deleted(first) => self.deleted.load(first, decode(value)?),
            Key::DeletedTopic(index) => {
                decode(value).map(|topic| self.deleted_tiered.load(index, topic))
            }
            Key::Copy(name) => {
                decode(value).map(|info| _ = self.copies.insert(name, Arc::new(info)))
            }
            Key::Session(group) => {
                decode(value).map(|ms| _ = Arc::make_mut(&mut self.sessions).insert(group, ms))
            }
            Key::Defaults => {
                self.defaults.insert(decode(value)?).check().map_err(|why| why.message)
            }
            Key::Request(index) => self.requests.load(index, decode(value)?),
            Key::Audit(index) => decode(value).map(|entry| self.audit.load(index, entry)),
            Key::Access(key) => Arc::make_mut(&mut self.access).load(key, value),
        }
    }

    /// All entries of the catalogue, in key order. They are the content of a snapshot, and equal to
    /// the entries in the state store after all changes.
    pub fn entries(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut changes = Changes::default();
        if let Some(cluster) = self.cluster {
            changes.put(Key::Cluster, &ClusterValue { cluster: cluster.to_vec() });
        }
        if self.level > 0 {
            changes.put(
                Key::Level,
                &LevelValue {
                    level: self.level,
                    first_recorded_log: self.deleted_tiered.first_log.0,
                },
            );
        }
        if let Some(id) = self.tier_store {
            changes.put(Key::Tier, &SetTierStore::new(id));
        }
        self.metadata.save(&mut changes);
        self.ids.save(&mut changes);
        self.nodes.save_all(&mut changes);
        self.topics.save_all(&mut changes);
        self.deleted.save_all(&mut changes);
        self.deleted_tiered.save_all(&mut changes);
        self.copies.iter().for_each(|(name, info)| changes.put(Key::Copy(name.clone()), &**info));
        self.sessions.iter().for_each(|(group, ms)| changes.put(Key::Session(group.clone()), ms));
        self.defaults.iter().for_each(|defaults| changes.put(Key::Defaults, defaults));
        self.requests.save_all(&mut changes);
        self.access.save_all(&mut changes);
        self.audit.save_all(&mut changes);
        changes
            .finish()
            .into_iter()
            .filter_map(|change| Some((change.key, change.value?)))
            .collect()
    }
}
