//! [`Snapshots`]: the topics of one statement, all as of one cut.

use crate::error::Result;
use crate::records::source::{Source, Topic};
use crate::records::times::Zone;
use crate::records::warnings::Warnings;
use dlog_client::Cut;
use dlog_client::v1::PartitionOffsets;
use dlog_core::TopicName;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

/// Invariant: a statement names all its topics before its first scan. So all scans get one cut.
#[derive(Debug)]
pub struct Snapshots {
    pub source: Source,
    pub warnings: Warnings,
    pub zone: Zone,
    named: Mutex<BTreeSet<String>>,
    taken: tokio::sync::Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    /// The topics that `cut` was taken for.
    names: BTreeSet<String>,
    /// `None` also until the upgrade to 0.10 is finished. Each topic then has its own ends.
    cut: Option<Arc<Cut>>,
    known: BTreeMap<String, Arc<Snapshot>>,
}

#[derive(Debug)]
pub struct Snapshot {
    pub topic: Topic,
    pub offsets: Vec<PartitionOffsets>,
}

impl Snapshots {
    pub fn new(source: Source, zone: Zone, warnings: Warnings) -> Snapshots {
        let source = source.begin(&warnings);
        Snapshots { source, warnings, zone, named: Mutex::default(), taken: Default::default() }
    }

    /// Notes a topic that the statement may read.
    pub fn name(&self, name: &str) {
        if TopicName::new(name).is_ok() {
            self.named.lock().expect("no holder panics").insert(name.to_owned());
        }
    }

    /// A topic that the statement hasn't named, as for a list of columns, gets a cut of its own.
    pub async fn get(&self, name: &str) -> Result<Arc<Snapshot>> {
        let mut taken = self.taken.lock().await;
        let named = self.named.lock().expect("no holder panics").clone();
        if taken.names != named {
            *taken = Taken::default();
        }
        if let Some(known) = taken.known.get(name) {
            return Ok(Arc::clone(known));
        }
        let topic = self.source.topic(name, &self.warnings).await?;
        let cut = if named.contains(name) {
            if taken.names.is_empty() {
                taken.cut = self.source.cut(named.iter().cloned().collect()).await?;
                taken.names = named;
            }
            taken.cut.clone()
        } else {
            self.source.cut(vec![name.to_owned()]).await?
        };
        let snapshot = Arc::new(Snapshot::of(topic, cut).await?);
        taken.known.insert(name.to_owned(), Arc::clone(&snapshot));
        Ok(snapshot)
    }
}

impl Snapshot {
    async fn of(mut topic: Topic, cut: Option<Arc<Cut>>) -> Result<Snapshot> {
        if let Some(cut) = cut {
            return Ok(Snapshot { offsets: topic.end_at(cut)?, topic });
        }
        let offsets = topic.stable_offsets(&[]).await?;
        if let Some(first) = offsets.first() {
            topic.check_permission(first).await?;
        }
        Ok(Snapshot { topic, offsets })
    }
}
