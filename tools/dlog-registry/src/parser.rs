//! All work that parses schemas. It is a list of [`Task`]s, so that a node can give it to a child
//! process, where a panic, a loop or a lack of memory costs only one answer.

use crate::error::Result;
use dlog_format::schemas::{Cause, Fingerprinter};
use dlog_schema::{Codec, Fingerprint, JsonPolicy, Mismatch, Schema};
use serde::{Deserialize, Serialize};
use std::pin::Pin;
use std::sync::Arc;

#[derive(Serialize, Deserialize)]
pub enum Task {
    /// Compiles a schema that a client has sent. Later comparisons are with it.
    Prepare {
        schema: Schema,
        validates: bool,
        /// An import keeps the spelling from which its GUID was made.
        is_import: bool,
    },
    Fingerprint(Schema),
    /// `backward` asks whether the prepared schema reads the data of `old`, and `forward` the
    /// opposite.
    Compare {
        old: Schema,
        backward: bool,
        forward: bool,
        policy: JsonPolicy,
    },
    Serialize(Schema),
}

#[derive(Serialize, Deserialize)]
pub enum Outcome {
    Prepared(Prepared),
    Fingerprint(Fingerprint),
    /// The first difference in each direction.
    Compared {
        backward: Option<String>,
        forward: Option<String>,
    },
    Serialized(String),
    /// Why the task has no result.
    Failed(String),
}

#[derive(Serialize, Deserialize)]
pub struct Prepared {
    pub fingerprint: Fingerprint,
    /// What to store, if that isn't the text that was sent.
    pub text: Option<String>,
    /// Whether that is because only Java parses the text that was sent.
    pub is_respelled: bool,
    /// Why it can't be a new version, although its records could be read.
    pub flaw: Option<String>,
}

pub type Outcomes<'a> = Pin<Box<dyn Future<Output = Result<Vec<Outcome>>> + Send + 'a>>;

pub trait Parser: Send + Sync {
    /// The outcomes of the first tasks. There are fewer if the next one has crashed the parser.
    ///
    /// # Errors
    /// If the parser is busy or too slow, which says nothing of the schemas.
    fn run(&self, tasks: Vec<Task>) -> Outcomes<'_>;
}

/// The parser of a command.
pub struct InProcess;

impl Parser for InProcess {
    fn run(&self, tasks: Vec<Task>) -> Outcomes<'_> {
        Box::pin(async { Ok(outcomes(tasks).collect()) })
    }
}

/// Does the tasks one by one.
pub fn outcomes(tasks: Vec<Task>) -> impl Iterator<Item = Outcome> {
    let mut prepared = None;
    tasks.into_iter().map(move |task| {
        let outcome = match task {
            Task::Prepare { schema, validates, is_import } => {
                prepare(schema, validates, is_import, &mut prepared)
            }
            Task::Fingerprint(schema) => {
                schema.fingerprint().map(Outcome::Fingerprint).map_err(text)
            }
            Task::Serialize(schema) => {
                schema.serialized().map(|it| Outcome::Serialized(it.into_owned())).map_err(text)
            }
            Task::Compare { old, backward, forward, policy } => match &prepared {
                Some(new) => compare(new, &old, [backward, forward], policy),
                None => Err("the new schema is invalid".to_owned()),
            },
        };
        outcome.unwrap_or_else(Outcome::Failed)
    })
}

type Attempt<T> = std::result::Result<T, String>;

fn text(error: impl ToString) -> String {
    error.to_string()
}

fn compile(schema: &Schema) -> Attempt<Codec> {
    Codec::new(schema, |_| None).map_err(|error| match schema.missing_imports().first() {
        Some(name) => format!("the schema imports {name:.200}, which is none of its references"),
        None => text(error),
    })
}

fn prepare(
    mut schema: Schema,
    validates: bool,
    is_import: bool,
    prepared: &mut Option<Codec>,
) -> Attempt<Outcome> {
    let codec = prepared.insert(compile(&schema)?);
    let flaw = validates.then(|| codec.check_new(&schema).err().map(text)).flatten();
    let standard = if is_import { None } else { schema.standard_text().map_err(text)? };
    let is_respelled = standard.is_some();
    schema.text = standard.unwrap_or(schema.text);
    let portable = schema.portable_text().map_err(text)?;
    dlog_schema::limits::check_schema(schema.bytes() - schema.text.len() + portable.len(), 0)
        .map_err(text)?;
    let fingerprint = schema.fingerprint().map_err(text)?;
    let text = (is_respelled || portable != schema.text).then(|| portable.into_owned());
    Ok(Outcome::Prepared(Prepared { fingerprint, text, is_respelled, flaw }))
}

fn compare(
    new: &Codec,
    old: &Schema,
    [backward, forward]: [bool; 2],
    policy: JsonPolicy,
) -> Attempt<Outcome> {
    let old = compile(old)?;
    let check = |is_asked: bool, reader: &Codec, writer: &Codec| match is_asked
        .then(|| reader.can_read(writer, policy))
    {
        None | Some(Ok(())) => Ok(None),
        Some(Err(Mismatch::Incompatible(why))) => Ok(Some(text(why))),
        Some(Err(why @ Mismatch::TooComplex)) => Err(text(why)),
    };
    Ok(Outcome::Compared {
        backward: check(backward, new, &old)?,
        forward: check(forward, &old, new)?,
    })
}

pub(crate) fn fingerprinter(parser: Arc<dyn Parser>) -> Fingerprinter {
    Box::new(move |schema| {
        let parser = Arc::clone(&parser);
        Box::pin(async move {
            let outcomes = parser.run(vec![Task::Fingerprint(schema)]).await;
            match outcomes.map_err(|refusal| Cause::Outage.error(refusal.message))?.pop() {
                Some(Outcome::Fingerprint(fingerprint)) => Ok(Some(fingerprint)),
                _ => Ok(None),
            }
        })
    })
}
