//! An open cluster gets certificates node by node and is closed, while programs use it.

use super::Secured;
use dlog_cluster_tests::{Producing, Scrape, Turn, wait};

#[test]
fn an_open_cluster_is_closed_without_an_error_for_who_has_a_login() {
    let turn = Turn::take("closing");
    let mut secured = Secured::start(turn.dir(), 3, false);
    secured.cluster.create_topic("t", 6, &[]);
    let lines =
        Vec::from_iter((0..100_000).map(|number| format!("{number} {}", "x".repeat(number % 700))));
    let mut stranger = Producing::lines(&secured.cluster, "t", lines, 100, &["--timeout", "60s"]);
    let as_admin = |secured: &Secured, line: &str| {
        secured.dlog(&format!("{line} --login ./certs/admin.login")).run()
    };
    as_admin(&secured, "topic list --timeout 3s")
        .expect_code(1)
        .expect_says(&["answers without TLS"]);
    for node in 0..3 {
        secured.restart_with_certs(node);
        secured.cluster.wait_healthy();
        stranger.wait_more(20);
        if node == 1 {
            as_admin(&secured, "cluster close --yes")
                .expect_code(11)
                .expect_says(&["n3 has no certificates"]);
        }
    }
    secured
        .dlog("user grant * --role admin")
        .run()
        .expect_code(1)
        .expect_says(&["for admins only"]);
    secured.cluster.login = Some(secured.path("certs/admin.login").into());
    secured.user("shop", "--write t");
    secured.user("boss", "--role admin");
    secured.dlog("user grant shop --role admin --login ./shop.login").run().expect_code(1);
    secured.dlog("consume t --count 1 --login ./shop.login").ok();
    let mut shop = secured.producing("shop", "t", 600);

    let plan = |secured: &Secured| secured.dlog("cluster close --dry-run").ok().text().to_owned();
    let first = plan(&secured);
    assert!(
        ["no login, and no TLS", "127.0.0.1", "dlog user grant shop --read t"]
            .iter()
            .all(|part| first.contains(part)),
        "{first}"
    );
    secured.dlog("user grant shop --read t").ok();
    assert!(!plan(&secured).contains("--read t"), "a right that was granted since isn't missing");
    secured.dlog("cluster close").run().expect_code(2).expect_says(&["--yes"]);
    secured
        .dlog("cluster close --yes --login ./boss.login")
        .run()
        .expect_code(11)
        .expect_says(&["certificate"]);
    secured.cluster.nodes[2].kill();
    secured.dlog("cluster close --yes").run().expect_code(11).expect_says(&["n3 doesn't answer"]);
    secured.cluster.restart(2);
    secured.cluster.wait_healthy();
    stranger.wait_more(20);

    secured.dlog("cluster close --yes").ok();
    let ended = stranger.finish(wait::LONG);
    assert!(
        ended.code != Some(0) && ended.stderr.contains("requires authentication"),
        "{}",
        ended.stderr
    );
    shop.allow(600);
    shop.wait_acked(600);
    shop.finish(wait::LONG).assert_all_acked(600);
    for node in &secured.cluster.nodes {
        assert!(secured.cluster.consume("t", Some(node.name())).len() >= ended.acks.len() + 600);
        let plain = || {
            ["peer", "client"]
                .map(|listener| Scrape::of(node).sum("dlog_connections_plain", listener))
        };
        wait::until("no plain connection is left", wait::LONG, || {
            (plain() == [0.0; 2]).then_some(())
        });
    }
    secured.dlog("cluster open --yes").ok();
    secured.dlog("topic list").env("DLOG_LOGIN", "").ok();
    secured.finish();
}
