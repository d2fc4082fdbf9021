//! Reads a backup for a restore, and collects what is damaged or missing in it.

use crate::archive::batches::{BatchReader, Damage, Extent};
use crate::archive::defaults::Defaults;
use crate::archive::groups::{CommittedOffset, GroupFile};
use crate::archive::users::UserFile;
use crate::archive::{Archive, BadFile, TopicFile};
use crate::meter::Meter;
use crate::missing::Missing;
use crate::selection;
use dlog_core::TopicName;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// What a backup has for a restore, except the records.
#[derive(Default)]
pub struct Inventory {
    /// The chosen topics that have a description.
    pub topics: Vec<TopicFile>,
    /// The names of all other topics.
    pub left_out: Vec<String>,
    /// The committed offsets of all groups.
    pub groups: Vec<GroupFile>,
    /// The users, unless topics were named.
    pub users: Vec<UserFile>,
    /// The defaults of new topics, unless topics were named.
    pub defaults: Defaults,
    /// JSON files that are damaged or missing.
    pub bad_files: Vec<BadFile>,
    /// Files of batches that are damaged or missing.
    pub damaged: Vec<Damage>,
    /// The nodes from which the topics were last saved, if that wasn't from the leaders.
    pub survivors: BTreeSet<String>,
    /// What survivors couldn't give.
    pub may_be_missing: Vec<Missing>,
    /// The topics whose transactions may be torn, because they or their groups are older than
    /// the newest cut.
    pub without_common_cut: Vec<String>,
}

impl Inventory {
    /// Reads the JSON files for these topics; for all if none is named.
    ///
    /// # Errors
    /// If a named topic isn't in the backup, or a file can't be read.
    pub fn of(archive: &Archive, named: &[TopicName]) -> anyhow::Result<Inventory> {
        let (chosen, left_out) = selection::choose(archive.topic_names()?, named, "the backup")?;
        selection::print_unselected(&left_out);
        let mut survey = Inventory { left_out, ..Inventory::default() };
        let mut deleted = Vec::new();
        for name in chosen {
            match survey.intact(archive.finished_topic(&name))? {
                Some(Some(topic)) => survey.topics.push(archive.recount(topic)?),
                Some(None) => deleted.push(name),
                None => survey.left_out.push(name),
            }
        }
        selection::print_left_out(
            &deleted,
            "because they were deleted before their first backup was finished",
        );
        survey.left_out.extend(deleted);
        survey.groups = survey.intact(archive.groups())?.unwrap_or_default();
        if named.is_empty() {
            survey.users = survey.intact(archive.users())?.unwrap_or_default();
            survey.defaults = survey.intact(archive.defaults())?.unwrap_or_default();
        }
        survey.find_missing_partitions(archive);
        survey.survivors =
            survey.topics.iter().flat_map(|topic| topic.survivors.iter().cloned()).collect();
        survey.may_be_missing = archive.may_be_missing(&survey.topics);
        survey.without_common_cut = survey.find_torn(archive);
        Ok(survey)
    }

    /// An older topic counts even if it has no transaction. One may have written to it since, or
    /// committed its offsets.
    fn find_torn(&self, archive: &Archive) -> Vec<String> {
        let newest = self.topics.iter().filter_map(|topic| topic.cut).max();
        let is_newest = |topic: &TopicFile| newest.is_some() && topic.cut == newest;
        let has_newer_transactions = LazyCell::new(|| {
            self.topics.iter().any(|topic| is_newest(topic) && has_transactions(archive, topic))
        });
        let older = self.groups.iter().flat_map(|it| &it.positions).filter(|at| at.is_older);
        let with_older_offsets = BTreeSet::from_iter(older.map(|at| &at.topic));
        let may_be_torn = |topic: &&TopicFile| {
            with_older_offsets.contains(&topic.name)
                || !is_newest(topic)
                    && (has_transactions(archive, topic) || *has_newer_transactions)
        };
        self.topics.iter().filter(may_be_torn).map(|topic| topic.name.clone()).collect()
    }

    /// The content of a file; `None` if it is damaged, which is noted.
    fn intact<T>(&mut self, read: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
        match read {
            Ok(content) => Ok(Some(content)),
            Err(error) => {
                self.bad_files.push(error.downcast()?);
                Ok(None)
            }
        }
    }

    /// Version 0.2 left added partitions out of a backup. A committed offset can reveal that.
    fn find_missing_partitions(&mut self, archive: &Archive) {
        let mut by_topic = BTreeMap::<&str, Vec<&CommittedOffset>>::new();
        for at in self.groups.iter().flat_map(|group| &group.positions) {
            by_topic.entry(&at.topic).or_default().push(at);
        }
        for topic in &self.topics {
            let mut positions = by_topic.get(topic.name.as_str()).into_iter().flatten();
            let beyond = positions
                .find(|at| at.is_in(topic) && at.partition as usize >= topic.partitions.len());
            if let Some(at) = beyond {
                let why = format!(
                    "it lacks partition {}, which a group has read; back up again",
                    at.partition
                );
                self.bad_files.push(BadFile::new(&archive.topic_path(&topic.name), why));
            }
        }
    }

    /// How many files are damaged or missing.
    pub fn problems(&self) -> usize {
        self.bad_files.len() + self.damaged.len()
    }
}

/// Damage is reported when the records are read.
fn has_transactions(archive: &Archive, topic: &TopicFile) -> bool {
    // Each transaction leaves a marker, whose offset has no record.
    let may_have = |has: &&Extent| {
        has.has_gaps() || topic.end(has.partition).is_some_and(|end| end > has.next_offset)
    };
    topic.partitions.iter().filter(may_have).any(|has| {
        let files = archive.files(topic, has.partition);
        files.readers().flatten().any(|mut batches| batches.has_transactions().unwrap_or(false))
    })
}

/// Reads every file of batches as a restore would.
///
/// # Errors
/// If one can't be read.
pub fn check_records(archive: &Archive, topics: &[&TopicFile]) -> anyhow::Result<Vec<Damage>> {
    let meter = Meter::new(topics.iter().map(|topic| topic.bytes()).sum());
    let mut damaged = Vec::new();
    for topic in topics {
        for files in archive.all_files(topic) {
            let checked = files.0.iter().try_for_each(|(path, has)| check_file(path, *has, &meter));
            if let Err(error) = checked {
                damaged.push(error.downcast()?);
            }
        }
    }
    meter.finish();
    Ok(damaged)
}

fn check_file(path: &Path, has: Extent, meter: &Meter) -> anyhow::Result<()> {
    let mut batches = BatchReader::whole(path, has)?;
    while let Some((_, bytes)) = batches.next()? {
        meter.add(bytes.len() as u64);
    }
    let intact = batches.passed();
    if (intact.records, intact.next_offset) != (has.records, has.next_offset) {
        let why =
            format!("topic.json says records {}, next_offset {}", has.records, has.next_offset);
        return Err(Damage { path: path.display().to_string(), intact, why }.into());
    }
    Ok(())
}
