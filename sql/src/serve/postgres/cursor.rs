//! [`Cursor`]: the rows that a client has yet to get.

use super::copy::{BINARY_TRAILER, Copy};
use super::values::Encoder;
use super::wire::Wire;
use crate::engine::rows::Rows;
use crate::error::Result;
use datafusion::arrow::array::RecordBatch;
use futures::TryStreamExt;
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::copy::{CopyData, CopyDone, CopyOutResponse};
use pgwire::messages::data::DataRow;

pub struct Cursor {
    pub rows: Rows,
    /// It is encoded only when it is sent, since each `FETCH` chooses its own format.
    rest: RecordBatch,
}

impl Cursor {
    pub fn new(rows: Rows) -> Cursor {
        Cursor { rest: RecordBatch::new_empty(rows.schema.clone()), rows }
    }

    /// Sends the messages that `message` makes of the next rows. Returns their number, which is
    /// below `most` at the end.
    pub async fn send(
        &mut self,
        wire: &mut Wire,
        encoder: &Encoder,
        most: u64,
        mut message: impl FnMut(DataRow) -> Option<Backend>,
    ) -> Result<u64> {
        let mut count = 0;
        while count < most {
            if self.rest.num_rows() == 0 {
                let Some(batch) = wire.wait(self.rows.batches.try_next()).await? else { break };
                self.rest = batch;
            }
            let taken = (most - count).min(self.rest.num_rows() as u64) as usize;
            let rows = tokio::task::block_in_place(|| encoder.encode(&self.rest.slice(0, taken)))?;
            self.rest = self.rest.slice(taken, self.rest.num_rows() - taken);
            for row in rows {
                if let Some(message) = message(row) {
                    wire.send(message).await?;
                }
            }
            count += taken as u64;
        }
        Ok(count)
    }

    /// Returns the number of rows.
    pub async fn copy(&mut self, wire: &mut Wire, encoder: &Encoder, copy: &Copy) -> Result<u64> {
        let data = |bytes: Vec<u8>| Backend::CopyData(CopyData::new(bytes.into()));
        let formats = vec![i16::from(copy.is_binary); self.rows.schema.fields().len()];
        wire.send(Backend::CopyOutResponse(CopyOutResponse::new(
            copy.is_binary.into(),
            formats.len() as i16,
            formats,
        )))
        .await?;
        let mut header =
            copy.header(self.rows.schema.fields().iter().map(|field| field.name().as_str()));
        if !copy.is_binary && !header.is_empty() {
            wire.send(data(std::mem::take(&mut header))).await?;
        }
        // Readers expect the binary header in the message of the first row.
        let count = self
            .send(wire, encoder, u64::MAX, |row| {
                Some(data([std::mem::take(&mut header), copy.row(row)].concat()))
            })
            .await?;
        if copy.is_binary {
            wire.send(data([&header, BINARY_TRAILER].concat())).await?;
        }
        wire.send(Backend::CopyDone(CopyDone::new())).await?;
        Ok(count)
    }
}
