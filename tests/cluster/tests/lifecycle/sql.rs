//! SQL sees the same records as every other reader, also where its conditions narrow the scan.

use super::life::Life;
use super::model::{Row, assert_rows};
use serde_json::Value;

const COLUMNS: &str = r#"_partition "partition", _offset "offset", cast(_timestamp as bigint) "timestamp",
    _key "key", _value "value", _headers "headers""#;

pub fn read(life: &mut Life) {
    for topic in life.available() {
        let (time, offset) = (life.some_time(&topic), life.between(0, topic.partitions[0].end()));
        let (condition, holds): (String, &dyn Fn(&Row) -> bool) = match life.random.below(3) {
            0 => (format!("_timestamp >= to_timestamp_millis({time})"), &|row| row.timestamp >= time),
            1 => (format!("_partition = 0 and _offset > {offset}"), &|row| row.partition == 0 && row.offset > offset),
            _ => ("true".to_owned(), &|_| true),
        };
        let query = format!("select {COLUMNS} from raw.\"{}\" where {condition}", topic.name);
        let got = life.user("sql -o json --timeout 60s").args([&query]).ok().json_lines();
        assert_rows(&query, got.into_iter().map(row).collect(), topic.rows().into_iter().filter(holds).collect());
    }
}

fn row(mut record: Value) -> Row {
    record["headers"] = serde_json::from_str(record["headers"].as_str().expect("text")).expect("JSON");
    Row::from_json(&record)
}
