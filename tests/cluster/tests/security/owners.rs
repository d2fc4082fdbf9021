//! What a user's name and a role allow on other people's groups and queues.

use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Ran, Turn};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{DeleteGroupsRequest, IncrementalAlterConfigsRequest};
use std::path::PathBuf;

const DENIED: i16 = ResponseError::GroupAuthorizationFailed.code();

fn admin(cluster: &Cluster, line: &str) -> Ran {
    cluster.dlog(line.split(' ')).args(["--timeout", "60s"]).ok()
}

fn create_user(cluster: &Cluster, turn: &Turn, name: &str, rights: &str) -> PathBuf {
    let login = turn.dir().join(name);
    admin(cluster, &format!("user create {name} {rights} --save {}", login.display()));
    login
}

/// The errors of Kafka's requests that pause the queue `billing`, and delete its archive's group.
fn change_by_kafka(kafka: &mut Kafka) -> [i16; 2] {
    let pause = AlterableConfig::default()
        .with_name(text("share.delivery.pause.enable"))
        .with_value(Some(text("true")));
    let group = AlterConfigsResource::default().with_resource_type(32);
    let group = group.with_resource_name(text("billing")).with_configs(vec![pause]);
    let alter = IncrementalAlterConfigsRequest::default().with_resources(vec![group]);
    let delete =
        DeleteGroupsRequest::default().with_groups_names(vec![text("billing.archive").into()]);
    [kafka.ask(1, &alter).responses[0].error_code, kafka.ask(2, &delete).results[0].error_code]
}

#[test]
fn a_name_changes_only_groups_whose_topics_it_reads() {
    let turn = Turn::take("owners");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    admin(&cluster, "topic create invoices logs");
    cluster.produce("invoices", "1\n");
    cluster.produce("logs", "1\n");
    admin(&cluster, "queue create billing --topic invoices logs");
    admin(&cluster, "consume invoices --group billing.archive");
    let login = create_user(&cluster, &turn, "billing", "--read logs");
    let run = |line: &str| cluster.dlog(line.split(' ')).args(["--login"]).args([&login]).run();
    let changes = [
        "queue alter billing --paused",
        "queue seek billing --topic logs --to latest --yes",
        "group seek billing.archive --topic logs --to latest",
        "queue delete billing --topic logs --yes",
        "queue delete billing --yes",
    ];
    for line in changes.into_iter().chain(["group delete billing.archive --yes"]) {
        run(line).expect_code(1).expect_says(&["--group-admin billing"]);
    }
    let user = dlog_client::Login::read(&login).expect("a login");
    let mut kafka = Kafka::with_login(&cluster.nodes[0], Some(&user));
    assert_eq!(change_by_kafka(&mut kafka), [DENIED; 2]);
    assert_eq!(run("consume logs --group billing.archive").expect_code(0).text(), "1\n");

    admin(&cluster, "user grant billing --read invoices");
    assert_eq!(change_by_kafka(&mut kafka), [0; 2]);
    for line in changes {
        run(line).expect_code(0);
    }
    cluster.finish();
}

#[test]
fn reasons_need_the_right_to_read_the_topic() {
    let turn = Turn::take("reasons");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    admin(&cluster, "topic create cards");
    cluster.produce("cards", "1\n2\n3\n");
    admin(&cluster, "queue create pay --topic cards --ordered");
    for verdict in ["reject", "release --delay 1h"] {
        let job = admin(&cluster, "queue take pay --max-wait 60s").json();
        let receipt = job["receipt"].as_str().expect("a receipt");
        admin(&cluster, &format!("queue {verdict} pay {receipt} --reason card-4111"));
    }
    cluster.wait_reason("queue_blocked");
    for (rights, reads) in [("--role viewer", false), ("--role viewer --read cards", true)] {
        let login = create_user(&cluster, &turn, &format!("user-{reads}"), rights);
        for (line, has_reason) in [
            ("queue jobs pay --state dead -o json", reads),
            ("queue jobs pay --state delayed -o json", reads),
            ("queue describe pay -o json", reads),
            ("cluster health -o json", false),
        ] {
            let ran = cluster.dlog(line.split(' ')).args(["--login"]).args([&login]).run();
            assert_eq!(ran.text().contains("card-4111"), has_reason, "{ran}");
        }
    }
    assert!(!cluster.nodes[0].stderr().contains("card-4111"));
    cluster.finish();
}
