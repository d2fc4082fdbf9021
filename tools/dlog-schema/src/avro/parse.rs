//! Compiles the JSON of an Avro schema. It refuses only what leaves the data's layout open, since
//! registries hold schemas with invalid names and defaults, and their records must stay readable.

use super::{Avro, Entry, Field, Id, Type, Width, logical};
use crate::error::{Error, Result};
use crate::{FieldType, Schema, limits, nesting, short_name};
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
    ("string", Type::String(FieldType::Text)),
];

struct Parser {
    types: Vec<Entry>,
    /// By full name.
    named: BTreeMap<String, Id>,
    conflict: Option<String>,
}

impl Avro {
    pub fn parse(schema: &Schema) -> Result<Avro> {
        let types = Vec::from_iter(PRIMITIVES.map(|(name, kind)| Entry::new(name, kind)));
        let mut parser = Parser { types, named: BTreeMap::new(), conflict: None };
        let mut root = 0;
        for text in schema.references.iter().map(|(_, text)| text).chain([&schema.text]) {
            root = parser.parse(
                &nesting::parse_schema(&super::without_comments(text)).map_err(invalid)?,
                "",
            )?;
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

fn aliases(json: &Value) -> Vec<String> {
    json["aliases"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect()
}

pub fn is_primitive(name: &str) -> bool {
    PRIMITIVES.iter().any(|(primitive, _)| *primitive == name)
}

pub fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.trim_start_matches('.').to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

impl Parser {
    fn add(&mut self, name: &str, kind: Type) -> Id {
        self.types.push(Entry::new(name, kind));
        self.types.len() - 1
    }

    fn parse(&mut self, json: &Value, namespace: &str) -> Result<Id> {
        match (json, json["type"].as_str()) {
            (Value::String(name), _) => self.find(name, namespace),
            (Value::Array(branches), _) => self.union(branches, namespace),
            (_, Some("record" | "error" | "enum" | "fixed")) => self.define(json, namespace),
            (_, Some("array")) => {
                self.parse(&json["items"], namespace).map(|id| self.add("array", Type::Array(id)))
            }
            (_, Some("map")) => {
                self.parse(&json["values"], namespace).map(|id| self.add("map", Type::Map(id)))
            }
            (_, Some(name)) => {
                let plain = self.find(name, namespace)?;
                if plain >= PRIMITIVES.len() {
                    return Ok(plain);
                }
                let id = self.add(name, self.types[plain].plain.clone());
                self.interpret(id, json);
                Ok(id)
            }
            (Value::Object(_), None) => self.parse(&json["type"], namespace),
            _ => Err(invalid("a type is missing, or is no name, object or list")),
        }
    }

    /// Gives a new type the meaning that its attributes or its name say.
    fn interpret(&mut self, id: Id, json: &Value) {
        let Entry { name, plain, .. } = &self.types[id];
        if let Some(logical) = logical::of_avro(json, plain) {
            self.types[id].plain = logical;
        } else if short_name(name) == "VariableScaleDecimal"
            && self.outline(id) == ["scale", "int", "value", "bytes"]
        {
            self.types[id].typed = Some(Box::new(Type::VariableDecimal));
        } else {
            self.types[id].typed = logical::of_connect(json, plain).map(Box::new);
        }
    }

    fn find(&self, name: &str, namespace: &str) -> Result<Id> {
        let primitive = self.types[..PRIMITIVES.len()].iter().position(|known| known.name == name);
        let named = || {
            self.named.get(&full_name(name, namespace)).or_else(|| self.named.get(name)).copied()
        };
        primitive.or_else(named).ok_or_else(|| invalid(format!("there is no type {name}")))
    }

    fn union(&mut self, branches: &[Value], namespace: &str) -> Result<Id> {
        let branches = branches
            .iter()
            .map(|branch| self.parse(branch, namespace))
            .collect::<Result<Vec<_>>>()?;
        let mut names = BTreeSet::new();
        let mut numbers = 0;
        let mut others = 0;
        for Entry { name, plain, typed, .. } in branches.iter().map(|branch| &self.types[*branch]) {
            match plain {
                Type::Union(_) => return Err(invalid("a union has a union as a branch")),
                Type::Null => {}
                Type::Integer(_) | Type::Float | Type::Double if typed.is_none() => numbers += 1,
                _ => others += 1,
            }
            if !names.insert(name) {
                return Err(invalid(format!("a union has {name} twice")));
            }
        }
        let id = self.add("union", Type::Union(branches.clone()));
        if numbers > 1 && others == 0 {
            self.types[id].typed = Some(Box::new(Type::Numbers(branches)));
        }
        Ok(id)
    }

    fn define(&mut self, json: &Value, namespace: &str) -> Result<Id> {
        let name = full_name(name_of(json)?, json["namespace"].as_str().unwrap_or(namespace));
        limits::check_name(name.len())?;
        // A record's fields may refer to it.
        let id = self.add(&name, Type::Record(Vec::new(), Vec::new()));
        let earlier = self.named.insert(name.clone(), id);
        self.types[id].aliases = aliases(json);
        self.types[id].plain = match json["type"].as_str() {
            Some("enum") => {
                let symbols =
                    list(json, "symbols")?.iter().map(|symbol| symbol.as_str().map(str::to_owned));
                let symbols = symbols
                    .collect::<Option<_>>()
                    .ok_or_else(|| invalid("a symbol is no string"))?;
                Type::Enum(symbols, json["default"].as_str().map(str::to_owned))
            }
            Some("fixed") => {
                let size = json["size"].as_u64().and_then(|size| usize::try_from(size).ok());
                Type::Bytes(Some(size.ok_or_else(|| invalid(format!("{name} has no size")))?))
            }
            _ => Type::Record(
                self.fields(json, name.rsplit_once('.').map_or("", |(namespace, _)| namespace))?,
                Vec::new(),
            ),
        };
        self.interpret(id, json);
        if earlier.is_some_and(|earlier| self.outline(earlier) != self.outline(id)) {
            self.conflict = Some(format!(
                "a schema defines {name} twice; dlog takes the later one, but other readers may not"
            ));
        }
        Ok(id)
    }

    /// The symbols of an enum, or the names of a record's fields and of their types.
    fn outline(&self, id: Id) -> Vec<&str> {
        match &self.types[id].plain {
            Type::Enum(symbols, _) => symbols.iter().map(String::as_str).collect(),
            Type::Record(fields, _) => {
                fields.iter().flat_map(|it| [it.name.as_str(), &self.types[it.kind].name]).collect()
            }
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
            fields.push(Field {
                name: name.to_owned(),
                aliases: aliases(field),
                former: None,
                kind,
                default: field.get("default").map(Value::to_string),
            });
        }
        Ok(fields)
    }
}
