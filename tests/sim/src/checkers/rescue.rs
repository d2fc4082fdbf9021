//! A recovery gives up no intact copy. Whatever a survivor had committed before it, the offline
//! rescue gets afterwards, although each other survivor is lost or has flipped bits.

use crate::decay::{Reach, decay};
use crate::harness::SHARD;
use crate::report::Failure;
use dlog_core::{LogId, Offset};
use dlog_recovery::Plan;
use dlog_recovery::salvage::{Merged, Salvage, Source};
use dlog_storage::inspect::ShardRemains;
use dlog_storage::{SimDisk, StorageError};
use std::collections::BTreeMap;

/// The CRCs of batches, by their last offsets. The log start or a compaction may cut one, which
/// changes its CRC.
type Batches = BTreeMap<Offset, u32>;

/// What each survivor had of each log.
pub struct Rescue(Vec<BTreeMap<LogId, Batches>>);

impl Rescue {
    pub fn before(survivors: Vec<SimDisk>, plan: &Plan) -> Result<Rescue, StorageError> {
        let logs = Vec::from_iter(
            plan.catalogue
                .partitions()
                .map(|partition| partition.log)
                .filter(|log| !log.has_state()),
        );
        let mut all = Vec::new();
        for disk in survivors {
            let (shards, mut has) = (open(&[disk])?, BTreeMap::new());
            for log in &logs {
                has.extend(
                    Merged::merge(sources(&shards, *log, false)?)
                        .ok()
                        .map(|merged| (*log, batches(&merged))),
                );
            }
            all.push(has);
        }
        Ok(Rescue(all))
    }

    /// `survivors` has copies of the same disks after the recovery.
    pub fn check(
        &self,
        mut survivors: Vec<SimDisk>,
        random: &mut fastrand::Rng,
    ) -> Result<(), Failure> {
        let intact = random.usize(0..survivors.len());
        let mut disks = vec![survivors.swap_remove(intact)];
        for other in survivors {
            for _ in 0..random.u8(0..4) {
                decay(&other, SHARD, Reach::Segments, random);
            }
            disks.extend((random.u8(0..4) > 0).then_some(other));
        }
        let failed = |error: &dyn std::fmt::Display| {
            Failure::correctness(format!("the rescue fails: {error}"))
        };
        let shards = open(&disks).map_err(|error| failed(&error))?;
        for (log, had) in &self.0[intact] {
            let sources = sources(&shards, *log, true).map_err(|error| failed(&error))?;
            let merged = Merged::merge(sources).map_err(|error| failed(&error))?;
            let saved = batches(&merged);
            // Compaction may have got further in another replica, or in entries that weren't
            // confirmed.
            let from = merged.start().max(merged.highest(Salvage::compacted_end));
            let is_cut =
                |last: &Offset| had.range(from..).next().is_some_and(|(first, _)| first == last);
            let mut lost = had.range(from..).filter(|(last, crc)| saved.get(last) != Some(crc));
            if let Some((last, _)) =
                lost.find(|(last, _)| !(is_cut(last) && saved.contains_key(last)))
            {
                let sources =
                    merged.sources.iter().map(|it| (it.is_aside, it.salvage.last, it.salvage.ends));
                let sources = Vec::from_iter(sources);
                let text = format!(
                    "the rescue lacks offset {last} of log {log}, which a survivor had: {sources:?}"
                );
                return Err(Failure::correctness(text));
            }
        }
        Ok(())
    }
}

fn open(disks: &[SimDisk]) -> Result<Vec<(SimDisk, ShardRemains<SimDisk>)>, StorageError> {
    let mut shards = Vec::new();
    for disk in disks {
        shards.extend(
            ShardRemains::open(disk, SHARD.shard, Some(SHARD.cluster))?
                .map(|shard| (disk.clone(), shard)),
        );
    }
    Ok(shards)
}

fn sources(
    shards: &[(SimDisk, ShardRemains<SimDisk>)],
    log: LogId,
    with_unconfirmed: bool,
) -> Result<Vec<Source<SimDisk>>, StorageError> {
    let mut all = Vec::new();
    for (disk, shard) in shards {
        all.extend(Source::all_in(("a survivor", disk, shard), log, with_unconfirmed)?);
    }
    Ok(all)
}

fn batches(log: &Merged<SimDisk>) -> Batches {
    let (mut from, mut all) = (log.start(), Batches::new());
    while from < log.end() {
        let part = log.read(from);
        all.extend(
            part.batches
                .iter()
                .flatten()
                .map(|(header, _)| (Offset(header.next_offset().0 - 1), header.crc)),
        );
        from = part.next;
    }
    all
}
