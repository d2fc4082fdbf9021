//! Defaults for new topics outlast kills, and leave the existing topics and their copies alone.

use super::kafka::Client;
use super::life::Life;
use super::{backup, nodes};
use serde_json::json;

/// They would delete every record. The cluster of the restores keeps them from then on.
pub fn set_short_retention(life: &mut Life) {
    life.some_topic();
    life.start_all();
    life.step(
        "cluster defaults --config retention.ms=1 --config partitions=2 --timeout 60s --yes".into(),
    );
    life.step("cluster defaults --config offsets.retention.minutes=90d --yes".into());
    life.step(
        "cluster defaults --config replication.throttled.rate=20MiB --config leader.racks=a".into(),
    );
    nodes::kill_all(life);
    life.step("topic create brief --timeout 60s".into());
    life.step("topic alter brief --config retention.ms=1d --yes".into());
    life.step("topic alter brief --config retention.ms=inherit --yes".into());
    assert_eq!(life.cluster().describe("brief")["config"]["retention.ms"], "1");
    life.step("topic alter brief --config retention.ms=1d --yes".into());
    life.step("cluster defaults --config retention.ms=2 --yes".into());
    Client::new(life).reset_retention("brief");
    assert_eq!(
        life.cluster().describe("brief")["config"]["retention.ms"],
        "2",
        "Kafka's reset takes the present default"
    );
    life.step("cluster defaults --config retention.ms=1 --yes".into());
    life.step("topic alter brief --config protected=true".into());
    life.admin("topic delete brief --yes").run().expect_code(11);
    life.step("topic alter brief --config protected=".into());
    life.step("topic delete brief --yes".into());
    backup::back_up(life);
    backup::restore(life);
    if let Some(second) = &life.backup.second {
        let restored = second.dlog(["cluster", "defaults", "-o", "json"]).ok().json();
        assert_eq!(
            restored["config"],
            json!({
                "leader.racks": "a",
                "offsets.retention.minutes": "129600",
                "partitions": "2",
                "replication.throttled.rate": "20971520",
                "retention.ms": "1",
            })
        );
    }
    life.step(
        "cluster defaults --config retention.ms= --config partitions= --config \
         offsets.retention.minutes="
            .into(),
    );
    life.step(
        "cluster defaults --config replication.throttled.rate= --config leader.racks=".into(),
    );
}
