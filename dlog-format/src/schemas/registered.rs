//! How registries name a schema, and how they write one.

use crate::records::framing::Part;
use dlog_schema::{Kind, Schema, SchemaId};
use serde::Deserialize;
use serde_json::{Value, json};
use std::fmt;
use std::str::FromStr;

/// How a schema is asked for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name {
    /// With the subject that its record suggests, which tells the ids of contexts apart.
    Id(SchemaId, Option<String>),
    /// A subject's version, or else its newest. A deleted one doesn't count.
    Subject(String, Option<u32>),
}

impl Name {
    /// The schema that a key or value of this topic names.
    pub fn in_topic(topic: &str, part: Part, id: SchemaId) -> Name {
        Name::Id(id, Some(part.subject(topic)))
    }
}

impl FromStr for Name {
    type Err = String;

    fn from_str(text: &str) -> Result<Name, String> {
        let is_number = |text: &str| text.bytes().all(|digit| digit.is_ascii_digit());
        let wrong = |_| "write an id, SUBJECT or SUBJECT@VERSION".to_owned();
        match text.rsplit_once('@') {
            Some((subject, "latest")) => Ok(Name::Subject(subject.to_owned(), None)),
            Some((subject, version)) if is_number(version) => {
                Ok(Name::Subject(subject.to_owned(), Some(version.parse().map_err(wrong)?)))
            }
            None if is_number(text) => Ok(Name::Id(SchemaId::Number(text.parse().map_err(wrong)?), None)),
            _ => Ok(Name::Subject(text.to_owned(), None)),
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Name::Id(id, _) => write!(f, "schema with the id {id}"),
            Name::Subject(subject, None) => write!(f, "subject {subject}"),
            Name::Subject(subject, Some(version)) => write!(f, "version {version} of subject {subject}"),
        }
    }
}

/// A schema as registries write it, in their topic and in their answers.
#[derive(Clone, Debug, Deserialize)]
pub struct Registered {
    pub id: Option<u32>,
    pub subject: Option<String>,
    pub version: Option<u32>,
    pub schema: String,
    #[serde(rename = "schemaType")]
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    pub(super) deleted: Option<bool>,
    #[serde(rename = "ruleSet")]
    rule_set: Option<RuleSet>,
}

/// The rules that Confluent's serializers apply to each record.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RuleSet {
    domain_rules: Option<Vec<Rule>>,
    encoding_rules: Option<Vec<Rule>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Rule {
    pub name: Option<String>,
    #[serde(rename = "type")]
    kind: Option<String>,
    disabled: Option<bool>,
}

impl Rule {
    /// Whether it encrypts fields, or the whole value.
    pub fn encrypts(&self) -> bool {
        self.kind.as_ref().is_some_and(|kind| kind.to_uppercase().starts_with("ENCRYPT"))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, serde::Serialize)]
pub struct Reference {
    pub(super) name: String,
    pub(super) subject: String,
    /// -1 stands for the newest.
    pub(super) version: i64,
}

impl Registered {
    /// One that is still to be added.
    pub(super) fn new(subject: &str, Schema { kind, text, .. }: Schema, references: Vec<Reference>) -> Registered {
        Registered {
            id: None,
            subject: Some(subject.to_owned()),
            version: None,
            schema: text,
            schema_type: (kind != Kind::Avro).then(|| kind.name().to_uppercase()),
            references: (!references.is_empty()).then_some(references),
            deleted: None,
            rule_set: None,
        }
    }

    /// Adds the schema to an object. As registries do, it leaves out what has its default.
    pub(super) fn write_members(&self, object: &mut Value) {
        if let Some(kind) = &self.schema_type {
            object["schemaType"] = json!(kind);
        }
        if let Some(references) = &self.references {
            object["references"] = json!(references);
        }
        object["schema"] = json!(self.schema);
    }

    pub fn kind(&self) -> Result<Kind, String> {
        match self.schema_type.as_deref() {
            None | Some("AVRO") => Ok(Kind::Avro),
            Some("PROTOBUF") => Ok(Kind::Protobuf),
            Some("JSON") => Ok(Kind::Json),
            Some(other) => Err(format!("the schema has the unknown type {other:.40}")),
        }
    }

    pub fn references(&self) -> &[Reference] {
        self.references.as_deref().unwrap_or_default()
    }

    /// Those that aren't disabled.
    pub(super) fn rules(&self) -> Vec<Rule> {
        let all = self.rule_set.iter().flat_map(|set| [&set.domain_rules, &set.encoding_rules]).flatten().flatten();
        all.filter(|rule| rule.disabled != Some(true)).cloned().collect()
    }

    /// Whether both are one schema. Each registry spells it in its own way.
    pub(super) fn is_like(&self, other: &Registered) -> bool {
        let is_same = |kind: Kind| other.kind() == Ok(kind) && kind.is_same(&self.schema, &other.schema);
        self.references() == other.references() && self.rules() == other.rules() && self.kind().is_ok_and(is_same)
    }

    /// Its context and the rest of its subject, unless it is in the default context.
    pub(super) fn in_context(&self) -> Option<(&str, &str)> {
        self.subject.as_deref()?.strip_prefix(":.")?.split_once(':')
    }

    /// The name of one of its references. A subject without a context is in its own.
    pub(super) fn name_of(&self, Reference { subject, version, .. }: &Reference) -> Name {
        let own = self.in_context();
        let context = own.filter(|_| !subject.starts_with(":.")).map(|(context, _)| format!(":.{context}:"));
        Name::Subject(context.unwrap_or_default() + subject, u32::try_from(*version).ok())
    }
}
