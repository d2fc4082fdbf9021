//! Splits a JSON Schema into single conditions, such as a type or an `enum`.

use crate::Schema;
use crate::error::{Error, Result};
use crate::nesting;
use serde_json::Value;

/// A schema without `type` has the types whose keywords it uses.
const KEYWORDS: [(Type, &[&str]); 4] = [
    (Type::String, &["minLength", "maxLength", "pattern", "format"]),
    (Type::Number, &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"]),
    (
        Type::Array,
        &[
            "items",
            "prefixItems",
            "additionalItems",
            "unevaluatedItems",
            "minItems",
            "maxItems",
            "uniqueItems",
            "contains",
        ],
    ),
    (
        Type::Object,
        &[
            "properties",
            "required",
            "additionalProperties",
            "unevaluatedProperties",
            "patternProperties",
            "minProperties",
            "maxProperties",
            "propertyNames",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
        ],
    ),
];
const COMBINATIONS: [Combination; 3] = [Combination::All, Combination::Any, Combination::One];
/// What a missing keyword allows.
static ANYTHING: Value = Value::Bool(true);

/// A schema, and after it those that it refers to, with their names.
pub struct Documents(Vec<(String, Value)>);

/// A schema inside of [`Documents`], or one of its conditions.
#[derive(Clone, Copy)]
pub struct Node<'a> {
    documents: &'a Documents,
    root: &'a Value,
    pub json: &'a Value,
    pub shape: Shape,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shape {
    Anything,
    Nothing,
    Typed(Type),
    /// A list in `type`.
    Types,
    /// Several of the other shapes in one object.
    Conditions,
    Combined(Combination),
    Reference,
    Enum,
    Const,
    Not,
    If,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Type {
    Null,
    Boolean,
    String,
    Integer,
    Number,
    Array,
    Object,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Combination {
    All,
    Any,
    One,
}

impl Combination {
    pub fn keyword(self) -> &'static str {
        match self {
            Combination::All => "allOf",
            Combination::Any => "anyOf",
            Combination::One => "oneOf",
        }
    }
}

impl Type {
    fn named(name: &Value) -> Option<Type> {
        let all = [
            Type::Null,
            Type::Boolean,
            Type::String,
            Type::Integer,
            Type::Number,
            Type::Array,
            Type::Object,
        ];
        all.into_iter().find(|it| *name == it.name())
    }

    fn name(self) -> &'static str {
        match self {
            Type::Null => "null",
            Type::Boolean => "boolean",
            Type::String => "string",
            Type::Integer => "integer",
            Type::Number => "number",
            Type::Array => "array",
            Type::Object => "object",
        }
    }
}

impl Documents {
    pub fn parse(schema: &Schema) -> Result<Documents> {
        let references = schema.references.iter().map(|(name, text)| (name.as_str(), text));
        let parse =
            |(name, text): (&str, &String)| Ok((name.to_owned(), nesting::parse_schema(text)?));
        [("", &schema.text)]
            .into_iter()
            .chain(references)
            .map(parse)
            .collect::<Result<_>>()
            .map(Documents)
    }

    pub fn root(&self) -> Node<'_> {
        Node::new(self, &self.0[0].1, &self.0[0].1)
    }
}

impl<'a> Node<'a> {
    fn new(documents: &'a Documents, root: &'a Value, json: &'a Value) -> Node<'a> {
        let node = Node { documents, root, json, shape: Shape::Conditions };
        let shape = match node.conditions()[..] {
            _ if *json == false => Shape::Nothing,
            [] => Shape::Anything,
            [only] => only,
            _ => Shape::Conditions,
        };
        Node { shape, ..node }
    }

    /// Another schema in the same document.
    pub fn inner(self, json: &'a Value) -> Node<'a> {
        Node::new(self.documents, self.root, json)
    }

    pub fn keyword(self, keyword: &str) -> Option<Node<'a>> {
        self.json.get(keyword).map(|json| self.inner(json))
    }

    pub fn or_anything(self, node: Option<Node<'a>>) -> Node<'a> {
        node.unwrap_or_else(|| self.inner(&ANYTHING))
    }

    fn conditions(self) -> Vec<Shape> {
        let has = |keyword: &str| self.json.get(keyword).is_some();
        // Before the draft of 2019, a reference hides its siblings.
        if has("$ref")
            && !self.root["$schema"].as_str().is_some_and(|draft| draft.contains("/draft/20"))
        {
            return vec![Shape::Reference];
        }
        let mut shapes = match &self.json["type"] {
            Value::Array(_) => vec![Shape::Types],
            Value::Null => {
                let used =
                    KEYWORDS.iter().filter(|(_, keywords)| keywords.iter().copied().any(has));
                used.map(|(kind, _)| Shape::Typed(*kind)).collect()
            }
            name => Vec::from_iter(Type::named(name).map(Shape::Typed)),
        };
        let others = [Shape::Reference, Shape::Enum, Shape::Const, Shape::Not, Shape::If];
        let all = others.into_iter().chain(COMBINATIONS.map(Shape::Combined));
        shapes.extend(all.filter(|shape| has(shape.name())));
        shapes
    }

    /// The schemas that it combines, and how.
    pub fn parts(self) -> Option<(Combination, Vec<Node<'a>>)> {
        let list = |keyword: &str| self.json[keyword].as_array().into_iter().flatten();
        let with = |shape| Node { shape, ..self };
        Some(match self.shape {
            Shape::Conditions => {
                (Combination::All, self.conditions().into_iter().map(with).collect())
            }
            Shape::Types => (
                Combination::Any,
                list("type").filter_map(Type::named).map(Shape::Typed).map(with).collect(),
            ),
            Shape::Combined(how) => {
                (how, list(how.keyword()).map(|json| self.inner(json)).collect())
            }
            _ => return None,
        })
    }

    /// What its `$ref` names.
    pub fn target(self) -> Result<Node<'a>> {
        let reference = self.json["$ref"].as_str().unwrap_or_default();
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let relative = |name: &'a str| name.trim_end_matches('#').trim_start_matches(['.', '/']);
        let is_meant = |(name, root): &&'a (String, Value)| {
            relative(name) == relative(address)
                || root["$id"].as_str().map(relative) == Some(relative(address))
        };
        let root = if address.is_empty() {
            Some(self.root)
        } else {
            self.documents.0.iter().find(is_meant).map(|it| &it.1)
        };
        let found = root.and_then(|root| Some((root, root.pointer(fragment)?)));
        let (root, json) = found.ok_or_else(|| {
            Error::new(format!("the reference {reference:.200} can't be followed"))
        })?;
        Ok(Node::new(self.documents, root, json))
    }
}

impl Shape {
    /// Its keyword or its type.
    pub fn name(self) -> &'static str {
        match self {
            Shape::Anything => "any value",
            Shape::Nothing => "false",
            Shape::Typed(kind) => kind.name(),
            Shape::Types => "a list of types",
            Shape::Conditions => "a combination of keywords",
            Shape::Combined(how) => how.keyword(),
            Shape::Reference => "$ref",
            Shape::Enum => "enum",
            Shape::Const => "const",
            Shape::Not => "not",
            Shape::If => "if",
        }
    }
}
