//! SQL sees the same records as every other reader, also where its conditions narrow the scan.

use super::life::Life;
use super::model::{Row, assert_rows};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const COLUMNS: &str = r#"_partition "partition", _offset "offset", cast(_timestamp as bigint) "timestamp",
    _key "key", _value "value", _headers "headers""#;

pub fn read(life: &mut Life) {
    for topic in life.available() {
        if life.random.below(4) == 0 {
            read_latest(life, topic.name, &topic.rows());
            continue;
        }
        let (time, offset) = (life.some_time(&topic), life.between(0, topic.partitions[0].end()));
        let (condition, holds): (String, &dyn Fn(&Row) -> bool) = match life.random.below(3) {
            0 => {
                (format!("_timestamp >= to_timestamp_millis({time})"), &|row| row.timestamp >= time)
            }
            1 => (format!("_partition = 0 and _offset > {offset}"), &|row| {
                row.partition == 0 && row.offset > offset
            }),
            _ => ("true".to_owned(), &|_| true),
        };
        let query = format!("select {COLUMNS} from raw.\"{}\" where {condition}", topic.name);
        let got = life.user("sql -o json --timeout 60s").args([&query]).ok().json_lines();
        assert_rows(
            &query,
            got.into_iter().map(row).collect(),
            topic.rows().into_iter().filter(holds).collect(),
        );
    }
}

/// Keys that added partitions have moved are left out, since times and not offsets decide on those.
fn read_latest(life: &mut Life, topic: &str, rows: &[Row]) {
    let mut newest = BTreeMap::<_, BTreeMap<_, _>>::new();
    for row in rows.iter().filter(|row| row.key.is_some()) {
        newest.entry(&row.key).or_default().insert(row.partition, row);
    }
    let current = newest
        .values()
        .filter(|rows| rows.len() == 1)
        .flat_map(BTreeMap::values)
        .filter(|row| row.value.is_some());
    let wanted = BTreeSet::from_iter(current.map(|row| (u64::from(row.partition), row.offset)));
    let query = format!("select _partition p, _offset o, _key k from latest('{topic}', '')");
    let got = life.user("sql -o json --timeout 60s").args([&query]).ok().json_lines();
    let stayed = got.iter().filter(|row| {
        newest.get(&row["k"].as_str().map(str::to_owned)).is_none_or(|rows| rows.len() == 1)
    });
    let number = |value: &Value| value.as_u64().expect("a number");
    assert_eq!(
        BTreeSet::from_iter(stayed.map(|row| (number(&row["p"]), number(&row["o"])))),
        wanted,
        "{query}"
    );
}

fn row(mut record: Value) -> Row {
    record["headers"] =
        serde_json::from_str(record["headers"].as_str().expect("text")).expect("JSON");
    Row::from_json(&record)
}
