//! [`Remains`]: the shards of some data directories, and the topics that their logs belong to.

use crate::cli::stopped_node::StoppedNode;
use anyhow::{Context, bail, ensure};
use dlog_backup::TopicFile;
use dlog_core::limits::SHARDS_MAX;
use dlog_core::{ClusterId, LogId, LogIndex, NodeId, ShardId, copy};
use dlog_format::out;
use dlog_recovery::recoveries_before;
use dlog_recovery::salvage::{Fork, Merged, Source};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::{REPLICAS_DEFAULT, TopicInfo};
use dlog_storage::OsDisk;
use dlog_storage::directory::identity;
use dlog_storage::inspect::ShardRemains;
use std::collections::BTreeSet;
use std::path::PathBuf;

pub const EACH_SIDE: &str = "save each side by itself";

pub struct Remains {
    pub cluster: ClusterId,
    directories: Vec<Directory>,
}

struct Directory {
    /// The node's name, or else the path.
    name: String,
    id: Option<NodeId>,
    node: StoppedNode,
    shards: Vec<ShardRemains<OsDisk>>,
}

impl Remains {
    pub fn open(paths: &[PathBuf], journal_dirs: &[PathBuf]) -> anyhow::Result<Remains> {
        let mut directories = Vec::new();
        for path in paths {
            let node = StoppedNode::lock(path, journal_dirs)
                .with_context(|| format!("can't read {}", path.display()))?;
            if let Some(error) = &node.wrong_journal {
                out::note(format!("warning: {error}"));
            }
            let identity = identity::load(&node.disk, "").ok().flatten();
            let mut shards = Vec::new();
            for shard in
                (0..SHARDS_MAX).filter(|shard| path.join(format!("shard-{shard}")).is_dir())
            {
                shards.extend(ShardRemains::open(
                    &node.disk,
                    ShardId(shard),
                    identity.as_ref().map(|it| it.cluster),
                )?);
            }
            ensure!(
                shards.iter().any(|shard| !shard.replicas.is_empty()),
                "{} has no logs; check --data-dir, or leave it out",
                path.display()
            );
            directories.push(Directory {
                id: identity.as_ref().map(|it| it.node),
                name: identity.map_or_else(|| path.display().to_string(), |it| it.name),
                node,
                shards,
            });
        }
        let cluster = directories[0].shards[0].cluster;
        ensure!(
            directories.iter().flat_map(|it| &it.shards).all(|it| it.cluster == cluster),
            "the directories belong to different clusters"
        );
        Ok(Remains { cluster, directories })
    }

    fn shards(&self) -> impl Iterator<Item = (&Directory, &ShardRemains<OsDisk>)> {
        self.directories
            .iter()
            .flat_map(|directory| directory.shards.iter().map(move |shard| (directory, shard)))
    }

    /// All that the directories have of a log.
    pub fn merged(&self, log: LogId) -> anyhow::Result<Result<Merged<OsDisk>, Fork>> {
        let mut all = Vec::new();
        for (directory, shard) in self.shards() {
            all.extend(Source::all_in((&directory.name, &directory.node.disk, shard), log, true)?);
        }
        Ok(Merged::merge(all))
    }

    /// The newest stored catalogue. Fails for survivors that were recovered apart.
    fn stored_catalogue(&self) -> anyhow::Result<Catalogue> {
        let all = Vec::from_iter(
            self.directories.iter().filter_map(|it| Some((it, it.node.catalogue()?))),
        );
        let has_removed = |catalogue: &Catalogue, it: &Directory| {
            recoveries_before(catalogue.applied()) > 0
                && it.id.is_some_and(|id| catalogue.was_removed(id))
        };
        for (at, (one, own)) in all.iter().enumerate() {
            if let Some((other, _)) = all[..at]
                .iter()
                .find(|(other, its)| has_removed(own, other) && has_removed(its, one))
            {
                bail!(
                    "{} and {} were recovered apart, so their histories differ; {EACH_SIDE}",
                    other.name,
                    one.name
                );
            }
        }
        Ok(all
            .into_iter()
            .map(|(_, catalogue)| catalogue)
            .max_by_key(Catalogue::applied)
            .unwrap_or_default())
    }

    /// The newest stored catalogue, with the later commands of one of the logs.
    fn catalogue(&self) -> anyhow::Result<Catalogue> {
        let stored = self.stored_catalogue()?;
        let mut tails = Vec::new();
        let mut recoveries = BTreeSet::new();
        let holders = self
            .shards()
            .flat_map(|(_, shard)| shard.replicas_of(LogId::GROUP_ZERO).map(move |it| (shard, it)));
        for (shard, replica) in holders {
            let mut frames = Vec::new();
            shard.scan(LogId::GROUP_ZERO, replica, &mut |at| {
                recoveries.insert(recoveries_before(at.frame.index));
                if at.frame.index == LogIndex(stored.applied().0 + frames.len() as u64).next() {
                    frames.push(at.frame.clone());
                }
            })?;
            tails.push(frames);
        }
        recoveries.extend(
            (stored.applied() > LogIndex::ZERO).then(|| recoveries_before(stored.applied())),
        );
        // The gap of a recovered log would hide the records that only the others have.
        ensure!(
            recoveries.len() <= 1 || self.directories.len() == 1,
            "only some of the directories were recovered, so their histories differ; {EACH_SIDE}"
        );
        let mut catalogue = stored;
        let tail = tails.into_iter().max_by_key(|it| it.last().map(|last| (last.term, last.index)));
        catalogue.apply_frames(catalogue.applied(), &tail.unwrap_or_default());
        Ok(catalogue)
    }

    /// The topics, still without partitions, and the logs of those.
    pub fn topics(&self) -> anyhow::Result<Vec<(TopicFile, Vec<LogId>)>> {
        let catalogue = self.catalogue()?;
        let blank = TopicFile {
            replicas: REPLICAS_DEFAULT,
            survivors: self.directories.iter().map(|it| it.name.clone()).collect(),
            ..TopicFile::default()
        };
        let named = |info: &TopicInfo| {
            // A restored topic is no mirror.
            let own = info
                .settings
                .all_own()
                .filter(|(setting, _)| !copy::SETTINGS.contains(&setting.name));
            let config = own.map(|(setting, value)| (setting.name.to_owned(), value)).collect();
            let topic = TopicFile {
                name: info.name.to_string(),
                id: info.topic.0,
                replicas: info.replicas,
                config,
                ..blank.clone()
            };
            (topic, catalogue.partitions_of(info.topic).map(|partition| partition.log).collect())
        };
        let mut topics =
            Vec::from_iter(catalogue.topics().filter(|info| !info.name.is_reserved()).map(named));
        let logs = self.shards().flat_map(|(_, shard)| {
            shard.replicas.iter().map(|(log, _)| *log).chain(shard.aside.iter().map(|it| it.log))
        });
        let is_unknown = |log: &LogId| {
            !log.has_state()
                && catalogue.partition_of_log(*log).is_none()
                && !catalogue.was_deleted(*log)
        };
        let unknown = BTreeSet::from_iter(logs.filter(is_unknown));
        if !unknown.is_empty() {
            out::note(format!(
                "warning: no readable metadata names {} partitions; each is saved as a topic log-N \
                 with default settings",
                unknown.len()
            ));
        }
        topics.extend(
            unknown.into_iter().map(|log| {
                (TopicFile { name: format!("log-{}", log.0), ..blank.clone() }, vec![log])
            }),
        );
        Ok(topics)
    }
}
