//! [`TopicDefaults`]: what a new topic gets where its creator chooses nothing.
//!
//! They are copied into a topic when it is created, so a change never deletes records of an
//! existing one. The catalogue copies them, because the node that takes a request may know only
//! older ones.

use super::Catalogue;
use super::state::Key;
use super::tiering::check_policy;
use super::topics::refuse_setting;
use crate::changes::Changes;
use crate::command::{CreateTopic, SetTopicDefaults};
use crate::level::past;
use crate::outcome::{CommandOutcome, Rejection, RejectionCode};
use crate::settings::expirations::Expirations;
use crate::settings::replication::ReplicationSettings;
use crate::settings::{
    DISCARD, MIN_IN_SYNC, REMOTE_STORAGE, Setting, SettingChanges, TopicSettings,
};
use dlog_core::limits::{PARTITIONS_PER_TOPIC_MAX, REPLICAS_PER_PARTITION_MAX};
use std::collections::BTreeMap;

/// A schema registry needs one partition that keeps every record.
const SCHEMAS: &str = "_schemas";
/// The defaults that may contradict a topic's own settings, in the order in which they are left
/// out.
pub(super) const MAY_CONTRADICT: [&str; 3] = [DISCARD, REMOTE_STORAGE, "cleanup.policy"];

/// Invariant: [`TopicDefaults::check`] passes. A number is 0 if it has no default here.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicDefaults {
    #[prost(uint32, tag = "1")]
    pub partitions: u32,
    #[prost(uint32, tag = "2")]
    pub replicas: u32,
    #[prost(message, required, tag = "3")]
    pub settings: TopicSettings,
    #[prost(message, optional, tag = "4")]
    pub expirations: Option<Expirations>,
    #[prost(message, optional, tag = "5")]
    pub replication: Option<ReplicationSettings>,
}

impl TopicDefaults {
    /// These defaults after a change. `replicas` is the number that a topic gets without a default.
    ///
    /// # Errors
    /// If no topic could be created with the result.
    pub fn changed(
        &self,
        set: &SetTopicDefaults,
        replicas: u32,
    ) -> Result<TopicDefaults, Rejection> {
        set.settings.validate().map_err(refuse_setting)?;
        let changes = SettingChanges {
            settings: set.settings.clone(),
            defaults: set.removed.clone(),
            inherited: Vec::new(),
        };
        let changed = TopicDefaults {
            expirations: self
                .expirations
                .unwrap_or_default()
                .changed(set.expirations.unwrap_or_default()),
            replication: self
                .replication
                .clone()
                .unwrap_or_default()
                .changed(set.replication.clone().unwrap_or_default()),
            partitions: set.partitions.unwrap_or(self.partitions),
            replicas: set.replicas.unwrap_or(self.replicas),
            settings: self
                .settings
                .altered(&changes)
                .map_err(refuse_setting)?
                .activated(&set.settings, crate::LEVEL),
        };
        changed.check()?;
        changed
            .settings
            .check_guarantees(given_or(changed.replicas, replicas))
            .map_err(refuse_setting)?;
        Ok(changed)
    }

    pub(super) fn check(&self) -> Result<(), Rejection> {
        self.settings.validate().map_err(refuse_setting)?;
        if let Some((setting, _)) =
            self.settings.all_own().find(|(setting, _)| setting.marks_kind())
        {
            let message =
                format!("{} can't have a default: set it for single topics", setting.name);
            return Err(Rejection::new(RejectionCode::InvalidSetting, message));
        }
        if self.partitions > PARTITIONS_PER_TOPIC_MAX || self.replicas > REPLICAS_PER_PARTITION_MAX
        {
            return Err(Rejection::new(
                RejectionCode::InvalidSetting,
                "no topic can have so many partitions or replicas",
            ));
        }
        check_policy(&self.settings)
    }

    /// Those that are set, as [`SetTopicDefaults::requested`] takes them.
    pub fn listed(&self) -> BTreeMap<String, String> {
        let counts = [("partitions", self.partitions), ("replicas", self.replicas)].into_iter();
        let counts = counts.chain(self.expirations.unwrap_or_default().listed());
        let counts = counts
            .filter(|(_, count)| *count > 0)
            .map(|(name, count)| (name.to_owned(), count.to_string()));
        let texts = self.settings.all_own().map(|(setting, value)| (setting.name, value));
        let texts = texts.chain(self.replication.iter().flat_map(ReplicationSettings::listed));
        counts.chain(texts.map(|(name, value)| (name.to_owned(), value))).collect()
    }
}

fn given_or(given: u32, default: u32) -> u32 {
    if given == 0 { default } else { given }
}

impl Catalogue {
    /// `None` if the cluster has never had any.
    pub fn topic_defaults(&self) -> Option<&TopicDefaults> {
        self.defaults.as_ref()
    }

    pub fn expirations(&self) -> Expirations {
        self.defaults.as_ref().and_then(|defaults| defaults.expirations).unwrap_or_default()
    }

    pub fn replication_settings(&self) -> Option<&ReplicationSettings> {
        self.defaults.as_ref()?.replication.as_ref()
    }

    pub(super) fn set_topic_defaults(
        &mut self,
        set: &SetTopicDefaults,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        if !set.only_first || self.defaults.is_none() {
            let defaults =
                self.defaults.clone().unwrap_or_default().changed(set, self.replicas_default())?;
            changes.put(Key::Defaults, &defaults);
            self.defaults = Some(defaults);
        }
        Ok(CommandOutcome::TopicDefaultsSet)
    }

    /// The command with the defaults for all that it leaves open.
    pub fn with_defaults(&self, create: &CreateTopic) -> CreateTopic {
        let own = create.settings.clone().unwrap_or_default();
        let Some(defaults) = &self.defaults else { return create.clone() };
        if own.validate().is_err() || !takes_defaults(&create.name, &own) {
            return create.clone();
        }
        let mut settings = defaults.settings.clone();
        own.all_own().for_each(|(setting, value)| settings.put(setting, Some(value)));
        let leave_out = |settings: &mut TopicSettings, name: &str| {
            let setting = Setting::named(name).expect("it is in the table");
            settings.put(setting, own.own(setting));
        };
        // The creator's choice wins over a default that contradicts it, as compaction does tiering.
        for name in MAY_CONTRADICT {
            if check_policy(&settings).is_err() {
                leave_out(&mut settings, name);
            }
        }
        let replicas = given_or(create.replicas, defaults.replicas);
        if settings.check_guarantees(given_or(replicas, self.replicas_default())).is_err() {
            leave_out(&mut settings, MIN_IN_SYNC);
        }
        if self.level >= past::INHERITANCE {
            settings.note_defaults(&defaults.settings, &own);
        }
        let partitions = given_or(create.partitions, defaults.partitions);
        CreateTopic { partitions, replicas, settings: Some(settings), ..create.clone() }
    }
}

/// Tables and registries must keep their records, and copies must equal their originals.
pub(super) fn takes_defaults(name: &str, own: &TopicSettings) -> bool {
    name != SCHEMAS && own.partitioner().is_none() && !own.marks_a_copy()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CommandBody;
    use crate::support_tests::{apply, cluster};

    fn set(catalogue: &mut Catalogue, pairs: &str) -> Result<(), String> {
        let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
        let config = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let set = SetTopicDefaults::requested(&config).map_err(|error| error.to_string())?;
        match apply(catalogue, CommandBody::SetTopicDefaults(set)) {
            CommandOutcome::Rejected(why) => Err(why.message),
            _ => Ok(()),
        }
    }

    fn settings(pairs: &str) -> TopicSettings {
        TopicSettings::parse(pairs.split_whitespace()).expect("valid")
    }

    #[test]
    fn a_topic_takes_the_defaults_that_fit_it() {
        let mut catalogue = cluster(&["", "", ""]);
        apply(
            &mut catalogue,
            CommandBody::RaiseLevel(crate::RaiseLevel { level: past::INHERITANCE }),
        );
        let all = "num.partitions=4 replicas=2 log.retention.hours=3 log.retention.bytes=1MiB \
                   retention.discard=new";
        set(&mut catalogue, all).expect("valid");
        for (name, own, gained) in [
            ("plain", "", "retention.ms=3h retention.bytes=1MiB retention.discard=new"),
            ("own", "retention.ms=1d retention.discard=new", "retention.bytes=1MiB"),
            ("compacted", "cleanup.policy=compact", "retention.ms=3h retention.bytes=1MiB"),
            ("unbounded", "retention.bytes=unlimited", "retention.ms=3h"),
            ("table", "cleanup.policy=compact kv.partitioner=murmur2", ""),
            ("mirrored", "mirror.source=other/id", ""),
            ("restored", "min.compaction.lag.ms=36500d", ""),
            ("_schemas", "", ""),
        ] {
            let create = CreateTopic {
                name: name.into(),
                settings: Some(settings(own)),
                ..CreateTopic::default()
            };
            apply(&mut catalogue, CommandBody::CreateTopic(create));
            let info = catalogue.topic_by_name(name).expect(name);
            let inherited =
                info.settings.all_own().filter(|(setting, _)| info.settings.is_inherited(setting));
            assert!(
                inherited
                    .map(|(it, value)| (it.name, value))
                    .eq(settings(gained).all_own().map(|(it, value)| (it.name, value))),
                "{name}"
            );
            let notes = SettingChanges {
                defaults: dlog_core::inherited::SETTINGS.map(String::from).into(),
                ..Default::default()
            };
            assert_eq!(
                info.settings.altered(&notes),
                Ok(settings(&format!("{own} {gained}"))),
                "{name}"
            );
            assert_eq!(
                (info.partitions, info.replicas),
                if gained.is_empty() { (1, 3) } else { (4, 2) },
                "{name}"
            );
        }
        let before = Vec::from_iter(catalogue.topics().cloned());
        set(
            &mut catalogue,
            "retention.ms=1 log.retention.hours=5 partitions= replicas=default retention.discard=",
        )
        .expect("valid");
        assert_eq!(Vec::from_iter(catalogue.topics().cloned()), before);
        let loaded =
            Catalogue::load(catalogue.applied(), catalogue.entries()).expect("its own entries");
        let left = TopicDefaults {
            settings: settings("retention.ms=1 retention.bytes=1MiB"),
            ..Default::default()
        };
        assert_eq!(loaded.topic_defaults(), Some(&left));
    }

    #[test]
    fn expirations_are_set_and_reset_one_by_one() {
        let mut catalogue = cluster(&["", "", ""]);
        for (pairs, minutes) in [
            ("partitions=2", [0, 1440]),
            ("offsets.retention.minutes=90d", [129_600, 1440]),
            ("producer.id.expiration.ms=900000", [129_600, 15]),
            ("offsets.retention.minutes=5 producer.id.expiration.ms=", [5, 1440]),
        ] {
            set(&mut catalogue, pairs).expect(pairs);
            let all = Catalogue::load(catalogue.applied(), catalogue.entries())
                .expect("its own entries")
                .expirations();
            assert_eq!(
                [all.of_offsets().unwrap_or_default(), all.of_producers()]
                    .map(|time| time.as_secs() / 60),
                minutes,
                "{pairs}"
            );
        }
    }

    #[test]
    fn replication_settings_stay_with_the_cluster_and_are_reset_one_by_one() {
        let mut catalogue = cluster(&["", "", ""]);
        for (pairs, left) in [
            ("leader.racks=b,a,b", "leader.racks=b,a"),
            (
                "replication.throttled.rate=1MiB",
                "leader.racks=b,a replication.throttled.rate=1048576",
            ),
            ("leader.racks=default", "replication.throttled.rate=1048576"),
            ("leader.racks=c replication.throttled.rate=unlimited", "leader.racks=c"),
        ] {
            set(&mut catalogue, pairs).expect(pairs);
            let loaded =
                Catalogue::load(catalogue.applied(), catalogue.entries()).expect("its own entries");
            let listed = loaded.topic_defaults().expect("set").listed();
            assert_eq!(
                Vec::from_iter(listed.iter().map(|(key, value)| format!("{key}={value}")))
                    .join(" "),
                left
            );
            SetTopicDefaults::requested(&listed).expect("as listed");
        }
        let create =
            catalogue.with_defaults(&CreateTopic { name: "t".into(), ..CreateTopic::default() });
        assert_eq!(create.settings.expect("with defaults").leader_racks(), None);
    }

    #[test]
    fn defaults_that_no_topic_could_take_are_refused() {
        let mut catalogue = cluster(&["", "", ""]);
        for (pairs, says) in [
            ("partitions=0", "from 1 to"),
            ("log.retention.ms=1 retention.ms=1", "twice"),
            ("log.retention.hours=1h", "an integer"),
            ("kv.partitioner=murmur2 cleanup.policy=compact", "can't have a default"),
            ("mirror.source=other/id", "can't have a default"),
            ("retention.discard=new", "retention.bytes"),
            ("min.insync.replicas=3", "majority"),
            ("offsets.retention.minutes=0", "1 to"),
            ("offsets.retention.minutes=90s", "1 to"),
            ("producer.id.expiration.ms=14m", "from 15m"),
            ("producer.id.expiration.ms=25d", "from 15m"),
            ("leader.racks=a,,b", "a list of racks"),
            ("replication.throttled.rate=0", "bytes a second"),
            ("replication.throttled.rate=-5", "bytes a second"),
            ("num.io.threads=8", "there is no"),
        ] {
            let error = set(&mut catalogue, pairs).expect_err(pairs);
            assert!(error.contains(says), "{pairs}: {error}");
        }
        assert_eq!(catalogue.topic_defaults(), None);
    }
}
