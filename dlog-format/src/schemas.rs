//! Finds the schemas of records in a schema registry: in its [`topic`], or at its [`url`]. A
//! [`Registry`] is shared by a process. Each command, statement or request looks at it through its
//! own [`Schemas`], and so with its caller's permissions.

pub mod adding;
mod compiled;
pub mod evolution;
pub mod file;
mod registered;
pub mod settings;
mod topic;
pub mod undecodable;
mod url;

pub use compiled::Compiled;
pub use registered::{Name, Reference, Registered, Rule};

use crate::records::framing::Part;
use crate::retries::{Pauses, Retries};
use dlog_client::Client;
use dlog_core::text::escape;
use dlog_schema::{Codec, Schema, SchemaId, limits};
use settings::{Place, RegistryConfig};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// The topic in which Confluent's registry, Karapace and Redpanda keep their schemas.
pub const TOPIC: &str = "_schemas";
/// The most compiled schemas that are kept, and the most bytes of their texts.
const CODECS_MAX: usize = 1_000;
const CODEC_BYTES_MAX: usize = 4 * limits::SCHEMA_BYTES_MAX;
/// A URL isn't asked for more unknown ids than this, since such records aren't framed at all.
const UNKNOWN_IDS_MAX: usize = 100;
/// The first and the longest pause before a registry is asked again.
const PAUSES: Pauses = Duration::from_millis(100)..=Duration::from_secs(2);

/// Why the registry gives no answer. No record is to blame.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct RegistryError {
    pub cause: Cause,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// It may answer later.
    Outage,
    MissingTopic,
    /// The caller may not read its topic.
    Forbidden,
    Other,
}

impl Cause {
    fn error(self, message: impl Into<String>) -> RegistryError {
        RegistryError { cause: self, message: message.into() }
    }
}

/// The registry's answer, or why there is none. An answer may be that a schema can't be had.
pub type Answer<T> = Result<Result<T, String>, RegistryError>;

/// The id and the texts of a schema, which nothing has compiled yet.
pub struct Found {
    pub id: Option<u32>,
    pub schema: Schema,
    registered: Arc<Registered>,
}

pub struct Registry {
    source: Source,
    pub proto_path: Option<PathBuf>,
}

enum Source {
    Topic(topic::SchemaTopic),
    Url(url::Api),
}

impl Registry {
    /// Makes no request.
    pub fn new(RegistryConfig { place, proto_path }: RegistryConfig) -> Arc<Registry> {
        let source = match place {
            Place::Topic(name) => Source::Topic(topic::SchemaTopic::new(name)),
            Place::Url(endpoint) => Source::Url(url::Api::new(*endpoint)),
        };
        Arc::new(Registry { source, proto_path })
    }

    pub fn is_topic(&self) -> bool {
        matches!(self.source, Source::Topic(_))
    }

    /// `patience` is how long an outage is waited for; `None` is without end.
    pub fn open(self: &Arc<Registry>, client: Client, patience: Option<Duration>, warn: Warn) -> Schemas {
        let client = client.with_selection(Default::default()).with_isolation(Default::default());
        let (registry, has_read, cache) = (Arc::clone(self), AtomicBool::new(false), Mutex::default());
        Schemas { registry, client, patience, warn, has_read, cache }
    }
}

pub type Warn = Box<dyn Fn(String) + Send + Sync>;

/// One caller's view of a registry.
pub struct Schemas {
    registry: Arc<Registry>,
    client: Client,
    patience: Option<Duration>,
    warn: Warn,
    /// Whether this caller has read the topic, and so may see what others have read of it.
    has_read: AtomicBool,
    cache: Mutex<Cache>,
}

type Codecs = BTreeMap<(Part, SchemaId), Result<Arc<Compiled>, String>>;

#[derive(Default)]
struct Cache {
    /// By topic, since an id may mean another schema in each.
    codecs: BTreeMap<String, Codecs>,
    /// The newest versions of subjects, by their ids. All older ones share them.
    newest: BTreeMap<(String, Option<u32>), Codec>,
    bytes: usize,
    /// The ids that the registry couldn't give, each with the reason and the time until which that
    /// holds.
    unknown: BTreeMap<Name, (String, Instant)>,
}

impl Schemas {
    pub fn is_topic(&self) -> bool {
        self.registry.is_topic()
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().expect("no holder panics")
    }

    /// What [`Schemas::codec`] would answer without a request.
    pub fn cached(&self, topic: &str, part: Part, id: SchemaId) -> Option<Result<Arc<Compiled>, String>> {
        let cache = self.cache();
        let unknown =
            || cache.unknown.get(&Name::in_topic(topic, part, id)).filter(|(_, until)| Instant::now() < *until);
        let known = cache.codecs.get(topic).and_then(|codecs| codecs.get(&(part, id)));
        known.cloned().or_else(|| unknown().map(|(why, _)| Err(why.clone())))
    }

    pub async fn codec(&self, topic: &str, part: Part, id: SchemaId) -> Answer<Arc<Compiled>> {
        if let Some(known) = self.cached(topic, part, id) {
            return Ok(known);
        }
        let name = Name::in_topic(topic, part, id);
        let found = match self.schema(&name).await? {
            Ok(found) => found,
            Err(why) => return self.note_unknown(name, &why).map(|()| Err(why)),
        };
        let compiled = self.compiled(&found).map(Arc::new);
        let mut cache = self.cache();
        if cache.codecs.values().map(Codecs::len).sum::<usize>() >= CODECS_MAX || cache.bytes > CODEC_BYTES_MAX {
            (cache.codecs, cache.newest, cache.bytes) = Default::default();
        }
        cache.bytes += found.schema.bytes();
        cache.unknown.remove(&name);
        cache.codecs.entry(topic.to_owned()).or_default().insert((part, id), compiled.clone());
        Ok(compiled)
    }

    fn note_unknown(&self, name: Name, why: &str) -> Result<(), RegistryError> {
        let mut cache = self.cache();
        let is_full = cache.unknown.len() >= UNKNOWN_IDS_MAX && !cache.unknown.contains_key(&name);
        let holds_for = match self.registry.source {
            Source::Topic(_) => topic::UNKNOWN_FOR,
            Source::Url(_) if !is_full => url::UNKNOWN_FOR,
            Source::Url(_) => {
                let text = format!("the registry lacks over {UNKNOWN_IDS_MAX} of the records' schemas");
                return Err(Cause::Other.error(text + ": they have none, or those of another registry"));
            }
        };
        if is_full {
            cache.unknown.clear();
        }
        cache.unknown.insert(name, (why.to_owned(), Instant::now() + holds_for));
        Ok(())
    }

    /// The compiled schema of any name.
    pub async fn compile(&self, name: &Name) -> Answer<Compiled> {
        let found = self.schema(name).await?;
        Ok(found.and_then(|found| self.compiled(&found)))
    }

    fn compiled(&self, Found { id, schema, registered }: &Found) -> Result<Compiled, String> {
        let compiled = Compiled::new(*id, schema, self.registry.proto_path.clone())?;
        self.warn_of_conflict(&compiled.codec);
        Ok(Compiled { subject: registered.subject.clone(), rules: registered.rules(), ..compiled })
    }

    fn warn_of_conflict(&self, codec: &Codec) {
        if let Some(text) = codec.conflict() {
            (self.warn)(escape(text).into_owned());
        }
    }

    pub async fn schema(&self, name: &Name) -> Answer<Found> {
        let root = match self.find(name).await? {
            Ok(root) => root,
            Err(why) => return Ok(Err(why)),
        };
        let id = if let Name::Id(SchemaId::Number(id), _) = name { Some(*id) } else { root.id };
        self.with_references(id, root).await
    }

    async fn with_references(&self, id: Option<u32>, root: Arc<Registered>) -> Answer<Found> {
        let references = self.references(Arc::clone(&root)).await?;
        let schema = |references| Ok(Schema { kind: root.kind()?, text: root.schema.clone(), references });
        Ok(references.and_then(schema).map(|schema| Found { id, schema, registered: root }))
    }

    /// All that `root` refers to, each after its own references. As in Java, the first reference of
    /// each name counts.
    async fn references(&self, root: Arc<Registered>) -> Answer<Vec<(String, String)>> {
        let mut bytes = root.schema.len();
        let mut done = Vec::new();
        let mut seen = BTreeMap::new();
        // The schemas that lead to the next one, each with its two names and its next reference.
        let mut path = vec![(String::new(), None, root, 0)];
        while let Some((_, _, schema, next)) = path.last_mut() {
            if let Err(error) = limits::check_schema(bytes, seen.len()) {
                return Ok(Err(error.to_string()));
            }
            let Some(reference) = schema.references().get(*next).cloned() else {
                done.extend(path.pop().map(|(import, _, schema, _)| (import, schema.schema.clone())));
                continue;
            };
            *next += 1;
            let name = schema.name_of(&reference);
            if path.iter().any(|(_, open, ..)| open.as_ref() == Some(&name)) {
                return Ok(Err(format!("the schema's references form a cycle at {name}")));
            }
            if let Some(first) = seen.get(&reference.name) {
                if *first != name {
                    let conflict = format!("a schema reaches {} both as {first} and as {name}", reference.name);
                    (self.warn)(format!(
                        "{}; dlog and Java take the first, but other clients may not",
                        escape(&conflict)
                    ));
                }
            } else {
                seen.insert(reference.name.clone(), name.clone());
                let found = match self.ask(&name, true).await? {
                    Ok(found) => found,
                    Err(why) => return Ok(Err(format!("a reference of the schema is missing: {why}"))),
                };
                bytes += found.schema.len();
                path.push((reference.name, Some(name), found, 0));
            }
        }
        done.pop();
        Ok(Ok(done))
    }

    pub async fn find(&self, name: &Name) -> Answer<Arc<Registered>> {
        self.ask(name, false).await
    }

    /// A reference may name a deleted version.
    async fn ask(&self, name: &Name, is_reference: bool) -> Answer<Arc<Registered>> {
        let topic = match &self.registry.source {
            Source::Url(api) => return self.retrying(|| api.find(name, is_reference)).await,
            Source::Topic(topic) => topic,
        };
        // A reference was registered before the schema that has just been read.
        if !is_reference {
            self.read(topic).await?;
        }
        Ok(topic.find(name, is_reference).await)
    }

    /// The subjects that have a version, sorted.
    pub async fn subjects(&self) -> Result<Vec<String>, RegistryError> {
        match &self.registry.source {
            Source::Url(api) => self.retrying(|| api.subjects()).await,
            Source::Topic(topic) => {
                self.read(topic).await?;
                Ok(topic.subjects().await)
            }
        }
    }

    async fn read(&self, topic: &topic::SchemaTopic) -> Result<(), RegistryError> {
        self.retrying(|| topic.catch_up(&self.client)).await?;
        if !self.has_read.swap(true, Ordering::Relaxed) {
            topic.doubt(&self.client).await.into_iter().chain(topic.unreadable().await).for_each(&self.warn);
        }
        Ok(())
    }

    async fn retrying<T, F>(&self, request: impl Fn() -> F) -> Result<T, RegistryError>
    where
        F: Future<Output = Result<T, RegistryError>>,
    {
        let (mut retries, mut has_warned) = (Retries::from_now(PAUSES), false);
        loop {
            let pause = retries.next_pause();
            match request().await {
                Err(error)
                    if error.cause == Cause::Outage
                        && self.patience.is_none_or(|most| retries.failing_for() + pause < most) =>
                {
                    if self.patience.is_none() && !has_warned {
                        has_warned = true;
                        (self.warn)(format!("{}; still trying", error.message.lines().next().unwrap_or_default()));
                    }
                }
                result => return result,
            }
            tokio::time::sleep(pause).await;
        }
    }
}
