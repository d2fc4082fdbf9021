//! A node with an old copy of the catalogue never says "done", "nothing to do" or "no match".

use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Hosts, Turn, Verb, hosts, wait};
use kafka_protocol::messages::DeleteAclsRequest;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;

/// Each would succeed by the node's own catalogue, without a command to the metadata group.
const WITHOUT_A_COMMAND: &[&str] = &[
    "topic create new --dry-run",
    "topic create orders --if-not-exists --dry-run",
    "topic alter orders --config retention.ms=7d --dry-run",
    "topic alter orders --config min.insync.replicas=2",
    "topic alter orders --partitions 4 --dry-run",
    "topic alter orders --replicas 3 --dry-run",
    "topic delete orders --dry-run",
    "partition transfer orders/0 --to n1 --dry-run",
    "partition move orders/0 --replicas n1,n2,n3 --dry-run",
    "node undrain n1 --dry-run",
    "cluster defaults --config retention.ms=7d --dry-run",
    "cluster finish-upgrade",
    "cert revoke 0101010101010101010101010101010101010101010101010101010101010101 --dry-run",
    "tier reset --yes",
    "apply DECLARED",
    "apply DECLARED --dry-run",
];
const DESCRIPTIONS: &[&str] = &["topic list", "topic describe orders", "user list", "node list"];
const DECLARED: &str =
    "[topics.orders]\nconfig = { \"retention.ms\" = \"7d\" }\n[users.shop]\nread = [\"orders\"]\n";

#[test]
fn without_a_majority_only_descriptions_work_and_they_warn() {
    let turn = Turn::take("old-copies");
    let mut cluster = Cluster::start_closed(turn.dir(), 3, &["--auto-create-topics"]);
    let file = turn.dir().join("declared.toml");
    std::fs::write(&file, DECLARED).expect("a file");
    let dlog = |cluster: &Cluster, line: &str| {
        cluster.dlog(line.replace("DECLARED", &file.display().to_string()).split(' '))
    };
    dlog(&cluster, "apply DECLARED --timeout 60s").ok();
    cluster.wait_in_sync("orders");
    cluster.create_topic("single", 1, &["--replicas", "1"]);
    dlog(&cluster, "partition move single/0 --replicas n1 --wait").ok();
    for line in WITHOUT_A_COMMAND.iter().filter(|line| !line.starts_with("tier")) {
        dlog(&cluster, line).args(["--timeout", "60s"]).ok();
    }

    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    wait::until("the survivor says that it may be out of date", wait::LONG, || {
        dlog(&cluster, "topic list").run().stderr.contains("may be out of date").then_some(())
    });
    for line in DESCRIPTIONS {
        dlog(&cluster, line).args(["--timeout", "60s"]).ok().expect_says(&["may be out of date"]);
    }
    cluster.produce("single --timeout 20s", "writes need no metadata group\n");
    std::thread::scope(|scope| {
        for line in WITHOUT_A_COMMAND {
            let verb = dlog(&cluster, line).args(["--timeout", "3s"]);
            scope.spawn(|| verb.run().expect_codes(&[1, 3]));
        }
    });
    cluster.restart(1);
    cluster.restart(2);
    cluster.finish();
}

#[test]
fn a_node_that_is_cut_off_confirms_no_revocation_and_hides_no_grant() {
    const NAME: &str =
        "slow::old_copies::a_node_that_is_cut_off_confirms_no_revocation_and_hides_no_grant";
    if !hosts::enter(NAME) {
        return;
    }
    let turn = Turn::take("old-copies-cut");
    let hosts = Hosts::new(turn.dir(), 3);
    let options = (0..3).map(|host| hosts.node_options(turn.dir(), host)).collect();
    let cluster = Cluster::form_closed(turn.dir(), options);
    let file = turn.dir().join("declared.toml");
    std::fs::write(&file, DECLARED).expect("a file");
    let apply = |cluster: &Cluster| cluster.dlog(["apply", "--timeout", "60s"]).args([&file]);
    apply(&cluster).ok();
    let saved = turn.dir().join("root.login");
    cluster.dlog("user create root --role admin --save".split(' ')).args([&saved]).ok();
    let login = dlog_client::Login::read(&saved).expect("a login");
    let mut kafka = Kafka::with_login(&cluster.nodes[0], Some(&login));

    for other in [1, 2] {
        hosts.cut(0, other);
        hosts.cut(other, 0);
    }
    let healthy = cluster.nodes[1].options().client_address();
    let grant = "user grant shop --read secrets --timeout 60s --login";
    Verb::new(&healthy, grant.split(' ')).args([&saved]).ok();

    // The node may not have noticed the cut yet.
    let any = 1;
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(any)
        .with_resource_name_filter(Some(text("secrets")))
        .with_pattern_type_filter(any)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(any)
        .with_permission_type(any);
    let answer = kafka.try_ask(2, &DeleteAclsRequest::default().with_filters(vec![filter]));
    assert!(answer.is_err(), "the client must ask another node: {answer:?}");
    // These commands ask the node that is cut off first.
    let compared = apply(&cluster).args(["--dry-run"]).run().expect_code(5);
    assert!(compared.text().contains("secrets"), "{compared}");
    let listed = cluster.dlog("user describe shop --timeout 60s".split(' ')).ok();
    assert!(listed.text().contains("secrets"), "{listed}");

    hosts.heal();
    cluster.wait_healthy();
    cluster.finish();
}
