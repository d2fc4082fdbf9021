//! The topics in the metadata of a Kafka consumer that joins a group.
//!
//! The format is big-endian: version (i16), count of topics (i32), then the length (i16) and name
//! of each topic. Newer versions append fields.

/// Returns the topics, or `None` if the metadata has another format.
pub(crate) fn topics(metadata: &[u8]) -> Option<Vec<String>> {
    let mut rest = metadata;
    let mut take = |bytes: usize| {
        let (taken, left) = rest.split_at_checked(bytes)?;
        rest = left;
        Some(taken)
    };
    take(2)?;
    let count = i32::from_be_bytes(take(4)?.try_into().ok()?);
    let mut topics = Vec::new();
    for _ in 0..count {
        let length = usize::try_from(i16::from_be_bytes(take(2)?.try_into().ok()?)).ok()?;
        topics.push(String::from_utf8(take(length)?.to_vec()).ok()?);
    }
    Some(topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topics_of_a_consumer_are_read_and_nothing_else_panics() {
        let metadata = b"\0\x01\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff";
        assert_eq!(topics(metadata), Some(vec!["a".to_owned(), "bc".to_owned()]));
        for end in 0..13 {
            assert_eq!(topics(&metadata[..end]), None);
        }
        assert_eq!(topics(b"\0\0\x7f\xff\xff\xff"), None);
    }
}
