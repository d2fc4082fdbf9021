//! The check of the object store and the status of tiered partitions, as tables and as JSON.

use crate::show::table;
use crate::units;
use dlog_client::v1::{PartitionTier, TierCheck};
use serde::Serialize;
use utoipa::ToSchema;

/// A row of `tier check -o json`.
#[derive(Serialize)]
pub struct CheckJson<'a> {
    node: &'a str,
    ok: bool,
    error: Option<&'a str>,
}

impl CheckJson<'_> {
    pub fn new(check: &TierCheck) -> CheckJson<'_> {
        CheckJson { node: &check.node, ok: check.error.is_none(), error: check.error.as_deref() }
    }
}

/// Where the records of a tiered partition are
#[derive(Serialize, ToSchema)]
#[schema(as = Tier)]
pub struct TierJson<'a> {
    topic: &'a str,
    partition: u32,
    /// Whether remote.storage.enable is true
    enabled: bool,
    /// The first readable offset; like all figures null if no replica answers
    #[schema(required)]
    log_start: Option<u64>,
    /// The first offset on the leader's disk
    #[schema(required)]
    local_start: Option<u64>,
    /// The offset after the last record in the object store, at least `log_start`
    #[schema(required)]
    tiered_end: Option<u64>,
    #[schema(required)]
    high_watermark: Option<u64>,
    /// The number of objects in use; null while the store can't be listed
    #[schema(required)]
    objects: Option<u64>,
    /// The size of these objects
    #[schema(required)]
    bytes: Option<u64>,
    /// The size of ended segments that wait for upload
    #[schema(required)]
    behind_bytes: Option<u64>,
}

/// Whether a replica has reported the partition. Without a report, nodes send zeros and no objects.
pub fn is_known(tier: &PartitionTier) -> bool {
    tier.objects.is_some() || tier.high_watermark > 0
}

impl TierJson<'_> {
    pub fn new(tier: &PartitionTier) -> TierJson<'_> {
        let known = |figure| is_known(tier).then_some(figure);
        TierJson {
            topic: &tier.topic,
            partition: tier.partition,
            enabled: tier.enabled,
            log_start: known(tier.log_start),
            local_start: known(tier.local_start),
            tiered_end: known(tier.tiered_end),
            high_watermark: known(tier.high_watermark),
            objects: tier.objects,
            bytes: tier.bytes,
            behind_bytes: known(tier.behind_bytes),
        }
    }
}

pub fn check_text(nodes: &[TierCheck]) -> String {
    let row = |check: &TierCheck| {
        vec![
            check.node.clone(),
            check.error.as_ref().map_or_else(|| "ok".into(), |error| format!("FAILED: {error}")),
        ]
    };
    table::render(&["NODE", "RESULT"], &Vec::from_iter(nodes.iter().map(row)))
}

pub fn status_text(partitions: &[PartitionTier]) -> String {
    let known = |cell: Option<String>| cell.unwrap_or_else(|| "?".to_owned());
    let row = |tier: &PartitionTier| {
        let figure = |cell| known(is_known(tier).then_some(cell));
        vec![
            format!("{}/{}", tier.topic, tier.partition),
            (if tier.enabled { "on" } else { "off" }).to_owned(),
            figure(tier.log_start.to_string()),
            figure(tier.local_start.to_string()),
            figure(tier.tiered_end.to_string()),
            figure(tier.high_watermark.to_string()),
            known(tier.objects.map(|objects| objects.to_string())),
            known(tier.bytes.map(units::show_bytes)),
            figure(units::show_bytes(tier.behind_bytes)),
        ]
    };
    let headings = [
        "PARTITION",
        "UPLOADS",
        "LOG_START",
        "LOCAL_START",
        "TIERED_END",
        "HIGH_WATERMARK",
        "OBJECTS",
        "BYTES",
        "BEHIND",
    ];
    table::render(&headings, &Vec::from_iter(partitions.iter().map(row)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::to_value;

    #[test]
    fn the_keys_are_the_contract_and_what_is_unknown_is_null() {
        let check = TierCheck { node: "n1".into(), error: None };
        assert_eq!(
            to_value(CheckJson::new(&check)).to_string(),
            r#"{"node":"n1","ok":true,"error":null}"#
        );
        let tier = PartitionTier {
            topic: "t".into(),
            partition: 1,
            enabled: true,
            log_start: 2,
            local_start: 3,
            tiered_end: 4,
            high_watermark: 5,
            objects: None,
            bytes: None,
            behind_bytes: 6,
        };
        assert_eq!(
            to_value(TierJson::new(&tier)).to_string(),
            "{\"topic\":\"t\",\"partition\":1,\"enabled\":true,\"log_start\":2,\"local_start\":3,\"tiered_end\":4,\"high_watermark\":5,\"objects\":null,\"bytes\":null,\"behind_bytes\":6}"
        );
    }
}
