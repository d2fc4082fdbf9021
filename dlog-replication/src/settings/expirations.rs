//! [`Expirations`]: how long the cluster remembers idle groups and producers. Unlike the defaults
//! of topics, beside which they are stored, they also apply to what exists.

use super::SettingError;
use dlog_core::units;
use std::collections::BTreeMap;
use std::time::Duration;

pub const OFFSETS_RETENTION: &str = "offsets.retention.minutes";
pub const PRODUCER_EXPIRATION: &str = "producer.id.expiration.ms";

const MINUTE_MS: u64 = 60_000;
/// Kafka's default.
const PRODUCERS_MS_DEFAULT: u32 = 24 * 3_600_000;
/// A producer may repeat a batch for so long.
const PRODUCERS_MS_MIN: u64 = 15 * MINUTE_MS;

/// In a change, 0 brings the default back. Level 8.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Expirations {
    #[prost(uint32, optional, tag = "1")]
    pub offsets_minutes: Option<u32>,
    #[prost(uint32, optional, tag = "2")]
    pub producers_ms: Option<u32>,
}

impl Expirations {
    /// How long a group keeps the offsets of a topic that none of its members reads. `None` is for
    /// ever, as records are kept unless somebody limits them.
    pub fn of_offsets(self) -> Option<Duration> {
        self.offsets_minutes.map(|minutes| Duration::from_mins(minutes.into()))
    }

    /// How long a partition remembers a producer after its last batch.
    pub fn of_producers(self) -> Duration {
        Duration::from_millis(
            PRODUCERS_MS_MIN.max(self.producers_ms.unwrap_or(PRODUCERS_MS_DEFAULT).into()),
        )
    }

    /// Those that are set, by name.
    pub fn listed(self) -> impl Iterator<Item = (&'static str, u32)> {
        let all =
            [(OFFSETS_RETENTION, self.offsets_minutes), (PRODUCER_EXPIRATION, self.producers_ms)];
        all.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }

    /// Takes its keys out of a request. `None` if it has none.
    pub(crate) fn requested(
        config: &mut BTreeMap<String, String>,
    ) -> Result<Option<Expirations>, SettingError> {
        let mut take = |key: &str, unit_ms, least, allowed: &str| {
            let Some(value) = config.remove(key) else { return Ok(None) };
            let count = parse(&value, unit_ms, least);
            count.map(Some).ok_or_else(|| SettingError::Value {
                key: key.into(),
                value,
                allowed: allowed.into(),
            })
        };
        let offsets_minutes = take(
            OFFSETS_RETENTION,
            MINUTE_MS,
            1,
            "1 to 2147483647 minutes, or a time such as 90d",
        )?;
        let producers_ms =
            take(PRODUCER_EXPIRATION, 1, PRODUCERS_MS_MIN, "a time from 15m to 24d")?;
        Ok(Expirations { offsets_minutes, producers_ms }.if_any())
    }

    /// `None` if none is set afterwards.
    pub(crate) fn changed(self, change: Expirations) -> Option<Expirations> {
        let offsets_minutes =
            change.offsets_minutes.or(self.offsets_minutes).filter(|minutes| *minutes > 0);
        let producers_ms = change.producers_ms.or(self.producers_ms).filter(|ms| *ms > 0);
        Expirations { offsets_minutes, producers_ms }.if_any()
    }

    fn if_any(self) -> Option<Expirations> {
        Some(self).filter(|all| *all != Expirations::default())
    }
}

/// A count of units, or a time that is one. Kafka's type for both settings has 32 bits and a sign.
fn parse(value: &str, unit_ms: u64, least: u64) -> Option<u32> {
    if value.is_empty() {
        return Some(0);
    }
    let count = value.parse().ok().or_else(|| {
        let ms = u64::try_from(units::duration(value).ok()?.as_millis()).ok()?;
        ms.is_multiple_of(unit_ms).then_some(ms / unit_ms)
    })?;
    (least..=i32::MAX as u64).contains(&count).then_some(count as u32)
}
