//! What is revoked ends on every node, and stays revoked.

use super::{Secured, runtime};
use dlog_client::{Client, ClientOptions, ConsumerOptions, ErrorCode, Login};
use dlog_cluster_tests::{Turn, full, wait};
use std::time::{Duration, Instant};

/// Follows topic `t` on each node, runs a command, and checks that each stream ends with `code`.
fn ends_streams(secured: &Secured, login: &Login, line: &str, code: ErrorCode) {
    let runtime = runtime();
    let follow = |node: &dlog_cluster_tests::Node| {
        let mut consumer = runtime.block_on(async {
            let options =
                ClientOptions::new([node.options().client_address()]).with_timeout(wait::LONG);
            let client = Client::connect_with(options, login.clone()).await.expect("logged in");
            let options = ConsumerOptions {
                follow: true,
                node: Some(node.name().to_owned()),
                ..ConsumerOptions::new("t")
            };
            client.consumer(options).await.expect("a consumer")
        });
        runtime.block_on(consumer.next()).expect("a record").expect("allowed");
        runtime.spawn(async move {
            (tokio::time::timeout(wait::LONG, consumer.next()).await, Instant::now())
        })
    };
    let followers = Vec::from_iter(secured.cluster.nodes.iter().map(follow));
    let began = Instant::now();
    let took = secured.dlog(line).ok().took;
    let lived = followers.into_iter().map(|follower| {
        let (next, ended) = runtime.block_on(follower).expect("no panic");
        assert_eq!(
            next.expect("it ends").expect("an error").expect_err("no record").code(),
            code,
            "{line}"
        );
        ended - began
    });
    let lived = Vec::from_iter(lived);
    eprintln!(
        "`{line}` took {took:.0?}; from its start the streams on the nodes lived {lived:.0?}"
    );
    assert!(!full() || lived.iter().all(|lived| *lived < took + Duration::from_secs(1)));
}

fn id(login: &Login) -> &str {
    login.token().expect("a user's").id()
}

#[test]
fn streams_end_with_their_token_certificate_or_right() {
    let turn = Turn::take("revoking");
    let mut secured = Secured::closed(&turn, 3);
    secured.cluster.create_topic("t", 1, &[]);
    secured.cluster.create_topic("w", 1, &[]);
    secured.dlog("produce t").stdin("one\n").ok();
    let [stolen, late, reader, gone, unheard, _] =
        ["stolen", "late", "reader", "gone", "unheard", "good"]
            .map(|name| secured.user(name, "--read t --write w"));
    secured.dlog("cert admin ./certs eve").ok();
    let eve = Login::read(secured.path("certs/eve.login")).expect("a login");
    let writer = secured.producing("stolen", "w", 100_000);

    ends_streams(
        &secured,
        &stolen,
        &format!("token revoke {}", id(&stolen)),
        ErrorCode::Unauthenticated,
    );
    assert!(writer.finish(wait::LONG).stderr.contains("is not valid"));
    ends_streams(
        &secured,
        &late,
        &format!("token revoke {} --after 500ms", id(&late)),
        ErrorCode::Unauthenticated,
    );
    ends_streams(&secured, &reader, "user revoke reader --read t", ErrorCode::PermissionDenied);
    ends_streams(&secured, &gone, "user delete gone --yes", ErrorCode::Unauthenticated);
    ends_streams(&secured, &eve, "cert revoke ./certs/eve.login", ErrorCode::Unauthenticated);
    secured.dlog("cert revoke ./certs/admin.login").run().expect_code(11);

    // A node that doesn't hear of a revocation is named, and asks a majority after its next start.
    secured.cluster.nodes[2].pause();
    secured.dlog("user grant good --read w --timeout 60s").ok();
    secured
        .dlog(&format!("token revoke {} --timeout 4s", id(&unheard)))
        .run()
        .expect_code(3)
        .expect_says(&["others: n3"]);
    secured.cluster.nodes[2].kill();
    secured.cluster.nodes[1].kill();
    let read_at = |secured: &Secured, node: usize, login: &str| {
        let (name, address) = (
            secured.cluster.nodes[node].name(),
            secured.cluster.nodes[node].options().client_address(),
        );
        secured
            .dlog(&format!(
                "consume t --node {name} --read committed -s {address} --timeout 3s --login \
                 ./{login}.login"
            ))
            .run()
    };
    assert_eq!(
        read_at(&secured, 0, "good").expect_code(0).text(),
        "one\n",
        "logins outlive the majority"
    );
    secured.cluster.nodes[0].kill();
    secured.cluster.nodes[2].start();
    wait::until("an admin reads the last copy", wait::LONG, || {
        (read_at(&secured, 2, "certs/admin").text() == "one\n").then_some(())
    });
    read_at(&secured, 2, "unheard").expect_code(1).expect_says(&["only admins"]);
    read_at(&secured, 2, "certs/eve").expect_code(1).expect_says(&["is revoked"]);
    secured.cluster.restart(0);
    secured.cluster.nodes[2].wait_ready();
    read_at(&secured, 2, "good").expect_code(0);
    for login in ["stolen", "unheard"] {
        read_at(&secured, 2, login).expect_code(1).expect_says(&["is not valid"]);
    }
    secured.finish();
}
