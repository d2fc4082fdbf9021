//! [`Rows`]: a statement's result, in types that every client knows.

use crate::error::{Kind, Result};
use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, StringArray};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use std::sync::Arc;
use tokio::sync::mpsc;

pub struct Rows {
    pub schema: SchemaRef,
    /// The result is complete only if these end without an error.
    pub batches: BoxStream<'static, Result<RecordBatch>>,
}

impl Rows {
    pub fn of(batch: RecordBatch) -> Rows {
        Rows { schema: batch.schema(), batches: stream::iter([Ok(batch)]).boxed() }
    }

    /// Waits for the [`header`] of a running statement.
    pub(super) async fn receive(
        sent: mpsc::Receiver<RecordBatch>,
        end: BoxFuture<'static, Result<()>>,
    ) -> Result<Rows> {
        let mut batches = sent_by(end, sent);
        let header = batches
            .try_next()
            .await?
            .ok_or_else(|| Kind::Internal.error("the statement has no result"))?;
        Ok(Rows { schema: header.schema(), batches })
    }
}

/// What `work` sends, and its error if it fails. Polling the stream also runs the work.
pub(super) fn sent_by<T: Send + 'static>(
    work: BoxFuture<'static, Result<()>>,
    mut sent: mpsc::Receiver<T>,
) -> BoxStream<'static, Result<T>> {
    let sent = stream::poll_fn(move |context| sent.poll_recv(context)).map(Ok);
    let failure = work.into_stream().filter_map(async |end| end.err().map(Err));
    stream::select(sent, failure).boxed()
}

/// The first batch that a statement sends, which tells its schema.
pub(super) fn header(schema: &SchemaRef) -> RecordBatch {
    RecordBatch::new_empty(Arc::clone(schema))
}

/// A schema without the layouts that only new versions of Arrow have.
pub(super) fn plain(schema: &Schema) -> SchemaRef {
    fn plain_type(data_type: &DataType) -> DataType {
        match data_type {
            DataType::Utf8View | DataType::LargeUtf8 | DataType::Null => DataType::Utf8,
            DataType::BinaryView | DataType::LargeBinary | DataType::FixedSizeBinary(_) => {
                DataType::Binary
            }
            DataType::Dictionary(_, values) => plain_type(values),
            DataType::List(item) => DataType::new_list(plain_type(item.data_type()), true),
            other => other.clone(),
        }
    }
    let fields = schema
        .fields()
        .iter()
        .map(|field| Field::new(field.name(), plain_type(field.data_type()), true));
    Schema::new(Vec::from_iter(fields)).into()
}

/// Gives a batch the names and types of `schema`. A value that doesn't fit is an error.
pub fn conform(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    let columns = batch.columns().iter().zip(schema.fields()).map(|(array, field)| {
        cast_with_options(array, field.data_type(), &strict).map_err(|error| {
            match array.data_type() {
                DataType::Decimal128(..) => Kind::Data
                    .error(format!("{} is out of range for bigint", field.name()))
                    .with_advice("cast it with ::decimal(38,0)"),
                _ => error.into(),
            }
        })
    });
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(
        Arc::clone(schema),
        columns.collect::<Result<_>>()?,
        &options,
    )?)
}

/// A batch with columns of text.
pub fn texts<const N: usize>(
    names: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> RecordBatch {
    let rows = Vec::from_iter(rows);
    let column = |at: usize| {
        Arc::new(StringArray::from_iter_values(rows.iter().map(|row| &row[at]))) as ArrayRef
    };
    RecordBatch::try_from_iter(names.into_iter().zip((0..N).map(column)))
        .expect("the columns have one length")
}
