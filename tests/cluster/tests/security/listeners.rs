//! `--anonymous-listener` and `--plain-without-tls`: whom they let in, by each protocol.

use super::Secured;
use super::permissions::{fetch, produce};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::socket::Socket;
use dlog_cluster_tests::{Turn, Verb, ports, wait};
use kafka_protocol::ResponseError::{TopicAuthorizationFailed, UnsupportedSaslMechanism};

const PASSWORD: &str = "overheard";

/// Restarts a node with further listeners of these names, and returns their addresses.
fn restart_with<const N: usize>(
    secured: &mut Secured,
    node: usize,
    names: [&str; N],
    flags: &[&str],
) -> [String; N] {
    let addresses = names.map(|_| format!("127.0.0.1:{}", ports::free()));
    assert_eq!(secured.cluster.nodes[node].terminate(), 0);
    let own = &mut secured.cluster.nodes[node].options_mut().flags;
    for (name, address) in names.iter().zip(&addresses) {
        own.extend(["--listen".to_owned(), format!("{name}://{address}")]);
    }
    own.extend(flags.iter().map(ToString::to_string));
    secured.cluster.restart(node);
    addresses
}

fn plain(address: &str) -> Kafka {
    Kafka { socket: Socket::connect(address, None) }
}

fn health(secured: &Secured) -> String {
    secured.dlog("cluster health -o json").run().text().to_owned()
}

#[test]
fn an_anonymous_client_has_its_own_grants_only_by_kafkas_protocol() {
    let turn = Turn::take("anonymous-listener");
    let mut secured = Secured::closed(&turn, 1);
    ["t", "shared"].into_iter().for_each(|topic| secured.cluster.create_topic(topic, 1, &[]));
    let shop = secured.user("shop", "--read t");
    secured.dlog("user grant * --read shared").ok();
    let [open, named] =
        restart_with(&mut secured, 0, ["INSIDE", "PLAINTEXT"], &["--anonymous-listener", "INSIDE"]);
    assert_eq!(plain(&open).topics(), None, "the user doesn't exist");
    assert!(health(&secured).contains("dlog user create ANONYMOUS --no-token"));

    secured.dlog("user create ANONYMOUS --no-token --write t --role admin").ok();
    assert!(health(&secured).contains("but not its role"));
    assert_eq!(plain(&named).topics(), None, "a name alone opens nothing");
    let encrypted = || Kafka { socket: Socket::connect(&open, Some(&secured.anonymous())) };
    let denied = TopicAuthorizationFailed.code();
    for mut kafka in [plain(&open), encrypted()] {
        assert_eq!(kafka.topics().expect("admitted"), ["t"]);
        assert_eq!((produce(&mut kafka), fetch(&mut kafka)), (0, denied));
    }
    let mut user = encrypted();
    assert_eq!(user.log_in("PLAIN", "shop", shop.token().expect("a token").reveal()), Ok(0));
    assert_eq!((produce(&mut user), fetch(&mut user)), (denied, 0));
    assert!(plain(&open).log_in("SCRAM-SHA-256", "shop", PASSWORD).is_err());

    Verb::new(&open, ["produce", "t"]).stdin("one").run().expect_says(&["requires authentication"]);
    for login in [None, Some(secured.anonymous())] {
        let mut http = Http::over(Socket::connect(&open, login.as_ref()));
        assert_eq!(http.ask("POST /v1/topics/t/records?raw", "", "one").status, 401);
    }

    let mut connected = plain(&open);
    assert_eq!(produce(&mut connected), 0);
    secured.dlog("user delete ANONYMOUS --yes").ok();
    assert_eq!(connected.topics(), None);
    secured.finish();
}

#[test]
fn plain_without_tls_is_only_for_passwords_of_users_without_a_role() {
    let turn = Turn::take("plain-without-tls");
    let mut secured = Secured::closed(&turn, 1);
    secured.cluster.create_topic("t", 1, &[]);
    let shop = secured.user("shop", "--write t");
    secured.user("watcher", "--role viewer");
    ["shop", "watcher"]
        .into_iter()
        .for_each(|user| _ = secured.dlog(&format!("user password {user}")).stdin(PASSWORD).ok());
    let names = ["SASL_PLAINTEXT", "SASL_PLAINTEXT", "PLAINTEXT"];
    let [first, second, other] = restart_with(&mut secured, 0, names, &["--plain-without-tls"]);
    assert!(health(&secured).contains("plain_without_tls"));

    let refusal = |user, secret| plain(&first).log_in("PLAIN", user, secret).expect_err("refused");
    assert!(refusal("watcher", PASSWORD).contains("has a role"));
    assert_eq!(
        refusal("watcher", "guess"),
        refusal("nobody", "guess"),
        "a guess doesn't learn of the role"
    );
    assert!(refusal("shop", shop.token().expect("a token").reveal()).contains("dlog token revoke"));
    let unsupported = Err(format!("error {}", UnsupportedSaslMechanism.code()));
    assert_eq!(plain(&other).log_in("PLAIN", "shop", PASSWORD), unsupported);
    assert_eq!(plain(&first).topics(), None, "without a login");
    Verb::new(&first, ["produce", "t"])
        .stdin("one")
        .run()
        .expect_says(&["requires authentication"]);
    assert_eq!(Http::over(Socket::connect(&first, None)).ask("GET /v1/topics", "", "").status, 401);

    let mut open = [(&first, "PLAIN"), (&second, "PLAIN"), (&first, "SCRAM-SHA-256")].map(
        |(address, mechanism)| {
            let mut kafka = plain(address);
            assert_eq!(kafka.log_in(mechanism, "shop", PASSWORD), Ok(0));
            assert_eq!(
                (produce(&mut kafka), fetch(&mut kafka)),
                (0, TopicAuthorizationFailed.code())
            );
            kafka
        },
    );
    secured.dlog("user grant shop --role viewer").ok();
    assert_eq!(open.each_mut().map(|kafka| kafka.topics().is_some()), [false, false, true]);
    secured.finish();
}

#[test]
fn health_names_a_node_that_lacks_the_flag_of_another() {
    let turn = Turn::take("logins-differ");
    let mut secured = Secured::closed(&turn, 2);
    let wait_for = |secured: &Secured, differ: bool| {
        wait::until_ok("health has compared the nodes", wait::LONG, || {
            let health = health(secured);
            let is_known = health.contains("listener 2 on n1") && !health.contains("node_down");
            if is_known && health.contains("logins_differ") == differ {
                Ok(())
            } else {
                Err(health)
            }
        });
    };
    restart_with(&mut secured, 0, ["INSIDE"], &["--anonymous-listener", "INSIDE"]);
    restart_with(&mut secured, 1, ["INSIDE"], &[]);
    wait_for(&secured, true);
    restart_with(&mut secured, 1, [], &["--anonymous-listener", "INSIDE"]);
    wait_for(&secured, false);
    secured.finish();
}
