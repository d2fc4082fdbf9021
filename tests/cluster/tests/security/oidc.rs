//! JWTs of an identity provider, by all three protocols.

use super::{Secured, runtime, with_certs};
use dlog_client::{Client, ClientOptions, ConsumerOptions, ErrorCode};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::issuers::{AUDIENCE, Signer, now};
use dlog_cluster_tests::kafka::CLOSED;
use dlog_cluster_tests::{Cluster, NodeOptions, Turn, Verb, wait};
use jsonwebtoken::Algorithm::{ES256, EdDSA};
use serde_json::json;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::PathBuf;

const BEARER: &str = "OAUTHBEARER";

/// Serves a discovery document and the keys in this file, and fails without it. Returns its URL.
fn provider(keys: PathBuf) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}/realm", listener.local_addr().expect("bound"));
    let discovery = json!({"issuer": url, "jwks_uri": format!("{url}/keys")}).to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head = String::from_iter(
                BufReader::new(&stream)
                    .lines()
                    .map_while(Result::ok)
                    .take_while(|it| !it.is_empty()),
            );
            let (status, body) = match (head.split(' ').nth(1), std::fs::read_to_string(&keys)) {
                (Some("/realm/.well-known/openid-configuration"), _) => (200, discovery.clone()),
                (Some("/realm/keys"), Ok(keys)) => (200, keys),
                _ => (503, String::new()),
            };
            let _ = write!(
                stream,
                "HTTP/1.1 {status} -\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            );
        }
    });
    url
}

/// One node with a provider, and the user `shop`.
fn start(turn: &Turn) -> (Secured, Signer) {
    let signer = Signer::new(&provider(turn.dir().join("keys")), "first", ES256);
    std::fs::write(turn.dir().join("keys"), signer.jwks()).expect("our own folder");
    let cluster = Cluster::start_closed(
        turn.dir(),
        1,
        &["--oidc-issuer", &signer.issuer, "--oidc-audience", AUDIENCE],
    );
    let secured = Secured { cluster, dir: turn.dir().to_owned() };
    secured.tokenless_user("shop");
    wait_accepted(&secured, &signer);
    (secured, signer)
}

fn wait_accepted(secured: &Secured, signer: &Signer) {
    wait::until_ok("the node has the key", wait::LONG, || {
        secured.kafka(0).log_in(BEARER, "", &signer.jwt("shop"))
    });
}

/// The status and the body of the list of topics. The gateway hands the JWT on by gRPC.
fn by_http(secured: &Secured, jwt: &str) -> (u16, String) {
    let mut http = Http::with_login(&secured.cluster.nodes[0], Some(&secured.anonymous()));
    let reply = http.ask("GET /v1/topics", &format!("Authorization: Bearer {jwt}\r\n"), "");
    (reply.status, String::from_utf8(reply.body).expect("text"))
}

#[test]
fn only_a_valid_jwt_logs_in_by_each_protocol() {
    let turn = Turn::take("oidc-claims");
    let ((secured, signer), runtime) = (start(&turn), runtime());
    let options = ClientOptions::new([secured.cluster.servers()]).with_timeout(wait::LONG);
    let client = runtime
        .block_on(Client::connect_with(options, secured.user("base", "")))
        .expect("logged in");
    let by_grpc = |jwt: &str| {
        runtime.block_on(async { client.as_bearer(jwt)?.admin().describe_topic("own").await })
    };
    let with = |changes| signer.changed("shop", &changes);
    let valid = [
        json!({}),
        json!({"aud": ["x", AUDIENCE], "nbf": now() + 50}),
        json!({"kid": null, "x": "x".repeat(8000)}),
    ]
    .map(with);
    for jwt in &valid {
        let (mut kafka, (status, body)) = (secured.kafka(0), by_http(&secured, jwt));
        assert!((3_000_000..=3_600_000).contains(&kafka.log_in(BEARER, "", jwt).expect("valid")));
        assert_eq!(kafka.topics().expect("open"), ["own"]);
        assert!(status == 200 && body.contains("own") && !body.contains("other"), "{body}");
        by_grpc(jwt).expect("valid");
    }
    let signature = |jwt: &str| jwt.rsplit('.').next().expect("a part").to_owned();
    let of_base = signer.jwt("base");
    let invalid = [
        (with(json!({"iss": "https://other.example"})), "(iss)"),
        (with(json!({"aud": ["other"]})), "(aud)"),
        (with(json!({"aud": null})), "(aud)"),
        (with(json!({"exp": null})), "(exp)"),
        (with(json!({"exp": now()})), "has expired"),
        (with(json!({"nbf": now() + 600})), "(nbf)"),
        (with(json!({"crit": ["x"]})), "(crit)"),
        (with(json!({"sub": 7})), "--oidc-user-claim"),
        (with(json!({"sub": "admin"})), "dlog user create"),
        (with(json!({"x": "x".repeat(9300)})), "12 KiB"),
        (with(json!({"alg": "none"})), "isn't signed"),
        (with(json!({"alg": "HS256"})), "isn't signed"),
        (with(json!({"alg": "RS256"})), "wrong signature"),
        (of_base.replace(&signature(&of_base), &signature(&valid[0])), "wrong signature"),
        (Signer::new(&signer.issuer, "first", ES256).jwt("shop"), "wrong signature"),
    ];
    for (jwt, why) in &invalid {
        let ((status, body), error) = (by_http(&secured, jwt), by_grpc(jwt).expect_err(why));
        assert_eq!((status, error.code()), (401, ErrorCode::Unauthenticated), "{why}");
        let said =
            [secured.kafka(0).log_in(BEARER, "", jwt).expect_err(why), body, error.to_string()];
        assert!(
            said.iter().all(|said| said.contains(why) && !said.contains("eyJ")),
            "{why}: {said:?}"
        );
    }
    secured.assert_never_shown(&[signature(&valid[0]), valid[0][..30].to_owned()]);
    secured.finish();
}

#[test]
fn connections_last_as_long_as_they_renew_and_keys_change_or_go_missing() {
    let turn = Turn::take("oidc-keys");
    let (secured, signer) = start(&turn);
    std::fs::remove_file(secured.path("keys")).expect("it is there");
    let next = Signer::new(&signer.issuer, "next", EdDSA);
    assert_eq!(secured.kafka(0).log_in(BEARER, "", &next.jwt("shop")), Err(CLOSED.into()));
    assert_eq!(by_http(&secured, &next.jwt("shop")).0, 503);

    secured.dlog("user create second --no-token").ok();
    let briefly = || {
        wait::until_ok("a login in time", wait::LONG, || {
            let mut kafka = secured.kafka(0);
            kafka
                .log_in(BEARER, "", &signer.changed("shop", &json!({"exp": now() + 3})))
                .map(|_| kafka)
        })
    };
    assert!(
        briefly()
            .log_in(BEARER, "", &signer.jwt("second"))
            .expect_err("another")
            .contains("change its user")
    );
    let mut renewed = briefly();
    renewed.log_in(BEARER, "", &signer.jwt("shop")).expect("the same user");
    let mut late = briefly();
    wait::until("the connection ends", wait::LONG, || {
        late.topics().inspect(|seen| assert_eq!(seen, &["own"])).is_none().then_some(())
    });
    assert!(renewed.topics().is_some());

    let warns = || secured.dlog("cluster health").ok().text().contains("WARNING oidc_unusable");
    wait::until("health warns", wait::LONG, || warns().then_some(()));
    let old = signer.jwt("shop");
    assert_eq!(by_http(&secured, &old).0, 200, "the last keys stay");
    std::fs::write(secured.path("keys"), next.jwks()).expect("our own folder");
    wait_accepted(&secured, &next);
    assert_eq!(by_http(&secured, &old).0, 401, "a withdrawn key isn't waited for");
    wait::until("the warning goes", wait::LONG, || (!warns()).then_some(()));
    secured.dlog("user delete shop --yes").ok();
    assert_eq!(renewed.topics(), None);
    secured.finish();
}

#[test]
fn a_replaced_key_is_read_soon_and_withdrawn_ones_admit_nobody() {
    let turn = Turn::take("oidc-replaced");
    let (secured, signer) = start(&turn);
    let replaced = Signer::new(&signer.issuer, "first", ES256);
    std::fs::write(secured.path("keys"), replaced.jwks()).expect("our own folder");
    wait_accepted(&secured, &replaced);
    std::fs::write(secured.path("keys"), r#"{"keys": []}"#).expect("our own folder");
    let unknown = Signer::new(&signer.issuer, "unknown", ES256).jwt("shop");
    wait::until("a fresh read lacks the key", wait::LONG, || {
        (by_http(&secured, &unknown).0 == 401).then_some(())
    });
    assert_eq!(by_http(&secured, &replaced.jwt("shop")).0, 401);
    secured.finish();
}

#[test]
fn a_grpc_stream_ends_with_its_jwt() {
    let turn = Turn::take("oidc-stream");
    let ((secured, signer), runtime) = (start(&turn), runtime());
    secured.dlog("produce own").stdin("first\n").ok();
    let options = ClientOptions::new([secured.cluster.servers()]).with_timeout(wait::LONG);
    let client = runtime
        .block_on(Client::connect_with(options, secured.user("base", "")))
        .expect("logged in");
    let follow = async || {
        let client = client.as_bearer(&signer.changed("shop", &json!({"exp": now() + 3})))?;
        let mut consumer = client
            .consumer(ConsumerOptions { follow: true, ..ConsumerOptions::new("own") })
            .await?;
        consumer.next().await.expect("it follows").map(|_| consumer)
    };
    let mut consumer = wait::until_ok("a record in time", wait::LONG, || {
        runtime.block_on(follow()).map_err(|it| it.to_string())
    });
    let next = runtime.block_on(async { tokio::time::timeout(wait::LONG, consumer.next()).await });
    let error = next.expect("it ends").expect("an error").expect_err("no record");
    assert!(
        error.code() == ErrorCode::Unauthenticated && error.to_string().contains("has expired"),
        "{error}"
    );
    secured.finish();
}

#[test]
fn a_producer_and_a_consumer_outlive_their_jwts() {
    let turn = Turn::take("oidc-renewed");
    let ((secured, signer), runtime) = (start(&turn), runtime());
    secured.user("base", "");
    secured.dlog("user grant shop --write own").ok();
    let path = secured.path("base.login");
    let all = async {
        let supply = move || {
            std::future::ready(Ok::<_, String>(signer.changed("shop", &json!({"exp": now() + 5}))))
        };
        let client = Client::from_login(path).await?.with_tokens(supply).await?;
        let (producer, until) = (client.producer(Default::default())?, now() + 13);
        let mut consumer = client
            .consumer(ConsumerOptions { follow: true, ..ConsumerOptions::new("own") })
            .await?;
        while now() < until {
            let written = producer.write("own", "again").await?;
            assert_eq!(consumer.next().await.expect("it follows")?.offset, written.offset);
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        let refused =
            client.with_tokens(async || Err("the provider is down")).await.expect_err("no token");
        assert!(
            refused.code() == ErrorCode::Unauthenticated && refused.to_string().contains("is down"),
            "{refused}"
        );
        Ok::<_, dlog_client::Error>(())
    };
    runtime.block_on(all).expect("no request fails");
    secured.finish();
}

#[test]
fn unsafe_or_incomplete_settings_end_the_start() {
    let turn = Turn::take("oidc-flags");
    super::new_ca(&turn.dir().join("certs"), 1);
    let mut plain = NodeOptions::new(turn.dir(), "n1");
    plain.initial_cluster = Some(format!("n1={}", plain.peer_address()));
    let (secured, both) = (
        with_certs(turn.dir(), plain.clone()),
        "--oidc-issuer https://127.0.0.1:1 --oidc-audience a",
    );
    for (node, flags, says) in [
        (&plain, both.to_owned(), "--certs"),
        (&secured, "--oidc-audience a".to_owned(), "--oidc-issuer"),
        (&secured, "--oidc-issuer http://id.invalid --oidc-audience a".to_owned(), "https://"),
        (&secured, format!("{both} --oidc-jwks http://id.invalid"), "https://"),
        (&secured, format!("{both} --oidc-jwks /dev/null"), "JSON"),
        (&secured, format!("{both} --oidc-ca /dev/null"), "no certificate"),
    ] {
        Verb::new("", node.args()).args(flags.split(' ')).run().expect_code(2).expect_says(&[says]);
    }
}
