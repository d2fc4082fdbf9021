//! Fetches the parts of objects, their summaries and blocks, through the cache. Only what passes
//! all checks gets there.

use super::cache::{Cache, NoRoom};
use super::flight::Flight;
use super::remote::Remote;
use bytes::Bytes;
use dlog_core::frame::FRAME_HEADER_BYTES;
use dlog_core::limits::MIB;
use dlog_core::{ClusterId, FrameKind, LogId, Offset};
use dlog_tier::{Block, Chain, Object, ObjectError, ObjectName, StoreError, Summary, keys};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// How often a part is fetched before it counts as damaged. Bytes may change on their way, too.
const TRIES: usize = 3;
/// How long a part is protected whose reader will come back for the rest.
const BEGUN_KEPT: Duration = Duration::from_secs(1);
/// How far a sequential reader's blocks are fetched ahead, in bytes and in requests.
const AHEAD_BYTES: u64 = 16 * MIB as u64;
const AHEAD_PARTS: usize = 32;

/// An object, and the number of a block in it; `None` for its summary.
type Key = (LogId, ObjectName, Option<usize>);

#[derive(Clone)]
pub(super) enum Part {
    Summary(Arc<Summary>),
    Block(Arc<Batches>),
}

#[derive(Clone, Debug)]
pub(super) enum FetchError {
    /// The object is missing, refused or wrong. Another one may have the same records.
    Damaged(String),
    Unavailable(String),
}

impl From<ObjectError> for FetchError {
    fn from(error: ObjectError) -> FetchError {
        FetchError::Damaged(format!("is damaged: {error}"))
    }
}

impl From<StoreError> for FetchError {
    fn from(error: StoreError) -> FetchError {
        FetchError::Unavailable(error.to_string())
    }
}

impl From<NoRoom> for FetchError {
    fn from(_: NoRoom) -> FetchError {
        FetchError::Unavailable(
            "too many readers wait for the cache; raise --tier-cache".to_owned(),
        )
    }
}

/// The batches of a block.
pub struct Batches {
    bytes: Bytes,
    places: Vec<BatchPlace>,
}

/// The offset after a batch, and its place in the block.
type BatchPlace = (Offset, Range<u32>);

impl Batches {
    fn decode(log: LogId, block: &Block, bytes: Bytes) -> Result<Batches, ObjectError> {
        let mut places = Vec::new();
        let mut position = 0;
        for frame in block.frames(log, &bytes)? {
            let start = position + FRAME_HEADER_BYTES as u32;
            position += frame.encoded_bytes() as u32;
            places.extend(
                (frame.kind == FrameKind::Records).then(|| (frame.next_offset(), start..position)),
            );
        }
        places.shrink_to_fit();
        Ok(Batches { bytes, places })
    }

    /// The batches that end after an offset, each with the offset after it.
    pub fn ending_after(&self, offset: Offset) -> impl Iterator<Item = (Bytes, Offset)> {
        let places = &self.places[self.places.partition_point(|(next, _)| *next <= offset)..];
        places.iter().map(|(next, place)| {
            (self.bytes.slice(place.start as usize..place.end as usize), *next)
        })
    }

    /// The memory that a single batch keeps alive.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// A block of a chain.
pub struct Place {
    pub(super) chain: Arc<Chain>,
    pub(super) object: Object,
    pub summary: Arc<Summary>,
    pub(super) number: usize,
}

impl Place {
    pub fn block(&self) -> &Block {
        &self.summary.blocks[self.number]
    }
}

pub(super) struct Parts {
    pub remote: Arc<Remote>,
    pub cluster: ClusterId,
    pub cache: Cache<Key, Result<Part, FetchError>>,
    /// The turns of reads that no client has asked for.
    pub background: Semaphore,
}

impl Parts {
    pub async fn summary(
        self: &Arc<Self>,
        log: LogId,
        object: Object,
    ) -> Result<Arc<Summary>, FetchError> {
        let Part::Summary(summary) = landed(self.start(log, object, None)).await? else {
            unreachable!("by its key")
        };
        self.cache.keep(&(log, object.name, None), BEGUN_KEPT);
        Ok(summary)
    }

    pub async fn block(
        self: &Arc<Self>,
        log: LogId,
        place: &Place,
    ) -> Result<Arc<Batches>, FetchError> {
        let flight = self.start(log, place.object, Some((place.number, place.block())));
        let Part::Block(batches) = landed(flight).await? else { unreachable!("by its key") };
        Ok(batches)
    }

    /// Notes that a reader has got batches of a block. If they were the last ones, the block may
    /// go.
    pub fn note_read(&self, log: LogId, place: &Place, is_finished: bool) {
        let time = if is_finished { Duration::ZERO } else { BEGUN_KEPT };
        self.cache.keep(&(log, place.object.name, Some(place.number)), time);
    }

    /// Starts to fetch what follows a block, up to the offset `end`.
    pub fn read_ahead(self: &Arc<Self>, log: LogId, place: &Place, end: Offset) {
        let from = place.block().last.next_offset;
        let mut spare = self.cache.spare_bytes();
        let mut bytes = 0;
        let mut parts = 0;
        // Returns `None` when enough is on its way, else the part if it is there.
        let mut want = |object: &Object, block: Option<(usize, &Block)>| {
            let size = block
                .map_or(Summary::USUAL_BYTES, |(_, block)| block.bytes.end - block.bytes.start);
            (bytes, parts) = (bytes + size, parts + 1);
            if bytes > AHEAD_BYTES || parts > AHEAD_PARTS {
                return None;
            }
            if self.cache.get(&(log, object.name, block.map(|(number, _)| number))).is_none() {
                spare = spare.checked_sub(size)?;
            }
            Some(self.start(log, *object, block).result())
        };
        for object in
            place.chain.objects_from(from).iter().take_while(|object| object.offsets().start < end)
        {
            let Some(summary) = want(object, None) else { return };
            let Some(Ok(Part::Summary(summary))) = summary else { continue };
            let blocks = summary.blocks.iter().enumerate().skip(summary.block_at(from));
            for block in blocks.take_while(|(_, block)| block.before.next_offset < end) {
                if want(object, Some(block)).is_none() {
                    return;
                }
            }
        }
    }

    fn start(
        self: &Arc<Self>,
        log: LogId,
        object: Object,
        block: Option<(usize, &Block)>,
    ) -> Flight<Result<Part, FetchError>> {
        let key = (log, object.name, block.map(|(number, _)| number));
        let bytes =
            block.map_or(Summary::USUAL_BYTES, |(_, block)| block.bytes.end - block.bytes.start);
        self.cache.get_or_start(key, bytes, || {
            let (flight, task) = Flight::of(Arc::clone(self).fetch(
                key,
                object,
                block.map(|(_, block)| block.clone()),
            ));
            self.remote.spawn(task);
            flight
        })
    }

    async fn fetch(
        self: Arc<Self>,
        key: Key,
        object: Object,
        block: Option<Block>,
    ) -> Result<Part, FetchError> {
        let mut tries = 0;
        let result = loop {
            tries += 1;
            let result = match &block {
                Some(block) => self.fetch_block(&key, block).await,
                None => self.fetch_summary(&key, &object).await,
            };
            if tries == TRIES || !matches!(result, Err(FetchError::Damaged(_))) {
                break result;
            }
        };
        if result.is_ok() {
            self.cache.finish(&key)
        } else {
            self.cache.remove(&key)
        }
        result
    }

    async fn fetch_summary(&self, key: &Key, object: &Object) -> Result<Part, FetchError> {
        let mut bytes = self.get(key, 0..Summary::USUAL_BYTES, 0).await?;
        let end = Summary::end(&bytes)?;
        if end > Summary::USUAL_BYTES {
            bytes = self.get(key, 0..end.min(object.bytes), end.min(object.bytes)).await?;
        }
        let summary = Summary::decode(&bytes, object)?;
        if (summary.origin.cluster, summary.origin.log) == (self.cluster, key.0) {
            Ok(Part::Summary(Arc::new(summary)))
        } else {
            Err(FetchError::Damaged("belongs to another partition or cluster".to_owned()))
        }
    }

    async fn fetch_block(&self, key: &Key, block: &Block) -> Result<Part, FetchError> {
        let places = (block.last.index.0 - block.before.index.0)
            .saturating_mul(size_of::<BatchPlace>() as u64);
        let bytes = self.get(key, block.bytes.clone(), places).await?;
        Ok(Part::Block(Arc::new(Batches::decode(key.0, block, bytes)?)))
    }

    /// Waits for room for the bytes, and for `decoded` more.
    async fn get(&self, key: &Key, range: Range<u64>, decoded: u64) -> Result<Bytes, FetchError> {
        self.remote.usable().await?;
        self.cache.take_room(key, decoded.saturating_add(range.end - range.start)).await?;
        let flaw = match self.remote.get(&keys::object(key.0, &key.1), Some(range)).await {
            Err(StoreError::NotFound(_)) => "is missing".to_owned(),
            Err(StoreError::Refused(why)) => format!("is refused: {why}"),
            result => return Ok(result?),
        };
        // A missing bucket or mount and wrong credentials aren't damage.
        self.remote.verify().await?;
        Err(FetchError::Damaged(flaw))
    }
}

pub(super) async fn landed<T: Clone>(
    flight: Flight<Result<T, FetchError>>,
) -> Result<T, FetchError> {
    flight
        .wait()
        .await
        .unwrap_or_else(|| Err(FetchError::Unavailable("the node is shutting down".to_owned())))
}
