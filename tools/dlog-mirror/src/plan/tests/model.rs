//! One topic and one group on both sides. dlog's settings follow the catalogue's own rules.

use super::promoting;
use crate::facts::{
    Committed, Config, CopyTopic, Facts, Group, GroupCopy, History, MirrorState, Partition,
    SourceTopic, Task, Topic,
};
use crate::kafka::{Bounds, Origin, Setting};
use crate::plan::{Options, Step, plan};
use dlog_client::v1::{CopyDescription, CopyLoss, GroupPosition};
use dlog_replication::TopicSettings;
use dlog_replication::settings::SettingChanges;
use std::collections::BTreeMap;
use uuid::Uuid;

/// The first number is a partition. An event that can't happen is passed over.
#[derive(Clone, Debug)]
pub enum Event {
    Write(usize, usize),
    Begin(usize),
    End(usize, bool),
    Trim(usize, u64),
    /// An unclean election.
    LoseTail(usize, u64),
    Retention(&'static str),
    AddPartition,
    Recreate,
    Commit(usize, u64),
    CommitInDlog(usize, u64),
    MembersInDlog(bool),
    TrimInDlog(usize, u64),
    KeepForeverInDlog,
    DeleteInDlog,
    /// A mirror copies at most so many offsets of each partition, and takes the plan's steps.
    Round(Faults, u64),
}

/// Whether these fail: the source's offsets, dlog's, the settings, the check of histories, the
/// group's offsets, and the steps.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults(pub [bool; 6]);

/// A value at each offset from 0 on; `None` is a marker or an aborted record.
#[derive(Clone, Default)]
struct Log {
    values: Vec<Option<u64>>,
    start: u64,
    open_from: Option<u64>,
}

impl Log {
    fn end(&self) -> u64 {
        self.values.len() as u64
    }

    fn stable(&self) -> u64 {
        self.open_from.unwrap_or(self.end())
    }

    /// Those of an open transaction count too, since it may commit.
    fn records(&self) -> impl Iterator<Item = (u64, u64)> {
        (self.start..self.end()).filter_map(|offset| Some((offset, self.values[offset as usize]?)))
    }
}

#[derive(Default)]
struct Copy {
    settings: TopicSettings,
    logs: Vec<Log>,
    notes: CopyDescription,
    committed: BTreeMap<usize, Committed>,
}

pub struct Model {
    source_id: u128,
    logs: Vec<Log>,
    retention: &'static str,
    committed: BTreeMap<usize, u64>,
    copy: Option<Copy>,
    has_members: bool,
    next_value: u64,
}

impl Default for Model {
    fn default() -> Model {
        let logs = vec![Log::default()];
        Model {
            source_id: 1,
            logs,
            retention: "-1",
            committed: BTreeMap::new(),
            copy: None,
            has_members: false,
            next_value: 0,
        }
    }
}

fn alter(settings: &mut TopicSettings, config: &Config) {
    *settings =
        settings.altered(&SettingChanges::requested(config, 1).expect("valid")).expect("valid");
}

fn history(copy: &Log, source: &Log) -> History {
    let both = copy.start.max(source.start)..copy.end();
    match copy.end() <= source.stable()
        && both.into_iter().all(|at| copy.values[at as usize] == source.values[at as usize])
    {
        true => History::Same,
        false => History::Diverged(String::new()),
    }
}

impl Model {
    pub fn apply(&mut self, event: Event) {
        let count = self.logs.len();
        match event {
            Event::Write(at, records) => {
                self.logs[at % count].values.extend((self.next_value..).take(records).map(Some));
                self.next_value += records as u64;
            }
            Event::Begin(at) => {
                self.logs[at % count].open_from = Some(self.logs[at % count].stable());
                self.apply(Event::Write(at, 1));
            }
            Event::End(at, commits) => {
                let log = &mut self.logs[at % count];
                let Some(first) = log.open_from.take() else { return };
                log.values[first as usize].take_if(|_| !commits);
                log.values.push(None);
            }
            Event::Trim(at, to) => {
                let log = &mut self.logs[at % count];
                log.start = to.clamp(log.start, log.stable());
            }
            Event::LoseTail(at, to) => {
                let log = &mut self.logs[at % count];
                log.values.truncate(to.clamp(log.start, log.stable()) as usize);
                log.open_from = None;
            }
            Event::Retention(value) => self.retention = value,
            Event::AddPartition => self.logs.resize(3.min(count + 1), Log::default()),
            Event::Recreate => {
                self.source_id += 1;
                self.logs = vec![Log::default()];
                self.committed.clear();
            }
            Event::Commit(at, offset) => _ = self.committed.insert(at % count, offset),
            Event::MembersInDlog(has_members) => self.has_members = has_members,
            Event::DeleteInDlog => self.copy = None,
            Event::Round(faults, most) => self.round(faults, most),
            Event::CommitInDlog(..) | Event::TrimInDlog(..) | Event::KeepForeverInDlog => {
                self.apply_in_dlog(event)
            }
        }
    }

    fn apply_in_dlog(&mut self, event: Event) {
        let Some(copy) = &mut self.copy else { return };
        let count = copy.logs.len();
        match event {
            Event::CommitInDlog(at, offset) => {
                copy.committed.entry(at % count).or_default().offset = offset
            }
            Event::TrimInDlog(at, to) => {
                let log = &mut copy.logs[at % count];
                log.start = to.clamp(log.start, log.end());
            }
            _ => alter(&mut copy.settings, &[("retention.ms".into(), "36000d".into())].into()),
        }
    }

    pub fn facts(
        &self,
        Faults([no_bounds, no_offsets, no_settings, no_check, no_group, _]): Faults,
    ) -> Facts {
        let copies = self.copy.as_ref().map_or(&[][..], |copy| &copy.logs);
        let partition = |at: usize| {
            let both = copies.get(at).zip(self.logs.get(at));
            let bounds = |log: &Log| Bounds {
                log_start: log.start,
                last_stable: log.stable(),
                high_watermark: log.end(),
            };
            // A fault hits the first partition, so that the others go on.
            let history =
                both.filter(|_| !no_check || at > 0).map(|(copy, source)| history(copy, source));
            Partition {
                source: self.logs.get(at).map(bounds).filter(|_| !no_bounds || at > 0),
                copy: copies
                    .get(at)
                    .map(|log| log.start..log.end())
                    .filter(|_| !no_offsets || at > 0),
                first_record: both.map(|(copy, source)| {
                    source.records().next().map_or(copy.start, |(offset, _)| offset)
                }),
                task: Task { history: history.unwrap_or_default(), ..Task::default() },
                ..Partition::default()
            }
        };
        let settings = vec![Setting {
            name: "retention.ms".into(),
            value: self.retention.into(),
            origin: Origin::Topic,
        }];
        let settings = if no_settings { Err(String::new()) } else { Ok(settings) };
        let topic = Topic {
            name: "t".into(),
            source: Some(SourceTopic {
                id: Uuid::from_u128(self.source_id),
                partitions: self.logs.len(),
                settings,
            }),
            copy: self.copy.as_ref().map(|it| CopyTopic {
                id: 0,
                partitions: copies.len(),
                config: it.settings.listed(),
            }),
            notes: self.copy.as_ref().map(|copy| copy.notes.clone()),
            partitions: (0..self.logs.len().max(copies.len())).map(partition).collect(),
            ..Topic::default()
        };
        let position = |(at, offset): (&usize, &u64)| GroupPosition {
            topic: "t".into(),
            partition: *at as u32,
            offset: *offset,
            metadata: String::new(),
        };
        let known = self
            .copy
            .iter()
            .flat_map(|copy| &copy.committed)
            .map(|(at, it)| (("t".to_owned(), *at as u32), it.clone()));
        let mut facts =
            Facts { cluster: Some("c".into()), now_ms: 1, topics: vec![topic], ..Facts::default() };
        facts.groups.all.push(Group {
            name: "g".into(),
            has_members_at_source: false,
            has_open_transaction: false,
            is_streams: false,
            source: if no_group {
                Err(String::new())
            } else {
                Ok(self.committed.iter().map(position).collect())
            },
            copy: Ok(GroupCopy {
                has_members: self.has_members,
                positions: known.collect(),
                queue: None,
            }),
            queue: None,
            failure: None,
        });
        facts
    }

    fn round(&mut self, faults: Faults, most: u64) {
        let facts = self.facts(faults);
        if facts.is(&facts.topics[0], MirrorState::Mirroring) {
            self.copy_records(&facts.topics[0], most);
        }
        let facts = self.facts(faults);
        if plan(&facts, &promoting()).verdict.obstacles(false).next().is_none() {
            self.assert_whole();
        }
        let before = self.on_both_sides();
        for step in plan(&facts, &Options::default()).steps.into_iter().filter(|_| !faults.0[5]) {
            self.take(step);
        }
        // dlog's retention strikes as early as it may. An operator's is the longest.
        for copy in self
            .copy
            .iter_mut()
            .filter(|copy| copy.settings.retention_ms().is_some_and(|ms| ms < 10_000))
        {
            copy.logs.iter_mut().for_each(|log| log.start = log.end());
        }
        assert_eq!(self.on_both_sides(), before, "a step has deleted records that the source has");
    }

    /// What the tasks of the partitions do.
    fn copy_records(&mut self, topic: &Topic, most: u64) {
        let Some(copy) = &mut self.copy else { return };
        for (at, (log, source)) in copy.logs.iter_mut().zip(&self.logs).enumerate() {
            if topic.partitions[at].task.history != History::Same {
                continue;
            }
            if log.end() < source.start && copy.notes.current_ms != 0 {
                copy.notes.losses.push(CopyLoss {
                    partition: at as u32,
                    from: log.end(),
                    to: source.start,
                    is_skipped: false,
                });
            }
            log.values.resize(log.end().max(source.start) as usize, None);
            log.values.extend(
                &source.values[log.end() as usize
                    ..source.stable().min(log.end().saturating_add(most)) as usize],
            );
        }
        if copy.logs.iter().map(Log::end).eq(self.logs.iter().map(Log::end)) {
            copy.notes.current_ms = 1;
        }
    }

    fn take(&mut self, step: Step) {
        let copy = self.copy.get_or_insert_default();
        match step {
            Step::Create { partitions, config, .. } => {
                copy.logs = vec![Log::default(); partitions as usize];
                alter(&mut copy.settings, &config);
            }
            Step::Adopt { config, .. }
            | Step::Alter { config, .. }
            | Step::AlterTiering { config, .. } => alter(&mut copy.settings, &config),
            Step::Grow { partitions, .. } => copy.logs.resize(partitions as usize, Log::default()),
            Step::Trim { starts, .. } => {
                assert!(
                    copy.settings.retention_ms().is_none(),
                    "an operator's longer retention must hold"
                );
                starts.into_iter().for_each(|(at, start)| copy.logs[at as usize].start = start);
            }
            Step::Commit { positions, .. } => {
                for GroupPosition { partition, offset, metadata, .. } in positions {
                    assert!(offset <= copy.logs[partition as usize].end() && !self.has_members);
                    let before = copy.committed.insert(
                        partition as usize,
                        Committed { offset, metadata, copied: Some(offset) },
                    );
                    let is_undone = |before: Committed| {
                        before
                            .copied
                            .map_or(before.offset > offset, |copied| copied != before.offset)
                    };
                    assert!(!before.is_some_and(is_undone), "a step has undone a commit in dlog");
                }
            }
        }
    }

    fn on_both_sides(&self) -> Vec<(u64, u64)> {
        let pairs = self.copy.iter().flat_map(|copy| copy.logs.iter().zip(&self.logs));
        pairs
            .flat_map(|(copy, source)| {
                copy.records().filter(|record| source.records().any(|it| it == *record))
            })
            .collect()
    }

    fn assert_whole(&self) {
        let copy = self.copy.as_ref().expect("a promotion needs a copy");
        assert_eq!(copy.logs.len(), self.logs.len());
        assert_eq!(
            self.on_both_sides(),
            Vec::from_iter(self.logs.iter().flat_map(Log::records)),
            "a promotion would lose records"
        );
        let is_own = copy.settings.own_of_mirror().is_some_and(|own| !own.is_empty());
        assert!(
            is_own || copy.settings.age_limit() == self.retention.parse().ok(),
            "a promotion would keep a stale retention"
        );
        for (at, offset) in &self.committed {
            let goal = self.logs[*at].end().min(*offset);
            let known = copy.committed.get(at).expect("a promotion would lose an offset");
            // A group that has moved may have read on, or may have been set back on purpose.
            let has_moved = known.copied != Some(known.offset)
                && (known.offset > goal || known.copied == Some(goal));
            assert!(
                known.offset == goal || has_moved,
                "a promotion would leave the group at {known:?}, not at {goal}"
            );
        }
    }
}
