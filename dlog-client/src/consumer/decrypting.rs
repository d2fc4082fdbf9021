//! Verifies and decrypts a [`Consumer`]'s records as the caller takes them. So the readers, with
//! their retries and reconnects, know nothing of encryption.

use super::{ConsumedRecord, Consumer};
use crate::encryption::{Decryption, Opener, Refusals};
use crate::error::Error;
use dlog_core::{ErrorCode, Offset};

/// Checks that a consumer may begin to decrypt.
pub(crate) fn check_decryption(decrypts: bool, is_selective: bool) -> Result<(), Error> {
    let refuse = |message: &str| Err(Error::rejected(ErrorCode::InvalidArgument, message));
    if decrypts {
        return refuse("the consumer decrypts already; give all keys in one Decryption");
    }
    if is_selective {
        return refuse(
            "a consumer that decrypts must get all records and values; use Decryption::filter",
        );
    }
    Ok(())
}

impl Consumer {
    /// Verifies and decrypts all records from now on; see [`encryption`](crate::encryption). Call
    /// it before the first record. Records then come as their producer gave them.
    ///
    /// A record that can't be verified is never returned. It ends the stream with `corrupt_data`,
    /// [`Error::unverified`] says why, and [`Consumer::positions`] stays at it.
    ///
    /// # Errors
    /// `invalid_argument` if the decryption names no [producers](Decryption::trust), the consumer
    /// decrypts already, or its client has a [`Selection`](crate::Selection); use
    /// [`Decryption::filter`] instead.
    pub fn decrypting(mut self, decryption: Decryption) -> Result<Consumer, Error> {
        check_decryption(self.opener.is_some(), self.is_selective)?;
        decryption.check()?;
        let mut opener = Opener::new(decryption, self.topic_name());
        for (partition, _) in self.positions().into_iter().filter(|(_, next)| *next == Offset::ZERO)
        {
            opener.begins_at_zero(partition);
        }
        self.opener = Some(Box::new(opener));
        Ok(self)
    }

    /// Lets a consumer that decrypts share its refusals with its group.
    pub(crate) fn share_refusals(&mut self, refusals: &Refusals) {
        self.opener.iter_mut().for_each(|opener| opener.join(refusals));
    }

    /// Notes that a reader begins or goes on at an offset that doesn't follow its last record.
    pub(super) fn note_move(&mut self, moved: Option<(u32, Offset)>) {
        if let (Some(opener), Some((partition, next))) = (&mut self.opener, moved) {
            opener.goes_on_at(partition, next);
        }
    }

    /// The next record of the current chunk that the caller gets, or the error that ends the
    /// stream.
    #[inline]
    pub(super) fn next_of_chunk(&mut self) -> Option<Result<ConsumedRecord, Error>> {
        let Some(opener) = &mut self.opener else { return self.current.pop_front().map(Ok) };
        loop {
            let found = self.current.pop_front()?;
            let partition = found.partition;
            let offset = found.offset;
            match opener.open(found) {
                Ok(Some(found)) => return Some(Ok(found)),
                // A group commits past it, as past a gap.
                Ok(None) => _ = self.passed.insert(partition, offset.plus(1)),
                Err(unverified) => {
                    self.current.clear();
                    (self.chunk_end, self.failed) = (Some((partition, offset)), true);
                    return Some(Err(unverified.into()));
                }
            }
        }
    }
}
