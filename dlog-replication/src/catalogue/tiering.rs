//! Which topics may be tiered, and the id of the object store that has their records.
//!
//! Objects are never rewritten, and compaction rewrites a log. So no topic is ever both tiered and
//! compacted, not even one after the other. A topic that refuses records when it is full has been
//! neither, since only plain segments are counted.

use super::state::Key;
use super::{Catalogue, TopicInfo};
use crate::changes::Changes;
use crate::command::SetTierStore;
use crate::level::past;
use crate::outcome::{CommandOutcome, Rejection, RejectionCode};
use crate::settings::{DISCARD, REMOTE_STORAGE, TopicSettings};
use dlog_core::LogKind;

impl Catalogue {
    /// The id that marks the cluster's object store; `None` until one is chosen.
    pub fn tier_store(&self) -> Option<u128> {
        self.tier_store
    }

    /// Whether an existing topic is or was tiered.
    pub fn has_tiered_topics(&self) -> bool {
        self.topics().any(|info| info.was_tiered)
    }

    pub(super) fn set_tier_store(
        &mut self,
        set: &SetTierStore,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        if self.level < past::TIERING {
            let message = "older versions have no tiering: first finish the upgrade, `dlog cluster \
                           finish-upgrade`";
            return Err(Rejection::new(RejectionCode::UnknownCommand, message));
        }
        if self.has_tiered_topics() {
            let message = "the object store can't be replaced while it may have records of a topic";
            return Err(Rejection::new(RejectionCode::Unsafe, message));
        }
        self.tier_store = Some(set.id());
        changes.put(Key::Tier, set);
        Ok(CommandOutcome::TierStoreSet)
    }

    /// Refuses tiering without a store. It is the last check of a command: nodes choose a store
    /// only for commands that pass all others.
    pub(super) fn check_store(&self, settings: &TopicSettings) -> Result<(), Rejection> {
        if settings.remote_storage() && self.tier_store.is_none() {
            let message = format!(
                "{REMOTE_STORAGE} can't be true: no object store was chosen; see `dlog tier check`"
            );
            return Err(Rejection::new(RejectionCode::Unsafe, message));
        }
        Ok(())
    }

    pub(super) fn check_tiering(&self) -> Result<(), String> {
        let is_possible = |info: &&TopicInfo| {
            if info.was_tiered {
                self.tier_store.is_some()
                    && !info.left_compaction
                    && !info.settings.cleanup_policy().compacts()
            } else {
                !info.settings.remote_storage()
            }
        };
        match self.topics().find(|info| !is_possible(info)) {
            Some(info) => Err(format!("the tiering of topic {} is not possible", info.topic)),
            None => Ok(()),
        }
    }
}

impl TopicInfo {
    /// The topic with new settings, in a catalogue of this level.
    pub(super) fn with_settings(
        &self,
        settings: TopicSettings,
        level: u32,
    ) -> Result<TopicInfo, Rejection> {
        let name = &self.name;
        let compacts = settings.cleanup_policy().compacts();
        // Below that level the policy has no effect, and older versions don't store the flag.
        let has_compacted = self.settings.cleanup_policy().compacts() && level >= past::COMPACTION;
        let left_compaction = self.left_compaction || (has_compacted && !compacts);
        if self.was_tiered && compacts {
            return refuse(format!(
                "cleanup.policy can't be compact: topic {name} is or was tiered; copy its records \
                 to a new topic"
            ));
        }
        check_policy(&settings)?;
        if settings.remote_storage() && left_compaction {
            return refuse(format!(
                "{REMOTE_STORAGE} can't be true: topic {name} once had cleanup.policy=compact; \
                 copy its records to a new topic"
            ));
        }
        if settings.remote_storage() && self.first_log.kind() == LogKind::Coordinator {
            return refuse(format!(
                "{REMOTE_STORAGE} can't be true: topic {name} keeps consumer groups"
            ));
        }
        if settings.partitioner().is_some() && self.first_log.kind() == LogKind::Coordinator {
            return refuse(format!("topic {name} keeps consumer groups, and can't be a table"));
        }
        if settings.discards_new() && (self.was_tiered || left_compaction) {
            return refuse(format!(
                "{DISCARD} can't be new: topic {name} once was tiered or compacted; copy its \
                 records to a new topic"
            ));
        }
        let was_tiered = self.was_tiered || settings.remote_storage();
        Ok(TopicInfo { settings, was_tiered, left_compaction, ..self.clone() })
    }
}

/// Refuses settings that contradict each other.
pub(super) fn check_policy(settings: &TopicSettings) -> Result<(), Rejection> {
    let policy = settings.cleanup_policy();
    if settings.remote_storage() && policy.compacts() {
        return refuse(format!(
            "{REMOTE_STORAGE} can't be true with cleanup.policy={policy}: a compacted topic can't \
             be tiered"
        ));
    }
    if settings.partitioner().is_some() && (policy.deletes() || !policy.compacts()) {
        return refuse(format!(
            "a table needs cleanup.policy=compact, not {policy}; kv.partitioner=none ends the table"
        ));
    }
    let why = if !settings.discards_new() {
        return Ok(());
    } else if settings.remote_storage() {
        format!("{REMOTE_STORAGE}=true: a tiered topic can't refuse records when it is full")
    } else if policy.compacts() || !policy.deletes() {
        format!("cleanup.policy={policy}: it needs the policy delete")
    } else if settings.size_limit().is_none() {
        "unlimited retention.bytes: set that to the size at which a partition is full".to_owned()
    } else {
        return Ok(());
    };
    refuse(format!("{DISCARD} can't be new with {why}"))
}

fn refuse<T>(message: String) -> Result<T, Rejection> {
    Err(Rejection::new(RejectionCode::InvalidSetting, message))
}
