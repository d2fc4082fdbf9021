//! The results of a load, for humans and for programs.

use dlog_client::histogram::{between, quantile_us};
use dlog_client::v1::NodeStatsResponse;
use dlog_format::show::table;
use hdrhistogram::Histogram;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The result of a load.
pub struct Figures {
    /// Committed transactions, if the load has any. Errors and latencies are then theirs.
    pub transactions: Option<u64>,
    /// Records acked, or read.
    pub records: u64,
    /// Bytes of their values.
    pub bytes: u64,
    /// Records that failed.
    pub errors: u64,
    /// The time that all of it took.
    pub took: Duration,
    /// A label for `latencies`.
    pub what: &'static str,
    /// From sending (or from when it was due) to the ack, or the wait for a record that is read, in
    /// microseconds.
    pub latencies: Histogram<u64>,
    /// The guarantee that an acknowledgement gave.
    pub durability: String,
    /// Each node's own journal.
    pub nodes: Vec<NodeSync>,
}

/// The time of one node's journal syncs during the load, in microseconds; `None` if unknown.
pub struct NodeSync {
    pub name: String,
    /// The median.
    pub p50_us: Option<u64>,
    /// The 99th percentile.
    pub p99_us: Option<u64>,
}

/// The statistics of each node by name; `None` for a node that doesn't answer.
pub type NodeStats = BTreeMap<String, Option<NodeStatsResponse>>;

impl NodeSync {
    /// For each node that was there before the load.
    pub fn all(before: &NodeStats, after: &NodeStats) -> Vec<NodeSync> {
        let after = |name| after.get(name).and_then(Option::as_ref);
        before
            .iter()
            .map(|(name, before)| NodeSync::new(name.clone(), before.as_ref(), after(name)))
            .collect()
    }

    /// From two reports of the node, before and after the load; `None` if it didn't answer.
    pub fn new(
        name: String,
        before: Option<&NodeStatsResponse>,
        after: Option<&NodeStatsResponse>,
    ) -> NodeSync {
        let before = before.and_then(|stats| stats.journal_sync.as_ref());
        let after = after.and_then(|stats| stats.journal_sync.as_ref());
        let during = before.zip(after).map(|(before, after)| between(before, after));
        let quantile = |share| during.as_ref().and_then(|histogram| quantile_us(histogram, share));
        NodeSync { name, p50_us: quantile(0.5), p99_us: quantile(0.99) }
    }
}

fn ms(us: u64) -> f64 {
    us as f64 / 1e3
}

impl Figures {
    fn per_second(&self, amount: f64) -> f64 {
        let seconds = self.took.as_secs_f64();
        if seconds > 0.0 { amount / seconds } else { 0.0 }
    }

    /// The output of `-o json`.
    pub fn to_json(&self) -> Value {
        let at = |share| ms(self.latencies.value_at_quantile(share));
        let node = |node: &NodeSync| {
            json!({
                "name": node.name,
                "journal_sync_p50_ms": node.p50_us.map(ms),
                "journal_sync_p99_ms": node.p99_us.map(ms),
            })
        };
        let mut json = json!({
            "records": self.records,
            "seconds": self.took.as_secs_f64(),
            "records_per_s": self.per_second(self.records as f64),
            "mb_per_s": self.per_second(self.bytes as f64 / 1e6),
            "p50_ms": at(0.5),
            "p99_ms": at(0.99),
            "p999_ms": at(0.999),
            "max_ms": ms(self.latencies.max()),
            "errors": self.errors,
            "durability": self.durability,
            "nodes": self.nodes.iter().map(node).collect::<Vec<_>>(),
        });
        if let Some(transactions) = self.transactions {
            json["transactions"] = transactions.into();
            json["transactions_per_s"] = self.per_second(transactions as f64).into();
        }
        json
    }

    /// The default output.
    pub fn text(&self) -> String {
        let at = |share| ms(self.latencies.value_at_quantile(share));
        let transactions = |count| {
            format!("{count} transactions: {:.0} transactions/s\n", self.per_second(count as f64))
        };
        let mut text = format!(
            "{}{} records in {:.1} s: {:.0} records/s, {:.1} MB/s, {} errors\n\
             {}  p50 {:.2} ms  p99 {:.2} ms  p99.9 {:.2} ms  max {:.2} ms\n\
             durability {}\n\n",
            self.transactions.map(transactions).unwrap_or_default(),
            self.records,
            self.took.as_secs_f64(),
            self.per_second(self.records as f64),
            self.per_second(self.bytes as f64 / 1e6),
            self.errors,
            self.what,
            at(0.5),
            at(0.99),
            at(0.999),
            ms(self.latencies.max()),
            self.durability,
        );
        let cell =
            |us: Option<u64>| us.map_or_else(|| "-".to_string(), |us| format!("{:.2}", ms(us)));
        let rows: Vec<Vec<String>> = self
            .nodes
            .iter()
            .map(|node| vec![node.name.clone(), cell(node.p50_us), cell(node.p99_us)])
            .collect();
        text.push_str(&table::render(&["NODE", "JOURNAL_SYNC_P50_MS", "P99_MS"], &rows));
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::v1;

    fn stats(counts: &[u64]) -> NodeStatsResponse {
        let journal_sync =
            v1::Histogram { bounds_us: vec![1000, 2000], counts: counts.to_vec(), max_us: 1500 };
        NodeStatsResponse { journal_sync: Some(journal_sync), ..NodeStatsResponse::default() }
    }

    #[test]
    fn the_keys_are_the_contract() {
        let mut latencies = Histogram::new_with_bounds(1, 1_000_000, 3).expect("good bounds");
        latencies.saturating_record(2000);
        let figures = Figures {
            transactions: None,
            records: 10,
            bytes: 5_000_000,
            errors: 1,
            took: Duration::from_secs(2),
            what: "ack after",
            latencies,
            durability: "d".into(),
            nodes: vec![
                NodeSync::new("n1".into(), Some(&stats(&[1, 0])), Some(&stats(&[2, 9]))),
                NodeSync::new("n2".into(), None, Some(&stats(&[2, 9]))),
            ],
        };
        let json = figures.to_json();
        assert_eq!(
            (&json["records_per_s"], &json["mb_per_s"], &json["errors"]),
            (&json!(5.0), &json!(2.5), &json!(1))
        );
        for key in ["p50_ms", "p99_ms", "p999_ms", "max_ms", "durability"] {
            assert!(!json[key].is_null(), "{key}");
        }
        assert_eq!(json["nodes"][0]["journal_sync_p50_ms"], json!(1.5));
        assert_eq!(json["nodes"][1]["journal_sync_p99_ms"], Value::Null);
        assert!(figures.text().contains("5 records/s, 2.5 MB/s, 1 errors"));
    }
}
