//! The GUID of a schema. Serializers can put it into a header in place of the id, so records that
//! were written with Confluent's registry need the same one here.

use super::Registered;
use md5::{Digest, Md5};
use serde_json::Value;

const OF_METADATA: [&str; 3] = ["tags", "properties", "sensitive"];
const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];
const OF_RULE: [&str; 11] = [
    "name",
    "doc",
    "kind",
    "mode",
    "type",
    "tags",
    "params",
    "expr",
    "onSuccess",
    "onFailure",
    "disabled",
];

pub fn compute(schema: &Registered) -> u128 {
    let mut hash = Md5::new_with_prefix(&schema.schema);
    for reference in schema.references() {
        hash.update(&reference.name);
        hash.update(&reference.subject);
        hash.update((reference.version as i32).to_be_bytes());
    }
    if let Some(metadata) = schema.metadata() {
        hash.update([1]);
        OF_METADATA.iter().for_each(|member| add(&mut hash, &metadata[member]));
    }
    if let Some(rules) = schema.rule_set() {
        hash.update([1]);
        for rule in RULE_LISTS.iter().filter_map(|list| rules[list].as_array()).flatten() {
            OF_RULE.iter().for_each(|member| add(&mut hash, &rule[member]));
        }
        add(&mut hash, &rules["enableAt"]);
    }
    u128::from_be_bytes(hash.finalize().into())
}

/// The registry has stored its maps and sets sorted.
fn add(hash: &mut Md5, value: &Value) {
    match value {
        Value::String(text) => hash.update(text),
        Value::Bool(true) => hash.update([1]),
        Value::Array(items) => items.iter().for_each(|item| add(hash, item)),
        Value::Object(members) => {
            for (name, member) in members {
                hash.update(name);
                add(hash, member);
            }
        }
        Value::Null | Value::Bool(false) | Value::Number(_) => {}
    }
}
