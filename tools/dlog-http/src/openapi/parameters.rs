//! Builds the parameters of `openapi.json`, and defines those that several calls have.

use serde_json::Value;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::{ObjectBuilder, RefOr, Required, Schema, Type};

pub fn string() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String)
}

fn integer(minimum: i64, maximum: Option<u32>) -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::Integer).minimum(Some(minimum)).maximum(maximum)
}

pub fn query(name: &str, description: &str, schema: impl Into<RefOr<Schema>>) -> Parameter {
    let parameter = ParameterBuilder::new()
        .name(name)
        .parameter_in(ParameterIn::Query)
        .required(Required::False);
    parameter.description(Some(description)).schema(Some(schema)).build()
}

pub fn text(name: &str, description: &str) -> Parameter {
    query(name, description, string())
}

pub fn required_text(name: &str, description: &str, example: &str) -> Parameter {
    ParameterBuilder::from(text(name, description))
        .required(Required::True)
        .example(Some(example.into()))
        .build()
}

pub fn switch(name: &str, description: &str) -> Parameter {
    query(name, description, ObjectBuilder::new().schema_type(Type::Boolean))
}

pub fn number(name: &str, minimum: i64, maximum: Option<u32>, description: &str) -> Parameter {
    query(name, description, integer(minimum, maximum))
}

pub fn choice(name: &str, words: &[&str], description: &str) -> Parameter {
    query(name, description, string().enum_values(Some(words.iter().copied())))
}

/// The parameter for a `{name}` in the route table.
pub fn in_path(name: &str) -> Parameter {
    let (schema, example): (_, Value) = match name {
        "topic" => (string().pattern(Some("^[A-Za-z0-9._-]{1,249}$")), "greetings".into()),
        "node" => (string(), "n1".into()),
        "group" => (string(), "billing".into()),
        "queue" => (string(), "thumbnails".into()),
        "partition" => (integer(0, Some(u32::MAX)), 0.into()),
        "key" => (string(), "color".into()),
        "offset" => (integer(0, None), 0.into()),
        other => unreachable!("the path parameter {other} has no schema"),
    };
    let parameter =
        ParameterBuilder::new().name(name).parameter_in(ParameterIn::Path).required(Required::True);
    parameter.schema(Some(schema)).example(Some(example)).build()
}

pub fn in_header(name: &str, description: &str) -> Parameter {
    ParameterBuilder::from(text(name, description)).parameter_in(ParameterIn::Header).build()
}

pub fn timeout() -> Parameter {
    query(
        "timeout",
        "A timeout shorter than the default of 30s",
        string().pattern(Some("^[1-9][0-9]{0,4}(ms|s)$")),
    )
}

pub fn fresh() -> Parameter {
    switch("fresh", "Ask all nodes now; otherwise figures may be three seconds old")
}

pub fn dry_run() -> Parameter {
    switch("dry_run", "Report what would change, and change nothing")
}

pub fn value_max() -> Parameter {
    number("value_max", 0, None, "Truncate values to this many bytes, and add value_bytes")
}

pub fn no_values() -> Parameter {
    switch("no_values", "Return value_bytes in place of value")
}

fn limit() -> Parameter {
    number("limit", 1, Some(u32::MAX), "The maximum number of rows; by default all")
}

/// The parameters of a list of topics or groups.
pub fn listing() -> [Parameter; 4] {
    [
        text("prefix", "Only names with this prefix"),
        text("after", "The last name of the previous page; only in a list sorted by name"),
        limit(),
        switch("recent", "Add the last five minutes to each row"),
    ]
}

pub fn contains() -> Parameter {
    text("contains", "Only names that contain this text, in upper or lower case")
}

pub fn partition_listing() -> [Parameter; 3] {
    [
        switch("troubled", "Only partitions without a leader or with a lagging replica"),
        number("skip", 0, Some(u32::MAX), "The number of rows to skip"),
        limit(),
    ]
}
