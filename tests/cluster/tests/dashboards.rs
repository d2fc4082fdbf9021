//! The alerts and the dashboard in `deploy/` use only metrics, labels and values that a node
//! exports, and link to sections that the manual has.

use dlog_cluster_tests::{Turn, repository, scrape, skip, wait};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

/// What Prometheus itself adds.
const LABELS_OF_PROMETHEUS: [&str; 3] = ["instance", "job", "le"];
const MONITORING: &str = "docs/operating/monitoring.md";
const HEALTH_CODES: &str = "docs/reference/health.md";

fn read(path: &str) -> String {
    std::fs::read_to_string(repository().join(path))
        .unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The values that follow a key in a YAML file that has one a line.
fn values(yaml: &str, key: &str) -> Vec<String> {
    let of_key = |line: &str| {
        line.trim_start()
            .trim_start_matches("- ")
            .strip_prefix(key)?
            .strip_prefix(": ")
            .map(str::to_string)
    };
    yaml.lines().filter_map(of_key).collect()
}

/// Every metric of a page with the values of each of its labels.
struct Page(BTreeMap<String, BTreeMap<String, BTreeSet<String>>>);

impl Page {
    fn parse(text: &str) -> Page {
        let mut metrics: BTreeMap<String, BTreeMap<String, BTreeSet<String>>> = BTreeMap::new();
        for series in scrape::Scrape::parse(text).series() {
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            let known = metrics.entry(name.to_string()).or_default();
            for (label, value) in
                labels.trim_end_matches('}').split("\",").filter_map(|pair| pair.split_once("=\""))
            {
                known
                    .entry(label.to_string())
                    .or_default()
                    .insert(value.trim_end_matches('"').to_string());
            }
        }
        Page(metrics)
    }

    /// What is wrong with an expression of PromQL: names, labels and values that no node has.
    fn problems(&self, expression: &str) -> Vec<String> {
        let mut problems = Vec::new();
        let mut found = 0;
        let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
        for (at, _) in expression
            .match_indices("dlog_")
            .filter(|(at, _)| !expression[..*at].ends_with(is_name))
        {
            found += 1;
            let name: String = expression[at..].chars().take_while(|c| is_name(*c)).collect();
            let Some(labels) = self.0.get(&name) else {
                problems.push(format!("there is no metric {name}"));
                continue;
            };
            let Some(matchers) = expression[at + name.len()..].strip_prefix('{') else { continue };
            let matchers = &matchers[..matchers.find('}').expect("a brace that ends")];
            for (label, wanted) in
                matchers.split("\",").filter_map(|matcher| matcher.split_once('='))
            {
                let label = label.trim_end_matches('!');
                if LABELS_OF_PROMETHEUS.contains(&label) {
                    continue;
                }
                let Some(values) = labels.get(label) else {
                    problems.push(format!("{name} has no label {label}"));
                    continue;
                };
                let wanted = wanted.trim_start_matches(['~', '"']).trim_end_matches('"');
                let strange = wanted
                    .split('|')
                    .filter(|value| !value.contains('$') && !values.contains(*value));
                problems.extend(strange.map(|value| format!("{label} of {name} is never {value}")));
            }
        }
        let all: BTreeSet<&str> =
            self.0.values().flat_map(|labels| labels.keys().map(String::as_str)).collect();
        for (at, _) in expression.match_indices("by (") {
            let list = &expression[at + 4..];
            let labels = list[..list.find(')').expect("a list that ends")].split(", ");
            let strange = labels
                .filter(|label| !all.contains(label) && !LABELS_OF_PROMETHEUS.contains(label));
            problems.extend(strange.map(|label| format!("no metric has a label {label}")));
        }
        if found == 0 && !expression.starts_with("up{") {
            problems.push("it names no metric".to_string());
        }
        problems.into_iter().map(|problem| format!("{expression}: {problem}")).collect()
    }
}

/// Every `expr` and every query of a variable, anywhere in the dashboard.
fn expressions(value: &Value, found: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                match value.as_str() {
                    Some(text) if key == "expr" || (key == "definition") => {
                        found.push(text.to_string())
                    }
                    _ => expressions(value, found),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| expressions(item, found)),
        _ => {}
    }
}

#[test]
fn speak_of_what_a_node_tells() {
    let turn = Turn::take("dashboards");
    // Only a node with certificates tells when they end.
    let cluster = crate::security::Secured::closed(&turn, 3).cluster;
    cluster.create_topic("measured", 3, &["--replicas", "3"]);
    cluster.create_topic(
        "copied",
        1,
        &["--config", "mirror.source=elsewhere/AAAAAAAAAAAAAAAAAAAAAA"],
    );
    // A node tells of the groups that it coordinates; a list has their lags measured at once.
    cluster.dlog(["group", "seek", "readers", "--topic", "measured", "--to", "earliest"]).ok();
    cluster.dlog(["queue", "create", "jobs", "--topic", "measured"]).ok();
    cluster.dlog(["group", "list"]).ok();
    let mut page = Page(BTreeMap::new());
    wait::until("a node counts the queue's jobs", wait::LONG, || {
        for node in &cluster.nodes {
            page.0.extend(
                Page::parse(
                    &scrape::get(node.options().ops, "/metrics", "*/*").expect("a page").body,
                )
                .0,
            );
        }
        page.0.contains_key("dlog_queue_jobs").then_some(())
    });
    assert_eq!(page.problems("dlog_nonsense > 0").len(), 1, "the check finds something");
    assert_eq!(page.problems("dlog_errors_total{code=\"nonsense\"}").len(), 1);
    assert_eq!(page.problems("sum by (nonsense) (dlog_ready{nonsense=\"1\"})").len(), 2);

    let alerts = read("deploy/alerts.yml");
    let mut all = values(&alerts, "expr");
    assert_eq!(
        all.len(),
        values(&alerts, "alert").len(),
        "each alert has one expression, on one line"
    );
    let dashboard: Value =
        serde_json::from_str(&read("deploy/grafana.json")).expect("the dashboard is JSON");
    expressions(&dashboard, &mut all);
    assert!(all.len() > 50, "{}", all.len());
    let problems: Vec<String> =
        all.iter().flat_map(|expression| page.problems(expression)).collect();
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    cluster.finish();
}

#[test]
fn are_what_prometheus_takes() {
    for (check, file) in [("rules", "deploy/alerts.yml"), ("config", "deploy/prometheus.yml")] {
        let ran =
            Command::new("promtool").args(["check", check]).arg(repository().join(file)).output();
        let Ok(ran) = ran else {
            return skip(
                "promtool check rules",
                "there is no promtool (Debian has it in the package prometheus)",
            );
        };
        let said = [ran.stdout, ran.stderr]
            .map(|text| String::from_utf8_lossy(&text).into_owned())
            .concat();
        assert!(ran.status.success(), "promtool finds fault with {file}:\n{said}");
        eprintln!("{said}");
    }
}

/// A heading as links name it.
fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.map(|c| if c == ' ' { '-' } else { c.to_ascii_lowercase() }).collect()
}

#[test]
fn name_sections_of_the_manual() {
    let monitoring = read(MONITORING);
    let alerts = read("deploy/alerts.yml");
    let (names, runbooks) = (values(&alerts, "alert"), values(&alerts, "runbook"));
    assert_eq!(names.len(), runbooks.len(), "each alert has a runbook");
    for (name, runbook) in names.iter().zip(&runbooks) {
        let (page, section) =
            runbook.split_once('#').unwrap_or_else(|| panic!("{name}: {runbook}"));
        let has_section = read(page)
            .lines()
            .filter_map(|line| line.strip_prefix("## "))
            .any(|title| anchor(title) == section);
        assert!(has_section, "{name}: {page} has no section {section}");
        assert!(monitoring.contains(&format!("`{name}`")), "{MONITORING} doesn't list {name}");
    }
}

/// The codes of health's reasons stand in the code as literals.
#[test]
fn every_reason_of_health_is_explained() {
    let manual = read(HEALTH_CODES);
    let mut codes = BTreeSet::new();
    let parts =
        std::fs::read_dir(repository().join("dlog-replication/src/health")).expect("a folder");
    let parts =
        parts.map(|file| file.expect("an entry").file_name().to_string_lossy().into_owned());
    let parts = parts
        .filter(|name| name != "tests.rs")
        .map(|name| format!("dlog-replication/src/health/{name}"));
    let others = [
        "dlog-replication/src/health.rs",
        "node/dlog-node/src/state/view.rs",
        "node/dlog-node/src/cluster/reach.rs",
        "node/dlog-node/src/cluster/health_issues.rs",
        "node/dlog-node/src/cluster/health_issues/addresses.rs",
        "node/dlog-node/src/cluster/health_issues/damage.rs",
        "node/dlog-node/src/cluster/health_issues/disks.rs",
        "node/dlog-node/src/cluster/health_issues/fullness.rs",
        "node/dlog-node/src/cluster/health_issues/tier.rs",
        "node/dlog-node-coordinator/src/monitoring/queues.rs",
        "node/dlog-node/src/cluster/lost_nodes.rs",
        "node/dlog-node-runtime/src/shard/disk_health.rs",
    ];
    for text in parts.chain(others.map(str::to_string)).map(|path| read(&path)) {
        let product = text.split("#[cfg(test)]").next().unwrap_or_default();
        // rustfmt may break a line before the code.
        let code: String = product.split_whitespace().collect();
        for before in ["Reason::new(\"", "code:\"", "INSECURE:&str=\"", "Some((\""] {
            let found = code.match_indices(before).map(|(at, _)| &code[at + before.len()..]);
            codes.extend(found.filter_map(|rest| rest.split('"').next()).map(str::to_string));
        }
    }
    assert!(codes.len() >= 16, "{codes:?}");
    let missing: Vec<&String> =
        codes.iter().filter(|code| !manual.contains(&format!("| `{code}` |"))).collect();
    assert!(missing.is_empty(), "{HEALTH_CODES} doesn't explain {missing:?}");
}
