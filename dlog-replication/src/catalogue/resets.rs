//! What a topic gets when Kafka's protocol removes its own value: the cluster's present default.
//!
//! The node that takes the request turns such a reset into ordinary settings, so every version
//! applies it alike.

use super::defaults::{MAY_CONTRADICT, takes_defaults};
use super::{Catalogue, TopicInfo};
use crate::settings::{MIN_IN_SYNC, Setting, TopicSettings};
use dlog_core::inherited::{INHERIT, VALUES};
use std::collections::BTreeMap;

type Config = BTreeMap<String, String>;

impl Catalogue {
    /// Rewrites the `config` of a change in which `inherit` stands for a reset as Kafka does it.
    /// The result is empty if nothing changes.
    pub fn with_present_defaults(&self, topic: &TopicInfo, config: Config) -> Config {
        if !self.resets_to_defaults(topic) {
            return config;
        }
        let mut changes = Config::new();
        let mut resets = Vec::new();
        for (key, value) in config {
            match Setting::named(&key) {
                Ok(setting) if value == INHERIT => resets.push(setting),
                _ => _ = changes.insert(key, value),
            }
        }
        // Only a topic's own value can be removed. So a repeated reset never shortens a retention.
        resets.retain(|setting| {
            topic.settings.own(setting).is_some() && !topic.settings.is_inherited(setting)
        });
        changes.extend(resets.iter().map(|setting| (setting.name.to_owned(), String::new())));

        let defaults = self.fitting_defaults(topic, &changes, &resets);
        if defaults != TopicSettings::default() {
            changes.extend(
                defaults
                    .all_own()
                    .map(|(setting, _)| (setting.name.to_owned(), INHERIT.to_owned())),
            );
            changes.insert(VALUES.to_owned(), topic.settings.inherited_values_with(&defaults));
        }
        changes
    }

    /// The value from the cluster that a topic has after Kafka's protocol has reset this setting
    /// alone. `None` stands for the built-in default.
    pub fn default_after_reset(
        &self,
        topic: &TopicInfo,
        setting: &'static Setting,
    ) -> Option<String> {
        topic.settings.own(setting)?;
        if topic.settings.is_inherited(setting) || !self.resets_to_defaults(topic) {
            return topic.settings.inherited(setting);
        }
        let changes = Config::from([(setting.name.to_owned(), String::new())]);
        self.fitting_defaults(topic, &changes, &[setting]).own(setting)
    }

    fn resets_to_defaults(&self, topic: &TopicInfo) -> bool {
        takes_defaults(topic.name.as_str(), &topic.settings) && !self.is_copy(topic)
    }

    /// The defaults of the `resets`, without those that contradict the topic after the `changes`.
    fn fitting_defaults(
        &self,
        topic: &TopicInfo,
        changes: &Config,
        resets: &[&'static Setting],
    ) -> TopicSettings {
        let mut taken = TopicSettings::default();
        let Some(defaults) = &self.defaults else { return taken };
        for setting in resets {
            taken.put(setting, defaults.settings.own(setting));
        }
        let leave_out = |taken: &mut TopicSettings, name| {
            taken.put(Setting::named(name).expect("it is in the table"), None)
        };
        if taken.check_guarantees(topic.replicas).is_err() {
            leave_out(&mut taken, MIN_IN_SYNC);
        }
        for name in MAY_CONTRADICT {
            if !self.can_take(topic, changes, &taken) {
                leave_out(&mut taken, name);
            }
        }
        taken
    }

    fn can_take(&self, topic: &TopicInfo, changes: &Config, defaults: &TopicSettings) -> bool {
        let mut changes = changes.clone();
        changes.extend(defaults.all_own().map(|(setting, value)| (setting.name.to_owned(), value)));
        let parsed = topic.settings.changes(&changes, topic.replicas);
        let altered = parsed.and_then(|changes| topic.settings.altered(&changes));
        altered.is_ok_and(|settings| topic.with_settings(settings, self.level).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::SetTopicDefaults;
    use crate::support_tests::{apply, cluster};
    use crate::{
        AlterTopic, CommandBody, CommandOutcome, CreateTopic, LEVEL, RaiseLevel, SettingChanges,
    };

    fn config(pairs: &str) -> Config {
        let pairs = pairs.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    fn set_defaults(catalogue: &mut Catalogue, pairs: &str) {
        let set = SetTopicDefaults::requested(&config(pairs)).expect("valid");
        assert_eq!(
            apply(catalogue, CommandBody::SetTopicDefaults(set)),
            CommandOutcome::TopicDefaultsSet
        );
    }

    fn alter(catalogue: &mut Catalogue, name: &str, config: &Config) {
        let topic = catalogue.topic_by_name(name).expect("it exists");
        let SettingChanges { settings, defaults, inherited } =
            topic.settings.changes(config, topic.replicas).expect("valid");
        let alter = AlterTopic {
            name: name.into(),
            settings: Some(settings),
            defaults,
            inherited,
            ..Default::default()
        };
        let outcome = apply(catalogue, CommandBody::AlterTopic(alter));
        assert!(matches!(outcome, CommandOutcome::TopicAltered { .. }), "{outcome:?}");
    }

    /// A cluster whose default of `retention.ms` was 3 when it made the topic.
    fn with_topic(name: &str, own: &str) -> Catalogue {
        let mut catalogue = cluster(&["", "", ""]);
        apply(&mut catalogue, CommandBody::RaiseLevel(RaiseLevel { level: LEVEL }));
        set_defaults(&mut catalogue, "retention.ms=3");
        let settings = Some(TopicSettings::parse(own.split_whitespace()).expect("valid"));
        let create =
            CreateTopic { name: name.into(), replicas: 2, settings, ..CreateTopic::default() };
        apply(&mut catalogue, CommandBody::CreateTopic(create));
        catalogue
    }

    /// Resets a setting, and returns its value if it has one from the cluster.
    fn reset(catalogue: &mut Catalogue, name: &str, key: &str) -> Option<String> {
        let (topic, setting) = (
            catalogue.topic_by_name(name).expect("it exists"),
            Setting::named(key).expect("known"),
        );
        let announced = catalogue.default_after_reset(topic, setting);
        let changes = catalogue.with_present_defaults(topic, config(&format!("{key}=inherit")));
        if !changes.is_empty() {
            alter(catalogue, name, &changes);
        }
        let settings = &catalogue.topic_by_name(name).expect("it exists").settings;
        assert_eq!(settings.own(setting), announced, "{name} {key}");
        assert_eq!(settings.is_inherited(setting), announced.is_some(), "{name} {key}");
        announced
    }

    #[test]
    fn a_removed_value_gives_way_to_the_present_default() {
        for (name, own, defaults, key, wanted) in [
            ("t", "retention.ms=90", "retention.ms=30", "retention.ms", Some("30")),
            ("t", "retention.ms=90", "retention.ms=", "retention.ms", None),
            (
                "t",
                "max.batch.bytes=9000",
                "max.batch.bytes=8000",
                "max.message.bytes",
                Some("8000"),
            ),
            // These have no value of their own.
            ("t", "", "retention.ms=1", "retention.ms", Some("3")),
            ("t", "", "retention.bytes=2048", "retention.bytes", None),
            // These defaults contradict the topic.
            ("t", "min.insync.replicas=2", "min.insync.replicas=1", "min.insync.replicas", None),
            (
                "t",
                "cleanup.policy=delete retention.bytes=2048 retention.discard=new",
                "cleanup.policy=compact",
                "cleanup.policy",
                None,
            ),
            // These topics take no defaults.
            ("_schemas", "retention.ms=90", "", "retention.ms", None),
            (
                "t",
                "retention.ms=90 cleanup.policy=compact kv.partitioner=murmur2",
                "",
                "retention.ms",
                None,
            ),
            (
                "t",
                "retention.ms=90 mirror.source=a/b inherited.values=retention.ms=7",
                "",
                "retention.ms",
                Some("7"),
            ),
        ] {
            let mut catalogue = with_topic(name, own);
            set_defaults(&mut catalogue, defaults);
            assert_eq!(
                reset(&mut catalogue, name, key).as_deref(),
                wanted,
                "{own} under {defaults}"
            );
        }
    }

    #[test]
    fn a_second_reset_keeps_the_value_and_the_other_settings() {
        let mut catalogue = with_topic("t", "segment.ms=90");
        set_defaults(&mut catalogue, "retention.ms=1 segment.ms=30");
        assert_eq!(reset(&mut catalogue, "t", "segment.ms").as_deref(), Some("30"));
        set_defaults(&mut catalogue, "segment.ms=1");
        assert_eq!(reset(&mut catalogue, "t", "segment.ms").as_deref(), Some("30"));
        assert_eq!(reset(&mut catalogue, "t", "retention.ms").as_deref(), Some("3"));
    }

    #[test]
    fn a_topic_takes_no_defaults_after_its_restore_has_ended() {
        let mut catalogue = with_topic("t", "min.compaction.lag.ms=36500d");
        alter(&mut catalogue, "t", &config("min.compaction.lag.ms= retention.ms=90"));
        assert_eq!(reset(&mut catalogue, "t", "retention.ms"), None);
    }
}
