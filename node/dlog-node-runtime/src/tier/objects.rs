//! [`LogObjects`]: finds the block that has an offset of one log. It lists the log's folder when it
//! has to, and takes another object if one is damaged.

use super::flight::Flight;
use super::parts::{Batches, FetchError, Parts, Place, landed};
use super::{Tier, unavailable};
use dlog_core::error::{ErrorCode, ErrorDetail, ErrorReason, Stage, TIERED_STORAGE};
use dlog_core::tier::Point;
use dlog_core::{LogId, Offset, TimestampMs};
use dlog_tier::{Chain, Listing, ObjectName, keys};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::SemaphorePermit;
use tokio::time::Instant;

/// For so long, readers of a gap get the error without new requests.
const GAP_BELIEVED: Duration = Duration::from_secs(2);
/// The most listings and damaged objects before a search gives up.
const ATTEMPTS: usize = 8;
/// So many readers of a log are recognised as sequential ones at once.
const SEQUENTIAL_READERS: usize = 16;

/// No timestamp is below this one.
pub const ANY_TIME: TimestampMs = TimestampMs(i64::MIN);

/// The tiered part of a log, as of one moment.
#[derive(Clone, Copy, Debug)]
pub struct Tiered {
    pub log_start: Offset,
    pub end: Point,
}

/// What a search has found at an offset.
pub enum AtOffset {
    Block(Place, Arc<Batches>),
    /// No record before this offset has a timestamp that is wanted.
    Nothing(Offset),
}

/// Records that the store has lost or changed.
#[derive(Clone, Debug)]
pub struct Damage {
    pub offsets: Range<Offset>,
    /// What is wrong with the object, if one is known.
    pub cause: Option<String>,
}

impl std::fmt::Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Range { start, end } = self.offsets;
        let cause = self.cause.as_deref().unwrap_or("their object is missing");
        write!(
            f,
            "offsets {} to {} can't be read from {TIERED_STORAGE}: {cause}; ",
            start.0,
            end.0 - 1
        )?;
        write!(f, "put the object back, or give the records up with `dlog topic trim`")
    }
}

#[derive(Default)]
struct Known {
    listing: Listing,
    /// The tiered end when the last listing began. The chain goes back from there.
    listed_end: Point,
    /// When the whole folder was last listed.
    listed_at: Option<Instant>,
    flight: Option<Flight<Result<(), FetchError>>>,
    /// Since when objects are excluded, and the part of the last one that is damaged.
    excluded: Option<(Instant, Damage)>,
    /// With the offset at which it was met. The other blocks of its object may be intact.
    damage: Option<(Offset, Damage)>,
    /// The ends of the blocks that readers have finished last.
    finished: Vec<Offset>,
}

pub struct LogObjects {
    tier: Arc<Tier>,
    log: LogId,
    known: Arc<Mutex<Known>>,
}

impl LogObjects {
    pub fn new(tier: Arc<Tier>, log: LogId) -> LogObjects {
        LogObjects { tier, log, known: Arc::default() }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().expect("no holder panics")
    }

    /// Fetches the block with an offset, unless all its timestamps are below `time`.
    ///
    /// # Errors
    /// `unavailable`; `corrupt_data` if no intact object has the offset.
    pub async fn find(
        &self,
        tiered: Tiered,
        offset: Offset,
        time: TimestampMs,
    ) -> Result<AtOffset, ErrorDetail> {
        let parts = self.tier.parts()?;
        self.include_intact_parts(tiered, offset);
        for _ in 0..ATTEMPTS {
            let chain = self.chain(tiered);
            let Some(&object) = chain.find(offset) else {
                match self.listing_needed(offset) {
                    Some(from) => self.list(parts, tiered, from).await?,
                    None => break,
                }
                continue;
            };
            if object.name.greatest_time < time {
                return Ok(AtOffset::Nothing(object.offsets().end));
            }
            let mut part = object.offsets();
            let found = async {
                let summary = parts.summary(self.log, object).await?;
                let place = Place { chain, object, number: summary.block_at(offset), summary };
                if place.block().greatest_time < time {
                    return Ok(AtOffset::Nothing(place.block().last.next_offset));
                }
                part = place.block().before.next_offset..place.block().last.next_offset;
                parts.block(self.log, &place).await.map(|batches| AtOffset::Block(place, batches))
            };
            match found.await {
                Ok(found) => return Ok(found),
                Err(FetchError::Unavailable(reason)) => return Err(unavailable(reason)),
                Err(FetchError::Damaged(reason)) => self.exclude(object.name, part, &reason),
            }
        }
        Err(self.note_damage(tiered, offset))
    }

    /// Waits for the turn of a read that no client has asked for. `None` if the node has no store.
    pub async fn background_turn(&self) -> Option<SemaphorePermit<'_>> {
        self.tier.parts().ok()?.background.acquire().await.ok()
    }

    /// The chain as far as it is listed.
    pub fn chain(&self, tiered: Tiered) -> Arc<Chain> {
        let known = &mut *self.known();
        if known.excluded.take_if(|(since, _)| since.elapsed() > 2 * GAP_BELIEVED).is_some() {
            known.listing.include_all();
        }
        known.listing.chain(known.listed_end, tiered.log_start)
    }

    /// The chain after a new listing of the whole folder.
    ///
    /// # Errors
    /// `unavailable`.
    pub async fn fresh_chain(&self, tiered: Tiered) -> Result<Arc<Chain>, ErrorDetail> {
        let asked = Instant::now();
        // A listing that is under way may be a partial one, or for an earlier end.
        let is_fresh =
            |known: &Known| known.listed_at >= Some(asked) && known.listed_end >= tiered.end;
        while !is_fresh(&self.known()) {
            self.list(self.tier.parts()?, tiered, Offset::ZERO).await?;
        }
        Ok(self.chain(tiered))
    }

    /// A timestamp near that of a record, without waiting. If its object isn't listed yet, a later
    /// call has it.
    pub fn time_near(&self, tiered: Tiered, offset: Offset) -> Option<TimestampMs> {
        let found = self.chain(tiered).find(offset).map(|object| object.name.greatest_time);
        if let (None, Ok(parts), Some(from)) =
            (found, self.tier.parts(), self.listing_needed(offset))
        {
            self.start_listing(parts, tiered, from);
        }
        found
    }

    /// The offset from which to list, for an offset that the chain lacks. `None` if it is in a gap.
    fn listing_needed(&self, offset: Offset) -> Option<Offset> {
        let known = self.known();
        match known.listed_at {
            Some(_) if offset >= known.listed_end.next_offset => Some(known.listed_end.next_offset),
            Some(at) if at.elapsed() < GAP_BELIEVED => None,
            _ => Some(Offset::ZERO),
        }
    }

    async fn list(
        &self,
        parts: &Arc<Parts>,
        tiered: Tiered,
        from: Offset,
    ) -> Result<(), ErrorDetail> {
        let listed = landed(self.start_listing(parts, tiered, from)).await;
        listed.map_err(|(FetchError::Unavailable(reason) | FetchError::Damaged(reason))| {
            unavailable(reason)
        })
    }

    /// Starts a listing, unless one is under way.
    fn start_listing(
        &self,
        parts: &Arc<Parts>,
        tiered: Tiered,
        from: Offset,
    ) -> Flight<Result<(), FetchError>> {
        let mut known = self.known();
        if let Some(flight) = known.flight.clone().filter(|flight| flight.result().is_none()) {
            return flight;
        }
        let remote = Arc::clone(&parts.remote);
        let shared = Arc::clone(&self.known);
        let folder = keys::log(self.log);
        let (flight, task) = Flight::of(async move {
            remote.usable().await?;
            let listed = remote.list(&folder, &ObjectName::before_those_ending_at(from)).await?;
            // The listing of a missing mount is empty, too.
            remote.verify().await?;
            let mut known = shared.lock().expect("no holder panics");
            known.listing.update(from, &listed);
            known.listed_end = known.listed_end.max(tiered.end);
            if from == Offset::ZERO {
                known.listed_at = Some(Instant::now());
            }
            Ok(())
        });
        parts.remote.spawn(task);
        known.flight.insert(flight).clone()
    }

    fn exclude(&self, name: ObjectName, offsets: Range<Offset>, reason: &str) {
        let mut known = self.known();
        let cause = Some(format!("{} {reason}", keys::object(self.log, &name)));
        known.listing.exclude(name);
        known.excluded = Some((Instant::now(), Damage { offsets, cause }));
    }

    /// An object is excluded as a whole, but this offset may be in one of its intact blocks.
    fn include_intact_parts(&self, tiered: Tiered, offset: Offset) {
        if self.known().excluded.is_none() || self.chain(tiered).find(offset).is_some() {
            return;
        }
        let known = &mut *self.known();
        if known.excluded.take_if(|(_, damage)| !damage.offsets.contains(&offset)).is_some() {
            known.listing.include_all();
        }
    }

    fn note_damage(&self, tiered: Tiered, offset: Offset) -> ErrorDetail {
        let chain = self.chain(tiered);
        let one = offset..offset.plus(1);
        let mut known = self.known();
        let gap = chain.gap_in(&one).map_or(one, |gap| gap.offsets.clone());
        let damage =
            match known.excluded.clone().filter(|(_, damage)| damage.offsets.contains(&offset)) {
                Some((_, Damage { offsets, cause })) => Damage {
                    offsets: offsets.start.max(gap.start)..offsets.end.min(gap.end),
                    cause,
                },
                None => Damage { offsets: gap, cause: None },
            };
        let text = damage.to_string();
        known.damage = Some((offset, damage));
        ErrorDetail::rejected(ErrorCode::CorruptData, Stage::Storage, text)
            .with_reason(ErrorReason::TieredStorage)
    }

    /// The damage that a reader has met last.
    pub fn damage(&self) -> Option<Damage> {
        self.known().damage.clone().map(|(_, damage)| damage)
    }

    /// Forgets that damage if the records can be read again, or are deleted.
    pub async fn check_damage(&self, tiered: Tiered) {
        let Some((met, damage)) = self.known().damage.clone() else { return };
        let offset = met.max(tiered.log_start);
        if offset >= damage.offsets.end || self.find(tiered, offset, ANY_TIME).await.is_ok() {
            self.known().damage.take_if(|(at, _)| *at == met);
        }
    }

    /// Notes that a reader has got a block's batches up to `next`, and wants those up to `end`. One
    /// that finishes a second block in a row is likely to go on.
    pub fn note_read(&self, place: &Place, next: Offset, end: Offset) {
        let (Ok(parts), block) = (self.tier.parts(), place.block()) else { return };
        let is_finished = next >= block.last.next_offset;
        parts.note_read(self.log, place, is_finished);
        if !is_finished {
            return;
        }
        let finished = &mut self.known().finished;
        let before = finished.iter().position(|end| *end == block.before.next_offset);
        if let Some(gone) = before.or((finished.len() == SEQUENTIAL_READERS).then_some(0)) {
            finished.remove(gone);
        }
        finished.push(next);
        if before.is_some() {
            parts.read_ahead(self.log, place, end);
        }
    }
}
