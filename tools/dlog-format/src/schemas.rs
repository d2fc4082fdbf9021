//! Finds the schemas of records in a schema registry: in its [`topic`], or at its [`url`]. A
//! [`Registry`] is shared by a process. Each command, statement or request looks at it through its
//! own [`Schemas`], and so with its caller's permissions.

mod compiled;
pub mod evolution;
pub mod file;
mod guid;
mod references;
mod registered;
pub mod settings;
pub mod topic;
pub mod undecodable;
pub mod url;

pub use compiled::{Compiled, import};
pub use references::References;
pub use registered::{Name, Reference, Registered, Rule};

use crate::records::framing::Part;
use crate::retries::{Pauses, Retries};
use dlog_client::Client;
use dlog_core::text::escape;
use dlog_schema::{Codec, Fingerprint, Schema, SchemaId, limits};
use settings::{Place, RegistryConfig};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::Pin;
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
    pub fn error(self, message: impl Into<String>) -> RegistryError {
        RegistryError { cause: self, message: message.into() }
    }
}

/// The registry's answer, or why there is none. An answer may be that a schema can't be had.
pub type Answer<T> = Result<Result<T, String>, RegistryError>;

/// The id and the texts of a schema, which nothing has compiled yet.
pub struct SchemaTexts {
    pub id: Option<u32>,
    pub schema: Schema,
    registered: Arc<Registered>,
}

/// Gives the fingerprint of a schema, or `None` if it is invalid.
pub type Fingerprinter = Box<
    dyn Fn(
            Schema,
        )
            -> Pin<Box<dyn Future<Output = Result<Option<Fingerprint>, RegistryError>> + Send>>
        + Send
        + Sync,
>;

pub struct Registry {
    source: Source,
    fingerprinter: Fingerprinter,
    pub proto_path: Option<PathBuf>,
}

pub enum Source {
    Topic(topic::SchemaTopic),
    Url(url::Api),
}

impl Registry {
    /// Makes no request.
    pub fn new(config: RegistryConfig) -> Arc<Registry> {
        Registry::parsing_by(
            config,
            Box::new(|schema| Box::pin(async move { Ok(schema.fingerprint().ok()) })),
        )
    }

    /// For a node, which must not parse schemas in its own process.
    pub fn parsing_by(
        RegistryConfig { place, proto_path }: RegistryConfig,
        fingerprinter: Fingerprinter,
    ) -> Arc<Registry> {
        let source = match place {
            Place::Topic(name) => Source::Topic(topic::SchemaTopic::new(name)),
            Place::Url(endpoint) => Source::Url(url::Api::new(*endpoint)),
        };
        Arc::new(Registry { source, fingerprinter, proto_path })
    }

    pub fn source(&self) -> &Source {
        &self.source
    }

    /// Whether these versions of one id are one schema. Some registries keep several spellings.
    pub async fn are_alike(
        &self,
        view: &topic::View,
        versions: &[Arc<Registered>],
    ) -> Result<bool, RegistryError> {
        let Some((first, others)) = versions.split_first() else { return Ok(true) };
        for other in others {
            if (other.references(), other.rules()) != (first.references(), first.rules()) {
                return Ok(false);
            }
            if !other.is_identical(first) {
                let fingerprint = self.fingerprint(view, first).await?;
                if fingerprint.is_none() || fingerprint != self.fingerprint(view, other).await? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    async fn fingerprint(
        &self,
        view: &topic::View,
        version: &Arc<Registered>,
    ) -> Result<Option<Fingerprint>, RegistryError> {
        if let Some(known) = version.fingerprint.get() {
            return Ok(*known);
        }
        let Ok(schema) = view.state().resolve(version) else { return Ok(None) };
        let fingerprint = (self.fingerprinter)(schema).await?;
        Ok(*version.fingerprint.get_or_init(|| fingerprint))
    }

    pub fn is_topic(&self) -> bool {
        matches!(self.source, Source::Topic(_))
    }

    /// `patience` is how long an outage is waited for; `None` is without end.
    pub fn open(
        self: &Arc<Registry>,
        client: Client,
        patience: Option<Duration>,
        warn: Warn,
    ) -> Schemas {
        let client = client.with_selection(Default::default()).with_isolation(Default::default());
        let registry = Arc::clone(self);
        let has_read = AtomicBool::new(false);
        let cache = Mutex::default();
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
    pub fn cached(
        &self,
        topic: &str,
        part: Part,
        id: SchemaId,
    ) -> Option<Result<Arc<Compiled>, String>> {
        let cache = self.cache();
        let unknown = || {
            cache
                .unknown
                .get(&Name::in_topic(topic, part, id))
                .filter(|(_, until)| Instant::now() < *until)
        };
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
        if cache.codecs.values().map(Codecs::len).sum::<usize>() >= CODECS_MAX
            || cache.bytes > CODEC_BYTES_MAX
        {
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
                let text =
                    format!("the registry lacks over {UNKNOWN_IDS_MAX} of the records' schemas");
                return Err(
                    Cause::Other.error(text + ": they have none, or those of another registry")
                );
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

    fn compiled(
        &self,
        SchemaTexts { id, schema, registered }: &SchemaTexts,
    ) -> Result<Compiled, String> {
        let compiled = Compiled::new(*id, schema, self.registry.proto_path.clone())?;
        self.warn_of_conflict(&compiled.codec);
        Ok(Compiled { subject: registered.subject.clone(), rules: registered.rules(), ..compiled })
    }

    fn warn_of_conflict(&self, codec: &Codec) {
        if let Some(text) = codec.conflict() {
            (self.warn)(escape(text).into_owned());
        }
    }

    pub async fn schema(&self, name: &Name) -> Answer<SchemaTexts> {
        let root = match self.find(name).await? {
            Ok(root) => root,
            Err(why) => return Ok(Err(why)),
        };
        let id = if let Name::Id(SchemaId::Number(id), _) = name { Some(*id) } else { root.id };
        self.with_references(id, root).await
    }

    async fn with_references(&self, id: Option<u32>, root: Arc<Registered>) -> Answer<SchemaTexts> {
        let mut references = References::of(&root);
        while let Some(wanted) = references.wanted().transpose() {
            let given = match wanted {
                Ok(name) => references.give(self.ask(&name, true).await?),
                Err(why) => Err(why),
            };
            if let Err(why) = given {
                return Ok(Err(why));
            }
        }
        for conflict in &references.conflicts {
            (self.warn)(format!(
                "{}; dlog and Java take the first, but other clients may not",
                escape(conflict)
            ));
        }
        Ok(references.finish().map(|schema| SchemaTexts { id, schema, registered: root }))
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
        let view = if is_reference { topic.known() } else { self.read(topic).await? };
        let found = Vec::from_iter(view.state().find(name, is_reference).into_iter().cloned());
        if !self.registry.are_alike(&view, &found).await? {
            let advice = if found.iter().any(|version| version.in_context().is_some()) {
                "give --schema-registry the URL of the right context, like \
                 https://HOST/contexts/.NAME"
            } else {
                "name the schema by its subject"
            };
            return Ok(Err(format!(
                "different schemas have the id {}; {advice}",
                found[0].id.unwrap_or_default()
            )));
        }
        let hint = match name {
            Name::Id(SchemaId::Guid(_), _) => {
                "; if a registry has other GUIDs, give its URL in --schema-registry"
            }
            _ if view.state().has_moved_records() => "; a copy of Redpanda's must keep its offsets",
            _ => "",
        };
        Ok(found
            .into_iter()
            .next()
            .ok_or_else(|| format!("topic {} has no {name}{hint}", topic.name())))
    }

    /// The subjects that have a version, sorted.
    pub async fn subjects(&self) -> Result<Vec<String>, RegistryError> {
        let view = match &self.registry.source {
            Source::Url(api) => return self.retrying(|| api.subjects()).await,
            Source::Topic(topic) => self.read(topic).await?,
        };
        let mut subjects = Vec::from_iter(
            view.state()
                .versions()
                .filter(|it| !it.is_deleted())
                .filter_map(|it| it.subject.clone()),
        );
        subjects.dedup();
        Ok(subjects)
    }

    /// Warns if the topic may lose schemas, or has one that can't be read.
    pub async fn check_topic(&self) {
        if let Source::Topic(topic) = &self.registry.source {
            let _ = self.read(topic).await;
        }
    }

    async fn read(&self, topic: &topic::SchemaTopic) -> Result<topic::View, RegistryError> {
        let read = || async {
            let view = topic.catch_up(&self.client).await?;
            topic.check_access(&self.client, &view).await.map(|()| view)
        };
        let view = self.retrying(read).await?;
        if !self.has_read.swap(true, Ordering::Relaxed) {
            let passed_over = view.state().unreadable().map(|(name, why)| {
                escape(&format!(
                    "the record of {name} in topic {} is ignored: {why:.200}",
                    topic.name()
                ))
                .into_owned()
            });
            topic.doubt(&self.client).await.into_iter().chain(passed_over).for_each(&self.warn);
        }
        Ok(view)
    }

    /// Repeats a request during an outage.
    pub async fn retrying<T, F>(&self, request: impl Fn() -> F) -> Result<T, RegistryError>
    where
        F: Future<Output = Result<T, RegistryError>>,
    {
        let mut retries = Retries::from_now(PAUSES);
        let mut has_warned = false;
        loop {
            let pause = retries.next_pause();
            match request().await {
                Err(error)
                    if error.cause == Cause::Outage
                        && self
                            .patience
                            .is_none_or(|most| retries.failing_for() + pause < most) =>
                {
                    if self.patience.is_none() && !has_warned {
                        has_warned = true;
                        (self.warn)(format!(
                            "{}; still trying",
                            error.message.lines().next().unwrap_or_default()
                        ));
                    }
                }
                result => return result,
            }
            tokio::time::sleep(pause).await;
        }
    }
}
