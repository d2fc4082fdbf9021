//! The columns of a topic's table: the fields of its JSON values, and the parts of each record.

use super::numbers::DIGITS_MAX;
use super::times::{LOCAL, UTC, Zone};
use crate::error::{Kind, Result};
use datafusion::arrow::datatypes::{self as arrow, DataType, Schema, SchemaRef, TimeUnit};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use dlog_format::records::framing::Part;
use dlog_schema::{FieldType, Temporal};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// The most fields of a table.
pub const FIELDS_MAX: usize = 1_000;
const BIGINT_DIGITS: u8 = 19;
/// The columns that follow the fields in a table.
pub const COMMON: [Column; 4] =
    [Column::Partition, Column::Offset, Column::Timestamp, Column::KeyText];
/// The columns that hold a whole record.
pub const RAW: [Column; 6] = [
    Column::Partition,
    Column::Offset,
    Column::Timestamp,
    Column::KeyBytes,
    Column::ValueBytes,
    Column::Headers,
];
/// Words that name a column only in quotes.
const KEYWORDS: &str = "all and any array as asc between both by case cast ceil check collate \
                        column convert cross current_catalog current_date current_schema \
                        current_time current_timestamp current_user default desc distinct else end \
                        except exists extract false fetch floor for from full group having in \
                        inner intersect interval into is join lateral leading left like limit \
                        localtime localtimestamp natural not null offset on or order outer overlay \
                        position qualify right select session_user some struct substring table \
                        then to top trailing trim true union user using values when where window \
                        with";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Type {
    Bigint,
    /// With its precision and scale.
    Decimal(u8, u8),
    Double,
    Boolean,
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Text,
    /// In JSON it is base64.
    Bytea,
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&type_name(&self.arrow()))
    }
}

impl Type {
    pub fn arrow(self) -> DataType {
        match self {
            Type::Bigint => DataType::Int64,
            Type::Decimal(precision, scale) => DataType::Decimal128(precision, scale as i8),
            Type::Double => DataType::Float64,
            Type::Boolean => DataType::Boolean,
            Type::Date => DataType::Date32,
            Type::Time => DataType::Time64(TimeUnit::Microsecond),
            Type::Bytea => DataType::Binary,
            Type::Timestamp => LOCAL,
            Type::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, Some(UTC.into())),
            Type::Text => DataType::Utf8,
        }
    }

    fn named(name: &str) -> Result<Type> {
        Ok(match name.to_lowercase().as_str() {
            "bigint" | "integer" | "int" => Type::Bigint,
            "double" | "double precision" | "float" => Type::Double,
            "boolean" | "bool" => Type::Boolean,
            "date" => Type::Date,
            "time" | "time without time zone" => Type::Time,
            "bytea" => Type::Bytea,
            "timestamp" | "timestamp without time zone" => Type::Timestamp,
            "timestamptz" | "timestamp with time zone" => Type::Timestamptz,
            "text" | "varchar" | "json" | "jsonb" => Type::Text,
            other => Type::decimal(other).ok_or_else(|| {
                Kind::Syntax.error(format!(
                    "a field can't have the type {other}; use bigint, decimal(p,s) with up to \
                     {DIGITS_MAX} digits, double, boolean, date, time, timestamp, timestamptz, \
                     bytea or text"
                ))
            })?,
        })
    }

    fn decimal(name: &str) -> Option<Type> {
        let sizes =
            name.strip_prefix("decimal(").or(name.strip_prefix("numeric("))?.strip_suffix(')')?;
        let (precision, scale) = sizes.split_once(',').unwrap_or((sizes, "0"));
        let (precision, scale) = precision.parse().ok().zip(scale.trim().parse().ok())?;
        ((1..=DIGITS_MAX).contains(&precision) && scale <= precision)
            .then_some(Type::Decimal(precision, scale))
    }

    /// The type of a field of Avro or Protobuf. A decimal may be declared with more digits than SQL
    /// has, and then only a value that needs them doesn't fit.
    /// `None` for a decimal whose values have to say how many digits follow the point.
    pub fn of_schema(kind: FieldType, is_typed: bool) -> Option<Type> {
        let most = u32::from(DIGITS_MAX);
        Some(match kind {
            FieldType::Boolean => Type::Boolean,
            FieldType::Integer => Type::Bigint,
            FieldType::Decimal { precision, scale }
                if is_typed && precision > most && scale > most / 2 =>
            {
                return None;
            }
            FieldType::Decimal { precision, scale } if scale <= most => {
                Type::Decimal(precision.min(most) as u8, scale as u8)
            }
            FieldType::Float => Type::Double,
            FieldType::Temporal(Temporal::Utc) => Type::Timestamptz,
            _ if !is_typed => Type::Text,
            FieldType::Decimal { .. } | FieldType::Number => return None,
            FieldType::Temporal(Temporal::Local) => Type::Timestamp,
            FieldType::Temporal(Temporal::Date) => Type::Date,
            FieldType::Temporal(Temporal::TimeOfDay) => Type::Time,
            FieldType::Bytes => Type::Bytea,
            FieldType::Uuid | FieldType::Text | FieldType::Other => Type::Text,
        })
    }

    /// The narrowest type for the values of both.
    pub fn join(self, other: Type) -> Type {
        let digits = |kind| match kind {
            Type::Bigint => Some((BIGINT_DIGITS, 0)),
            Type::Decimal(precision, scale) => Some((precision - scale, scale)),
            _ => None,
        };
        match digits(self).zip(digits(other)) {
            _ if self == other => self,
            Some(((whole, scale), (other_whole, other_scale))) => {
                let scale = scale.max(other_scale);
                Type::Decimal(DIGITS_MAX.min(whole.max(other_whole) + scale), scale)
            }
            None if self.is_number() && other.is_number() => Type::Double,
            None => Type::Text,
        }
    }

    pub fn is_number(self) -> bool {
        matches!(self, Type::Bigint | Type::Decimal(..) | Type::Double)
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
    /// A key or value whose schema is a single value.
    Scalar(Part, Type),
    Headers,
}

impl Column {
    pub fn name(&self) -> &str {
        match self {
            Column::Field(field) => &field.name,
            Column::Partition => "_partition",
            Column::Offset => "_offset",
            Column::Timestamp => "_timestamp",
            Column::KeyText | Column::KeyBytes | Column::Scalar(Part::Key, _) => "_key",
            Column::ValueText | Column::ValueBytes | Column::Scalar(Part::Value, _) => "_value",
            Column::Headers => "_headers",
        }
    }

    pub fn field(&self) -> Option<&Field> {
        if let Column::Field(field) = self { Some(field) } else { None }
    }

    pub fn data_type(&self) -> DataType {
        match self {
            Column::Field(field) => field.kind.arrow(),
            Column::Scalar(_, kind) => kind.arrow(),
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

/// Instants are shown in `zone`.
pub fn schema(columns: &[Column], zone: &Zone) -> SchemaRef {
    let in_zone = |column: &Column| match column.data_type() {
        DataType::Timestamp(unit, Some(_)) => DataType::Timestamp(unit, Some(zone.name.clone())),
        other => other,
    };
    Schema::new(Vec::from_iter(
        columns.iter().map(|column| arrow::Field::new(column.name(), in_zone(column), true)),
    ))
    .into()
}

/// The name of a column's type in SQL.
pub fn type_name(data_type: &DataType) -> String {
    match data_type {
        DataType::Int32 => "integer",
        DataType::Int64 => "bigint",
        DataType::Decimal128(precision, scale) => return format!("decimal({precision},{scale})"),
        DataType::Float64 => "double",
        DataType::Boolean => "boolean",
        DataType::Date32 => "date",
        DataType::Time64(_) => "time",
        DataType::Timestamp(_, None) => "timestamp",
        DataType::Timestamp(..) => "timestamptz",
        DataType::Binary => "bytea",
        _ => "text",
    }
    .to_owned()
}

/// Whether a part of the record has this name, so that no field can.
pub fn is_reserved(name: &str) -> bool {
    RAW.iter().any(|column| column.name() == name)
}

/// Parses a list such as `origin text, "dep delay" double`.
pub fn parse(list: &str) -> Result<Vec<Field>> {
    let mut parser = Parser::new(&GenericDialect).try_with_sql(list)?;
    let pair = |parser: &mut Parser<'_>| {
        Ok((parser.parse_identifier()?.value, parser.parse_data_type()?.to_string()))
    };
    let pairs = parser.parse_comma_separated0(pair, Token::EOF)?;
    parser.expect_token(&Token::EOF)?;
    let mut seen = BTreeSet::new();
    let field = |(name, kind): (String, String)| match () {
        () if is_reserved(&name) => Err(Kind::Syntax.error(format!("the name {name} is reserved"))),
        () if !seen.insert(name.clone()) => {
            Err(Kind::Syntax.error(format!("the field {name} is declared twice")))
        }
        () if seen.len() > FIELDS_MAX => {
            Err(Kind::Syntax.error(format!("a table has at most {FIELDS_MAX} fields")))
        }
        () => Ok(Field { name, kind: Type::named(&kind)? }),
    };
    pairs.into_iter().map(field).collect()
}

/// The list that [`parse`] reads.
pub fn show(fields: &[Field]) -> String {
    Vec::from_iter(fields.iter().map(|field| format!("{} {}", quote(&field.name), field.kind)))
        .join(", ")
}

/// The call of `topic` or `latest` that reads these fields.
pub fn show_call(function: &str, topic: &str, fields: &[Field]) -> String {
    format!("{function}('{topic}', '{}')", show(fields).replace('\'', "''"))
}

/// A name, in double quotes unless it is a plain word.
pub fn quote(name: &str) -> String {
    let is_word = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let is_keyword = KEYWORDS.split(' ').any(|keyword| keyword.eq_ignore_ascii_case(name));
    if is_word && !is_keyword { name.to_owned() } else { in_double_quotes(name) }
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
        let fields = names.map(|name| Field { name: name.into(), kind: Type::Decimal(20, 2) });
        assert_eq!(parse(&show(&fields)).expect("valid"), fields);
        assert_eq!(parse(" ").expect("valid"), []);
    }

    #[test]
    fn wrong_lists_are_refused() {
        for list in [
            "a",
            "a interval",
            "a decimal",
            "a decimal(39,0)",
            "a decimal(2,3)",
            "a text b text",
            "a text, a double",
            "_offset bigint",
        ] {
            assert_eq!(parse(list).expect_err(list).kind, Kind::Syntax);
        }
    }
}
