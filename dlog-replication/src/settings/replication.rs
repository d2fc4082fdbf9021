//! [`ReplicationSettings`]: where leaders stay, and how fast replicas catch up. Unlike the defaults
//! of topics, beside which they are stored, they also apply to what exists.

use super::{LEADER_RACKS, SettingError, TopicSettings};
use dlog_core::units;
use std::collections::BTreeMap;

pub const THROTTLED_RATE: &str = "replication.throttled.rate";

/// In a change, an empty text or 0 removes a setting. Level 9.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReplicationSettings {
    /// A normal text of the topic setting.
    #[prost(string, optional, tag = "1")]
    pub leader_racks: Option<String>,
    /// The bytes a second that each node sends to replicas that catch up.
    #[prost(uint64, optional, tag = "2")]
    pub throttled_rate: Option<u64>,
}

impl ReplicationSettings {
    /// Those that are set or changed, by name. A removed one has the value `default`.
    pub fn listed(&self) -> impl Iterator<Item = (&'static str, String)> + use<> {
        let racks = self
            .leader_racks
            .as_ref()
            .map(|racks| (LEADER_RACKS, (!racks.is_empty()).then(|| racks.clone())));
        let rate =
            self.throttled_rate.map(|rate| (THROTTLED_RATE, (rate > 0).then(|| rate.to_string())));
        racks
            .into_iter()
            .chain(rate)
            .map(|(name, value)| (name, value.unwrap_or_else(|| "default".to_owned())))
    }

    /// Takes its keys out of a request. `None` if it has none.
    pub(crate) fn requested(
        config: &mut BTreeMap<String, String>,
    ) -> Result<Option<ReplicationSettings>, SettingError> {
        let leader_racks =
            config.remove(LEADER_RACKS).map(|value| parse_racks(&value)).transpose()?;
        let throttled_rate = config.remove(THROTTLED_RATE).map(parse_rate).transpose()?;
        Ok(ReplicationSettings { leader_racks, throttled_rate }.if_any())
    }

    /// `None` if none is set afterwards.
    pub(crate) fn changed(self, change: ReplicationSettings) -> Option<ReplicationSettings> {
        let leader_racks =
            change.leader_racks.or(self.leader_racks).filter(|racks| !racks.is_empty());
        let throttled_rate = change.throttled_rate.or(self.throttled_rate).filter(|rate| *rate > 0);
        ReplicationSettings { leader_racks, throttled_rate }.if_any()
    }

    fn if_any(self) -> Option<ReplicationSettings> {
        Some(self).filter(|all| *all != ReplicationSettings::default())
    }
}

fn parse_racks(value: &str) -> Result<String, SettingError> {
    let mut settings = TopicSettings::default();
    if !value.is_empty() {
        settings.set(LEADER_RACKS, value)?;
    }
    Ok(settings.leader_racks().unwrap_or_default().to_owned())
}

fn parse_rate(value: String) -> Result<u64, SettingError> {
    if matches!(value.as_str(), "" | "unlimited") {
        return Ok(0);
    }
    let allowed = "bytes a second from 1, such as 10MiB, or unlimited".to_owned();
    let rate = units::setting_bytes(&value).filter(|rate| *rate > 0);
    rate.ok_or(SettingError::Value { key: THROTTLED_RATE.into(), value, allowed })
}
