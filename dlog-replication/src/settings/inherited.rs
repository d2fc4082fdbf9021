//! What a topic has inherited from the cluster's defaults. It stores such a value like one of its
//! own, and two [further settings](dlog_core::inherited) say where it comes from.

use super::{Setting, SettingChanges, SettingError, TopicSettings};
use dlog_core::copy::SOURCE;
use dlog_core::inherited::{self, INHERIT, KEYS, VALUES};
use std::collections::{BTreeMap, BTreeSet};

impl TopicSettings {
    /// The cluster's default when the topic was created, or when Kafka's protocol last reset the
    /// setting. The topic may have another value.
    pub fn inherited(&self, setting: &Setting) -> Option<String> {
        setting.values.parse(inherited::values(self.text(VALUES)?).get(setting.name)?)
    }

    /// Whether the value in effect is the inherited one, and nobody has chosen it since.
    pub fn is_inherited(&self, setting: &Setting) -> bool {
        self.inherited_keys().contains(setting.name)
            && self.own(setting).is_some_and(|own| Some(own) == self.inherited(setting))
    }

    fn inherited_keys(&self) -> BTreeSet<&str> {
        inherited::keys(self.text(KEYS).unwrap_or_default())
    }

    fn put_text(&mut self, name: &str, text: &str) {
        let setting = Setting::named(name).expect("it is in the table");
        self.put(setting, setting.values.parse(text));
    }

    /// Notes that these settings of a new topic were made from the `defaults` and its creator's
    /// `own`.
    pub(crate) fn note_defaults(&mut self, defaults: &TopicSettings, own: &TopicSettings) {
        // A default that contradicts the topic was left out, and a reset must not bring it back.
        let kept =
            Vec::from_iter(defaults.all_own().filter(|(setting, _)| self.own(setting).is_some()));
        let mut values =
            BTreeMap::from_iter(kept.iter().map(|(setting, value)| (setting.name, value.as_str())));
        let mut keys = own.inherited_keys();
        values.extend(inherited::values(own.text(VALUES).unwrap_or_default()));
        keys.extend(
            kept.iter()
                .filter(|(setting, _)| own.own(setting).is_none())
                .map(|(setting, _)| setting.name),
        );
        self.put_text(VALUES, &inherited::values_text(&values));
        self.put_text(KEYS, &inherited::keys_text(&keys));
    }

    /// The value of `inherited.values` once the topic has inherited these `defaults`.
    pub(crate) fn inherited_values_with(&self, defaults: &TopicSettings) -> String {
        let new = Vec::from_iter(defaults.all_own());
        let mut values = inherited::values(self.text(VALUES).unwrap_or_default());
        values.extend(new.iter().map(|(setting, value)| (setting.name, value.as_str())));
        inherited::values_text(&values)
    }

    /// Keeps the list of inherited settings true after `changes`. A restore and a mirror give it
    /// themselves.
    pub(super) fn track_inherited(&mut self, changes: &SettingChanges) {
        if changes.settings.text(KEYS).or(changes.settings.text(SOURCE)).is_some() {
            return;
        }
        let mut keys = self.inherited_keys();
        changes.settings.all_own().for_each(|(setting, _)| _ = keys.remove(setting.name));
        changes.defaults.iter().for_each(|name| _ = keys.remove(name.as_str()));
        keys.extend(changes.inherited.iter().map(String::as_str));
        self.put_text(KEYS, &inherited::keys_text(&keys));
    }

    /// Parses the changes that a request makes to these settings, as [`SettingChanges::requested`]
    /// does. `inherit` gives a setting its inherited value, or else its default. If the request
    /// also sets `inherited.values`, those count.
    ///
    /// # Errors
    /// [`SettingError`] for the first setting that is refused.
    pub fn changes(
        &self,
        config: &BTreeMap<String, String>,
        replicas: u32,
    ) -> Result<SettingChanges, SettingError> {
        let mut config = config.clone();
        let mut inherited = Vec::new();
        let mut source = self.clone();
        if let Some(values) = config.get(VALUES) {
            source.put_text(VALUES, values);
        }
        for (key, value) in config.iter_mut().filter(|(_, value)| *value == INHERIT) {
            let setting = Setting::named(key)?;
            *value = source.inherited(setting).unwrap_or_default();
            inherited.extend((!value.is_empty()).then(|| setting.name.to_owned()));
        }
        Ok(SettingChanges { inherited, ..SettingChanges::requested(&config, replicas)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_inherited_until_it_is_chosen_and_again_after_inherit() {
        let parse = |pairs: &str| TopicSettings::parse(pairs.split(' ')).expect("valid");
        let mut settings = parse("retention.ms=5 segment.ms=9");
        settings.note_defaults(
            &parse("retention.ms=5 segment.ms=7 remote.storage.enable=true"),
            &parse("segment.ms=9"),
        );
        for (key, change, value, is_inherited) in [
            ("retention.ms", None, "5", true),
            ("segment.ms", None, "9", false),
            ("segment.ms", Some("inherit"), "7", true),
            ("retention.ms", Some("5"), "5", false),
            ("retention.ms", Some(""), "unlimited", false),
            ("retention.ms", Some("inherit"), "5", true),
            ("segment.ms", None, "7", true),
            ("remote.storage.enable", Some("inherit"), "false", false),
        ] {
            let config =
                change.map(|value| (key.to_owned(), value.to_owned())).into_iter().collect();
            settings =
                settings.altered(&settings.changes(&config, 1).expect("valid")).expect("valid");
            let setting = Setting::named(key).expect("known");
            assert_eq!(
                (&*settings.value(setting), settings.is_inherited(setting)),
                (value, is_inherited),
                "{key} {change:?}"
            );
            assert_eq!(inherited::has(&settings.listed(), key), is_inherited);
        }
    }
}
