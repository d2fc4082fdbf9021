//! Compiles the JSON of an Avro schema. It refuses only what leaves the data's layout open, since
//! registries hold schemas with invalid names and defaults, and their records must stay readable.

use super::{Avro, Field, Id, Type, Width};
use crate::error::{Error, Result};
use crate::times::{DAY, Temporal};
use crate::{Schema, limits, nesting};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The primitive types have the first ids, in this order.
const PRIMITIVES: [(&str, Type); 8] = [
    ("null", Type::Null),
    ("boolean", Type::Boolean),
    ("int", Type::Integer(Width::Int)),
    ("long", Type::Integer(Width::Long)),
    ("float", Type::Float),
    ("double", Type::Double),
    ("bytes", Type::Bytes(None)),
    ("string", Type::String),
];

struct Parser {
    types: Vec<(String, Type)>,
    /// By full name.
    named: BTreeMap<String, Id>,
    conflict: Option<String>,
}

impl Avro {
    pub fn parse(schema: &Schema) -> Result<Avro> {
        let types = Vec::from_iter(PRIMITIVES.map(|(name, kind)| (name.to_owned(), kind)));
        let mut parser = Parser { types, named: BTreeMap::new(), conflict: None };
        let mut root = 0;
        for text in schema.references.iter().map(|(_, text)| text).chain([&schema.text]) {
            root = parser.parse(&nesting::parse_schema(text).map_err(invalid)?, "")?;
        }
        Ok(Avro { types: parser.types, root, conflict: parser.conflict })
    }
}

fn invalid(why: impl ToString) -> Error {
    Error::new(format!("the schema is invalid: {:.300}", why.to_string()))
}

fn name_of(json: &Value) -> Result<&str> {
    json["name"].as_str().ok_or_else(|| invalid("a type or a field has no name"))
}

fn list<'a>(json: &'a Value, key: &str) -> Result<&'a Vec<Value>> {
    json[key].as_array().ok_or_else(|| invalid(format!("{} has no list of {key}", json["name"])))
}

fn full_name(name: &str, namespace: &str) -> String {
    match name.contains('.') || namespace.is_empty() {
        true => name.trim_start_matches('.').to_owned(),
        false => format!("{namespace}.{name}"),
    }
}

impl Parser {
    fn add(&mut self, name: &str, kind: Type) -> Id {
        self.types.push((name.to_owned(), kind));
        self.types.len() - 1
    }

    fn parse(&mut self, json: &Value, namespace: &str) -> Result<Id> {
        match (json, json["type"].as_str()) {
            (Value::String(name), _) => self.find(name, namespace),
            (Value::Array(branches), _) => self.union(branches, namespace),
            (_, Some("record" | "error" | "enum" | "fixed")) => self.define(json, namespace),
            (_, Some("array")) => self.parse(&json["items"], namespace).map(|id| self.add("array", Type::Array(id))),
            (_, Some("map")) => self.parse(&json["values"], namespace).map(|id| self.add("map", Type::Map(id))),
            (_, Some(name)) => {
                let plain = self.find(name, namespace)?;
                let logical = logical(json, &self.types[plain].1).filter(|_| plain < PRIMITIVES.len());
                Ok(logical.map_or(plain, |kind| self.add(name, kind)))
            }
            (Value::Object(_), None) => self.parse(&json["type"], namespace),
            _ => Err(invalid("a type is missing, or is no name, object or list")),
        }
    }

    fn find(&self, name: &str, namespace: &str) -> Result<Id> {
        let primitive = self.types[..PRIMITIVES.len()].iter().position(|(known, _)| known == name);
        let named = || self.named.get(&full_name(name, namespace)).or_else(|| self.named.get(name)).copied();
        primitive.or_else(named).ok_or_else(|| invalid(format!("there is no type {name}")))
    }

    fn union(&mut self, branches: &[Value], namespace: &str) -> Result<Id> {
        let branches = branches.iter().map(|branch| self.parse(branch, namespace)).collect::<Result<Vec<_>>>()?;
        let mut names = BTreeSet::new();
        for (name, kind) in branches.iter().map(|branch| &self.types[*branch]) {
            if matches!(kind, Type::Union(_)) {
                return Err(invalid("a union has a union as a branch"));
            }
            if !names.insert(name) {
                return Err(invalid(format!("a union has {name} twice")));
            }
        }
        Ok(self.add("union", Type::Union(branches)))
    }

    fn define(&mut self, json: &Value, namespace: &str) -> Result<Id> {
        let name = full_name(name_of(json)?, json["namespace"].as_str().unwrap_or(namespace));
        limits::check_name(name.len())?;
        // A record's fields may refer to it.
        let id = self.add(&name, Type::Record(Vec::new()));
        let earlier = self.named.insert(name.clone(), id);
        self.types[id].1 = match json["type"].as_str() {
            Some("enum") => {
                let symbols = list(json, "symbols")?.iter().map(|symbol| symbol.as_str().map(str::to_owned));
                Type::Enum(symbols.collect::<Option<_>>().ok_or_else(|| invalid("a symbol is no string"))?)
            }
            Some("fixed") => {
                let size = json["size"].as_u64().and_then(|size| usize::try_from(size).ok());
                let plain = Type::Bytes(Some(size.ok_or_else(|| invalid(format!("{name} has no size")))?));
                logical(json, &plain).unwrap_or(plain)
            }
            _ => Type::Record(self.fields(json, name.rsplit_once('.').map_or("", |(namespace, _)| namespace))?),
        };
        if earlier.is_some_and(|earlier| self.outline(earlier) != self.outline(id)) {
            self.conflict = Some(name);
        }
        Ok(id)
    }

    /// The symbols of an enum, or the names of a record's fields and of their types.
    fn outline(&self, id: Id) -> Vec<&str> {
        match &self.types[id].1 {
            Type::Enum(symbols) => symbols.iter().map(String::as_str).collect(),
            Type::Record(fields) => fields.iter().flat_map(|it| [it.name.as_str(), &self.types[it.kind].0]).collect(),
            _ => Vec::new(),
        }
    }

    fn fields(&mut self, record: &Value, namespace: &str) -> Result<Vec<Field>> {
        let mut names = BTreeSet::new();
        let mut fields = Vec::new();
        for field in list(record, "fields")? {
            let name = name_of(field)?;
            if !names.insert(name) {
                return Err(invalid(format!("a record has the field {name} twice")));
            }
            let kind = self.parse(&field["type"], namespace)?;
            fields.push(Field { name: name.to_owned(), kind, default: field.get("default").map(Value::to_string) });
        }
        Ok(fields)
    }
}

/// The logical type of `plain`. As the specification demands, an unknown or invalid one is ignored.
fn logical(json: &Value, plain: &Type) -> Option<Type> {
    let name = json["logicalType"].as_str()?;
    match (name, plain) {
        ("decimal", Type::Bytes(size)) => {
            let number = |value: &Value| u32::try_from(value.as_u64()?).ok();
            let precision = number(&json["precision"])?;
            let scale = json.get("scale").map_or(Some(0), number)?;
            (precision > 0 && scale <= precision).then_some(Type::Decimal { size: *size, precision, scale })
        }
        ("uuid", Type::Bytes(Some(16))) => Some(Type::Uuid),
        (_, Type::Integer(width)) => {
            let (temporal, unit) = match (name, width) {
                ("date", Width::Int) => (Temporal::Date, DAY),
                ("time-millis", Width::Int) => (Temporal::TimeOfDay, 1_000_000),
                ("time-micros", Width::Long) => (Temporal::TimeOfDay, 1_000),
                ("timestamp-millis", Width::Long) => (Temporal::Utc, 1_000_000),
                ("timestamp-micros", Width::Long) => (Temporal::Utc, 1_000),
                ("timestamp-nanos", Width::Long) => (Temporal::Utc, 1),
                ("local-timestamp-millis", Width::Long) => (Temporal::Local, 1_000_000),
                ("local-timestamp-micros", Width::Long) => (Temporal::Local, 1_000),
                ("local-timestamp-nanos", Width::Long) => (Temporal::Local, 1),
                _ => return None,
            };
            Some(Type::Temporal(temporal, *width, unit))
        }
        _ => None,
    }
}
