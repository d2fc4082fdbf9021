//! The schema registry's API and commands. Other people's clients use it in
//! `tests/interop/schemas`.

mod adoption;
mod api;
mod failover;

use dlog_cluster_tests::http::{Http, Reply};
use dlog_cluster_tests::{Cluster, Node, wait};
use serde_json::{Value, json};

/// An Avro record with these fields, each of type long.
pub fn record(name: &str, fields: &[&str]) -> String {
    let fields = Vec::from_iter(fields.iter().map(|field| json!({"name": field, "type": "long"})));
    json!({"type": "record", "name": name, "fields": fields}).to_string()
}

pub fn avro(name: &str, fields: &[&str]) -> Value {
    json!({"schema": record(name, fields)})
}

/// A connection to a node's registry.
pub struct Api(pub Http);

impl Api {
    pub fn of(node: &Node) -> Api {
        Api(Http::to(node))
    }

    /// Retries after 503, as clients do.
    #[track_caller]
    fn ask(&mut self, request: &str, body: &Value) -> Reply {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        wait::until_ok(request, wait::LONG, || {
            let reply = self.0.ask(request, "", &body);
            if reply.status == 503 {
                Err(String::from_utf8_lossy(&reply.body).into_owned())
            } else {
                Ok(reply)
            }
        })
    }

    #[track_caller]
    pub fn send(&mut self, request: &str, body: &Value) -> Value {
        self.ask(request, body).json(200)
    }

    #[track_caller]
    pub fn call(&mut self, request: &str) -> Value {
        self.send(request, &Value::Null)
    }

    /// Returns the id.
    #[track_caller]
    pub fn register(&mut self, subject: &str, body: &Value) -> u64 {
        self.send(&format!("POST /subjects/{subject}/versions"), body)["id"]
            .as_u64()
            .expect("an id")
    }

    /// Checks the error's code and form, and that its message has this part.
    #[track_caller]
    pub fn refuses(&mut self, request: &str, body: &Value, code: u32, part: &str) {
        let error = self.ask(request, body).json(code.to_string()[..3].parse().expect("a status"));
        assert_eq!(
            (&error["error_code"], error.as_object().map(|it| it.len())),
            (&json!(code), Some(2)),
            "{error}"
        );
        assert!(
            error["message"].as_str().is_some_and(|text| text.contains(part)),
            "{request}: {error}"
        );
    }
}

/// Removes the overwritten records of `_schemas`, and then its tombstones.
fn compact(cluster: &Cluster) {
    crate::gaps::run(cluster, "topic alter _schemas --config protected=false");
    crate::gaps::run(cluster, "topic alter _schemas --config delete.retention.ms=0 --yes");
    wait::until("the tombstones are gone", wait::LONG, || {
        crate::gaps::run(cluster, "topic compact _schemas --wait --timeout 60s");
        let has_none = |node: &Node| {
            let records = crate::gaps::run(
                cluster,
                &format!("consume _schemas -f json --node {}", node.name()),
            );
            records.json_lines().iter().all(|record| !record["value"].is_null())
        };
        cluster.nodes.iter().all(has_none).then_some(())
    });
}
