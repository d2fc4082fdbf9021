//! The logins beside tokens. Each shows the same topics, whatever the nodes have been through.

use super::life::{Life, NODES, USER};
use dlog_client::Login;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::issuers::{AUDIENCE, Signer, UsersCa, login_file};
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::wait;
use std::path::Path;
use std::sync::LazyLock;

const PASSWORD: &str = "of a whole life";
static SIGNER: LazyLock<Signer> =
    LazyLock::new(|| Signer::new("https://127.0.0.1", "key", jsonwebtoken::Algorithm::ES256));
static USERS_CA: LazyLock<UsersCa> = LazyLock::new(UsersCa::generate);

/// A node's settings of the provider.
pub fn variables(dir: &Path) -> [(String, String); 3] {
    let keys = dir.join("keys.json").display().to_string();
    std::fs::write(&keys, SIGNER.jwks()).expect("our own folder");
    [("ISSUER", SIGNER.issuer.clone()), ("AUDIENCE", AUDIENCE.into()), ("JWKS", keys)]
        .map(|(name, value)| (format!("DLOG_OIDC_{name}"), value))
}

pub fn each_way(life: &mut Life) {
    let Some(by_token) = life.user_login() else { return };
    let file = life.dir.join("certified.login");
    if !file.exists() {
        life.admin(&format!("user password {USER} --timeout 60s")).stdin(PASSWORD).ok();
        std::fs::write(&file, login_file(by_token.ca(), &USERS_CA.issue(&[USER], &[])))
            .expect("our own folder");
        for node in 1..=NODES {
            std::fs::write(
                life.dir.join(format!("first/certs/n{node}/users-ca.crt")),
                &USERS_CA.pem,
            )
            .expect("its folder");
        }
    }
    let (node, anonymous, jwt) =
        (life.some_node(), Login::new(by_token.ca(), None).ok(), SIGNER.jwt(USER));
    let node = &life.cluster().nodes[node];
    let sees_all = |mut kafka: Kafka| {
        kafka
            .topics()
            .filter(|seen| life.topics.keys().all(|name| seen.iter().any(|it| it == name)))
    };
    for (mechanism, secret) in [
        ("PLAIN", PASSWORD),
        ("SCRAM-SHA-256", PASSWORD),
        ("SCRAM-SHA-512", PASSWORD),
        ("OAUTHBEARER", &jwt),
    ] {
        wait::until_ok(mechanism, wait::LONG, || {
            let mut kafka = Kafka::with_login(node, anonymous.as_ref());
            kafka.log_in(mechanism, USER, secret)?;
            sees_all(kafka).ok_or_else(|| "topics are missing".to_owned())
        });
    }
    wait::until("a login by certificate", wait::LONG, || {
        sees_all(Kafka::with_login(node, Login::read(&file).ok().as_ref()))
    });
    Http::with_login(node, anonymous.as_ref())
        .ask("GET /v1/topics", &format!("Authorization: Bearer {jwt}\r\n"), "")
        .json(200);
}

/// `dlog apply` makes a user, replaces its password, and then finds no difference.
pub fn declared_user(life: &mut Life) {
    let Some(by_token) = life.user_login() else { return };
    let (node, anonymous) = (life.some_node(), Login::new(by_token.ca(), None).ok());
    let file = life.dir.join("declared.toml");
    let apply = |flags: &str| life.admin(&format!("apply {flags} --timeout 60s")).args([&file]);
    if !file.exists() {
        let text = "[users.declared]\nread = ['*']\nconsume = '1GiB'\npassword_env = 'PASSWORD'\n";
        std::fs::write(&file, text).expect("our own folder");
    }
    for password in ["a replaced one", PASSWORD] {
        // A node that is down can't confirm that it has closed the old password's connections.
        apply("").env("PASSWORD", password).run().expect_codes(&[0, 3]);
    }
    wait::until_ok("the declared user logs in, and is as declared", wait::LONG, || {
        let mut kafka = Kafka::with_login(&life.cluster().nodes[node], anonymous.as_ref());
        kafka.log_in("SCRAM-SHA-512", "declared", PASSWORD)?;
        let planned = apply("--dry-run").env("PASSWORD", PASSWORD).run();
        if planned.code == Some(0) { Ok(()) } else { Err(planned.to_string()) }
    });
}
