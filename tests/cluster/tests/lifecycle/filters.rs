//! Readers that let the nodes filter. The model decides by code of its own which records match.

use super::groups::{self, GROUPS};
use super::life::Life;
use super::model::{Row, Topic, assert_rows, unknown};
use super::readers::rows_of;
use super::{http, producers};
use dlog_cluster_tests::Verb;
use serde_json::Value;

type Condition = (&'static str, fn(&Row) -> bool);

const CONDITIONS: &[Condition] = &[
    ("key=key-3", |row| row.key.as_deref() == Some("key-3")),
    ("key^=key-", |row| row.key.is_some()),
    ("header.number", |row| header(row, "number").is_some()),
    ("header.number^=1", |row| header(row, "number").is_some_and(|number| number.starts_with('1'))),
    ("header.dlog-envelope", |row| header(row, "dlog-envelope").is_some()),
    ("value*=record", |row| row.value.as_ref().is_some_and(|value| value.contains("record"))),
    ("/is_even=true", |row| json(row)["is_even"] == true),
    ("/modulo/11 < 4", |row| json(row)["modulo"]["11"].as_u64().is_some_and(|rest| rest < 4)),
    ("/modulo/11!=7e0", |row| json(row)["modulo"]["11"].as_u64().is_some_and(|rest| rest != 7)),
    (r#"/text>="record 3""#, |row| {
        json(row)["text"].as_str().is_some_and(|text| text >= "record 3")
    }),
];
/// How often conditions are drawn in search of some that tell the records apart.
const DRAWS: usize = 30;

fn header<'a>(row: &'a Row, name: &str) -> Option<&'a String> {
    row.headers.iter().find(|(key, _)| key == name).map(|(_, value)| value)
}

fn json(row: &Row) -> Value {
    row.value.as_ref().and_then(|value| value.parse().ok()).unwrap_or_default()
}

/// What a reader asks for.
pub struct Selection {
    conditions: Vec<Condition>,
    has_values: bool,
}

impl Selection {
    /// One or two conditions that hold for some of the records, and if possible not for all.
    pub fn draw(life: &mut Life, rows: &[Row], has_values: bool) -> Selection {
        let mut best = Selection { conditions: Vec::new(), has_values };
        for _ in 0..DRAWS {
            let conditions = Vec::from_iter((0..life.between(1, 2)).map(|_| life.pick(CONDITIONS)));
            let drawn = Selection { conditions, has_values };
            match rows.iter().filter(|row| drawn.matches(row)).count() {
                matches if matches == rows.len() => best = drawn,
                0 => {}
                _ => return drawn,
            }
        }
        best
    }

    fn matches(&self, row: &Row) -> bool {
        self.conditions.iter().all(|(_, holds)| holds(row))
    }

    /// What the reader gets of these records.
    pub fn of(&self, mut rows: Vec<Row>) -> Vec<Row> {
        rows.retain(|row| self.matches(row));
        if !self.has_values {
            rows.iter_mut()
                .filter_map(|row| row.value.as_mut())
                .for_each(|value| *value = unknown(value.len()));
        }
        rows
    }

    pub fn flags(&self) -> Vec<&'static str> {
        let conditions = self.conditions.iter().flat_map(|(text, _)| ["--where", *text]);
        conditions.chain((!self.has_values).then_some("--no-values")).collect()
    }

    fn query(&self) -> String {
        let escaped =
            |text: &str| String::from_iter(text.bytes().map(|byte| format!("%{byte:02x}")));
        let conditions =
            self.conditions.iter().map(|(text, _)| format!("&where={}", escaped(text)));
        conditions.chain((!self.has_values).then(|| "&no_values".to_owned())).collect()
    }

    /// Compares what a reader got with what it must select from `all`.
    #[track_caller]
    fn check(&self, life: &mut Life, how: &str, got: Vec<Row>, all: Vec<Row>) {
        if (1..all.len()).contains(&got.len()) {
            life.saw(&format!(
                "a filter {how} {} values",
                if self.has_values { "with" } else { "without" }
            ));
        }
        assert_rows(&format!("{:?} {how}", self.flags()), got, self.of(all));
    }
}

pub fn by_grpc(life: &mut Life) {
    for topic in life.available() {
        let has_values = life.pick(&[true, false]);
        let selection = Selection::draw(life, &topic.rows(), has_values);
        let got = rows_of(life.user(&format!("consume {}", topic.name)).args(selection.flags()));
        selection.check(life, "by gRPC", got, topic.rows());
    }
}

/// Pages, events and an export.
pub fn by_http(life: &mut Life) {
    for topic in life.available() {
        let has_values = life.pick(&[true, false]);
        let selection = Selection::draw(life, &topic.rows(), has_values);
        let (name, query, count) =
            (topic.name, selection.query(), selection.of(topic.rows()).len());
        let pages = http::read_pages(life, name, &query, None).expect("pages").0;
        let events = http::read_events(life, name, &query, None, count).expect("events").0;
        for got in [pages, events, http::read_export(life, name, &query)] {
            selection.check(life, "by HTTP", got, topic.rows());
        }
    }
}

/// A group reads some matches of a partition, and then all those of the topic.
pub fn read_in_a_group(life: &mut Life) {
    let (name, group, has_values) =
        (life.some_topic().name, life.pick(&GROUPS), life.pick(&[true, false]));
    producers::by_grpc_to(life, name);
    read_some(life, &life.topics[name].clone(), group, has_values);
    producers::by_grpc_to(life, name);
    let partitions = life.topics[name].partitions.iter();
    let waiting =
        Vec::from_iter(partitions.flat_map(|partition| partition.from(partition.next_of(group))));
    let selection = Selection::draw(life, &waiting, !has_values);
    let got = rows_of(consume(life, name, group, &selection, ""));
    selection.check(life, "in a group", got, waiting);
    groups::note_end(life, group, name);
}

/// `--count` counts matches, and the committed offset is before the next match.
fn read_some(life: &mut Life, topic: &Topic, group: &'static str, has_values: bool) {
    let number = life.some_partition(topic);
    let partition = &topic.partitions[number as usize];
    let waiting = partition.from(partition.next_of(group));
    let selection = Selection::draw(life, &waiting, has_values);
    let matches = selection.of(waiting.clone());
    let count = life.between(1, matches.len() as u64) as usize;
    let allowed = matches[count - 1].offset + 1
        ..=matches.get(count).map_or(partition.end(), |next| next.offset);
    let got = rows_of(consume(
        life,
        topic.name,
        group,
        &selection,
        &format!("-p {number} --count {count}"),
    ));
    let passed = waiting.into_iter().filter(|row| row.offset < *allowed.end());
    selection.check(life, "in a group", got, passed.collect());
    let committed = groups::committed(life.cluster(), group)[&(topic.name.to_owned(), number)];
    assert!(allowed.contains(&committed), "{group} has committed {committed}, not {allowed:?}");
    life.partition(topic.name, number).committed.insert(group, committed);
}

fn consume(life: &mut Life, name: &str, group: &str, selection: &Selection, more: &str) -> Verb {
    let line = format!("consume {name} --group {group} --on-gap earliest {more}");
    life.note(format!("dlog {line} {:?}", selection.flags()));
    life.user(&line).args(selection.flags())
}
