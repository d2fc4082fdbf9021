//! The paths of the keys in a JSON value or its schema, such as `.partitions[].leader`.

use serde_json::Value;

pub fn keys(value: &Value, path: &str) -> Vec<String> {
    let mut found = Vec::new();
    for item in value.as_array().into_iter().flatten() {
        found.extend(keys(item, &format!("{path}[]")));
    }
    for (key, inner) in value.as_object().into_iter().flatten() {
        let path = format!("{path}.{key}");
        found.extend(keys(inner, &path));
        found.push(path);
    }
    found
}

/// Follows a reference into the OpenAPI document, so that the names of schemas may change.
pub fn resolve<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    match value["$ref"].as_str() {
        Some(target) => document.pointer(&target[1..]).expect("the reference is valid"),
        None => value,
    }
}

pub fn schema_keys(document: &Value, schema: &Value, path: &str) -> Vec<String> {
    let schema = resolve(document, schema);
    let mut found = Vec::new();
    for combination in ["oneOf", "allOf", "anyOf"] {
        for part in schema[combination].as_array().into_iter().flatten() {
            found.extend(schema_keys(document, part, path));
        }
    }
    for (keyword, step) in [("items", "[]"), ("additionalProperties", ".*")] {
        if schema[keyword].is_object() {
            found.extend(schema_keys(document, &schema[keyword], &format!("{path}{step}")));
        }
    }
    for (key, inner) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{key}");
        found.extend(schema_keys(document, inner, &path));
        found.push(path);
    }
    found
}
