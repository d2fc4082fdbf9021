//! The subscriptions and assignments of Kafka's classic consumers. Both are big-endian, begin with
//! a version (i16), and get new fields only at their ends.
//!
//! | | fields |
//! |---|---|
//! | subscription | topics; user data; from version 1 its partitions; from version 2 its generation |
//! | assignment | partitions; user data |
//!
//! A list has its count (i32), a name its length (i16), and user data its length (i32, -1 for none).
//! Partitions are a list of topics, each with a list of numbers (i32).

use bytes::{Buf, BufMut, Bytes};

/// Partitions by the names of their topics.
pub type NamedPartitions = Vec<(String, Vec<u32>)>;

/// What a member says when it joins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscribed {
    pub topics: Vec<String>,
    /// What it goes on reading during a rebalance. An eager member has released everything.
    pub owned: NamedPartitions,
    /// The generation in which it got those; -1 if it doesn't say.
    pub generation: i32,
}

/// Returns the topics, or `None` if the metadata has another format.
pub(crate) fn topics(mut metadata: &[u8]) -> Option<Vec<String>> {
    metadata.try_get_i16().ok()?;
    list(&mut metadata, name)
}

/// Returns `None` if the metadata has another format.
pub fn subscription(mut metadata: &[u8]) -> Option<Subscribed> {
    let rest = &mut metadata;
    let version = rest.try_get_i16().ok()?;
    let topics = list(rest, name)?;
    user_data(rest)?;
    // kafka-go says version 1, and leaves that version's field out.
    let owned = if version >= 1 && !rest.is_empty() { partitions(rest)? } else { Vec::new() };
    let generation = if version >= 2 { rest.try_get_i32().ok()? } else { -1 };
    Some(Subscribed { topics, owned, generation })
}

/// Returns the partitions and the user data, or `None` if the assignment has another format. No
/// bytes mean no partitions.
pub fn assignment(mut bytes: &[u8]) -> Option<(NamedPartitions, &[u8])> {
    if bytes.is_empty() {
        return Some((Vec::new(), bytes));
    }
    bytes.try_get_i16().ok()?;
    Some((partitions(&mut bytes)?, user_data(&mut bytes)?))
}

/// Encodes it in the first version, which every client reads.
pub fn encode_assignment(assigned: &NamedPartitions) -> Bytes {
    let mut bytes = Vec::new();
    bytes.put_i16(0);
    put_partitions(&mut bytes, assigned);
    bytes.put_i32(-1);
    bytes.into()
}

/// Encodes it as a client does.
pub fn encode_subscription(subscribed: &Subscribed) -> Bytes {
    let mut bytes = Vec::new();
    bytes.put_i16(2);
    bytes.put_i32(subscribed.topics.len() as i32);
    subscribed.topics.iter().for_each(|topic| put_name(&mut bytes, topic));
    bytes.put_i32(-1);
    put_partitions(&mut bytes, &subscribed.owned);
    bytes.put_i32(subscribed.generation);
    bytes.into()
}

fn put_name(bytes: &mut Vec<u8>, name: &str) {
    bytes.put_i16(name.len() as i16);
    bytes.put_slice(name.as_bytes());
}

fn put_partitions(bytes: &mut Vec<u8>, all: &NamedPartitions) {
    bytes.put_i32(all.len() as i32);
    for (topic, indexes) in all {
        put_name(bytes, topic);
        bytes.put_i32(indexes.len() as i32);
        indexes.iter().for_each(|index| bytes.put_u32(*index));
    }
}

/// A client has chosen the count, so no memory is reserved by it.
fn list<T>(rest: &mut &[u8], item: impl Fn(&mut &[u8]) -> Option<T>) -> Option<Vec<T>> {
    let mut items = Vec::new();
    for _ in 0..rest.try_get_i32().ok()? {
        items.push(item(rest)?);
    }
    Some(items)
}

fn name(rest: &mut &[u8]) -> Option<String> {
    let length = usize::try_from(rest.try_get_i16().ok()?).ok()?;
    String::from_utf8(rest.split_off(..length)?.to_vec()).ok()
}

fn user_data<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(rest.try_get_i32().ok()?).unwrap_or(0);
    rest.split_off(..length)
}

fn partitions(rest: &mut &[u8]) -> Option<NamedPartitions> {
    list(rest, |rest| Some((name(rest)?, list(rest, |rest| rest.try_get_u32().ok())?)))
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

    #[test]
    fn what_is_encoded_is_read_again_and_no_part_of_it() {
        let owned = vec![("t".to_owned(), vec![0, 7])];
        let subscribed =
            Subscribed { topics: vec!["t".into()], owned: owned.clone(), generation: 3 };
        let bytes = encode_subscription(&subscribed);
        assert_eq!(subscription(&bytes), Some(subscribed));
        assert!((0..bytes.len()).all(|end| subscription(&bytes[..end]).is_none()));

        let bytes = encode_assignment(&owned);
        assert_eq!(assignment(&bytes), Some((owned.clone(), &b""[..])));
        assert!((1..bytes.len()).all(|end| assignment(&bytes[..end]).is_none()));
        let with_data = [&bytes[..bytes.len() - 4], b"\0\0\0\x01x"].concat();
        assert_eq!(assignment(&with_data), Some((owned, &b"x"[..])));
    }
}
