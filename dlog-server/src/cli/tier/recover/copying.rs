//! Copies the records of one log into its file in the backup, from whichever object has them
//! intact.

use super::logs::{StoredLog, Unusable};
use bytes::Bytes;
use dlog_backup::{BatchWriter, Extent, Meter};
use dlog_core::{BatchHeader, FrameKind, Offset};
use dlog_node::api::read::drop_hidden;
use dlog_storage::BatchRead;
use dlog_tier::{Block, Object, Summary};
use std::ops::Range;
use tokio::task::block_in_place;

/// Blocks that one request reads. They are all that a partition keeps in memory.
const BLOCKS_AT_ONCE: usize = 16;

pub struct Copied {
    pub has: Extent,
    /// The offsets between its objects, and those of damaged blocks.
    pub missing: Vec<Range<Offset>>,
}

struct Copier<'a> {
    log: &'a StoredLog,
    file: BatchWriter,
    meter: &'a Meter,
    /// The first offset that is neither copied nor missing. It is never inside a batch, because all
    /// objects of a log have the same frames.
    next: Offset,
    /// Where the objects of another history take over.
    end: Offset,
}

pub async fn copy(log: &StoredLog, file: BatchWriter, meter: &Meter) -> anyhow::Result<Copied> {
    let Range { start, end } = log.offsets();
    let mut copier = Copier { log, file, meter, next: start, end };
    let mut missing = Vec::<Range<Offset>>::new();
    while copier.next < end {
        let next = copier.next;
        let filling = log.fillings.iter().rfind(|it| it.gap.contains(&next));
        let objects =
            filling.map_or_else(|| Vec::from_iter(log.objects()), |it| it.objects.iter().collect());
        // The rest of a gap never had records, as far as the store knows.
        if let Some(filling) = filling
            && objects.iter().all(|object| object.offsets().end <= next)
        {
            copier.next = filling.gap.end;
            continue;
        }
        let later = log.fillings.iter().map(|it| it.gap.start).filter(|start| *start > next);
        copier.end = later.fold(filling.map_or(end, |it| it.gap.end), Ord::min);
        let Some(gap) = copier.step(&objects).await? else { continue };
        match missing.last_mut() {
            Some(last) if last.end == gap.start => last.end = gap.end,
            _ => missing.push(gap),
        }
    }
    block_in_place(|| copier.file.sync())?;
    Ok(Copied { has: copier.file.has, missing })
}

impl Copier<'_> {
    /// Copies from the first object that has the next offset intact. If none has, it skips to where
    /// one might, and returns the offsets between.
    async fn step(&mut self, objects: &[&Object]) -> anyhow::Result<Option<Range<Offset>>> {
        let log = self.log;
        let from = self.next;
        let later =
            objects.iter().map(|object| object.offsets().start).filter(|start| *start > from);
        let mut resume = later.fold(self.end, Ord::min);
        for object in
            Vec::from_iter(objects.iter().filter(|object| object.offsets().contains(&from)))
        {
            let mut damage_end = object.offsets().end;
            let mut copied = self.copy_object(object, &mut damage_end).await;
            if self.next == from && copied.as_ref().is_err_and(|error| error.is::<Unusable>()) {
                // The bytes may have changed on their way.
                copied = self.copy_object(object, &mut damage_end).await;
            }
            match copied {
                Err(error) if self.next == from || !error.is::<Unusable>() => {
                    log.pass_over(object, error)?
                }
                _ if self.next > from => return Ok(None),
                _ => {}
            }
            resume = resume.min(damage_end);
        }
        self.next = resume;
        Ok(Some(from..resume))
    }

    /// Copies an object's blocks from the next offset on. If one is damaged, it sets `damage_end`
    /// to the end of that block.
    async fn copy_object(
        &mut self,
        object: &Object,
        damage_end: &mut Offset,
    ) -> anyhow::Result<()> {
        let summary = self.log.summary(object).await?;
        for blocks in summary.blocks[summary.block_at(self.next)..].chunks(BLOCKS_AT_ONCE) {
            let range = blocks[0].bytes.start..blocks[blocks.len() - 1].bytes.end;
            let mut rest = self.log.get(object, range).await?;
            for block in blocks {
                let size = block.bytes.end - block.bytes.start;
                // An object that was cut short has fewer bytes.
                let bytes = rest.split_to(rest.len().min(size as usize));
                if block.last.next_offset > self.next {
                    self.copy_block(&summary, block, &bytes)
                        .inspect_err(|_| *damage_end = block.last.next_offset)?;
                }
                self.meter.add(size);
                if self.next == self.end {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn copy_block(
        &mut self,
        summary: &Summary,
        block: &Block,
        bytes: &Bytes,
    ) -> anyhow::Result<()> {
        let frames = block.frames(self.log.id, bytes).map_err(Unusable::from)?.into_iter();
        let wanted = frames.filter(|frame| {
            frame.kind == FrameKind::Records && (self.next..self.end).contains(&frame.base_offset)
        });
        let batches = wanted.map(|frame| frame.payload).collect();
        let mut read =
            BatchRead { batches, aborts: summary.aborts.clone(), ..BatchRead::none(self.next) };
        drop_hidden(&mut read);
        let with_header = |batch: Bytes| BatchHeader::decode(&batch).map(|header| (header, batch));
        let batches = read.batches.into_iter().map(with_header).collect::<Result<Vec<_>, _>>();
        let batches = batches.map_err(|error| Unusable(error.to_string()))?;
        block_in_place(|| self.file.append(&batches))?;
        self.next = block.last.next_offset.min(self.end);
        Ok(())
    }
}
