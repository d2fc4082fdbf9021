//! Writes the file of one partition from what its replicas have left.

use super::remains::Replica;
use dlog_core::Offset;
use dlog_recovery::salvage::Part;
use dlog_replication::settings::REMOTE_STORAGE;
use dlog_tools::backup::missing::Why;
use dlog_tools::backup::{BatchWriter, Gap, TopicFile, Unconfirmed};
use std::cmp::Reverse;

/// Fills the file, and adds it to the topic as its next partition.
pub fn copy(mut replicas: Vec<Replica>, mut file: BatchWriter, topic: &mut TopicFile) -> anyhow::Result<()> {
    replicas.sort_by_key(|it| Reverse((it.salvage.last.term, it.salvage.last.index)));
    let highest = |offset: &dyn Fn(&Replica) -> Offset| replicas.iter().map(offset).max().unwrap_or_default();
    let (start, end) = (highest(&|it| it.salvage.ends.log_start), highest(&|it| usable_below(it, &replicas[0])));
    let is_tiered = topic.config.contains_key(REMOTE_STORAGE);
    let (partition, in_store, mut from) = (file.has.partition, highest(&|it| it.salvage.ends.local_start), start);
    while from < end {
        let Part { batches, has_undecided, next } = next_part(&replicas, from);
        let why = match &batches {
            Some(_) => has_undecided.then_some(Why::OpenTransaction),
            None if is_tiered && next <= in_store => Some(Why::InStore),
            None => Some(Why::Unreadable),
        };
        topic.gaps.extend(why.map(|why| Gap { partition, why, offsets: Some(from.0..next.0) }));
        file.append(&batches.unwrap_or_default())?;
        from = next;
    }
    file.sync()?;
    if !replicas.iter().any(|it| it.has_known_end) {
        topic.gaps.push(Gap {
            partition,
            why: if replicas.is_empty() { Why::NotHeld } else { Why::Unreadable },
            offsets: None,
        });
    }
    let confirmed = highest(&|it| it.salvage.confirmed());
    if confirmed < end {
        topic
            .unconfirmed
            .insert(partition, Unconfirmed { node: replicas[0].directory.name.clone(), from: confirmed.0 });
    }
    topic.read_to.insert(partition, end.0);
    topic.log_starts.push(start.0);
    topic.partitions.push(file.has);
    Ok(())
}

/// Two logs that end in the same term agree wherever both have entries. Others agree on what is committed.
fn usable_below(replica: &Replica, best: &Replica) -> Offset {
    let salvage = &replica.salvage;
    if salvage.last.term == best.salvage.last.term { salvage.end() } else { salvage.confirmed() }
}

/// The best that any replica has at an offset. The first replica has the newest log.
fn next_part(replicas: &[Replica], from: Offset) -> Part {
    let mut flawed = Vec::new();
    for replica in replicas.iter().filter(|it| from < usable_below(it, &replicas[0])) {
        let mut part = replica.salvage.read(&replica.directory.node.disk, from);
        part.next = part.next.min(usable_below(replica, &replicas[0]));
        if let Some(batches) = &mut part.batches {
            batches.retain(|(header, _)| header.base_offset < part.next);
            if !part.has_undecided {
                return part;
            }
        }
        flawed.push(part);
    }
    // With the shortest hole, no replica's records are passed.
    flawed
        .into_iter()
        .min_by_key(|part| part.batches.is_none().then_some(part.next))
        .expect("some replica reaches the end")
}
