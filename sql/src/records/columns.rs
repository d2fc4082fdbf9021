//! The columns of a topic's table: the fields of its JSON values, and the parts of each record.

use crate::error::{Kind, Result};
use datafusion::arrow::datatypes::{self as arrow, DataType, Schema, SchemaRef, TimeUnit};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The time zone of all times.
pub const UTC: &str = "UTC";
/// The most fields of a table.
pub const FIELDS_MAX: usize = 1_000;
/// The columns that follow the fields in a table.
pub const COMMON: [Column; 4] = [Column::Partition, Column::Offset, Column::Timestamp, Column::KeyText];
/// The columns that hold a whole record.
pub const RAW: [Column; 6] =
    [Column::Partition, Column::Offset, Column::Timestamp, Column::KeyBytes, Column::ValueBytes, Column::Headers];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Type {
    Bigint,
    Double,
    Boolean,
    Timestamptz,
    Text,
}

impl Type {
    pub fn name(self) -> &'static str {
        match self {
            Type::Bigint => "bigint",
            Type::Double => "double",
            Type::Boolean => "boolean",
            Type::Timestamptz => "timestamptz",
            Type::Text => "text",
        }
    }

    fn named(name: &str) -> Result<Type> {
        Ok(match name.to_lowercase().as_str() {
            "bigint" | "integer" | "int" => Type::Bigint,
            "double" | "double precision" | "float" => Type::Double,
            "boolean" | "bool" => Type::Boolean,
            "timestamptz" | "timestamp with time zone" => Type::Timestamptz,
            "text" | "varchar" => Type::Text,
            other => {
                let known = "bigint, double, boolean, timestamptz or text";
                return Err(Kind::Syntax.error(format!("a field can't have the type {other}; use {known}")));
            }
        })
    }

    /// The narrowest type that holds the values of both.
    pub fn widen(self, other: Type) -> Type {
        match (self, other) {
            _ if self == other => self,
            (Type::Bigint | Type::Double, Type::Bigint | Type::Double) => Type::Double,
            _ => Type::Text,
        }
    }
}

/// A member at the top level of a JSON object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: Type,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Column {
    Field(Field),
    Partition,
    Offset,
    Timestamp,
    KeyText,
    KeyBytes,
    ValueText,
    ValueBytes,
    Headers,
}

impl Column {
    pub fn name(&self) -> &str {
        match self {
            Column::Field(field) => &field.name,
            Column::Partition => "_partition",
            Column::Offset => "_offset",
            Column::Timestamp => "_timestamp",
            Column::KeyText | Column::KeyBytes => "_key",
            Column::ValueText | Column::ValueBytes => "_value",
            Column::Headers => "_headers",
        }
    }

    pub fn field(&self) -> Option<&Field> {
        if let Column::Field(field) = self { Some(field) } else { None }
    }

    pub fn data_type(&self) -> DataType {
        match self {
            Column::Field(field) => match field.kind {
                Type::Bigint => DataType::Int64,
                Type::Double => DataType::Float64,
                Type::Boolean => DataType::Boolean,
                Type::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, Some(UTC.into())),
                Type::Text => DataType::Utf8,
            },
            Column::Partition => DataType::Int32,
            Column::Offset => DataType::Int64,
            Column::Timestamp => DataType::Timestamp(TimeUnit::Millisecond, Some(UTC.into())),
            Column::KeyText | Column::ValueText | Column::Headers => DataType::Utf8,
            Column::KeyBytes | Column::ValueBytes => DataType::Binary,
        }
    }
}

/// The columns of these fields, followed by `rest`.
pub fn of(fields: &[Field], rest: &[Column]) -> Vec<Column> {
    fields.iter().cloned().map(Column::Field).chain(rest.iter().cloned()).collect()
}

pub fn schema(columns: &[Column]) -> SchemaRef {
    let fields = columns.iter().map(|column| arrow::Field::new(column.name(), column.data_type(), true));
    Schema::new(Vec::from_iter(fields)).into()
}

/// The name of a column's type in SQL.
pub fn type_name(data_type: &DataType) -> &'static str {
    match data_type {
        DataType::Int32 => "integer",
        DataType::Int64 => Type::Bigint.name(),
        DataType::Float64 => Type::Double.name(),
        DataType::Boolean => Type::Boolean.name(),
        DataType::Timestamp(..) => Type::Timestamptz.name(),
        DataType::Binary => "bytea",
        _ => Type::Text.name(),
    }
}

/// Whether a part of the record has this name, so that no field can.
pub fn is_reserved(name: &str) -> bool {
    RAW.iter().any(|column| column.name() == name)
}

/// Parses a list such as `origin text, "dep delay" double`.
pub fn parse(list: &str) -> Result<Vec<Field>> {
    let mut parser = Parser::new(&GenericDialect).try_with_sql(list)?;
    let pair = |parser: &mut Parser<'_>| Ok((parser.parse_identifier()?.value, parser.parse_data_type()?.to_string()));
    let pairs = parser.parse_comma_separated0(pair, Token::EOF)?;
    parser.expect_token(&Token::EOF)?;
    let mut seen = BTreeSet::new();
    let field = |(name, kind): (String, String)| match () {
        () if is_reserved(&name) => Err(Kind::Syntax.error(format!("the name {name} is reserved"))),
        () if !seen.insert(name.clone()) => Err(Kind::Syntax.error(format!("the field {name} is declared twice"))),
        () if seen.len() > FIELDS_MAX => Err(Kind::Syntax.error(format!("a table has at most {FIELDS_MAX} fields"))),
        () => Ok(Field { name, kind: Type::named(&kind)? }),
    };
    pairs.into_iter().map(field).collect()
}

/// The list that [`parse`] reads.
pub fn show(fields: &[Field]) -> String {
    Vec::from_iter(fields.iter().map(|field| format!("{} {}", quote(&field.name), field.kind.name()))).join(", ")
}

/// The call of `topic` that reads these fields.
pub fn show_call(topic: &str, fields: &[Field]) -> String {
    format!("topic('{topic}', '{}')", show(fields).replace('\'', "''"))
}

/// A name, in double quotes unless it is a plain word.
pub fn quote(name: &str) -> String {
    let is_word =
        name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if is_word { name.to_owned() } else { in_double_quotes(name) }
}

/// Quotes a text as SQL's names and CSV's cells need it.
pub fn in_double_quotes(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_survives_a_list() {
        let names = ["userId", "from", "a b", "it's", "say \"x\"", "1st", "größe", "", "order"];
        let fields = names.map(|name| Field { name: name.into(), kind: Type::Timestamptz });
        assert_eq!(parse(&show(&fields)).expect("valid"), fields);
        assert_eq!(parse(" ").expect("valid"), []);
    }

    #[test]
    fn wrong_lists_are_refused() {
        for list in ["a", "a date", "a text b text", "a text, a double", "_offset bigint"] {
            assert_eq!(parse(list).expect_err(list).kind, Kind::Syntax);
        }
    }
}
