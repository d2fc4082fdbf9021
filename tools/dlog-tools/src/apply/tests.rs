//! How the file is read. The cluster tests have what a cluster makes of it.

use super::users::PasswordSource;
use super::*;
use std::time::Duration;

fn parse(text: &str) -> anyhow::Result<Declared> {
    Declared::parse(Source { name: "f.toml", text }, Path::new("folder"))
}

#[test]
fn the_example_of_the_help_is_valid() {
    let example = Vec::from_iter(EXAMPLE.lines().filter(|line| line.starts_with("  "))).join("\n");
    assert_eq!(parse(&example).expect("valid").count(), 3);
}

#[test]
fn a_setting_is_the_same_however_it_is_written() {
    for config in [
        r#"config = { "retention.ms" = "1s", "cleanup.policy" = "compact,delete" }"#,
        r#"config = { retention.ms = 1_000, cleanup.policy = ["compact", "delete"] }"#,
        "config.retention.ms = 0x3e8\r\nconfig.'cleanup.policy' = 'compact,delete'",
        "[topics.t.config]\nretention.ms = '1000'\ncleanup = { policy = 'compact,delete' }",
    ] {
        let declared =
            parse(&format!("\u{feff}[topics.t]\npartitions = '6'\n{config}")).expect(config);
        let topic = &declared.topics[0];
        let settings =
            Vec::from_iter(topic.config.iter().map(|(key, value)| format!("{key}={value}")));
        assert_eq!(settings, ["cleanup.policy=compact,delete", "retention.ms=1000"], "{config}");
        assert_eq!((topic.partitions, topic.replicas), (Some(6), None));
    }
}

#[test]
fn values_are_read_as_those_of_flags() {
    let text = "[queues.q]\ntopics = 'a'\nlock = 90\nretry-delay = '1m30s'\nremember_dead = 'no'\n\
                ordered = false\ndelay-max = '90s'\n[users.'a.b']\nrole = 'viewer'\nread = ['a*', \
                'a*']\ngroup-admin = 'g'\nproduce = '1MiB/s'\npassword_file = 'secret'";
    let Declared { queues, users, .. } = parse(text).expect("valid");
    let settings = dlog_core::queue::Settings::parse(&queues[0].settings.0).expect("valid");
    let time = Duration::from_secs(90);
    assert_eq!((settings.lock, settings.retry_delay, settings.remembers_dead), (time, time, false));
    let ordered = queues[0].settings.get(dlog_core::queue::settings::ORDERED);
    assert_eq!((settings.delay_max, ordered), (time, Some("false")));
    let grants =
        Vec::from_iter(users[0].grants.iter().map(|grant| format!("{} {grant}", grant.user)));
    assert_eq!(grants, ["a.b admin group g", "a.b read topic a*", "a.b role viewer"]);
    assert_eq!((users[0].produce, users[0].consume), (Some(1 << 20), None));
    assert_eq!(users[0].password, Some(PasswordSource::File("folder/secret".into())));
}

#[test]
fn a_mistake_is_refused_with_its_line_and_without_a_password() {
    for (text, says) in [
        ("[topic.t]", "line 1: there is no key topic; did you mean topics?"),
        (
            "[topics.t]\n\npartition = 3",
            "line 3: there is no key partition; did you mean partitions?",
        ),
        (
            "[topics.orders.v1]",
            "line 1: there is no key v1; the keys here are partitions, replicas, config; a name",
        ),
        ("[[topics]]\nname = 't'", "line 1: topics must be a table"),
        ("[topics]\nt = 3", "line 2: t must be a table"),
        ("[topics.'a b']", "line 1: "),
        ("[topics.t]\npartitions = 0", "line 2: partitions: \"0\" is not a whole number from 1 to"),
        ("[topics.t]\npartitions = 1.5", "line 2: partitions: \"1.5\" is not a whole number"),
        ("[topics.t]\nreplicas = [3]", "line 2: replicas must be a single value"),
        ("[topics.t]\nconfig = 'retention.ms=7d'", "line 2: config must be a table"),
        (
            "[topics.t.config]\n'segment.ms' = 1\nsegment.ms = 2",
            "line 3: segment.ms is given twice",
        ),
        ("[topics.t.config]\ncleanup.policy = []", "line 2: cleanup.policy is an empty list"),
        ("[topics.t.config]\nretention = {}", "line 2: retention must be a single value"),
        ("[topics.t]\n[topics.t]", "line 2: this isn't valid TOML"),
        ("[topics.t]\npartitions\u{a0}= 3", "no-break space"),
        ("[queues.q]\nlock = '1m'", "line 1: queue q needs topics"),
        ("[queues.q]\ntopics = [\n'a',\n'b,c']", "line 4: topics: "),
        ("[queues.q]\ntopics = 'a'\nlock = '13h'", "line 1: a lock lasts 1s to 12h"),
        ("[queues.q]\nmax-locked = 1\nmax_locked = 2", "line 3: max_locked is given twice"),
        ("[users.u]\nwrite = 'a,b'", "line 1: can't grant \"write topic a,b\""),
        ("[users.u]\ngrants = ['fly topic t']", "line 2: grants: write an operation"),
        ("[users.u]\ngrants = ['read topic']", "line 2: grants: write an operation"),
        ("[users.u]\nrole = 'root'", "line 2: role: write viewer, operator or admin"),
        ("[users.u]\npassword = 'hunter2'", "line 2: there is no key password"),
        ("[users.u]\npassword = hunter2", "line 2: this isn't valid TOML"),
        (
            "[users.u]\npassword_env = 'A'\npassword_file = 'b'",
            "line 1: give password_env or password_file",
        ),
        ("[users.'*']\npassword_env = 'A'", "has no password"),
        ("# nothing\n[topics]", "declares no topic, queue or user"),
    ] {
        let error = parse(text).expect_err(text);
        let message = error.to_string();
        assert!(message.starts_with("f.toml") && message.contains(says), "{text}: {message}");
        assert!(!message.contains("hunter2"), "{message}");
        assert_eq!(Exit::of_error(&error), Exit::Usage, "{text}");
    }
}

#[test]
fn every_grant_is_exported_so_that_it_is_read_again() {
    use dlog_core::grant::{Grant, Operation, Resource};
    let name = "CN=a \"b\",O=\\c";
    let mut user = dlog_format::users::User::named(name);
    for operation in Operation::all() {
        for (resource, pattern) in [
            (Resource::Cluster, ""),
            (Resource::Topic, "*"),
            (Resource::Topic, "a.b"),
            (Resource::Group, " g \"h\" *"),
            (Resource::TransactionalId, "ü"),
        ] {
            user.grants.push(Grant::new(name, operation, resource, pattern));
        }
    }
    user.produce = Some(1_234_567);
    let grants = user.grants.iter().cloned().collect();
    let inventory = Inventory {
        topics: Vec::new(),
        queues: Vec::new(),
        users: vec![user],
        defaults: topics::Config::new(),
        unseen: Vec::new(),
    };
    let text = Export::of(&inventory).text;
    let read = parse(&text).expect(&text).users.remove(0);
    assert_eq!((read.name.as_str(), read.grants, read.produce), (name, grants, Some(1_234_567)));
}
