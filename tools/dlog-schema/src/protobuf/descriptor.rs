//! Counts the declarations of a binary descriptor before it is decoded. Two of its bytes can take
//! hundreds in memory.

use super::wire;
use crate::error::Result;
use crate::limits;
use prost::encoding::WireType;

/// The messages of `descriptor.proto`, by the messages that they contain.
#[derive(Clone, Copy)]
enum Part {
    File,
    Message,
    Enum,
    Service,
    /// It contains only options, in the field of this number.
    WithOptions(u32),
    Options,
    SourceInfo,
    Leaf,
}

impl Part {
    /// The message in the field of this number.
    fn inner(self, number: u32) -> Option<Part> {
        Some(match (self, number) {
            (Part::File, 4) | (Part::Message, 3) => Part::Message,
            (Part::File, 5) | (Part::Message, 4) => Part::Enum,
            (Part::File, 6) => Part::Service,
            (Part::File, 9) => Part::SourceInfo,
            // Fields and extensions.
            (Part::File, 7) | (Part::Message, 2 | 6) => Part::WithOptions(8),
            // Oneofs.
            (Part::Message, 8) => Part::WithOptions(2),
            // Ranges of extensions, and the values of enums.
            (Part::Message, 5) | (Part::Enum, 2) => Part::WithOptions(3),
            // Methods.
            (Part::Service, 2) => Part::WithOptions(4),
            (Part::File, 8) | (Part::Message, 7) | (Part::Enum | Part::Service, 3) => Part::Options,
            (Part::WithOptions(options), _) if number == options => Part::Options,
            // Reserved ranges, uninterpreted options, and locations.
            (Part::Message, 9) | (Part::Enum, 4) | (Part::Options, 999) | (Part::SourceInfo, 1) => {
                Part::Leaf
            }
            _ => return None,
        })
    }

    fn count(self, mut data: &[u8], level: usize) -> Result<usize> {
        let mut count = 0;
        while !data.is_empty() {
            let (number, wire_type) = wire::tag(&mut data)?;
            let rest = data;
            let [start, end] =
                wire::skip(&mut data, (number, wire_type), level)?.map(|left| rest.len() - left);
            if wire_type == WireType::LengthDelimited
                && let Some(inner) = self.inner(number)
            {
                count += 1 + inner.count(&rest[start..end], limits::deeper(level)?)?;
            }
        }
        Ok(count)
    }
}

/// Returns `None` if the data is no descriptor.
pub fn count_declarations(file: &[u8]) -> Option<usize> {
    Part::File.count(file, 0).ok()
}
