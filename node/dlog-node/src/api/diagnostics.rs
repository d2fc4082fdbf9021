//! [`Diagnostics`]: this node's part of a bug report. People pass it on, so it must have no record
//! and no secret.

use super::metrics_page::Page;
use crate::cluster::readiness::Readiness;
use crate::state::context::NodeContext;
use dlog_metrics::render::Format;
use dlog_node_runtime::base::config::{NodeConfig, TierConfig};
use dlog_protocol::v1::DiagnoseResponse;
use std::sync::Arc;
use std::time::Duration;

/// A key of the configuration file, and its value.
type Setting = (&'static str, String);

/// Answers the requests for a node's metrics, settings and recent stalls.
pub struct Diagnostics {
    readiness: Arc<Readiness>,
    server_settings: Vec<Setting>,
}

impl Diagnostics {
    /// `server_settings` are those that the node itself doesn't know.
    pub fn new(readiness: Arc<Readiness>, server_settings: Vec<Setting>) -> Diagnostics {
        Diagnostics { readiness, server_settings }
    }

    pub fn answer(&self, context: &NodeContext) -> DiagnoseResponse {
        let page = Page {
            readiness: Arc::clone(&self.readiness),
            clock: context.clock,
            metrics: Arc::clone(&context.metrics),
            data_dir: context.config.data_dir.clone(),
            beyond_loopback: context.config.beyond_loopback(),
            auth: Arc::clone(&context.auth),
        };
        let settings = settings(&context.config, context.shards.len())
            .into_iter()
            .chain(self.server_settings.clone());
        let settings = settings.filter(|(_, value)| !value.is_empty());
        DiagnoseResponse {
            metrics: page.text(Format::Text),
            settings: settings.map(|(key, value)| (key.to_owned(), value)).collect(),
            stalls: context.metrics.recent_stalls(),
        }
    }
}

/// Each setting is picked by name, so that no secret of a later one gets here unnoticed. Those that
/// aren't set are empty.
fn settings(config: &NodeConfig, shards: usize) -> Vec<Setting> {
    let initial_cluster =
        config.initial_cluster.iter().map(|(name, address)| format!("{name}={address}"));
    let mut settings = vec![
        ("name", config.name.clone()),
        ("data_dir", config.data_dir.display().to_string()),
        ("journal_dir", list(config.journal_dir.iter().map(|dir| dir.display()))),
        ("listen", list(config.clients.iter().map(|client| &client.listen))),
        ("advertise", list(config.clients.iter().map(|client| &client.advertise))),
        ("peer_listen", config.peer_listen.to_string()),
        ("peer_advertise", config.peer_advertise.clone()),
        ("ops_listen", list(&config.ops_listen)),
        ("initial_cluster", list(initial_cluster)),
        ("join", list(&config.join)),
        ("rack", config.rack.clone()),
        ("cluster_name", config.cluster_name.clone()),
        // The flag counts only for a new data directory.
        ("shards", shards.to_string()),
        ("certs", list(config.certificates.iter().map(|certificates| certificates.dir.display()))),
        ("insecure", config.insecure.to_string()),
        ("single", config.single.to_string()),
        ("auto_create_topics", config.auto_create_topics.is_some().to_string()),
        ("disk_reserve", list(config.disk_reserve)),
        ("disk_stuck_after", duration(config.disk_stall.stuck_after)),
        ("disk_exit_after", duration(config.disk_stall.hopeless_after)),
        ("disk_direct_trial", config.disk_direct_trial.to_string()),
        ("memory", config.memory.bytes().to_string()),
        ("expiry_check_interval", duration(config.expiry_check_interval)),
        ("transaction_timeout_max", duration(config.transaction_timeout_max)),
        ("kafka_heartbeat_interval", duration(config.kafka_members.heartbeat_interval)),
        ("kafka_session_timeout", duration(config.kafka_members.session_timeout)),
    ];
    if let Some(oidc) = config.oidc.clone() {
        settings.extend([
            ("oidc_issuer", oidc.issuer),
            ("oidc_audience", oidc.audience),
            ("oidc_user_claim", oidc.user_claim),
        ]);
    }
    if let Some(TierConfig { location, cache_bytes, rate, delete_delay }) = &config.tier {
        settings.extend([
            // Its URL and endpoint, which can't contain a password. Its keys aren't shown.
            ("tier", location.to_string()),
            ("tier_cache", cache_bytes.to_string()),
            ("tier_rate", rate.to_string()),
            ("tier_delete_delay", duration(*delete_delay)),
        ]);
    }
    settings
}

fn list(values: impl IntoIterator<Item = impl ToString>) -> String {
    Vec::from_iter(values.into_iter().map(|value| value.to_string())).join(",")
}

fn duration(duration: Duration) -> String {
    format!("{duration:?}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::PlayedNode;
    use dlog_metrics::Stall;
    use dlog_node_runtime::base::clock::wall_clock;

    #[tokio::test]
    async fn it_has_the_metrics_the_settings_and_the_last_stalls() {
        let dir = tempfile::tempdir().expect("a folder");
        let node = PlayedNode::start(dir.path());
        for ms in 100..=250 {
            node.context.metrics.stalled(
                Stall { cause: "ballast", beside: "nothing" },
                Duration::from_millis(ms),
                wall_clock(),
            );
        }
        let answer = Diagnostics::new(Arc::clone(&node.readiness), vec![("http", "off".into())])
            .answer(&node.context);
        assert_eq!(
            Vec::from_iter(answer.stalls.iter().map(|stall| stall.duration_ms)),
            Vec::from_iter(151..=250)
        );
        assert!(
            answer.metrics.contains(r#"{cause="ballast",beside="nothing"} 151"#),
            "{}",
            answer.metrics
        );
        assert_eq!([&answer.settings["shards"], &answer.settings["http"]], ["1", "off"]);
        assert!(!answer.settings.contains_key("tier"));
    }
}
