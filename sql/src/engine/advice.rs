//! Says what to write instead of a statement that names something unknown.

use super::Query;
use super::catalog::{HISTORY, LATEST, PUBLIC, Rows};
use super::script::Words;
use crate::error::{Error, Kind};
use crate::records::columns::{self, Field, Type};
use crate::records::source::Source;
use datafusion::common::{DataFusionError, SchemaError};

/// Says how to read a field that the sample lacks.
pub fn of_column(error: DataFusionError, query: &Query, words: &Words) -> Error {
    let DataFusionError::SchemaError(cause, _) = error.find_root() else { return error.into() };
    let SchemaError::FieldNotFound { field, valid_fields } = &**cause else { return error.into() };
    let known = Vec::from_iter(valid_fields.iter().map(|column| column.name.clone()));
    let hint =
        dlog_format::spelling::closest(&field.name, &known).filter(|other| *other != field.name);
    let hint =
        hint.map(|other| format!("; did you mean {}?", columns::quote(other))).unwrap_or_default();
    let error = Kind::UnknownColumn.error(format!("there is no column {field}{hint}"));
    let named =
        field.relation.as_ref().and_then(|table| query.samples.get_key_value(table.table()));
    let Some((topic, sample)) = named.or(query.samples.first_key_value()) else { return error };
    let advice = match &sample.foreign_format {
        _ if columns::is_reserved(&field.name) => {
            format!("raw.{} has all parts of the records", columns::quote(topic))
        }
        Some(format) if sample.fields.is_empty() => {
            format!("the values of {topic} seem to be {format}")
        }
        _ => {
            let used = sample
                .fields
                .iter()
                .filter(|used| used.name != field.name && words.has_name(&used.name));
            let fields = Vec::from_iter(
                used.cloned().chain([Field { name: field.name.clone(), kind: Type::Text }]),
            );
            let schema = [LATEST, HISTORY].into_iter().find(|it| words.has_run(&[it, "."]));
            let call = columns::show_call(
                Rows::of_schema(schema.unwrap_or(PUBLIC)).function(),
                topic,
                &fields,
            );
            format!(
                "DESCRIBE lists the fields of the newest records; for others, select from {call}"
            )
        }
    };
    error.with_advice(&advice)
}

/// Replaces an error's advice if the statement has a topic or a field without the quotes that it
/// needs.
pub async fn of_quotes(error: Error, query: &Query, source: &Source) -> Error {
    if ![Kind::Syntax, Kind::UnknownTopic, Kind::UnknownColumn, Kind::Permission]
        .contains(&error.kind)
    {
        return error;
    }
    // Only these signs make a topic's name need quotes, so most mistakes cost no request.
    let may_name_topic = query.sql.contains(['-', '.']);
    let topics =
        if may_name_topic { source.topic_names().await.unwrap_or_default() } else { Vec::new() };
    let fields = query
        .samples
        .values()
        .flat_map(|sample| sample.fields.iter().map(|field| field.name.clone()));
    let is_word = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let is_bare = |name: &String| {
        let is_quoted =
            ['"', '\''].iter().any(|quote| query.sql.contains(&format!("{quote}{name}{quote}")));
        !is_word(name) && query.sql.contains(name) && !is_quoted
    };
    match fields.chain(topics).filter(is_bare).max_by_key(String::len) {
        Some(name) => {
            let cause =
                error.kind.error(error.message.split("\nnext: ").next().unwrap_or_default());
            cause.with_advice(&format!("put the name in double quotes: {}", columns::quote(&name)))
        }
        None => error,
    }
}
