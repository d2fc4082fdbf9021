//! The size and the compression of a topic's batches.
//!
//! Earlier versions stored `compression.type`, and a `max.batch.bytes` above 8 MiB, without
//! applying them. Both can make batches that an application's readers can't read, so an upgrade
//! doesn't turn them on. They are *inactive* until they are set at level 7.

use super::{Setting, TopicSettings};
use crate::level::past;
use dlog_core::limits::STANDARD_BATCH_BYTES_MAX;
use dlog_core::{Codec, SizeClass};

pub const MAX_BATCH_BYTES: &str = "max.batch.bytes";
pub const COMPRESSION: &str = "compression.type";

impl TopicSettings {
    /// The size of the largest accepted batch in bytes, as it is sent.
    pub fn max_batch_bytes(&self) -> u64 {
        self.limit(MAX_BATCH_BYTES)
            .unwrap_or(u64::MAX)
            .min(self.size_class().batch_bytes_max() as u64)
    }

    pub fn size_class(&self) -> SizeClass {
        if self.is_activated(MAX_BATCH_BYTES) { SizeClass::Large } else { SizeClass::Standard }
    }

    /// `max.batch.bytes` as it was given, if that is more than it allows.
    pub fn unmet_batch_bytes(&self) -> Option<u64> {
        self.large_batch_bytes().filter(|bytes| *bytes > self.max_batch_bytes())
    }

    /// How the leader compresses uncompressed batches.
    pub fn compression(&self) -> Codec {
        if self.is_activated(COMPRESSION) {
            self.given_codec().unwrap_or(Codec::None)
        } else {
            Codec::None
        }
    }

    /// The inactive settings, with their values.
    pub fn inactive(&self) -> impl Iterator<Item = (&'static str, String)> {
        self.needing_activation()
            .filter(|name| !self.is_activated(name))
            .map(|name| (name, self.value_of(name)))
    }

    /// These settings after a cluster of this level has set `changed`. The catalogue calls it,
    /// since the node that took the request may have known an older level.
    #[must_use]
    pub fn activated(mut self, changed: &TopicSettings, level: u32) -> TopicSettings {
        let is_active = |name: &&str| {
            level >= past::BATCH_SETTINGS
                && (self.is_activated(name) || changed.text(name) == self.text(name))
        };
        self.activated = self.needing_activation().filter(is_active).map(str::to_owned).collect();
        self
    }

    /// What happens instead of what one of these two settings says.
    pub(super) fn batch_note(&self, setting: &Setting, value: &str) -> Option<String> {
        let is_inactive = self.inactive().any(|(name, _)| name == setting.name);
        let until = "until it is set again after the upgrade to 0.6";
        match setting.name {
            MAX_BATCH_BYTES if is_inactive => {
                Some(format!("acts as {STANDARD_BATCH_BYTES_MAX} {until}"))
            }
            COMPRESSION if is_inactive => Some(format!("no effect: it is inactive {until}")),
            COMPRESSION if value == "uncompressed" => Some("acts as producer".to_owned()),
            _ => None,
        }
    }

    fn is_activated(&self, name: &str) -> bool {
        self.activated.iter().any(|activated| activated == name)
    }

    fn needing_activation(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.given_codec()
            .map(|_| COMPRESSION)
            .into_iter()
            .chain(self.large_batch_bytes().map(|_| MAX_BATCH_BYTES))
    }

    fn large_batch_bytes(&self) -> Option<u64> {
        self.text(MAX_BATCH_BYTES)?
            .parse()
            .ok()
            .filter(|bytes| *bytes > STANDARD_BATCH_BYTES_MAX as u64)
    }

    fn given_codec(&self) -> Option<Codec> {
        let name = self.text(COMPRESSION)?;
        Codec::ALL.into_iter().find(|codec| codec.name() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::SettingChanges;

    fn alter(settings: &TopicSettings, level: u32, key: &str, value: &str) -> TopicSettings {
        let changes =
            SettingChanges::requested(&[(key.into(), value.into())].into(), 1).expect("valid");
        settings.altered(&changes).expect("valid").activated(&changes.settings, level)
    }

    #[test]
    fn only_what_is_set_at_level_7_takes_effect() {
        let mut settings = TopicSettings::default();
        for (level, key, value, mib, codec, inactive) in [
            (6, MAX_BATCH_BYTES, "12MiB", 8, Codec::None, 1),
            (6, COMPRESSION, "lz4", 8, Codec::None, 2),
            (7, "retention.ms", "5", 8, Codec::None, 2),
            (7, MAX_BATCH_BYTES, "12MiB", 12, Codec::None, 1),
            (7, COMPRESSION, "zstd", 12, Codec::Zstd, 0),
            (7, "max.message.bytes", "50000000", 16, Codec::Zstd, 0),
            (7, COMPRESSION, "", 16, Codec::None, 0),
            (7, MAX_BATCH_BYTES, "2MiB", 2, Codec::None, 0),
        ] {
            settings = alter(&settings, level, key, value);
            let found = (
                settings.max_batch_bytes() >> 20,
                settings.compression(),
                settings.inactive().count(),
            );
            assert_eq!(found, (mib, codec, inactive), "{key}={value} at level {level}");
            assert_eq!(
                (settings.validate(), settings.size_class() == SizeClass::Large),
                (Ok(()), mib > 8)
            );
        }
    }
}
