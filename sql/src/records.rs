//! From a topic's records to Arrow's batches: [`source`] reads them, [`sample`] finds their
//! [`columns`], and [`convert`] fills those.

mod builder;
pub mod columns;
pub mod convert;
pub mod decoder;
pub mod json;
pub mod numbers;
pub mod parquet;
pub mod sample;
pub mod source;
pub mod times;
pub mod warnings;
