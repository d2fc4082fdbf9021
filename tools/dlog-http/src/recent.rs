//! The last hour of the cluster, assembled from each node's samples. Samples are matched
//! by their age, so the nodes' clocks don't matter.

use super::problem::Problem;
use super::response::{HttpResponse, HttpResult};
use super::routes::Call;
use dlog_client::Admin;
use dlog_client::v1::{NodeStatsRequest, NodeStatsResponse, RecentFigures, RecentTopic};
use dlog_format::show::series::SeriesJson;
use serde::Serialize;
use std::time::Duration;
use tokio::task::JoinSet;
use utoipa::ToSchema;

/// Samples beside each row of a list: five minutes.
pub const LIST_SAMPLES: u32 = 30;
/// A node that takes longer is left out.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default, Serialize, ToSchema)]
#[schema(as = Recent)]
pub struct RecentJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    records_in: Option<SeriesJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    records_out: Option<SeriesJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    bytes_in: Option<SeriesJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    bytes_out: Option<SeriesJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    errors: Option<SeriesJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    ack_p99_ms: Option<SeriesJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    sync_p99_ms: Option<SeriesJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    memory_bytes: Option<SeriesJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    disk_free_bytes: Option<SeriesJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(inline, nullable = false)]
    nodes: Option<Vec<NodeFiguresJson>>,
    every_seconds: u32,
    /// The number of newest samples that have the figures of every node
    complete: usize,
    // A topic's series have the same keys as the cluster's, but come later in the document.
    #[serde(rename = "records_in", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    topic_records_in: Option<SeriesJson>,
    #[serde(rename = "records_out", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    topic_records_out: Option<SeriesJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    lag: Option<SeriesJson>,
}

#[derive(Serialize, ToSchema)]
struct NodeFiguresJson {
    name: String,
    uptime_ms: u64,
    #[schema(required)]
    disk_free_bytes: Option<u64>,
    #[schema(required)]
    disk_size_bytes: Option<u64>,
    #[schema(required)]
    memory_bytes: Option<u64>,
    #[schema(required)]
    sync_p99_ms: Option<f64>,
}

/// The answers of the nodes, by id. Every series that is made of them is oldest first.
pub struct History {
    nodes: Vec<NodeStatsResponse>,
    is_whole: bool,
}

impl History {
    pub async fn gather(admin: &Admin, wanted: NodeStatsRequest) -> Result<History, Problem> {
        let all = admin.nodes().await?;
        let mut asked = JoinSet::new();
        for node in
            all.iter().filter(|status| status.alive).filter_map(|status| status.node.clone())
        {
            let admin = admin.clone();
            let wanted = wanted.clone();
            let stats = async move { admin.node_stats(&node.name, wanted).await };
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
        Ok(History { is_whole: nodes.len() == all.len(), nodes })
    }

    fn ages(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.iter().map(|node| node.recent.len()).max().unwrap_or(0)).rev()
    }

    /// How many of the newest samples have the figures of every node.
    fn complete(&self) -> usize {
        if self.is_whole {
            self.nodes.iter().map(|node| node.recent.len()).min().unwrap_or(0)
        } else {
            0
        }
    }

    fn series(
        &self,
        figure: fn(&RecentFigures) -> Option<u64>,
        join: fn(u64, u64) -> u64,
    ) -> Vec<Option<u64>> {
        let at = |age: usize| {
            self.nodes.iter().filter_map(|node| figure(node.recent.get(age)?)).reduce(join)
        };
        self.ages().map(at).collect()
    }

    pub fn topic(&self, name: &str, figure: fn(&RecentTopic) -> &[u32]) -> Vec<u64> {
        let lists = self.nodes.iter().map(|node| &node.recent_topics);
        let found: Vec<_> = lists
            .filter_map(|all| all.get(all.binary_search_by_key(&name, |one| &one.topic).ok()?))
            .collect();
        self.ages()
            .map(|age| {
                found.iter().filter_map(|one| figure(one).get(age).copied()).map(u64::from).sum()
            })
            .collect()
    }

    pub fn lag(&self, name: &str) -> Vec<Option<u64>> {
        let lists = self.nodes.iter().map(|node| &node.recent_groups);
        let found: Vec<_> = lists
            .filter_map(|all| all.get(all.binary_search_by_key(&name, |one| &one.group).ok()?))
            .collect();
        self.ages()
            .map(|age| found.iter().filter_map(|one| u64::try_from(*one.lag.get(age)?).ok()).max())
            .collect()
    }

    /// Counts are summed; all other figures are those of the worst node.
    fn cluster(&self) -> RecentJson {
        let sum = |figure| Some(SeriesJson::integers(self.series(figure, u64::saturating_add)));
        let ms = |us: Option<u64>| us.map(|us| us as f64 / 1000.0);
        let slowest =
            |figure| Some(SeriesJson::floats(self.series(figure, u64::max).into_iter().map(ms)));
        let node = |node: &NodeStatsResponse| NodeFiguresJson {
            name: node.name.clone(),
            uptime_ms: node.uptime_ms,
            disk_free_bytes: node.disk_free_bytes,
            disk_size_bytes: node.disk_size_bytes,
            memory_bytes: node.recent.first().and_then(|newest| newest.memory_bytes),
            sync_p99_ms: ms(node.recent.iter().find_map(|one| one.sync_p99_us)),
        };
        RecentJson {
            records_in: sum(|one| Some(one.records_in)),
            records_out: sum(|one| Some(one.records_out)),
            bytes_in: sum(|one| Some(one.bytes_in)),
            bytes_out: sum(|one| Some(one.bytes_out)),
            errors: sum(|one| Some(one.errors)),
            ack_p99_ms: slowest(|one| one.ack_p99_us),
            sync_p99_ms: slowest(|one| one.sync_p99_us),
            memory_bytes: Some(SeriesJson::integers(self.series(|one| one.memory_bytes, u64::max))),
            disk_free_bytes: Some(SeriesJson::integers(
                self.series(|one| one.disk_free_bytes, u64::min),
            )),
            nodes: Some(self.nodes.iter().map(node).collect()),
            ..RecentJson::default()
        }
    }

    /// The series of the cluster, unless a topic or a group is named.
    fn to_json(&self, topic: Option<&str>, group: Option<&str>) -> RecentJson {
        let of_topic = |figure| {
            topic.map(|name| SeriesJson::integers(self.topic(name, figure).into_iter().map(Some)))
        };
        RecentJson {
            every_seconds: 10,
            complete: self.complete(),
            topic_records_in: of_topic(|one| &one.records_in),
            topic_records_out: of_topic(|one| &one.records_out),
            lag: group.map(|name| SeriesJson::integers(self.lag(name))),
            ..if topic.is_none() && group.is_none() {
                self.cluster()
            } else {
                RecentJson::default()
            }
        }
    }
}

/// The last hour of the cluster, or else of a topic and of a group.
pub async fn show(mut call: Call) -> HttpResult {
    let topic = call.query.one("topic")?;
    let group = call.query.one("group")?;
    call.query.end()?;
    let wanted = NodeStatsRequest {
        topics: Vec::from_iter(topic.clone()),
        groups: Vec::from_iter(group.clone()),
        samples_max: 0,
    };
    let history = History::gather(&call.admin(), wanted).await?;
    Ok(HttpResponse::json(&history.to_json(topic.as_deref(), group.as_deref())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::v1::RecentGroup;

    #[test]
    fn samples_lost_in_a_restart_are_reported_as_incomplete() {
        let node = |counts: &[u32], lag: &[i64]| NodeStatsResponse {
            recent: counts
                .iter()
                .map(|count| RecentFigures {
                    records_in: (*count).into(),
                    ..RecentFigures::default()
                })
                .collect(),
            recent_topics: vec![RecentTopic {
                topic: "t".into(),
                records_in: counts.into(),
                records_out: Vec::new(),
            }],
            recent_groups: vec![RecentGroup { group: "g".into(), lag: lag.into() }],
            ..NodeStatsResponse::default()
        };
        let history = History {
            nodes: vec![node(&[3, 2, 1], &[-1, -1, 7]), node(&[10], &[9])],
            is_whole: true,
        };
        let text =
            |topic, group| serde_json::to_string(&history.to_json(topic, group)).expect("JSON");
        assert!(text(None, None).starts_with(r#"{"records_in":[1,2,13],"records_out":[0,0,0],"#));
        assert!(
            text(None, None).ends_with(r#""sync_p99_ms":null}],"every_seconds":10,"complete":1}"#)
        );
        assert_eq!(
            text(Some("t"), Some("g")),
            r#"{"every_seconds":10,"complete":1,"records_in":[1,2,13],"records_out":[0,0,0],"lag":[7,null,9]}"#
        );
        assert_eq!(history.topic("t", |one| &one.records_in), [1, 2, 13]);
        assert_eq!(history.lag("g"), [Some(7), None, Some(9)]);
        assert_eq!(History { is_whole: false, ..history }.complete(), 0);
    }
}
