//! The last hour of the cluster, put together from what each node remembers. Samples are matched
//! by their age, so the nodes' clocks don't matter.

use super::answer::{Answer, Answered};
use super::problem::Problem;
use super::routes::Call;
use dlog_client::Admin;
use dlog_client::v1::{NodeStatsRequest, NodeStatsResponse, RecentFigures, RecentTopic};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::task::JoinSet;

/// Samples beside each row of a list: five minutes.
pub const LIST_SAMPLES: u32 = 30;
/// A node that takes longer is left out.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// The answers of the nodes, by id. Every series that is made of them is oldest first.
pub struct Hour {
    nodes: Vec<NodeStatsResponse>,
    is_whole: bool,
}

impl Hour {
    pub async fn gather(admin: &Admin, wanted: NodeStatsRequest) -> Result<Hour, Problem> {
        let all = admin.nodes().await?;
        let mut asked = JoinSet::new();
        for node in all.iter().filter(|status| status.alive).filter_map(|status| status.node.clone()) {
            let (admin, wanted) = (admin.clone(), wanted.clone());
            let stats = async move { admin.node_stats_with(&node.name, wanted).await };
            asked.spawn(tokio::time::timeout(NODE_TIMEOUT, stats));
        }
        let mut nodes = Vec::new();
        while let Some(answer) = asked.join_next().await {
            let Ok(Ok(Ok(mut stats))) = answer else { continue };
            stats.recent_topics.sort_by(|a, b| a.topic.cmp(&b.topic));
            stats.recent_groups.sort_by(|a, b| a.group.cmp(&b.group));
            nodes.push(stats);
        }
        nodes.sort_by_key(|stats| stats.node_id);
        Ok(Hour { is_whole: nodes.len() == all.len(), nodes })
    }

    fn ages(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.iter().map(|node| node.recent.len()).max().unwrap_or(0)).rev()
    }

    /// How many of the newest samples have the figures of every node.
    fn complete(&self) -> usize {
        self.nodes.iter().map(|node| node.recent.len()).min().filter(|_| self.is_whole).unwrap_or(0)
    }

    fn series(&self, figure: fn(&RecentFigures) -> Option<u64>, join: fn(u64, u64) -> u64) -> Vec<Option<u64>> {
        let at = |age: usize| self.nodes.iter().filter_map(|node| figure(node.recent.get(age)?)).reduce(join);
        self.ages().map(at).collect()
    }

    pub fn topic(&self, name: &str, figure: fn(&RecentTopic) -> &[u32]) -> Vec<u64> {
        let lists = self.nodes.iter().map(|node| &node.recent_topics);
        let found: Vec<_> =
            lists.filter_map(|all| all.get(all.binary_search_by_key(&name, |one| &one.topic).ok()?)).collect();
        self.ages()
            .map(|age| found.iter().filter_map(|one| figure(one).get(age).copied()).map(u64::from).sum())
            .collect()
    }

    pub fn lag(&self, name: &str) -> Vec<Option<u64>> {
        let lists = self.nodes.iter().map(|node| &node.recent_groups);
        let found: Vec<_> =
            lists.filter_map(|all| all.get(all.binary_search_by_key(&name, |one| &one.group).ok()?)).collect();
        self.ages().map(|age| found.iter().filter_map(|one| u64::try_from(*one.lag.get(age)?).ok()).max()).collect()
    }

    /// Counts are added up; of all other figures, the worst node's is given.
    fn cluster(&self) -> Value {
        let sum = |figure| self.series(figure, u64::saturating_add);
        let ms = |us: Option<u64>| us.map(|us| us as f64 / 1000.0);
        let slowest = |figure| self.series(figure, u64::max).into_iter().map(ms).collect::<Value>();
        let node = |node: &NodeStatsResponse| {
            json!({
                "name": node.name,
                "uptime_ms": node.uptime_ms,
                "disk_free_bytes": node.disk_free_bytes,
                "disk_size_bytes": node.disk_size_bytes,
                "memory_bytes": node.recent.first().and_then(|newest| newest.memory_bytes),
                "sync_p99_ms": ms(node.recent.iter().find_map(|one| one.sync_p99_us)),
            })
        };
        json!({
            "records_in": sum(|one| Some(one.records_in)),
            "records_out": sum(|one| Some(one.records_out)),
            "bytes_in": sum(|one| Some(one.bytes_in)),
            "bytes_out": sum(|one| Some(one.bytes_out)),
            "errors": sum(|one| Some(one.errors)),
            "ack_p99_ms": slowest(|one| one.ack_p99_us),
            "sync_p99_ms": slowest(|one| one.sync_p99_us),
            "memory_bytes": self.series(|one| one.memory_bytes, u64::max),
            "disk_free_bytes": self.series(|one| one.disk_free_bytes, u64::min),
            "nodes": self.nodes.iter().map(node).collect::<Value>(),
        })
    }
}

/// The last hour of the cluster, or else of a topic and of a group.
pub async fn show(mut call: Call) -> Answered {
    let (topic, group) = (call.query.one("topic")?, call.query.one("group")?);
    call.query.end()?;
    let wanted = NodeStatsRequest {
        topics: Vec::from_iter(topic.clone()),
        groups: Vec::from_iter(group.clone()),
        samples_max: 0,
    };
    let hour = Hour::gather(&call.admin(), wanted).await?;
    let mut all = if topic.is_none() && group.is_none() { hour.cluster() } else { json!({}) };
    all["every_seconds"] = 10.into();
    all["complete"] = hour.complete().into();
    if let Some(topic) = topic {
        all["records_in"] = hour.topic(&topic, |one| &one.records_in).into();
        all["records_out"] = hour.topic(&topic, |one| &one.records_out).into();
    }
    if let Some(group) = group {
        all["lag"] = hour.lag(&group).into();
    }
    Ok(Answer::json(&all))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::v1::RecentGroup;

    #[test]
    fn what_a_restarted_node_has_forgotten_is_told_and_is_no_zero() {
        let node = |counts: &[u32], lag: &[i64]| NodeStatsResponse {
            recent: counts
                .iter()
                .map(|count| RecentFigures { records_in: (*count).into(), ..RecentFigures::default() })
                .collect(),
            recent_topics: vec![RecentTopic { topic: "t".into(), records_in: counts.into(), records_out: Vec::new() }],
            recent_groups: vec![RecentGroup { group: "g".into(), lag: lag.into() }],
            ..NodeStatsResponse::default()
        };
        let hour = Hour { nodes: vec![node(&[3, 2, 1], &[-1, -1, 7]), node(&[10], &[9])], is_whole: true };
        assert_eq!((&hour.cluster()["records_in"], hour.complete()), (&json!([1, 2, 13]), 1));
        assert_eq!(hour.topic("t", |one| &one.records_in), [1, 2, 13]);
        assert_eq!(hour.lag("g"), [Some(7), None, Some(9)]);
        assert_eq!(Hour { is_whole: false, ..hour }.complete(), 0);
    }
}
