//! [`Receipt`]: names one lock on one job, as text that is safe in URLs and shells.

use crate::{Offset, PartitionIndex, TopicId};

/// A job and the holder of its lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Receipt {
    /// The id of the job's topic.
    pub topic: TopicId,
    /// Its partition.
    pub partition: PartitionIndex,
    /// Its offset.
    pub offset: Offset,
    /// A random number of the take that has locked it.
    pub holder: u64,
}

impl Receipt {
    /// The text for a worker of `queue`. It ends with a checksum that includes the queue's name.
    /// Otherwise a receipt that was cut off, or came from another queue, could pass for that of a
    /// finished job.
    pub fn text(&self, queue: &str) -> String {
        let fields =
            format!("{:x}-{}-{}-{:x}", self.topic.0, self.partition.0, self.offset.0, self.holder);
        let checksum = crc32c::crc32c_append(crc32c::crc32c(queue.as_bytes()), fields.as_bytes());
        format!("{fields}-{checksum:08x}")
    }

    /// Reads the result of [`Receipt::text`].
    ///
    /// # Errors
    /// If the text is no receipt of this queue.
    pub fn parse(text: &str, queue: &str) -> Result<Receipt, String> {
        let mut fields = text.split('-');
        let mut number = |radix| u64::from_str_radix(fields.next()?, radix).ok();
        let mut read = || {
            Some(Receipt {
                topic: TopicId(number(16)?),
                partition: PartitionIndex(number(10)?.try_into().ok()?),
                offset: Some(Offset(number(10)?)).filter(|offset| *offset <= Offset::MAX)?,
                holder: number(16)?,
            })
        };
        read().filter(|receipt| receipt.text(queue) == text).ok_or_else(|| {
            let shown = &text[..text.floor_char_boundary(100)];
            format!(
                "{shown:?} is not a receipt of this queue; use the `receipt` of a job exactly as \
                 it was taken"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_text_is_a_receipt_of_its_own_queue() {
        let receipt = Receipt {
            topic: TopicId(171),
            partition: PartitionIndex(3),
            offset: Offset(42),
            holder: 7,
        };
        let text = receipt.text("mail");
        assert_eq!(Receipt::parse(&text, "mail"), Ok(receipt));
        assert!(Receipt::parse(&text, "post").is_err());
        let cut = (0..text.len()).map(|end| text[..end].to_owned());
        let changed = [
            text.replacen("-42-", "-43-", 1),
            text.to_uppercase(),
            format!("{text}-0"),
            format!(" {text}"),
        ];
        for wrong in cut.chain(changed) {
            assert!(Receipt::parse(&wrong, "mail").is_err(), "{wrong}");
        }
    }
}
