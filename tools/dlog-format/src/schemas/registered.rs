//! How registries name a schema, and how they write one.

use crate::records::framing::Part;
use dlog_client::Header;
use dlog_schema::{Fingerprint, Kind, SchemaId};
use serde::Deserialize;
use serde_json::{Value, json};
use std::fmt;
use std::str::FromStr;
use std::sync::OnceLock;

const FINGERPRINT_HEADER: &str = "dlog.fingerprint";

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
            None if is_number(text) => {
                Ok(Name::Id(SchemaId::Number(text.parse().map_err(wrong)?), None))
            }
            _ => Ok(Name::Subject(text.to_owned(), None)),
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Name::Id(id, _) => write!(f, "schema with the id {id}"),
            Name::Subject(subject, None) => write!(f, "subject {subject}"),
            Name::Subject(subject, Some(version)) => {
                write!(f, "version {version} of subject {subject}")
            }
        }
    }
}

/// A schema as registries write it, in their topic, their requests and their answers.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Registered {
    pub id: Option<u32>,
    pub subject: Option<String>,
    pub version: Option<u32>,
    pub schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    deleted: Option<bool>,
    metadata: Option<Box<Value>>,
    rule_set: Option<Box<RuleSet>>,
    #[serde(skip)]
    guid: OnceLock<u128>,
    /// It is set once the schema was parsed, and to `None` if that has failed.
    #[serde(skip)]
    pub fingerprint: OnceLock<Option<Fingerprint>>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Value")]
struct RuleSet {
    json: Value,
    /// Those that Confluent's serializers apply to each record.
    applied: Vec<Rule>,
}

impl TryFrom<Value> for RuleSet {
    type Error = serde_json::Error;

    fn try_from(json: Value) -> Result<RuleSet, serde_json::Error> {
        let mut applied = Vec::new();
        for list in ["domainRules", "encodingRules"] {
            applied.extend(Option::<Vec<Rule>>::deserialize(&json[list])?.into_iter().flatten());
        }
        applied.retain(|rule| rule.disabled != Some(true));
        Ok(RuleSet { json, applied })
    }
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

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, serde::Serialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    /// -1 stands for the newest.
    pub version: i64,
}

impl Registered {
    /// One that has no place yet.
    pub fn new(kind: Kind, schema: String, references: Vec<Reference>) -> Registered {
        let schema_type = (kind != Kind::Avro).then(|| kind.name().to_uppercase());
        Registered { schema, schema_type, references: Some(references), ..Registered::default() }
    }

    /// The same schema as a version that isn't deleted.
    pub fn placed(&self, subject: &str, version: u32, id: u32) -> Registered {
        Registered {
            subject: Some(subject.to_owned()),
            version: Some(version),
            id: Some(id),
            deleted: None,
            ..self.clone()
        }
    }

    pub fn softly_deleted(&self) -> Registered {
        Registered { deleted: Some(true), ..self.clone() }
    }

    pub fn with_references(self, references: Vec<Reference>) -> Registered {
        Registered {
            references: Some(references),
            guid: OnceLock::new(),
            fingerprint: OnceLock::new(),
            ..self
        }
    }

    /// Its subject and version. All in a topic have both.
    pub fn place(&self) -> (String, u32) {
        (self.subject.clone().unwrap_or_default(), self.version.unwrap_or_default())
    }

    pub fn is_deleted(&self) -> bool {
        self.deleted == Some(true)
    }

    pub fn guid(&self) -> u128 {
        *self.guid.get_or_init(|| super::guid::compute(self))
    }

    pub fn metadata(&self) -> Option<&Value> {
        self.metadata.as_deref()
    }

    pub fn rule_set(&self) -> Option<&Value> {
        self.rule_set.as_ref().map(|set| &set.json)
    }

    /// Adds the schema to an object. As registries do, it leaves out what has its default.
    pub fn write_members(&self, object: &mut Value) {
        if let Some(kind) = self.schema_type.as_ref()
            && self.kind() != Ok(Kind::Avro)
        {
            object["schemaType"] = json!(kind);
        }
        if !self.references().is_empty() {
            object["references"] = json!(self.references());
        }
        for (name, member) in [("metadata", self.metadata()), ("ruleSet", self.rule_set())] {
            member.into_iter().for_each(|member| object[name] = member.clone());
        }
        object["schema"] = json!(self.schema);
    }

    /// With this header, readers of the same version of dlog needn't parse the schema to compare
    /// it.
    pub fn fingerprint_header(&self) -> Option<Header> {
        let value = json!([env!("CARGO_PKG_VERSION"), (*self.fingerprint.get()?)?]);
        Some(Header { key: FINGERPRINT_HEADER.to_owned(), value: Some(value.to_string().into()) })
    }

    pub(super) fn read_fingerprint(&mut self, headers: &[Header]) {
        let value = headers
            .iter()
            .find(|header| header.key == FINGERPRINT_HEADER)
            .and_then(|it| it.value.as_deref());
        if let Some(Ok((env!("CARGO_PKG_VERSION"), fingerprint))) =
            value.map(serde_json::from_slice::<(&str, _)>)
        {
            self.fingerprint = OnceLock::from(Some(fingerprint));
        }
    }

    pub fn kind(&self) -> Result<Kind, String> {
        match self.schema_type.as_deref() {
            None | Some("" | "AVRO") => Ok(Kind::Avro),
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
        self.rule_set.as_ref().map(|set| set.applied.clone()).unwrap_or_default()
    }

    /// Whether both are one schema in one spelling.
    pub fn is_identical(&self, other: &Registered) -> bool {
        self.schema == other.schema
            && self.kind() == other.kind()
            && self.references() == other.references()
    }

    /// Its context and the rest of its subject, unless it is in the default context.
    pub fn in_context(&self) -> Option<(&str, &str)> {
        self.subject.as_deref()?.strip_prefix(":.")?.split_once(':')
    }

    /// The name of one of its references. A subject without a context is in its own.
    pub fn name_of(&self, Reference { subject, version, .. }: &Reference) -> Name {
        let own = self.in_context();
        let context = if subject.starts_with(":.") {
            None
        } else {
            own.map(|(context, _)| format!(":.{context}:"))
        };
        Name::Subject(context.unwrap_or_default() + subject, u32::try_from(*version).ok())
    }
}
