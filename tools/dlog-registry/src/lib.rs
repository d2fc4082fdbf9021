//! A schema registry on a topic, with Confluent's REST [`api`]. Every node and every `dlog schema`
//! command is one, and acts with its caller's client. They need no leader, since each [`change`]
//! is appended only at the end of the topic that it was judged by.

mod adoption;
pub mod api;
mod batch;
mod candidate;
mod change;
mod deletion;
mod error;
pub mod parser;
mod settings;
mod subject;

pub use adoption::Adopted;
pub use candidate::{Added, Options};
pub use error::{Code, Refusal};
pub use settings::Level;

use dlog_format::schemas::settings::RegistryConfig;
use dlog_format::schemas::topic::SchemaTopic;
use dlog_format::schemas::{Registry, Source};
use parser::Parser;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

/// Where a registry runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Host {
    Gateway,
    /// It also writes to a topic that isn't compacted, and protects none that exists.
    Command,
}

pub struct SchemaRegistry {
    reader: Arc<Registry>,
    parser: Arc<dyn Parser>,
    host: Host,
    /// How long a change is tried again while others overtake it.
    patience: Duration,
    /// Changes that ran side by side would only overtake each other.
    changing: tokio::sync::Mutex<()>,
    /// The id of the topic that it has last tried to protect.
    protected: AtomicU64,
}

impl SchemaRegistry {
    /// Also returns its reader. There is no registry if the config names another one's URL.
    pub fn new(
        config: RegistryConfig,
        parser: Arc<dyn Parser>,
        host: Host,
        patience: Duration,
    ) -> (Arc<Registry>, Option<SchemaRegistry>) {
        let reader = Registry::parsing_by(config, parser::fingerprinter(Arc::clone(&parser)));
        let changing = tokio::sync::Mutex::default();
        let protected = AtomicU64::new(u64::MAX);
        let registry = SchemaRegistry {
            reader: Arc::clone(&reader),
            parser,
            host,
            patience,
            changing,
            protected,
        };
        (reader, registry.reader.is_topic().then_some(registry))
    }

    pub fn topic(&self) -> &SchemaTopic {
        match self.reader.source() {
            Source::Topic(topic) => topic,
            Source::Url(_) => unreachable!("a URL has no registry here"),
        }
    }
}
