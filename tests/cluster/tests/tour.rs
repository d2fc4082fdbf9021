//! Runs the examples of the client library, unchanged, against real nodes.

use crate::wire;
use dlog_cluster_tests::{Cluster, Turn};

#[path = "../../../dlog-client/examples/tour.rs"]
#[expect(dead_code, reason = "the example's main is not called here")]
mod example;
#[path = "../../../dlog-client/examples/group.rs"]
#[expect(dead_code, reason = "the example's main is not called here")]
mod group;
#[path = "../../../dlog-client/examples/produce.rs"]
#[expect(dead_code, reason = "the example's main is not called here")]
mod produce;
#[path = "../../../dlog-client/examples/tls.rs"]
#[expect(dead_code, reason = "the example's main is not called here")]
mod tls;

#[test]
fn the_clients_examples_run() {
    let turn = Turn::take("tour");
    let cluster = Cluster::start(&turn, 3);
    let servers = cluster.servers();
    for round in 1..=2 {
        wire::run(example::tour(servers.split(',')))
            .unwrap_or_else(|error| panic!("round {round}: {error}"));
        let records = cluster.dlog(["consume", "tour", "-o", "json"]).ok().json_lines();
        assert_eq!(records.len(), 100 * round, "each record once");
        assert!(
            records
                .iter()
                .all(|record| record["key"].as_str().is_some_and(|key| key.starts_with("sensor-")))
        );

        assert_eq!(wire::run(produce::produce(&servers)), Ok(100), "round {round}");
        assert_eq!(
            wire::run(group::process_new_orders(&servers)),
            Ok(100),
            "round {round}: only the new records"
        );
    }
    cluster.finish();
}

#[test]
fn the_clients_example_for_tls_runs() {
    let turn = Turn::take("tour-tls");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    let login = turn.dir().join("shop.login").display().to_string();
    cluster.dlog(["topic", "create", "orders"]).ok();
    cluster.dlog(["user", "create", "shop", "--write", "orders", "--save", &login]).ok();
    wire::run(tls::write_one(&login)).expect("the user may write");
    assert_eq!(cluster.dlog(["consume", "orders"]).ok().text().trim(), "an order sent over TLS");
    cluster.finish();
}
