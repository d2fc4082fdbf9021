//! The integers of variable length that Avro and Protobuf share. The signed ones are Kafka's too.

use crate::error::{Error, Result};
use dlog_core::varint::{VarintError, read_i64};

pub use dlog_core::varint::write as write_zigzag;

pub fn write(out: &mut Vec<u8>, number: u64) {
    prost::encoding::encode_varint(number, out);
}

pub fn read_zigzag(data: &mut &[u8]) -> Result<i64> {
    let mut length = 0;
    let number = read_i64(data, &mut length).map_err(|error| match error {
        VarintError::Short => Error::cut_short(),
        VarintError::Overflow => Error::new("an integer has more than 64 bits"),
    })?;
    *data = &data[length..];
    Ok(number)
}
