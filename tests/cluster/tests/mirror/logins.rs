//! A standby of a closed cluster: the source's login comes from a properties file.

use super::{assert_same, codes, produce, states};
use crate::gaps::numbers;
use crate::security::Secured;
use dlog_cluster_tests::Turn;
use std::fs;

#[test]
fn a_standby_logs_in_by_either_file_and_takes_over_from_a_lost_source() {
    let turn = Turn::take("mirror-logins");
    let [mut source, standby] =
        ["source", "standby"].map(|name| Secured::start(&turn.dir().join(name), 1, true));
    source.dlog("topic create t unreadable").ok();
    ["t", "unreadable"].iter().for_each(|topic| produce(&source.cluster, topic, 0..9));
    source.dlog("consume t --group g -n 4").ok();
    let login = source.user("reader", "--read t --write unreadable --group *");
    let (token, other) =
        (login.token().expect("a token").reveal(), standby.user("mirror", "--admin * --group *"));
    let show = |library| {
        source
            .dlog(&format!("login show --login ./reader.login --for {library}"))
            .ok()
            .text()
            .to_owned()
    };
    let [java, librdkafka] = ["java", "librdkafka"].map(show);
    let mirror = |command: &str, file: &str| {
        fs::write(standby.path("source.properties"), file).expect("our own folder");
        let ran = standby
            .dlog(&format!(
                "mirror {command} -o json --source-config ./source.properties --login \
                 ./mirror.login"
            ))
            .run();
        assert!(!ran.to_string().contains(&token[16..50]), "{ran}");
        ran
    };
    assert_eq!(
        states(&mirror("run --once", &java).expect_code(10).expect_says(&["no permission"])),
        ["mirroring", "failed"]
    );
    assert_same(&source.cluster, &standby.cluster, &["t"]);

    let clean = mirror("status --topic t", &librdkafka).expect_code(0).json();
    let line = |line: &str| {
        line.replace(':', "\\:").replacen('=', " : ", 1).replace("\\n", " \\\r\n   ") + " \r\n"
    };
    let saved = format!(
        "\u{feff}{}",
        String::from_iter(java.lines().map(line)).replace("reader", "r\\u0065ader")
    );
    assert_eq!(mirror("status --topic t", &saved).expect_code(0).json(), clean);
    mirror("verify --topic t", &java).expect_code(0);

    let verified =
        mirror("verify", &java).expect_code(1).expect_says(&["unreadable", "no permission"]).json();
    assert_eq!(verified["topics"][0]["records"], 9, "one topic stops no other");
    standby.user("watcher", "--role viewer --read * --group *");
    let watched = standby.dlog(
        "mirror status -o json --topic t --source-config ./source.properties --login \
         ./watcher.login",
    );
    assert_eq!(states(&watched.ok()), ["mirroring"]);

    source.user("blind", "--read t");
    let blind = source.dlog("login show --login ./blind.login --for java").ok().text().to_owned();
    assert_eq!(codes(&mirror("promote --topic t", &blind).expect_code(11)), ["groups_hidden"]);
    assert_eq!(
        codes(&mirror("promote --topic t --group g", &blind).expect_code(11)),
        ["group_failed"]
    );
    let checked = mirror("check", &java).expect_code(10);
    let access = "access_unknown";
    assert_eq!(
        codes(&checked),
        ["topics_hidden", "unreadable", access, access, access, "defaults_unknown"]
    );

    // The same address, in a form that the certificate doesn't list.
    let other_name = librdkafka.replace("127.0.0.1", "[::ffff:127.0.0.1]");
    let any_name = format!("{other_name}ssl.endpoint.identification.algorithm=none\n");
    mirror("status --topic t", &any_name).expect_code(0);
    fs::write(standby.path("store.jks"), [0xfe, 0xed, 0xfe, 0xed]).expect("our own folder");
    for (file, code, says) in [
        (other_name, 1, "not valid for name"),
        (format!("{any_name}ssl.ca.location={}", standby.path("mirror.login")), 1, "certificate"),
        (
            librdkafka.replace(token, other.token().expect("a token").reveal()),
            1,
            "refuses the login",
        ),
        (java.replace("=PLAIN", "=GSSAPI"), 2, "sasl.mechanism"),
        (java.replace("username", "user"), 2, "username"),
        (
            format!("{librdkafka}ssl.truststore.location={}", standby.path("store.jks")),
            2,
            "keytool",
        ),
    ] {
        mirror("status", &file).expect_code(code).expect_says(&[says]);
    }

    source.cluster.nodes[0].kill();
    standby.dlog("mirror promote --force").run().expect_code(2).expect_says(&["--yes"]);
    standby.dlog("mirror promote --force --yes --login ./mirror.login").ok();
    produce(&standby.cluster, "t", 9..11);
    assert_eq!(numbers(&standby.dlog("consume t --group g").ok()), Vec::from_iter(4..11));
    standby.finish();
}
