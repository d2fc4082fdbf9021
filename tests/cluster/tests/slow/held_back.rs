//! A linearizable HTTP read waits for an open transaction as long as the gateway's timeout.

use crate::transactions::Writer;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, Turn};

#[test]
fn a_linearizable_page_fails_behind_an_open_transaction() {
    let turn = Turn::take("held-back");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let mut writer = Writer::new(&cluster, "id");
    let open = writer.open("t", 0, &["a"]);
    let read =
        || Http::to(&cluster.nodes[0]).ask("GET /v1/topics/t/records?read=linearizable", "", "");
    let problem = read().json(503);
    assert!(
        problem["code"] == "not_yet_available" && problem.to_string().contains("open transaction"),
        "{problem}"
    );
    open.commit();
    assert_eq!(read().json(200)["records"][0]["value"], "a");
    cluster.finish();
}
