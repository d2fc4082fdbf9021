//! The path before the data, which says which message of its file a record has.
//!
//! It has an index for each level of nesting. Java counts the messages that the registry's text
//! spells out. Other clients count those of a descriptor, which has one more for each map.

use super::decode::decode;
use super::{Id, Message, Protobuf};
use crate::error::{Error, Result};
use crate::limits::PROTO_LEVELS_MAX;
use crate::{Decoded, Forms, Frame, varint};

impl Protobuf {
    pub fn decode(&self, frame: &Frame<'_>, forms: Forms) -> Result<Decoded> {
        let mut data = frame.data;
        if frame.message.is_some() {
            return decode(self, self.message(frame.message)?, data, forms);
        }
        let path = match frame.in_header {
            Some([]) => vec![0],
            Some(mut header) => read_path(&mut header)?,
            None => read_path(&mut data)?,
        };
        let of_java = self.at(&path, |message| !message.is_implicit);
        let of_descriptor = self.at(&path, |_| true);
        // Java counts no entries at all if it normalizes its schemas.
        let of_normalized = self.at(&path, |message| !message.is_entry);
        let mut candidates = [of_java, of_descriptor, of_normalized].into_iter().flatten();
        let first = candidates
            .next()
            .ok_or_else(|| Error::new(format!("the schema has no message at the path {path:?}")))?;
        let other_that_fits = |id: Id| {
            if id == first {
                return None;
            }
            decode(self, id, data, forms).ok().filter(|decoded| decoded.is_complete)
        };
        match decode(self, first, data, forms) {
            Ok(decoded) if decoded.is_complete => {
                let also_fits =
                    of_descriptor.and_then(other_that_fits).and_then(|other| other.message);
                Ok(Decoded { also_fits, ..decoded })
            }
            misfit => candidates.find_map(other_that_fits).map_or(misfit, Ok),
        }
    }

    fn at(&self, path: &[usize], is_counted: fn(&Message) -> bool) -> Option<Id> {
        let (first, rest) = path.split_first()?;
        let child = |parent: Id, index: &usize| {
            let mut counted =
                self.messages[parent].nested.iter().filter(|id| is_counted(&self.messages[**id]));
            counted.nth(*index).copied().filter(|id| !self.messages[*id].is_entry)
        };
        rest.iter().try_fold(*self.roots.get(*first)?, child)
    }

    /// Writes the path as Java does.
    pub fn write_path(&self, id: Id, out: &mut Vec<u8>) {
        let index = |id: Id| {
            let siblings = self.messages[id]
                .parent
                .map_or(&self.roots, |parent| &self.messages[parent].nested);
            siblings
                .iter()
                .filter(|other| **other < id && !self.messages[**other].is_implicit)
                .count()
        };
        let mut path = Vec::from_iter(
            std::iter::successors(Some(id), |id| self.messages[*id].parent).map(index),
        );
        if path == [0] {
            path.clear();
        }
        varint::write_zigzag(out, path.len() as i64);
        path.into_iter().rev().for_each(|index| varint::write_zigzag(out, index as i64));
    }
}

/// Reads a count and so many indexes. A count of zero stands for the first message.
fn read_path(data: &mut &[u8]) -> Result<Vec<usize>> {
    let mut next = || {
        let number = usize::try_from(varint::read_zigzag(data)?);
        number.map_err(|_| Error::new("the path to the message has a negative number"))
    };
    match next()? {
        0 => Ok(vec![0]),
        count @ ..=PROTO_LEVELS_MAX => (0..count).map(|_| next()).collect(),
        _ => Err(Error::new("the path to the message is too long")),
    }
}
