//! The routes and keys of HTTP, the metrics, and the settings that Kafka's protocol describes.

use super::{Interface, json};
use crate::registry::avro;
use dlog_client::Login;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Node, scrape};
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use serde_json::{Value, json};
use std::path::Path;

/// `openapi.json` has neither the schema registry's routes, nor the keys of maps.
const REQUESTS: &[&str] = &[
    "GET /v1/topics/events",
    "PATCH /v1/topics/events",
    "POST /subjects/s/versions",
    "POST /subjects/s",
    "POST /compatibility/subjects/s/versions",
    "POST /compatibility/subjects/s/versions/1",
    "GET /contexts",
    "GET /schemas",
    "GET /schemas/types",
    "GET /schemas/ids/1",
    "GET /schemas/ids/1/schema",
    "GET /schemas/ids/1/subjects",
    "GET /schemas/ids/1/versions",
    "GET /subjects",
    "GET /subjects/s/versions",
    "GET /subjects/s/versions/1",
    "GET /subjects/s/versions/1/schema",
    "GET /subjects/s/versions/1/referencedby",
    "PUT /config",
    "GET /config",
    "DELETE /config",
    "PUT /config/s",
    "GET /config/s",
    "DELETE /config/s",
    "PUT /mode",
    "GET /mode",
    "PUT /mode/s",
    "GET /mode/s",
    "DELETE /mode/s",
    "DELETE /subjects/s/versions/1",
    "DELETE /subjects/orders-value",
];

pub fn observe(interface: &mut Interface, cluster: &Cluster, dir: &Path) {
    let login = Login::read(dir.join("root.login")).expect("a login");
    let mut http = Http::with_login(&cluster.nodes[0], Some(&login));
    let document = http.ask("GET /v1/openapi.json", "", "").json(200);
    for (path, operations) in document["paths"].as_object().expect("an object") {
        for (method, operation) in operations.as_object().expect("an object") {
            observe_operation(
                interface,
                &document,
                &format!("{} {path}", method.to_uppercase()),
                operation,
            );
        }
    }
    for request in REQUESTS {
        observe_request(interface, &mut http, request);
    }
    observe_settings(interface, &mut Kafka::with_login(&cluster.nodes[0], Some(&login)));
    for node in &cluster.nodes {
        observe_metrics(interface, node);
    }
}

fn observe_operation(interface: &mut Interface, document: &Value, route: &str, operation: &Value) {
    interface.add(format!("route {route}"));
    for parameter in operation["parameters"].as_array().into_iter().flatten() {
        interface
            .add(format!("parameter {route}: {}", parameter["name"].as_str().expect("a name")));
    }
    let mut bodies = vec![(format!("{route} request"), &operation["requestBody"])];
    for (status, response) in operation["responses"].as_object().expect("an object") {
        // All routes have the same keys in their errors.
        let name = if status.starts_with('2') { route } else { "HTTP error" };
        bodies.push((name.to_owned(), json::resolve(document, response)));
    }
    for (name, body) in bodies {
        for (_, content) in body["content"].as_object().into_iter().flatten() {
            for key in json::schema_keys(document, &content["schema"], "") {
                interface.add(format!("json {name}: {key}"));
            }
        }
    }
}

fn observe_request(interface: &mut Interface, http: &mut Http, request: &str) {
    let body = match request.split_once(' ').expect("a method and a path") {
        ("POST", _) => avro("S", &[]).to_string(),
        ("PATCH", _) => json!({"segment.ms": "1d"}).to_string(),
        ("PUT", path) if path.starts_with("/mode") => json!({"mode": "READWRITE"}).to_string(),
        ("PUT", _) => json!({"compatibility": "NONE"}).to_string(),
        _ => String::new(),
    };
    let reply = http.ask(request, "Content-Type: application/json\r\n", &body);
    if reply.status != 200 {
        return interface
            .failures
            .push(format!("{request}: {}", String::from_utf8_lossy(&reply.body)));
    }
    interface.add(format!("route {request}"));
    for key in json::keys(&reply.json(200), "") {
        interface.add(format!("json {request}: {key}"));
    }
}

fn observe_settings(interface: &mut Interface, kafka: &mut Kafka) {
    for (kind, resource_type, name) in
        [("topic", 2, "events"), ("broker", 4, "1"), ("group", 32, "work")]
    {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(text(name))
            .with_configuration_keys(None);
        let answer =
            kafka.ask(1, &DescribeConfigsRequest::default().with_resources(vec![resource]));
        for setting in &answer.results[0].configs {
            interface.add(format!("setting {kind}: {}", setting.name));
        }
    }
}

fn observe_metrics(interface: &mut Interface, node: &Node) {
    let get = |path| scrape::get(node.options().ops, path, "*/*").expect("an answer");
    for path in ["/livez", "/readyz", "/metrics"] {
        if get(path).status == 200 {
            interface.add(format!("route GET {path}"));
        }
    }
    for line in get("/metrics").body.lines() {
        if let Some(name_and_type) = line.strip_prefix("# TYPE ") {
            interface.add(format!("metric {name_and_type}"));
        } else if let Some((series, labels)) = line.split_once('{')
            && !line.starts_with('#')
        {
            for (label, _) in labels.split("\",").filter_map(|pair| pair.split_once('=')) {
                interface.add(format!("label {series}: {label}"));
            }
        }
    }
}
