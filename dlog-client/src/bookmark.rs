//! [`Bookmark`]: a position in a topic as text. Pages have it as `next` and `end`, events as their
//! id.
//!
//! In `0:17,1:5,*@7` there is an offset for each partition, `*` if the read was of all partitions,
//! and the topic's id. The last two are optional, so that people can write `0:17`.

use dlog_core::{Offset, TopicId};
use std::collections::BTreeMap;
use std::fmt;

/// It isn't part of the stable interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bookmark {
    /// The next offset of each partition.
    pub offsets: BTreeMap<u32, u64>,
    /// Whether it covers the whole topic. Partitions that it lacks were added later.
    pub is_of_all: bool,
    /// The topic that the offsets belong to. A name can pass to another topic, an id can't.
    pub topic: Option<TopicId>,
}

impl Bookmark {
    /// `None` if the text is no bookmark.
    pub fn parse(text: &str) -> Option<Bookmark> {
        let (text, topic) = match text.split_once('@') {
            Some((text, id)) => (text, Some(TopicId(id.parse().ok()?))),
            None => (text, None),
        };
        let (text, is_of_all) = text.strip_suffix(",*").map_or((text, false), |text| (text, true));
        let one = |part: &str| {
            let (partition, offset) = part.split_once(':')?;
            Some((
                partition.parse().ok()?,
                offset.parse().ok().filter(|offset| *offset <= Offset::MAX.0)?,
            ))
        };
        Some(Bookmark {
            offsets: text.split(',').map(one).collect::<Option<_>>()?,
            is_of_all,
            topic,
        })
    }
}

impl fmt::Display for Bookmark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, (partition, offset)) in self.offsets.iter().enumerate() {
            write!(f, "{}{partition}:{offset}", if number > 0 { "," } else { "" })?;
        }
        if self.is_of_all {
            f.write_str(",*")?;
        }
        self.topic.map_or(Ok(()), |topic| write!(f, "@{}", topic.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_read_as_it_was_written() {
        let whole = Bookmark {
            offsets: [(0, 17), (3, 5)].into(),
            is_of_all: true,
            topic: Some(TopicId(7)),
        };
        assert_eq!(Bookmark::parse("0:17,3:5,*@7"), Some(whole));
        for text in ["0:17,3:5,*@7", "0:17,3:5@7", "0:17,*", "0:17,3:5"] {
            assert_eq!(Bookmark::parse(text).expect(text).to_string(), text);
        }
        for other in [
            "earliest",
            "-10",
            "17",
            "@2013-07-01T00:00:00Z",
            "@7",
            "0:x",
            "",
            "0:1,",
            "*@7",
            "0:1@",
            "0:1@x",
        ] {
            assert_eq!(Bookmark::parse(other), None, "{other}");
        }
    }
}
