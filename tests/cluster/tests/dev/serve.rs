//! `dlog serve --dev`, with `--create-topics` and `--dev-users`.

use dlog_cluster_tests::kafka::{CLOSED, Kafka};
use dlog_cluster_tests::{Cluster, Node, NodeOptions, Turn, Verb, ports, wait};
use serde_json::{Value, json};

fn topics(list: Verb) -> Value {
    let listed = list.args(["topic", "list", "-o", "json"]).ok().json();
    listed
        .as_array()
        .expect("a list")
        .iter()
        .map(|it| json!([it["name"], it["partitions"], it["replicas"]]))
        .collect()
}

#[test]
fn keeps_its_records_and_stays_away_from_other_directories() {
    let turn = Turn::take("serve-dev");
    let mut node = Node::new(NodeOptions::new(turn.dir(), "n1"));
    let options = node.options().clone();
    // As in a container, commands know only the data directory, and can't reach the advertised
    // port.
    let inside =
        |line: &str| Verb::new("", line.split_whitespace()).env("DLOG_DATA_DIR", &options.data_dir);
    for declared in ["orders:6,jobs", "orders:2,jobs"] {
        node.set_flags(&["--dev", "--create-topics", declared, "--advertise", "localhost:1"]);
        node.start();
        node.wait_ready();
        inside("produce used").stdin(declared).ok();
        assert_eq!(topics(inside("")), json!([["jobs", 1, 1], ["orders", 6, 1], ["used", 1, 1]]));
        inside("topic delete jobs --yes").ok();
        inside("cluster health --wait").ok();
        node.kill();
    }
    assert!(node.stderr().contains("open to all"), "{}", node.stderr());

    node.set_flags(&[]);
    node.start();
    node.wait_ready();
    let read = inside("consume used").env("DLOG_LISTEN", options.client_address()).ok();
    assert_eq!(read.text(), "orders:6,jobs\norders:2,jobs\n");
    assert_eq!(node.terminate(), 0);
    for (flags, code, says) in [
        ("", 12, "belongs to a node without DLOG_DEV"),
        ("--certs certs", 2, "--certs"),
        ("--join 127.0.0.1:1", 2, "--join"),
        ("--initial-cluster n1=127.0.0.1:1", 2, "--initial-cluster"),
        ("--create-topics orders:6:1", 2, "NAME:PARTITIONS"),
    ] {
        let dev = Verb::new("", options.args()).env("DLOG_DEV", "true");
        dev.args(flags.split_whitespace()).run().expect_code(code).expect_says(&[says]);
    }
}

#[test]
fn declared_topics_of_a_new_cluster_have_all_replicas() {
    let turn = Turn::take("declared-topics");
    let cluster = Cluster::start_closed(turn.dir(), 3, &["--create-topics", "orders:2"]);
    assert_eq!(topics(cluster.dlog([""; 0])), json!([["orders", 2, 3]]));
    cluster.finish();
}

#[test]
fn a_command_beside_the_node_needs_no_word_of_its_mapped_port() {
    let turn = Turn::take("serve-dev-mapped");
    let mut node = Node::new(NodeOptions::new(turn.dir(), "n1"));
    let address = node.options().client_address();
    node.set_flags(&["--dev", "--advertise", "localhost:1"]);
    node.start();
    node.wait_ready();
    let inside = |line: &str| {
        Verb::new("", line.split_whitespace()).env("DLOG_DEV", "1").env("DLOG_LISTEN", &address)
    };
    inside("produce t").stdin("one").ok();
    assert_eq!(inside("consume t").ok().text(), "one\n");
    node.kill();
}

/// The first answer to a login, which must not come before the node knows its users.
fn first_login(address: &str, mechanism: &str, password: &str) -> Result<Kafka, String> {
    wait::until_ok("the node judges logins", wait::LONG, || {
        let mut kafka = Kafka::try_at(address, None).ok_or("no connection")?;
        match kafka.log_in(mechanism, "shop", password) {
            Err(error) if error == CLOSED => Err(error),
            judged => Ok(judged.map(|_| kafka)),
        }
    })
}

#[test]
fn users_log_in_from_the_first_moment_and_commands_find_the_admin() {
    let turn = Turn::take("serve-dev-users");
    let mut node = Node::new(NodeOptions::new(turn.dir(), "n1"));
    let (options, open) = (node.options().clone(), format!("127.0.0.1:{}", ports::free()));
    let (address, listen) = (options.client_address(), format!("OPEN://{open}"));
    let inside =
        |line: &str| Verb::new("", line.split_whitespace()).env("DLOG_DATA_DIR", &options.data_dir);
    for (mechanism, password) in [("PLAIN", "first:s3cret"), ("SCRAM-SHA-512", "second:s3cret")] {
        let users = format!("mail:other,shop:{password}");
        node.set_flags(&[
            "--dev",
            "--dev-users",
            &users,
            "--listen",
            &listen,
            "--anonymous-listener",
            "OPEN",
        ]);
        // This command may begin before the node has written the admin's login.
        let early =
            inside("cluster health --wait").env("DLOG_DEV", "true").env("DLOG_DEV_USERS", &users);
        let early = std::thread::spawn(move || early.run());
        node.start();
        let mut kafka =
            first_login(&address, mechanism, password).expect("the password of this start");
        node.wait_ready();
        inside("produce used").stdin("one").ok();
        early.join().expect("no panic").expect_code(0);
        assert_eq!(kafka.topics().expect("logged in"), ["used"]);
        assert_eq!(
            Kafka::try_at(&open, None).and_then(|mut kafka| kafka.topics()).expect("admitted"),
            ["used"]
        );
        assert!(first_login(&address, mechanism, "guess").is_err());
        assert_eq!(Kafka::to(&node).topics(), None, "without a login");
        node.kill();
    }
    assert!(!node.stderr().contains("s3cret"), "{}", node.stderr());
    let serve = |options: &NodeOptions, flags: &str| {
        Verb::new("", options.args()).args(flags.split(' ')).run()
    };
    serve(&options, "--dev").expect_code(12).expect_says(&["set --dev-users again"]);
    serve(&options, "--dev-users a:b").expect_code(2).expect_says(&["needs --dev"]);

    let mut without_users = Node::new(NodeOptions::new(turn.dir(), "n2"));
    let options = without_users.options().clone();
    without_users.set_flags(&["--dev"]);
    without_users.start();
    without_users.wait_ready();
    without_users.kill();
    serve(&options, "--dev --dev-users a:b").expect_code(12).expect_says(&["has no logins"]);
}
