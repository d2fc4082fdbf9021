//! The settings of every Parquet file that dlog writes.

use datafusion::arrow::datatypes::SchemaRef;
use parquet::arrow::ArrowWriter;
use parquet::basic::{Compression, ZstdLevel};
use parquet::file::properties::WriterProperties;

/// A writer holds one row group in memory.
const ROW_GROUP_BYTES: usize = 64 << 20;

pub type Writer = ArrowWriter<Vec<u8>>;

pub fn writer(schema: SchemaRef) -> parquet::errors::Result<Writer> {
    let properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_max_row_group_bytes(Some(ROW_GROUP_BYTES));
    ArrowWriter::try_new(Vec::new(), schema, Some(properties.build()))
}
