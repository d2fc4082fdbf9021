//! dlog's own readers follow the clients' topic: a consumer, one in a group, and an event stream.

use super::clients::TOPIC;
use super::fault::Fault;
use super::history::History;
use super::program::Program;
use super::web;
use crate::lifecycle::life::Life;
use dlog_cluster_tests::binary;
use serde_json::Value;
use std::collections::BTreeMap;

/// Checks that a reader gets the records of each partition without a gap.
struct Reader {
    name: &'static str,
    history: History,
    next: BTreeMap<u64, u64>,
}

impl Reader {
    fn new(name: &'static str, life: &Life, history: &History) -> Reader {
        let partitions = 0..life.cluster().nodes.len();
        partitions.for_each(|partition| history.progress(&format!("{name} reading {partition}")));
        Reader { name, history: history.clone(), next: BTreeMap::new() }
    }

    fn take(&mut self, record: &Value) {
        let name = self.name;
        let (Some(partition), Some(offset)) =
            (record["partition"].as_u64(), record["offset"].as_u64())
        else {
            return self.history.violation(format!("{name} has got {record}"));
        };
        let next = self.next.entry(partition).or_insert(offset);
        if offset > *next {
            self.history.violation(format!("{name} has skipped from {next} to {offset}"));
        }
        *next = (offset + 1).max(*next);
        self.history.progress(&format!("{name} reading {partition}"));
    }
}

pub fn consume(life: &Life, history: &History) -> [Program; 2] {
    [("dlog's consumer", ""), ("dlog's group", "--group own-readers")].map(|(name, flags)| {
        let login = format!("DLOG_LOGIN={}", life.login.clone().unwrap_or_default().display());
        let mut words = vec!["env".to_owned(), login, binary::dlog().display().to_string()];
        let servers = life.cluster().servers();
        let line = format!("consume {TOPIC} --follow -o json --server {servers} {flags}");
        words.extend(line.split_whitespace().map(str::to_owned));
        let mut reader = Reader::new(name, life, history);
        let on_line =
            move |line: &str| reader.take(&serde_json::from_str(line).unwrap_or_default());
        Program::start(&words, &life.dir.join(format!("{name}.stderr")), on_line)
    })
}

/// A stream at a node that the next fault leaves running and connected to a majority.
pub fn stream(life: &Life, history: &History, fault: &Fault) -> Program {
    let mut words = web::curl(life, fault.other, &format!("/v1/topics/{TOPIC}/records"));
    words.extend(["--no-buffer", "--header", "Accept: text/event-stream"].map(str::to_owned));
    let mut reader = Reader::new("the event stream", life, history);
    let on_line = move |line: &str| {
        let Some(data) = line.strip_prefix("data: ") else { return };
        match serde_json::from_str(data).unwrap_or_default() {
            Value::Array(records) => records.iter().for_each(|record| reader.take(record)),
            other => reader.take(&other),
        }
    };
    Program::start(&words, &life.dir.join("stream.stderr"), on_line)
}
