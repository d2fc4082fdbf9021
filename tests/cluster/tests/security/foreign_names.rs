//! Users keep the names that they have at Kafka, an identity provider or a CA.

use super::Secured;
use dlog_client::Login;
use dlog_cluster_tests::issuers::{AUDIENCE, Signer, UsersCa, login_file};
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::{Cluster, Turn, wait};
use jsonwebtoken::Algorithm::ES256;
use serde_json::json;

const NAMES: [&str; 7] = [
    "system:serviceaccount:shop:orders",
    "auth0|64f1",
    "build+ci@example.com",
    "../team/app",
    "Order Service",
    "CN=shop,O=example",
    r#"Zoë "Z" O\Neil"#,
];

#[test]
fn each_login_takes_such_names_also_after_a_restart() {
    let turn = Turn::take("foreign-names");
    let signer = Signer::new("kubernetes/serviceaccount", "key", ES256);
    let keys = turn.dir().join("keys");
    std::fs::write(&keys, signer.jwks()).expect("our own folder");
    let provider = format!(
        "--oidc-issuer {} --oidc-jwks {} --oidc-audience {AUDIENCE} --oidc-audience-claim \
         client_id --oidc-user-claim /pod/account --certificate-rules \
         RULE:CN=(.*),CN=Users,.*/$1/L,DEFAULT",
        signer.issuer,
        keys.display()
    );
    let cluster =
        Cluster::start_closed(turn.dir(), 1, &Vec::from_iter(provider.split_whitespace()));
    let mut secured = Secured { cluster, dir: turn.dir().to_owned() };
    secured.dlog("topic create own other").ok();
    for name in NAMES {
        secured.dlog("user create --no-token --read own").args([name]).ok();
        secured.dlog("user password").args([name]).stdin("secret\n").ok();
    }
    for bad in [" padded", "a*", "line\nbreak"] {
        secured
            .dlog("user create --no-token")
            .args([bad])
            .run()
            .expect_code(1)
            .expect_says(&["is no name for a user"]);
    }
    let users = UsersCa::generate();
    std::fs::write(secured.path("certs/n1/users-ca.crt"), &users.pem).expect("our own folder");
    secured.cluster.nodes[0].kill();
    secured.cluster.restart(0);

    for name in NAMES {
        let jwt = signer
            .changed("", &json!({"aud": null, "client_id": AUDIENCE, "pod": {"account": name}}));
        for (mechanism, user, secret) in [
            ("OAUTHBEARER", "", jwt.as_str()),
            ("SCRAM-SHA-256", name, "secret"),
            ("PLAIN", name, "secret"),
        ] {
            let mut kafka = wait::until_ok(mechanism, wait::LONG, || {
                let mut kafka = secured.kafka(0);
                kafka.log_in(mechanism, user, secret).map(|_| kafka)
            });
            assert_eq!(kafka.topics().expect("logged in"), ["own"], "{name} by {mechanism}");
        }
    }
    let ca = secured.anonymous().ca().to_owned();
    for (common_names, logs_in) in
        [(&["shop"][..], true), (&["Users", "AUTH0|64F1"], true), (&["auth0|64f1"], false)]
    {
        let login = Login::parse(&login_file(&ca, &users.issue(common_names, &[]))).ok();
        assert_eq!(
            Kafka::with_login(&secured.cluster.nodes[0], login.as_ref()).topics().is_some(),
            logs_in,
            "{common_names:?}"
        );
    }
    secured.finish();
}
