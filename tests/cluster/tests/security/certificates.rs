//! Certificates from `users-ca.crt`.

use super::{Secured, peers, runtime};
use dlog_client::Login;
use dlog_cluster_tests::issuers::{UsersCa, login_file};
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::{Turn, Verb, wait};
use dlog_protocol::tls::{ADMIN_NAME, NODE_NAME, TlsClient};

#[test]
fn a_certificate_gets_its_users_rights_whatever_else_it_claims() {
    let turn = Turn::take("users-ca");
    let (mut secured, users) = (Secured::closed(&turn, 1), UsersCa::generate());
    let (ca, options) =
        (secured.anonymous().ca().to_owned(), secured.cluster.nodes[0].options().clone());
    let save = |name: &str, text: &str| {
        std::fs::write(turn.dir().join(name), text).expect("our own folder")
    };
    let kafka = |issued: &str| {
        Kafka::with_login(
            &secured.cluster.nodes[0],
            Login::parse(&login_file(&ca, issued)).ok().as_ref(),
        )
    };
    let dlog = |issued: &str, line: &str| {
        save("shown", &login_file(&ca, issued));
        secured.dlog(&format!("{line} --login ./shown")).run()
    };
    secured.tokenless_user("shop");
    let ordinary = users.issue(&["shop"], &[]);
    assert_eq!(kafka(&ordinary).topics(), None);
    save("certs/n1/users-ca.crt", &users.pem);
    wait::until("the node reads the file", wait::LONG, || kafka(&ordinary).topics());

    for hosts in [
        &[][..],
        &[ADMIN_NAME, &format!("boss.{ADMIN_NAME}")],
        &[NODE_NAME, &format!("n2.{NODE_NAME}")],
    ] {
        let issued = users.issue(&["shop"], hosts);
        let mut open = kafka(&issued);
        assert_eq!(open.topics().expect("logged in"), ["own"]);
        dlog(&issued, "consume own").expect_code(0);
        for line in ["consume other", "user grant shop --role admin", "cluster open --yes"] {
            dlog(&issued, line).expect_code(1).expect_says(&["shop may not"]);
        }
        let tls = TlsClient::new(ca.as_bytes(), Some((issued.as_bytes(), issued.as_bytes())))
            .expect("a pair");
        let said =
            runtime().block_on(peers::poses_as_n2(&options.peer_address(), Some(&tls), "n2"));
        assert!(
            said.iter().all(|said| said.starts_with("Err") && !said.contains("cluster")),
            "{said:?}"
        );
        save("lost.crt", &issued);
        secured.dlog("cert revoke ./lost.crt").ok();
        assert_eq!((open.topics(), kafka(&issued).topics()), (None, None));
    }
    for (names, why) in [
        (&[][..], "O=example"),
        (&["shop", "admin"], "CN=admin,CN=shop"),
        (&["admin"], "dlog user create"),
    ] {
        let issued = users.issue(names, &[ADMIN_NAME]);
        dlog(&issued, "topic list").expect_code(1).expect_says(&[why, "unauthenticated"]);
        assert_eq!(kafka(&issued).topics(), None);
    }

    secured.user("ops", "--role admin");
    let ops = users.issue(&["ops"], &[]);
    dlog(&ops, "user list").expect_code(1).expect_says(&["dlog user grant ops --certificate"]);
    assert_eq!(kafka(&ops).topics(), None);
    secured.dlog("user grant ops --certificate").ok();
    let export = dlog(&ops, "apply --export").expect_code(0);
    assert!(export.text().contains("certificate = true"), "{export}");
    let mut open = kafka(&ops);
    assert!(open.topics().is_some());
    secured.dlog("user revoke ops --certificate").ok();
    assert_eq!(open.topics(), None);

    let mut open = kafka(&ordinary);
    assert!(open.topics().is_some());
    save("certs/n1/users-ca.crt", &UsersCa::generate().pem);
    wait::until("the old CA's connections end", wait::LONG, || {
        open.topics().is_none().then_some(())
    });
    assert_eq!(secured.cluster.nodes[0].terminate(), 0);
    save("certs/n1/users-ca.crt", &ca);
    Verb::new("", options.args()).run().expect_code(2).expect_says(&["users-ca.crt", "admins"]);
    secured.finish();
}
