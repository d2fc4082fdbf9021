//! Follows the positions of a [`Consumer`] that wants no records.

use super::Consumer;
use crate::error::Error;
use dlog_core::Offset;

impl Consumer {
    /// Waits until a partition's position moves, and returns it. This replaces [`Consumer::next`]
    /// for a consumer of offsets only, and isn't part of the stable interface.
    #[doc(hidden)]
    pub async fn advance(&mut self) -> Option<Result<(u32, Offset), Error>> {
        loop {
            match self.chunks.recv().await? {
                Ok(chunk) => {
                    let Some((partition, next)) = chunk.passed.or(chunk.moved) else { continue };
                    self.positions.insert(partition, next);
                    return Some(Ok((partition, next)));
                }
                Err(error) => return Some(Err(error)),
            }
        }
    }
}
