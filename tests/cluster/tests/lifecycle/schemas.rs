//! Avro is written and read by a registry's topic, whatever the cluster has lived through.

use super::http::ask;
use super::life::Life;
use crate::schemas::{ORDER, orders};

/// Its topics last only for this operation, since the model knows no binary values.
pub fn write_and_decode(life: &mut Life) {
    life.start_all();
    life.step("topic create _schemas --partitions 1 --config cleanup.policy=compact".into());
    life.step("topic create avro --partitions 1".into());
    life.user("schema add avro-value -").stdin(ORDER).ok();
    life.user("produce avro --schema avro-value --transaction").stdin(orders(0..20)).ok();
    life.user("schema add avro-value -")
        .stdin(ORDER.replace(r#""n""#, r#""count","aliases":["n"]"#))
        .ok();
    assert_eq!(life.user("consume avro --decode --where /count>=5").ok().text(), orders(5..20));
    let decoded = ask(life, "GET /v1/topics/avro/decoded?at=0:19,0:20", "", "").json(200);
    assert!(
        decoded["records"][0]["value"] == "{\"n\":19}" && decoded["records"][1].is_null(),
        "{decoded}"
    );
    let of_api =
        |life: &mut Life, request: &str, body: &str| ask(life, request, "", body).json(200);
    let schema = serde_json::json!({"schema": ORDER}).to_string();
    assert_eq!(of_api(life, "POST /subjects/other/versions", &schema)["id"], 1);
    life.step("schema config other --compatibility FULL".into());
    assert_eq!(of_api(life, "GET /config/other", "")["compatibilityLevel"], "FULL");
    assert_eq!(of_api(life, "GET /subjects", ""), serde_json::json!(["avro-value", "other"]));
    life.step("topic alter _schemas --config protected=false".into());
    ["_schemas", "avro"]
        .into_iter()
        .for_each(|topic| life.step(format!("topic delete {topic} --yes")));
}
