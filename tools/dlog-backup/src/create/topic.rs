//! [`TopicBackup`]: saves a topic's settings, and the new records of all its partitions.

use super::copying::{PartitionBackup, PartitionResult};
use super::origin::Origin;
use super::source::{Source, SourceTopic};
use super::tail::TailBackup;
use super::{gaps, transactions, unconfirmed};
use crate::archive::batches::Extent;
use crate::archive::{Archive, TopicFile};
use crate::meter::Meter;
use crate::missing::Missing;
use crate::{concurrent, selection};
use anyhow::bail;
use dlog_core::TopicId;
use dlog_core::copy;
use dlog_format::out;
use jiff::Timestamp;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Saves topics from one source into one directory.
pub struct TopicBackup<'a> {
    pub source: &'a Source,
    pub archive: &'a Archive,
    pub meter: &'a Arc<Meter>,
    pub run: Run,
}

/// One pass over the topics.
#[derive(Clone, Copy)]
pub struct Run {
    /// When it began, in microseconds since the Unix epoch.
    pub number: u64,
    /// Whether the backup has no earlier moment to keep, so that each topic counts at once.
    pub is_first: bool,
}

/// The result for one topic.
pub struct TopicResult {
    pub topic: TopicFile,
    /// Records that weren't in the directory before.
    pub new: u64,
    /// Whether retention or compaction has made it go past the cut.
    pub is_overtaken: bool,
    /// The partitions that an open transaction has cut short, as `TOPIC/N`.
    pub held_back: Vec<String>,
    /// What a survivor couldn't give.
    pub missing: Vec<Missing>,
}

impl TopicBackup<'_> {
    /// Saves a topic, of which earlier backups have saved the part `known`.
    pub async fn run(
        &self,
        found: SourceTopic,
        known: Option<TopicFile>,
    ) -> anyhow::Result<TopicResult> {
        let mut topic = self.description(&found, known.as_ref()).await?;
        let mut origins = self.source.origins(&found, topic.partitions.len() as u32).await?;
        unconfirmed::plan(&mut topic, &mut origins)?;
        self.note_tombstones(&mut topic, &origins);
        topic.open_transactions = transactions::left_out(self.archive, &topic, &origins).await?;
        gaps::foresee(self.archive, &mut topic, &origins)?;
        // From here on the directory says which topic the files belong to, and what they will lack.
        let mut begun = known.as_ref().map_or_else(
            || topic.clone(),
            |known| TopicFile {
                tombstones_below: topic.tombstones_below.clone(),
                open_transactions: topic.open_transactions.clone(),
                gaps: topic.gaps.clone(),
                unconfirmed: topic.unconfirmed.clone(),
                ..known.clone()
            },
        );
        if known.as_ref() != Some(&begun) {
            self.archive.write_topic(&begun)?;
        }
        let has_cut = origins.iter().any(|origin| origin.cut.is_some());
        let mut jobs = Vec::with_capacity(origins.len());
        let (skips, mut skipped) = mpsc::channel(1);
        for ((origin, known), tombstones_below) in
            origins.into_iter().zip(&topic.partitions).zip(&topic.tombstones_below)
        {
            let path = self.archive.partition_path(&topic.name, known.partition);
            let meter = Arc::clone(self.meter);
            let tombstones_below = *tombstones_below;
            let read_to = topic.read_to.get(&known.partition).copied();
            let gaps = Vec::from_iter(
                topic.gaps.iter().filter(|gap| gap.partition == known.partition).cloned(),
            );
            let known = *known;
            let tail = self.tail_backup(&topic, known.partition);
            let skips = skips.clone();
            let position = 0;
            jobs.push(
                PartitionBackup {
                    origin,
                    path,
                    known,
                    tombstones_below,
                    read_to,
                    gaps,
                    tail,
                    meter,
                    skips,
                    position,
                }
                .run(),
            );
        }
        drop(skips);
        let store_gaps = async {
            while let Some((gap, done)) = skipped.recv().await {
                begun.gaps.push(gap);
                self.archive.write_topic(&begun)?;
                let _ = done.send(());
            }
            Ok(())
        };
        let (copied, ()) = tokio::try_join!(concurrent::partitions(jobs), store_gaps)?;
        let held_back = report_unsaved(&topic.name, &copied);
        let is_overtaken = has_cut && !copied.iter().all(|one| one.is_at_cut);
        topic.cut = (found.cut.is_some() && !is_overtaken).then_some(self.run.number);
        self.finish(&mut topic, known.as_ref(), &copied)?;
        let had = if self.run.is_first { 0 } else { known.as_ref().map_or(0, TopicFile::records) };
        let new = topic.records().saturating_sub(had);
        Ok(TopicResult {
            topic,
            new,
            is_overtaken,
            held_back,
            missing: copied.into_iter().flat_map(|one| one.missing).collect(),
        })
    }

    fn tail_backup(&self, topic: &TopicFile, partition: u32) -> TailBackup {
        let path = |run| self.archive.tail_path(&topic.name, partition, run);
        let old = topic.tails.get(&partition).map(|tail| (path(tail.run), tail.has));
        TailBackup { run: self.run.number, path: path(self.run.number), old }
    }

    /// Writes the description of a topic whose files are synced.
    fn finish(
        &self,
        topic: &mut TopicFile,
        known: Option<&TopicFile>,
        copied: &[PartitionResult],
    ) -> anyhow::Result<()> {
        topic.read_to =
            copied.iter().filter_map(|one| Some((one.has.partition, one.read_to?))).collect();
        topic.tombstones_below = copied.iter().map(|one| one.tombstones_below).collect();
        // A survivor may know an older log start than the backup does.
        let noted =
            |one: &PartitionResult| known?.log_starts.get(one.has.partition as usize).copied();
        topic.log_starts =
            copied.iter().map(|one| one.log_start.max(noted(one).unwrap_or(0))).collect();
        let with_hidden = copied.iter().filter(|one| one.hidden_below_start > 0);
        topic.hidden_below_start =
            with_hidden.map(|one| (one.has.partition, one.hidden_below_start)).collect();
        topic.partitions = copied.iter().map(|one| one.has).collect();
        topic.gaps = copied.iter().flat_map(|one| one.gaps.iter().cloned()).collect();
        topic.tails =
            copied.iter().filter_map(|one| Some((one.has.partition, one.tail?))).collect();
        for (partition, tail) in topic.tails.clone() {
            topic.note_passed(partition, topic.stable_end(partition)..tail.has.next_offset);
        }
        match self.source.node() {
            Some(node) => topic.survivors.extend([node.to_owned()]),
            None => topic.survivors.clear(),
        }
        topic.backed_up_at = Some(Timestamp::now().to_string());
        if self.run.is_first {
            self.archive.write_topic(topic)
        } else {
            self.archive.stage_topic(topic)
        }
    }

    /// The topic's present settings and partitions, with the saved part of each partition.
    async fn description(
        &self,
        found: &SourceTopic,
        known: Option<&TopicFile>,
    ) -> anyhow::Result<TopicFile> {
        let described = self.source.describe(found).await?;
        let placed =
            described.partitions.first().map_or(1, |partition| partition.replicas.len() as u32);
        let mut topic = TopicFile {
            name: described.name,
            id: described.id,
            replicas: found.replicas.unwrap_or(placed),
            config: described.config,
            config_defaults: described.config_defaults,
            backed_up_at: None,
            log_starts: Vec::new(),
            ..known.cloned().unwrap_or_default()
        };
        topic.config.retain(|key, _| !topic.config_defaults.contains(key));
        // A restored topic is no mirror.
        topic.config.retain(|key, _| !copy::SETTINGS.contains(&key.as_str()));
        let added = topic.partitions.len() as u32..found.shape.partitions;
        topic.partitions.extend(added.map(Extent::empty));
        Ok(topic)
    }

    /// Sets `tombstones_below` for the partitions of which nothing is saved yet. It must be stored
    /// before their records, or a first backup that was interrupted couldn't tell the tombstones
    /// that went before it from those that went since.
    fn note_tombstones(&self, topic: &mut TopicFile, origins: &[Origin]) {
        topic.tombstones_below.resize(topic.partitions.len(), 0);
        for (noted, origin) in topic.tombstones_below.iter_mut().zip(origins) {
            let path = self.archive.partition_path(&topic.name, origin.replicas.partition);
            if !path.metadata().is_ok_and(|file| file.len() > 0) {
                *noted = origin.marks.tombstones_below;
            }
        }
    }
}

/// What earlier backups saved of this topic. Fails if the directory may hold a different topic.
pub fn saved_part(archive: &Archive, name: &str, id: TopicId) -> anyhow::Result<Option<TopicFile>> {
    let why = match archive.topic(name)? {
        Some(known) if known.id == id.0 => return archive.recount(known).map(Some),
        Some(known) if known.backed_up_at.is_some() || archive.has_records(name)? => {
            "it was deleted and created again since its last backup"
        }
        None if archive.has_records(name)? && archive.listed_id(name) != Some(id.0) => {
            "its topic.json is missing, and its files may belong to an earlier topic with this name"
        }
        _ => return Ok(None),
    };
    let folder = archive.topic_dir(name);
    bail!("{why}; use another directory, or move {} out of this one and keep it", folder.display())
}

/// Says which records of a topic weren't saved. Returns the partitions that were held back.
fn report_unsaved(name: &str, copied: &[PartitionResult]) -> Vec<String> {
    for one in copied.iter().filter(|one| one.missed > 0) {
        let partition = one.has.partition;
        let missed = one.missed;
        let up_to = if one.may_have_gaps { "up to " } else { "" };
        out::note(format!(
            "{name}/{partition}: retention or a trim deleted {up_to}{missed} records before they \
             could be backed up"
        ));
    }
    let held_back = copied.iter().filter(|one| one.is_held_back);
    let held_back = Vec::from_iter(held_back.map(|one| format!("{name}/{}", one.has.partition)));
    if !held_back.is_empty() {
        out::note(format!(
            "warning: an open transaction holds back the last records of {}; a backup after its \
             end will add them",
            selection::list(&held_back)
        ));
    }
    held_back
}
