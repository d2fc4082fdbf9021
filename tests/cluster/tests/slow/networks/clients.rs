//! [`Clients`]: the command line, librdkafka, curl and, in the long form, Java, at one address.

use dlog_cluster_tests::{Verb, full, repository};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The codes of health that concern addresses.
const OF_ADDRESSES: [&str; 4] =
    ["address_ambiguous", "address_unreachable", "certificate_lacks_host", "listeners_differ"];

fn java_classes() -> PathBuf {
    repository().join("target/kafka/4.4.0")
}

/// Fetches Java's client, which is impossible from inside the test's network.
pub fn prepare() {
    static FETCHED: std::sync::Once = std::sync::Once::new();
    FETCHED.call_once(|| {
        if full() && !java_classes().join("JavaClient.class").exists() {
            Verb::of(&repository().join("scripts/fetch/java-client.sh"), "", ["4.4.0"]).ok();
        }
    });
}

pub struct Clients<'a> {
    pub server: &'a str,
    /// The folder of `dlog cert new`, if the cluster has logins.
    pub certs: Option<&'a Path>,
}

impl Clients<'_> {
    /// A command of the admin.
    pub fn dlog(&self, line: &str) -> Verb {
        let login = self.certs.map(|certs| certs.join("admin.login")).unwrap_or_default();
        Verb::new(self.server, line.split(' ')).env("DLOG_LOGIN", login)
    }

    /// Waits until the cluster is healthy.
    pub fn warnings_of_addresses(&self) -> Vec<&'static str> {
        let health = self.dlog("cluster health --wait --timeout 90s -o json").ok().json();
        let reasons = health["reasons"].as_array().expect("a list");
        OF_ADDRESSES
            .into_iter()
            .filter(|code| reasons.iter().any(|reason| reason["code"] == *code))
            .collect()
    }

    /// Kafka's settings for a library, as `NAME=VALUE`.
    fn settings(&self, library: &str) -> Vec<String> {
        let Some(certs) = self.certs else {
            return vec![format!("bootstrap.servers={}", self.server)];
        };
        let login = certs.join("app.login");
        if !login.exists() {
            self.dlog("user create app --admin * --save").args([&login]).ok();
        }
        let shown = self.dlog(&format!("login show --for {library} --login")).args([&login]).ok();
        let lines =
            shown.text().lines().filter(|line| line.contains('=') && !line.starts_with('#'));
        lines.map(|line| line.replace("\\n", "\n")).collect()
    }

    /// Each client writes to a partition on each node, and reads what all have written.
    pub fn write_and_read(&self, topic: &str, nodes: usize) {
        self.dlog(&format!("topic create {topic} --partitions {nodes} --replicas 1 --timeout 60s"))
            .ok();
        let settings = self.settings("librdkafka");
        let kcat = |flags: &str| {
            let settings = settings.iter().flat_map(|setting| ["-X", setting]);
            Verb::of("kcat".as_ref(), "", settings)
                .args(["-m", "60", "-t", topic])
                .args(flags.split(' '))
        };
        let curl = |query: &str| {
            let curl =
                Verb::of("curl".as_ref(), "", ["-sSg", "--fail-with-body", "--noproxy", "*"]);
            let url = format!("{}/v1/topics/{topic}/records?{query}", self.server);
            let Some(certs) = self.certs else { return curl.args([format!("http://{url}")]) };
            let token = settings
                .iter()
                .find_map(|line| line.strip_prefix("sasl.password="))
                .expect("a token");
            curl.args([&format!("https://{url}"), "--oauth2-bearer", token, "--cacert"])
                .args([certs.join("ca.crt")])
        };
        for partition in 0..nodes {
            self.dlog(&format!("produce {topic} -p {partition} --timeout 60s"))
                .stdin("dlog\n")
                .ok();
            kcat(&format!("-P -p {partition}")).stdin("kcat\n").ok();
            curl(&format!("partition={partition}")).args(["-d", "curl"]).ok();

            assert_eq!(
                self.dlog(&format!("consume {topic} -p {partition}")).ok().text(),
                "dlog\nkcat\ncurl\n"
            );
            assert_eq!(
                kcat(&format!("-C -p {partition} -c 3 -q")).ok().text(),
                "dlog\nkcat\ncurl\n"
            );
            let page = curl(&format!("partition={partition}&from=earliest")).ok().json();
            let values =
                page["records"].as_array().expect("a list").iter().map(|record| &record["value"]);
            assert_eq!(Vec::from_iter(values), ["dlog", "kcat", "curl"]);
        }
        let described = self.dlog(&format!("topic describe {topic} -o json")).ok().json();
        let leaders = described["partitions"]
            .as_array()
            .expect("a list")
            .iter()
            .map(|it| it["leader"].as_str());
        assert_eq!(BTreeSet::from_iter(leaders).len(), nodes, "each node was needed");
        if full() {
            self.write_and_read_in_java(topic);
        }
    }

    fn write_and_read_in_java(&self, topic: &str) {
        let classes = format!("{0}:{0}/*", java_classes().display());
        let java = |line: &[&str]| {
            Verb::of("java".as_ref(), "", ["-cp", &classes, "JavaClient"])
                .args(line)
                .args(self.settings("java"))
        };
        assert_eq!(java(&["write", topic]).stdin("1\tkey\tjava\n").ok().text(), "");
        assert_eq!(java(&["read", topic, "2", "2"]).ok().text(), "2\tnull\tcurl\n3\tkey\tjava\n");
    }
}
