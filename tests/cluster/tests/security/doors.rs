//! A change needs the same permissions, and leaves the same audit entry, by gRPC, HTTP and Kafka's
//! protocol.

mod requests;

use super::Secured;
use dlog_client::Login;
use dlog_cluster_tests::http::{Http, JSON};
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::{Turn, wait};

/// Each may do all that those before it may.
const USERS: [(&str, &str); 6] = [
    ("viewer", "--role viewer"),
    ("worker", "--read x* --group x*"),
    ("lead", "--read x* --group-admin x*"),
    ("owner", "--admin x* --group-admin x*"),
    ("operator", "--admin x* --group-admin x* --role operator"),
    ("boss", "--role admin"),
];

/// `NAME` stands for a name that is new for each door.
struct Change {
    /// An administrator's commands before it.
    before: &'static [&'static str],
    /// The command line uses gRPC.
    command: &'static str,
    /// The request line and the body.
    http: Option<(&'static str, &'static str)>,
    /// Returns the answer as `Debug` prints it.
    kafka: Option<fn(&mut Kafka, &str) -> String>,
    /// The first of [`USERS`] who may.
    user: &'static str,
    entry: Option<&'static str>,
}

const TOPIC: &str = "topic create NAME --partitions 1";
const QUEUE: &str = "queue create NAME --topic x-jobs";
const WITH_LETTERS: &str = "queue create NAME --topic x-jobs --dead-letter x-failed";
/// A queue with one dead job.
const DEAD: &[&str] = &[
    TOPIC,
    "produce NAME",
    "queue create NAME --topic NAME --dead-letter x-failed --deliveries 2 --retry-delay 0s",
    "queue work NAME -- false",
];
const GROUP: &str = "group seek NAME --topic x-jobs --to earliest";
const SEEK: &str = "POST /v1/group/seek?name=NAME&topic=x-jobs&to=earliest";
const ADD_TOPIC: Option<(&str, &str)> = Some(("PUT /v1/queues/NAME", r#"{"topics":["x-more"]}"#));

#[rustfmt::skip]
const OF_THE_CLUSTER: &[Change] = &[
    Change { before: &[], command: "topic create NAME", http: Some(("POST /v1/topics", r#"{"name":"NAME"}"#)),
        kafka: Some(requests::create_topic), user: "owner", entry: Some("create topic NAME") },
    Change { before: &[TOPIC], command: "topic alter NAME --config retention.ms=86400000",
        http: Some(("PATCH /v1/topics/NAME", r#"{"retention.ms":86400000}"#)),
        kafka: Some(requests::alter_topic), user: "owner", entry: Some("alter topic NAME retention.ms=86400000") },
    Change { before: &[TOPIC], command: "topic alter NAME --partitions 2", http: None,
        kafka: Some(requests::add_partition), user: "owner", entry: Some("alter topic NAME to 2 partitions") },
    Change { before: &[TOPIC, "produce NAME"], command: "topic trim NAME --partition 0 --to 1 --yes", http: None,
        kafka: Some(requests::trim), user: "owner", entry: None },
    Change { before: &[TOPIC], command: "topic delete NAME --yes", http: Some(("DELETE /v1/topics/NAME", "")),
        kafka: Some(requests::delete_topic), user: "owner", entry: Some("delete topic NAME") },
    Change { before: &["cluster defaults --config retention.ms=2d"],
        command: "cluster defaults --config retention.ms=86400000", http: None, kafka: Some(requests::alter_defaults),
        user: "operator", entry: Some("change the defaults of topics: retention.ms=86400000") },
    Change { before: &[], command: "node undrain n1", http: Some(("POST /v1/nodes/n1/undrain", "")), kafka: None,
        user: "operator", entry: None },
    Change { before: &[], command: "user grant viewer --read y.NAME", http: None, kafka: Some(requests::grant),
        user: "boss", entry: Some("grant read topic y.NAME to viewer") },
    Change { before: &["user quota viewer --produce 1MiB"], command: "user quota viewer --produce 5000000", http: None,
        kafka: Some(requests::set_quota), user: "boss", entry: Some("let viewer produce 5000000 bytes a second") },
];

#[rustfmt::skip]
const OF_GROUPS: &[Change] = &[
    Change { before: &[GROUP], command: GROUP, http: Some((SEEK, "")), kafka: Some(requests::commit),
        user: "worker", entry: None },
    Change { before: &[GROUP], command: "group delete NAME --yes", http: Some(("DELETE /v1/groups/NAME", "")),
        kafka: Some(requests::delete_group),
        user: "lead", entry: None },
    Change { before: &[], command: QUEUE, http: Some(("PUT /v1/queues/NAME", r#"{"topics":["x-jobs"]}"#)), kafka: None,
        user: "worker", entry: Some("create queue NAME of x-jobs \
                                     share.auto.offset.reset=earliest") },
    Change { before: &[GROUP], command: QUEUE, http: Some(("PUT /v1/queues/NAME", r#"{"topics":["x-jobs"]}"#)),
        kafka: None, user: "lead", entry: Some("create queue NAME of x-jobs \
             share.auto.offset.reset=earliest") },
    // A worker declares its queue as it is.
    Change { before: &[WITH_LETTERS], command: "queue alter NAME --topic x-jobs --dead-letter \
         x-failed --lock 30s",
        http: Some(("PUT /v1/queues/NAME", r#"{"topics":["x-jobs"],"settings":{"dead_letter":"x-failed"}}"#)),
        kafka: Some(requests::subscribe), user: "worker", entry: None },
    Change { before: &[WITH_LETTERS], command: "queue alter NAME --dead-letter=",
        http: Some(("PUT /v1/queues/NAME", r#"{"settings":{"dead_letter":null}}"#)),
        kafka: Some(requests::drop_letters), user: "lead",
        entry: Some("alter queue NAME errors.deadletterqueue.topic.name=") },
    Change { before: &[QUEUE], command: "queue alter NAME --dead-letter x-failed",
        http: Some(("PUT /v1/queues/NAME", r#"{"settings":{"dead_letter":"x-failed"}}"#)),
        kafka: Some(requests::keep_letters), user: "owner",
        entry: Some("alter queue NAME errors.deadletterqueue.topic.name=x-failed") },
    Change { before: &[QUEUE], command: "queue alter NAME --topic x-more", http: ADD_TOPIC,
        kafka: Some(requests::subscribe_to_more), user: "lead", entry: Some("alter queue NAME add x-more") },
    Change { before: &[WITH_LETTERS], command: "queue alter NAME --topic x-more", http: ADD_TOPIC,
        kafka: Some(requests::subscribe_to_more), user: "owner", entry: Some("alter queue NAME add x-more") },
    Change { before: &[QUEUE], command: "queue seek NAME --topic x-jobs --to earliest", http: Some((SEEK, "")),
        kafka: Some(requests::seek), user: "worker", entry: Some("seek queue NAME in x-jobs") },
    // A seek adds its topic.
    Change { before: &[WITH_LETTERS], command: "group seek NAME --topic x-more --to earliest",
        http: Some(("POST /v1/group/seek?name=NAME&topic=x-more&to=earliest", "")),
        kafka: Some(requests::seek_in_more), user: "owner", entry: Some("seek queue NAME in x-more add x-more") },
    Change { before: &[QUEUE], command: "queue delete NAME --topic x-jobs --yes", http: None,
        kafka: Some(requests::remove_topic), user: "lead", entry: Some("alter queue NAME remove x-jobs") },
    Change { before: &[QUEUE], command: "queue delete NAME --yes", http: Some(("DELETE /v1/group?name=NAME", "")),
        kafka: Some(requests::delete_group), user: "lead", entry: Some("delete queue NAME") },
    Change { before: DEAD, command: "queue retry NAME --dead", http: Some(("POST /v1/queues/NAME/retry?all", "")),
        kafka: None, user: "worker", entry: Some("retry 1 dead jobs of queue NAME") },
    Change { before: DEAD, command: "queue discard NAME --dead --yes",
        http: Some(("POST /v1/queue/discard?name=NAME&all", "")), kafka: None, user: "lead",
        entry: Some("discard 1 dead jobs of queue NAME") },
];

#[derive(Clone, Copy, Debug)]
enum Door {
    Grpc,
    Http(&'static str, &'static str),
    Kafka(fn(&mut Kafka, &str) -> String),
}

impl Change {
    fn doors(&self) -> impl Iterator<Item = Door> {
        let http = self.http.map(|(request, body)| Door::Http(request, body));
        [Some(Door::Grpc), http, self.kafka.map(Door::Kafka)].into_iter().flatten()
    }

    /// Whether the user has made the change. It fails for any other refusal than a missing
    /// permission.
    fn is_allowed(
        &self,
        secured: &Secured,
        door: Door,
        name: &str,
        (user, login): (&str, &Login),
    ) -> bool {
        let node = &secured.cluster.nodes[0];
        match door {
            Door::Grpc => {
                let line = format!(
                    "{} --login ./{user}.login --timeout 60s",
                    self.command.replace("NAME", name)
                );
                let ran = secured.dlog(&line).run().expect_codes(&[0, 1]);
                assert!(
                    ran.code == Some(0) || ran.stderr.contains("permission_denied"),
                    "{line}: {}",
                    ran.stderr
                );
                ran.code == Some(0)
            }
            Door::Http(request, body) => {
                let [request, body] = [request, body].map(|text| text.replace("NAME", name));
                let reply = Http::with_login(node, Some(login)).ask(&request, JSON, &body);
                let text = String::from_utf8_lossy(&reply.body);
                assert!(matches!(reply.status, 200..300 | 403), "{user}: {request}: {text}");
                reply.status != 403
            }
            Door::Kafka(ask) => {
                let answer = ask(&mut Kafka::with_login(node, Some(login)), name);
                let codes = answer
                    .split("error_code: ")
                    .skip(1)
                    .filter_map(|rest| rest.split([',', ' ']).next());
                let codes = Vec::from_iter(codes.filter(|code| *code != "0"));
                assert!(
                    codes.iter().all(|code| ["29", "30", "31"].contains(code)),
                    "{user}: {answer}"
                );
                codes.is_empty()
            }
        }
    }
}

fn check(name: &str, changes: &[Change]) {
    let turn = Turn::take(name);
    let secured = Secured::closed(&turn, 1);
    secured.dlog("topic create x-jobs x-more x-failed --partitions 1").ok();
    let logins = USERS.map(|(user, rights)| secured.user(user, rights));
    let mut wanted = Vec::new();
    for (number, (change, door)) in
        changes.iter().flat_map(|it| it.doors().map(move |door| (it, door))).enumerate()
    {
        let name = format!("x{number}");
        for line in change.before {
            let (words, command) = line.split_at(line.find(" -- ").unwrap_or(line.len()));
            secured
                .dlog(&format!("{} --timeout 60s{command}", words.replace("NAME", &name)))
                .stdin("one\n")
                .ok();
        }
        if change.before == DEAD {
            let describe = || {
                secured.dlog(&format!("queue describe {name} -o json --timeout 60s")).ok().json()
            };
            wait::until("it has its letter", wait::LONG, || {
                (describe()["dead_waiting"] == 1).then_some(())
            });
        }
        let first =
            USERS.iter().position(|(user, _)| *user == change.user).expect("one of the users");
        for at in [first - 1, first] {
            let user = USERS[at].0;
            let is_allowed = change.is_allowed(&secured, door, &name, (user, &logins[at]));
            assert_eq!(is_allowed, at == first, "{user} by {door:?}: {}", change.command);
        }
        wanted.extend(
            change.entry.map(|entry| format!("{}: {}", change.user, entry.replace("NAME", &name))),
        );
    }
    let audit = secured.dlog("audit -o json").ok().json();
    let entries = audit["changes"].as_array().expect("a list").iter();
    // The cluster makes its coordinators without a user.
    let entries = entries.filter(|entry| entry["user"] != "admin" && entry["user"] != "");
    let entries = entries.filter_map(|entry| {
        Some(format!("{}: {}", entry["user"].as_str()?, entry["what"].as_str()?))
    });
    assert_eq!(Vec::from_iter(entries), wanted);
    secured.finish();
}

#[test]
fn agree_on_changes_of_topics_nodes_and_users() {
    check("doors-cluster", OF_THE_CLUSTER);
}

#[test]
fn agree_on_changes_of_groups_and_queues() {
    check("doors-groups", OF_GROUPS);
}

#[test]
fn a_worker_is_told_the_grant_that_lets_it_alter_its_queue_at_any_node() {
    let turn = Turn::take("doors-advice");
    let secured = Secured::closed(&turn, 3);
    secured.dlog("topic create jobs").ok();
    secured.dlog("queue create q --topic jobs --timeout 60s").ok();
    secured.user("w", "--read jobs --group q");
    let alter = |node: usize| {
        let server = secured.cluster.nodes[node].options().client_address();
        let line = format!(
            "queue alter q --deliveries {} --server {server} --login ./w.login --timeout 60s",
            node + 2
        );
        secured.dlog(&line).run()
    };
    (0..3).for_each(|node| {
        drop(alter(node).expect_code(1).expect_says(&["dlog user grant w --group-admin q"]))
    });
    secured.dlog("user grant w --group-admin q").ok();
    (0..3).for_each(|node| drop(alter(node).expect_code(0)));
    let audit = secured.dlog("audit --user w").ok();
    assert!((2..5).all(|limit| {
        audit.text().contains(&format!("alter queue q share.delivery.count.limit={limit}"))
    }));
    secured.finish();
}

#[test]
fn settings_of_an_unused_name_bind_the_worker_that_creates_its_queue() {
    let turn = Turn::take("doors-preset");
    let secured = Secured::closed(&turn, 3);
    secured.dlog("topic create x-jobs x-failed").ok();
    secured.dlog("queue create x-first --topic x-jobs --timeout 60s").ok();
    let owner = secured.user("owner", "--admin x* --group-admin x*");
    secured.user("w", "--read x* --group x*");
    for node in &secured.cluster.nodes {
        wait::until_ok("each node takes the setting", wait::LONG, || {
            let answer = requests::keep_letters(&mut Kafka::with_login(node, Some(&owner)), "xq");
            if answer.contains("error_code: 0") { Ok(()) } else { Err(answer) }
        });
    }
    assert!(!secured.dlog("queue list --timeout 60s").ok().text().contains("xq"));
    assert!(
        secured
            .dlog("audit")
            .ok()
            .text()
            .contains("alter group xq errors.deadletterqueue.topic.name=x-failed")
    );

    let create = |flags: &str| {
        secured.dlog(&format!("queue create xq --topic x-jobs --timeout 60s {flags}")).run()
    };
    let dead_letter = || {
        secured.dlog("queue describe xq -o json --timeout 60s").ok().json()["settings"]["dead_letter"].clone()
    };
    create("--login ./w.login --dead-letter=").expect_code(1).expect_says(&["--group-admin xq"]);
    create("--login ./w.login").expect_code(1).expect_says(&["--write x-failed"]);
    create("--login ./owner.login").expect_code(0);
    assert_eq!(dead_letter(), "x-failed");
    secured.dlog("queue delete xq --yes --timeout 60s").ok();
    create("--login ./w.login").expect_code(0);
    assert!(dead_letter().is_null());
    secured.finish();
}
