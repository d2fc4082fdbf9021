//! Tests of a topic's settings.

use super::*;
use dlog_core::batch::TimestampType;
use proptest::prelude::*;
use prost::Message;

fn parsed(pairs: &[&str]) -> TopicSettings {
    TopicSettings::parse(pairs).expect("valid")
}

fn config(pairs: &[&str]) -> BTreeMap<String, String> {
    let pairs = pairs.iter().map(|pair| pair.split_once('=').expect("a pair"));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn changes(pairs: &[&str]) -> Result<SettingChanges, SettingError> {
    SettingChanges::requested(&config(pairs), 3)
}

#[test]
fn defaults_hold_where_nothing_is_set() {
    let settings = TopicSettings::default();
    assert_eq!((settings.segment_bytes(), settings.max_batch_bytes()), (64 << 20, 1_048_588));
    assert_eq!(
        (settings.timestamp_type(), settings.cleanup_policy()),
        (TimestampType::Create, CleanupPolicy::Delete)
    );
    assert_eq!((settings.retention_bytes(), settings.retention_ms()), (None, None));
    assert_eq!((settings.segment_ms(), settings.max_compaction_lag_ms()), (None, None));
    assert_eq!((settings.delete_retention_ms(), settings.min_compaction_lag_ms()), (86_400_000, 0));
    assert_eq!((settings.min_cleanable_dirty_ratio(), settings.remote_storage()), (0.5, false));
    assert_eq!(
        (settings.local_retention_bytes(), settings.local_retention_ms()),
        (None, Some(86_400_000))
    );
    let listed = config(&[
        "cleanup.policy=delete",
        "delete.retention.ms=86400000",
        "max.batch.bytes=1048588",
        "min.compaction.lag.ms=0",
        "retention.bytes=unlimited",
        "retention.ms=unlimited",
        "segment.bytes=67108864",
        "timestamp.type=create",
        "local.retention.bytes=unlimited",
        "local.retention.ms=86400000",
        "max.compaction.lag.ms=unlimited",
        "min.cleanable.dirty.ratio=0.5",
        "remote.storage.enable=false",
        "retention.discard=old",
        "segment.ms=unlimited",
    ]);
    assert_eq!(settings.listed(), listed);
}

#[test]
fn a_size_either_deletes_or_refuses() {
    let sizes = |discard| {
        let settings = parsed(&["retention.bytes=1MiB", discard]);
        (settings.retention_bytes(), settings.bound_bytes())
    };
    assert_eq!(sizes("retention.discard=old"), (Some(1 << 20), None));
    assert_eq!(sizes("retention.discard=new"), (None, Some(1 << 20)));
}

#[test]
fn values_are_read_with_their_units_and_by_either_name() {
    let settings = parsed(&[
        "segment.bytes=1 GiB",
        "max.message.bytes=2048",
        "message.timestamp.type=LogAppendTime",
    ]);
    assert_eq!(
        settings,
        parsed(&["segment.bytes=1073741824", "max.batch.bytes=2KiB", "timestamp.type=append"])
    );
    assert_eq!((settings.segment_bytes(), settings.max_batch_bytes()), (1 << 30, 2048));
    assert_eq!(settings.timestamp_type(), TimestampType::Append);
    for week in ["7d", "168h", "10080m", "604800s", "604800000", "604800000ms", "+604800000"] {
        assert_eq!(
            parsed(&[&format!("retention.ms={week}")]).retention_ms(),
            Some(604_800_000),
            "{week}"
        );
    }
    let settings =
        parsed(&["segment.ms=10m", "max.compaction.lag.ms=1d", "min.cleanable.dirty.ratio=.1"]);
    assert_eq!(
        (settings.segment_ms(), settings.max_compaction_lag_ms()),
        (Some(600_000), Some(86_400_000))
    );
    assert_eq!(settings.min_cleanable_dirty_ratio(), 0.1);
    let zero = parsed(&["delete.retention.ms=0", "min.compaction.lag.ms=0s"]);
    assert_eq!((zero.delete_retention_ms(), zero.all_own().count()), (0, 2));
}

#[test]
fn equal_values_have_one_text() {
    for (key, given, normal) in [
        ("min.cleanable.dirty.ratio", "0.50", "0.5"),
        ("min.cleanable.dirty.ratio", "1", "1.0"),
        ("min.cleanable.dirty.ratio", "-0", "0.0"),
        ("min.cleanable.dirty.ratio", "0.00001", "1.0E-5"),
        ("min.cleanable.dirty.ratio", "0.00025", "2.5E-4"),
        ("preallocate", "False", "false"),
        ("cleanup.policy", "delete , compact,delete", "delete,compact"),
        ("leader.replication.throttled.replicas", "0:1, 1:2", "0:1,1:2"),
        ("segment.ms", "9223372036854775807", "unlimited"),
        ("segment.ms", "-1", "unlimited"),
        ("retention.bytes", "-1", "unlimited"),
        ("local.retention.ms", "-2", "-2"),
    ] {
        let settings = parsed(&[&format!("{key}={given}")]);
        assert_eq!(settings.listed()[key], normal);
        assert_eq!(settings.validate(), Ok(()));
    }
}

#[test]
fn a_value_beyond_a_limit_reads_back_and_acts_as_the_limit() {
    let given = [
        "max.batch.bytes=10485760",
        "retention.bytes=0",
        "retention.ms=0",
        "segment.bytes=2147483647",
    ];
    let settings = parsed(&given);
    assert_eq!((settings.max_batch_bytes(), settings.segment_bytes()), (8 << 20, 1 << 20));
    assert_eq!(parsed(&given[3..]).segment_bytes(), 1 << 30);
    assert_eq!((settings.retention_bytes(), settings.retention_ms()), (Some(1024), Some(1)));
    assert!(config(&given).iter().all(|(key, value)| settings.listed()[key] == *value));
    assert!(settings.notes()["max.batch.bytes"].starts_with("acts as 8388608 until"));
    let endless = parsed(&["retention.bytes=-7", "retention.ms=9223372036854775807"]);
    assert_eq!((endless.retention_bytes(), endless.retention_ms()), (None, None));
    assert_eq!(
        endless.notes(),
        config(&["retention.bytes=acts as unlimited", "retention.ms=acts as unlimited"])
    );
}

#[test]
fn only_what_does_not_act_as_given_has_a_note() {
    let notes = parsed(&["compression.type=lz4", "retention.ms=7d", "segment.ms=1h"]).notes();
    assert_eq!(
        notes,
        config(&[
            "compression.type=no effect: it is inactive until it is set again after the upgrade to \
             0.6"
        ])
    );
}

#[test]
fn retention_needs_a_policy_that_deletes() {
    let limits = |policy: &str| {
        let settings = parsed(&[
            &format!("cleanup.policy={policy}"),
            "retention.ms=7d",
            "retention.bytes=1GiB",
        ]);
        assert_eq!(settings.listed()["retention.ms"], "604800000", "shown as it was set");
        (
            settings.cleanup_policy(),
            settings.retention_ms().is_some(),
            settings.retention_bytes().is_some(),
        )
    };
    assert_eq!(limits("delete"), (CleanupPolicy::Delete, true, true));
    assert_eq!(limits("compact"), (CleanupPolicy::Compact, false, false));
    assert_eq!(limits("none"), (CleanupPolicy::Keep, false, false));
    for both in ["compact,delete", "delete, compact"] {
        assert_eq!(limits(both), (CleanupPolicy::CompactDelete, true, true));
    }
}

#[test]
fn guarantees_that_dlog_does_not_give_are_refused() {
    let asks = |pair: &str, replicas| TopicSettings::requested(&config(&[pair]), replicas);
    let accepted = |replicas| {
        Vec::from_iter(
            (1..=5)
                .filter(|wanted| asks(&format!("min.insync.replicas={wanted}"), replicas).is_ok()),
        )
    };
    assert_eq!(
        [1, 2, 3, 5].map(accepted),
        [vec![1, 2, 3, 4, 5], vec![2, 3, 4, 5], vec![1, 2], vec![1, 2, 3]]
    );
    assert!(
        asks("min.insync.replicas=1", 2)
            .expect_err("refused")
            .to_string()
            .contains("use 3 replicas")
    );
}

#[test]
fn local_retention_takes_the_values_of_retention_and_minus_two() {
    let local = |bytes: &str, ms: &str| {
        let settings = parsed(&[
            &format!("local.retention.bytes={bytes}"),
            &format!("local.retention.ms={ms}"),
        ]);
        (settings.local_retention_bytes(), settings.local_retention_ms())
    };
    assert_eq!(local("1GiB", "1h"), (Some(1 << 30), Some(3_600_000)));
    assert_eq!(local("0", "0"), (Some(1024), Some(1)));
    for unlimited in ["unlimited", "-1", "-2"] {
        assert_eq!(local(unlimited, unlimited), (None, None));
    }
    assert!(parsed(&["remote.storage.enable=True"]).remote_storage());
}

#[test]
fn an_error_names_the_key_as_given_and_the_range() {
    let said = |pair: &str| TopicSettings::parse([pair]).expect_err(pair).to_string();
    assert_eq!(
        said("max.message.bytes=-1"),
        "max.message.bytes is \"-1\"; allowed is a size from 0 to 2147483647; it takes effect from \
         1KiB to 16MiB"
    );
    assert!(
        said("segment.bytes=1").contains("a size from 64KiB")
            && said("segment.bytes=2GiB").contains("1GiB")
    );
    assert_eq!(
        said("timestamp.type=now"),
        "timestamp.type is \"now\"; allowed is create or append"
    );
    for value in ["", "Delete", "delete,", "none,delete"] {
        assert!(
            said(&format!("cleanup.policy={value}"))
                .ends_with("delete, compact, compact,delete or none")
        );
    }
    for value in ["-2", "18446744073709551615", "1w", "1GiB", "1.5h", "forever"] {
        let said = said(&format!("retention.ms={value}"));
        assert!(said.contains("ms, s, m, h or d"), "{said}");
        assert!(said.ends_with("or unlimited; it takes effect from 1ms to 36500d"), "{said}");
    }
    for pair in [
        "delete.retention.ms=unlimited",
        "segment.ms=0",
        "min.cleanable.dirty.ratio=NaN",
        "preallocate=1",
    ] {
        assert!(said(pair).contains("allowed is"));
    }
    assert!(said(&format!("message.format.version={}", "x".repeat(40_000))).len() < 200);
    assert!(said("segment_bytes=1").contains("no topic setting \"segment_bytes\""));
    assert!(said("segment.bytes").contains("key=value"));
    let twice = TopicSettings::parse(["max.batch.bytes=1MiB", "max.message.bytes=1MiB"]);
    assert_eq!(twice, Err(SettingError::Twice { key: "max.message.bytes".into() }));
}

#[test]
fn an_alteration_sets_and_resets_and_leaves_the_rest() {
    let before = parsed(&[
        "segment.bytes=1MiB",
        "retention.ms=0",
        "retention.bytes=1GiB",
        "flush.ms=5",
        "segment.ms=5",
    ]);
    let change = changes(&[
        "retention.bytes=0",
        "retention.ms=unlimited",
        "segment.bytes=default",
        "flush.ms=",
    ]);
    let after = before.altered(&change.expect("valid")).expect("possible");
    assert_eq!(after, parsed(&["retention.bytes=0", "retention.ms=unlimited", "segment.ms=5"]));
}

#[test]
fn an_alteration_that_contradicts_itself_is_refused() {
    assert!(matches!(
        changes(&["max.batch.bytes=1MiB", "max.message.bytes="]),
        Err(SettingError::Twice { .. })
    ));
    assert!(matches!(changes(&["retention="]), Err(SettingError::Unknown { .. })));
    // What came as bytes is checked again.
    let both = SettingChanges {
        settings: parsed(&["retention.ms=7d"]),
        defaults: vec!["retention.ms".into()],
        inherited: vec![],
    };
    assert!(matches!(TopicSettings::default().altered(&both), Err(SettingError::Twice { .. })));
    let unknown = SettingChanges { defaults: vec!["x".into()], ..SettingChanges::default() };
    assert!(matches!(
        TopicSettings::default().altered(&unknown),
        Err(SettingError::Unknown { .. })
    ));
}

/// One entry of the field for texts.
fn text_entry(key: &str, value: &str) -> Vec<u8> {
    let (key, value) = (key.as_bytes(), value.as_bytes());
    let entry = [&[0x0a, key.len() as u8], key, &[0x12, value.len() as u8], value].concat();
    [vec![0x4a, entry.len() as u8], entry].concat()
}

#[test]
fn golden_bytes() {
    let bytes = |pairs: &[&str]| parsed(pairs).encode_to_vec();
    let sizes = ["segment.bytes=65536", "max.batch.bytes=1024", "timestamp.type=append"];
    assert_eq!(bytes(&sizes), [0x08, 0x80, 0x80, 0x04, 0x10, 0x80, 0x08, 0x18, 0x02]);
    let special = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
    assert_eq!(
        bytes(&["retention.bytes=1024", "retention.ms=-1"]),
        [&[0x20, 0x80, 0x08, 0x28][..], &special].concat()
    );
    let compacted =
        ["cleanup.policy=compact,delete", "delete.retention.ms=5", "min.compaction.lag.ms=0"];
    assert_eq!(bytes(&compacted), [&[0x30, 0x03, 0x38, 0x05, 0x40][..], &special].concat());
    let texts = [text_entry("retention.ms", "0"), text_entry("segment.ms", "1000")].concat();
    assert_eq!(bytes(&["segment.ms=1s", "retention.ms=0"]), texts);
}

#[test]
fn bytes_that_no_request_gives_are_invalid() {
    for bytes in [
        vec![0x10, 0x01],
        vec![0x18, 0x03],
        vec![0x30, 0x04],
        text_entry("nonsense", "1"),
        text_entry("max.message.bytes", "1"),
        text_entry("segment.ms", "1s"),
        text_entry("segment.ms", "0"),
        text_entry("retention.ms", "5"),
        [vec![0x28, 0x05], text_entry("retention.ms", "0")].concat(),
    ] {
        assert!(
            TopicSettings::decode(&bytes[..]).expect("the form is right").validate().is_err(),
            "{bytes:?}"
        );
    }
}

#[test]
fn every_default_is_a_normal_text_in_both_spellings() {
    for Setting { name, values, .. } in &SETTINGS {
        let default = values.default_text();
        assert_eq!(values.parse(&default).as_ref(), Some(&default), "{name}");
        assert_eq!(values.parse_kafka(&values.to_kafka(&default)), Some(default), "{name}");
    }
}

#[test]
fn the_manual_lists_every_setting_with_the_reason_why_it_has_no_effect() {
    let manual = include_str!("../../../docs/reference/topic-settings.md");
    for setting in &SETTINGS {
        let name = format!("`{}`", setting.name);
        let mut rows = manual.lines().filter(|line| line.starts_with('|') && line.contains(&name));
        let why = setting.ignored.unwrap_or_default();
        assert!(rows.any(|row| row.to_lowercase().contains(why)), "{name}: {why}");
    }
}

proptest! {
    /// What parses passes the check of decoded bytes, can be used, and can be given again as
    /// listed.
    #[test]
    fn what_parses_is_valid(at in 0..SETTINGS.len(), text in "\\PC{0,20}|-?[0-9]{1,19}|0\\.0{0,5}[0-9]{1,9}|[0-9]{1,6}(d|MiB)") {
        let _ = TopicSettings::parse([&text]);
        if let Ok(settings) = TopicSettings::parse([format!("{}={text}", SETTINGS[at].name)]) {
            prop_assert_eq!(settings.validate(), Ok(()));
            prop_assert!(settings.max_batch_bytes() <= 8 << 20 && settings.segment_bytes() <= 1 << 30);
            prop_assert!(settings.retention_ms() != Some(0) && settings.retention_bytes() != Some(0));
            let again = TopicSettings::parse(settings.listed().iter().map(|(key, value)| format!("{key}={value}")));
            prop_assert_eq!(again.expect("as listed").listed(), settings.listed());
        }
    }
}

#[test]
fn the_partitioner_is_listed_only_if_it_is_set() {
    let is_listed = |settings: TopicSettings| settings.listed().contains_key("kv.partitioner");
    assert!(is_listed(parsed(&["kv.partitioner=crc32"])) && !is_listed(TopicSettings::default()));
}
