//! [`Table`]: scans a topic for DataFusion.

use super::catalog::Rows;
use super::latest::Latest;
use super::snapshots::{Snapshot, Snapshots};
use super::{bounds, rows};
use crate::error::{Error, Result};
use crate::records::columns::{self, Column};
use crate::records::convert::{Converter, Doubts, Purpose};
use crate::records::source::{Reader, Topic};
use async_trait::async_trait;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::runtime::SpawnedTask;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use dlog_client::v1::PartitionOffsets;
use dlog_client::{ConsumedRecord, OffsetsQuery, OnGap, TimestampMs};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Partitions that a scan reads at once, so that they wait together for a slow object store.
pub const READERS: usize = 8;

impl Snapshot {
    /// The parts of the topic that can have rows for these conditions.
    async fn parts(&self, conditions: &[Expr]) -> Result<Vec<Part>> {
        let [partitions, offsets, times] = [Column::Partition, Column::Offset, Column::Timestamp]
            .map(|column| bounds::of(column.name(), conditions));
        let first = (*offsets.start()).max(0) as u64;
        let limit = offsets.end().saturating_add(1).max(0) as u64;
        let part = |marks: &PartitionOffsets| Part {
            partition: marks.partition,
            offsets: marks.log_start.max(first)..marks.high_watermark.min(limit),
            limit,
        };
        let mut parts = Vec::from_iter(self.offsets.iter().map(part));
        parts
            .retain(|part| partitions.contains(&part.partition.into()) && !part.offsets.is_empty());
        if *times.start() > 0 && !parts.is_empty() {
            let query = OffsetsQuery { at: Some(TimestampMs(*times.start())), last_records: None };
            let found = self
                .topic
                .offsets(&Vec::from_iter(parts.iter().map(|part| part.partition)), query)
                .await?;
            for (part, marks) in parts.iter_mut().zip(found) {
                part.offsets.start = part.offsets.start.max(marks.at_offset.unwrap_or(u64::MAX));
            }
            parts.retain(|part| !part.offsets.is_empty());
        }
        Ok(parts)
    }
}

#[derive(Debug)]
pub struct Table {
    pub snapshots: Arc<Snapshots>,
    pub name: String,
    pub columns: Vec<Column>,
    pub rows: Rows,
    pub doubts: Doubts,
}

impl Table {
    pub fn new(snapshots: &Arc<Snapshots>, name: &str, columns: Vec<Column>, rows: Rows) -> Table {
        snapshots.name(name);
        Table {
            snapshots: Arc::clone(snapshots),
            name: name.to_owned(),
            columns,
            rows,
            doubts: Doubts::default(),
        }
    }

    /// A statement with `*` expects all fields, so it is told of those that a sample has missed.
    pub fn with_star(mut self, has_star: bool) -> Table {
        self.doubts.of_others = has_star && self.doubts.of_numbers;
        self
    }

    fn converter(&self, projection: Option<&[usize]>) -> Converter {
        let chosen =
            |places: &[usize]| places.iter().map(|place| self.columns[*place].clone()).collect();
        let columns = projection.map_or_else(|| self.columns.clone(), chosen);
        let fields = |columns: &[Column]| columns.iter().filter_map(Column::field).count();
        let of_others = self.doubts.of_others && fields(&columns) == fields(&self.columns);
        let purpose = Purpose::Query(self.rows.function());
        let converter = Converter::new(&self.name, columns, purpose, &self.snapshots.warnings);
        converter
            .with_doubts(Doubts { of_others, ..self.doubts.clone() })
            .in_zone(&self.snapshots.zone)
    }
}

#[async_trait]
impl TableProvider for Table {
    fn schema(&self) -> SchemaRef {
        columns::schema(&self.columns, &self.snapshots.zone)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> datafusion::common::Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> datafusion::common::Result<Arc<dyn ExecutionPlan>> {
        let snapshot = self.snapshots.get(&self.name).await?;
        let is_latest = match self.rows {
            Rows::Current => snapshot.topic.is_compacted().await?,
            rows => rows == Rows::Latest,
        };
        // A record that a condition excludes may still replace one that it allows.
        let parts = snapshot.parts(if is_latest { &[] } else { filters }).await?;
        let converter = Arc::new(self.converter(projection));
        let threads = state.config().target_partitions();
        let count = if is_latest { 1 } else { parts.len().clamp(1, threads) };
        let scan = |number: usize| {
            let parts = parts.iter().skip(number).step_by(count).cloned().collect();
            let readers = READERS.div_ceil(count);
            let threads = threads.div_ceil(count);
            let topic = snapshot.topic.clone();
            let converter = Arc::clone(&converter);
            let rows = if is_latest { self.rows } else { Rows::All };
            Arc::new(Scan { topic, converter, parts, rows, readers, threads }) as _
        };
        let scans = (0..count).map(scan).collect();
        Ok(Arc::new(StreamingTableExec::try_new(
            converter.schema.clone(),
            scans,
            None,
            [],
            false,
            limit,
        )?))
    }
}

/// What a scan reads of one partition.
#[derive(Clone, Debug)]
pub struct Part {
    pub partition: u32,
    pub offsets: Range<u64>,
    /// No offset from here on meets the conditions.
    pub limit: u64,
}

impl Part {
    fn chunks(self, topic: Topic) -> impl Stream<Item = Result<Vec<ConsumedRecord>>> {
        stream::try_unfold(
            (self, topic, None::<Reader>),
            |(mut part, topic, mut open)| async move {
                while !part.offsets.is_empty() {
                    let mut reader = match open.take() {
                        Some(reader) => reader,
                        None => {
                            topic
                                .read(part.partition, part.offsets.clone(), OnGap::Earliest)
                                .await?
                        }
                    };
                    if let Some(chunk) = reader.next_chunk(&mut { u64::MAX }).await? {
                        return Ok(Some((chunk, (part, topic, Some(reader)))));
                    }
                    // Meanwhile, compaction may have removed a record for a newer one behind the
                    // end.
                    let now = topic.offsets(&[part.partition], OffsetsQuery::default()).await?;
                    let end = match now.first() {
                        Some(now) if topic.may_pass_end(now)? => now.compacted_to,
                        _ => 0,
                    };
                    part.offsets = part.offsets.end..end.min(part.limit);
                }
                Ok(None)
            },
        )
    }
}

/// The records of these parts, of which so many are read at once.
pub fn read(
    topic: &Topic,
    parts: &[Part],
    readers: usize,
) -> BoxStream<'static, Result<Vec<ConsumedRecord>>> {
    let in_turn = |parts: &[Part]| {
        let topic = topic.clone();
        stream::iter(parts.to_vec()).flat_map(move |part| part.chunks(topic.clone())).boxed()
    };
    stream::select_all(parts.chunks(parts.len().div_ceil(readers).max(1)).map(in_turn)).boxed()
}

/// One of the streams of a scan. Each partition's records stay in order.
#[derive(Debug)]
struct Scan {
    topic: Topic,
    converter: Arc<Converter>,
    parts: Vec<Part>,
    /// [`Rows::Current`] only if the topic is compacted.
    rows: Rows,
    /// How many parts are read at once.
    readers: usize,
    /// How many chunks are converted at once.
    threads: usize,
}

impl Scan {
    fn latest(&self, context: &TaskContext) -> BoxStream<'static, Result<Vec<ConsumedRecord>>> {
        let memory = MemoryConsumer::new("the keys of latest")
            .with_can_spill(true)
            .register(context.memory_pool());
        let (sender, sent) = mpsc::channel(1);
        let work =
            Latest::new(self.topic.clone(), memory, self.rows).send(self.parts.clone(), sender);
        rows::sent_by(work.boxed(), sent)
    }
}

impl PartitionStream for Scan {
    fn schema(&self) -> &SchemaRef {
        &self.converter.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let chunks = match self.rows {
            Rows::All => read(&self.topic, &self.parts, self.readers),
            Rows::Current | Rows::Latest => self.latest(&context),
        };
        let shared = (Arc::clone(&self.converter), Arc::new(self.topic.clone()));
        let convert = move |chunk: Vec<ConsumedRecord>| {
            let (converter, topic) = shared.clone();
            let work = async move {
                let decoded = converter.decode(&topic, &chunk).await?;
                match decoded.failure {
                    Some((_, error)) => Err(error),
                    None => converter.convert(&chunk, &decoded),
                }
            };
            async move { SpawnedTask::spawn(work).await? }
        };
        let batches = chunks.map_ok(convert).try_buffered(self.threads).map_err(Error::into);
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(self.schema()), batches))
    }
}
