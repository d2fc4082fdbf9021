//! Scans the fields of a protobuf message without decoding it, to learn what decoding costs. An
//! empty element of a list has two bytes in a message, and a hundred when it is decoded.

use bytes::Bytes;
use dlog_memory::{ELEMENT_BYTES, REQUEST_BYTES, RESERVATION_BYTES_MAX, heavy};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// What a record or a header in a `ProduceOnceRequest` costs. It has no entry in the answer.
const RECORD_BYTES: usize = ELEMENT_BYTES / 2;

/// What a partition in a member's heartbeat costs.
const OWNED_BYTES: usize = 64;

/// What a byte of a note on a copy costs. An empty loss has two, and is decoded and then converted.
const NOTE_BYTES: usize = 32;

/// A field of a message.
pub struct Field<'a> {
    pub number: u32,
    /// Its content if it has a length; else empty.
    content: &'a [u8],
    /// The number of bytes after it.
    pub behind: usize,
}

/// The fields of a message, up to the first that is malformed or cut off. The decoder stops there
/// as well.
pub fn fields(mut rest: &[u8]) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || {
        let (number, kind) = decode_key(&mut rest).ok()?;
        let mut content = &[][..];
        if kind == WireType::LengthDelimited {
            let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            (content, rest) = rest.split_at_checked(length)?;
        } else {
            skip_field(kind, number, &mut rest, DecodeContext::default()).ok()?;
        }
        Some(Field { number, content, behind: rest.len() })
    })
}

/// The memory that a request to this method takes beyond its own bytes, while it is decoded and
/// handled. A request with many fields is counted on another thread.
pub async fn decoded_bytes(method: &str, message: &Bytes) -> usize {
    let light = count(method, message, heavy::LIGHT_BYTES_MAX);
    if !heavy::is_heavy(light) {
        return light;
    }
    let method = method.to_owned();
    let message = message.clone();
    heavy::run_if(true, async move { count(&method, &message, RESERVATION_BYTES_MAX) }).await
}

/// Counts until the result is above `bytes_max`. A request with a list inside a list, or with a
/// packed list, needs a case here.
fn count(method: &str, message: &[u8], bytes_max: usize) -> usize {
    let cost = |field: Field<'_>| match (method, field.number) {
        // `records`, each with `headers`.
        ("ProduceOnce", 4) => {
            // Time stamp, key and value are the fields that the record's own cost covers.
            let inner = fields(field.content).take(bytes_max / RECORD_BYTES + 3).count();
            (1 + inner.saturating_sub(3)) * RECORD_BYTES
        }
        ("AppendIf", 1) => count("ProduceOnce", field.content, bytes_max),
        // `cut`, with `open_transactions`.
        ("Consume", 16) => count("", field.content, bytes_max),
        // `partitions`, of at least one byte each.
        ("ListOffsets" | "FetchPositions", 2) => field.content.len().max(1) * ELEMENT_BYTES,
        ("Heartbeat", 8) => ELEMENT_BYTES + field.content.len() * OWNED_BYTES,
        ("NoteCopies", 1) => ELEMENT_BYTES + field.content.len() * NOTE_BYTES,
        _ => ELEMENT_BYTES,
    };
    let mut bytes = REQUEST_BYTES;
    for field in fields(message) {
        bytes = bytes.saturating_add(cost(field));
        if bytes > bytes_max {
            break;
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_protocol::{FILE_DESCRIPTOR_SET, v1};
    use prost::Message;
    use prost_types::field_descriptor_proto::{Label, Type};
    use prost_types::{DescriptorProto, FileDescriptorSet};

    #[test]
    fn elements_count_at_any_depth_and_in_packed_lists() {
        let cost = |method, message: Vec<u8>| {
            count(method, &message, RESERVATION_BYTES_MAX) - REQUEST_BYTES
        };
        let record =
            v1::Record { headers: vec![v1::Header::default(); 12], ..v1::Record::default() };
        let once = v1::ProduceOnceRequest { records: vec![record; 10], ..Default::default() };
        assert_eq!(cost("ProduceOnce", once.encode_to_vec()), 100 * RECORD_BYTES);
        let offsets = v1::ListOffsetsRequest { partitions: vec![0; 100], ..Default::default() };
        assert_eq!(cost("ListOffsets", offsets.encode_to_vec()), 100 * ELEMENT_BYTES);
        let metadata = v1::MetadataRequest {
            topics: vec![v1::TopicSelector::default(); 100],
            ..Default::default()
        };
        assert_eq!(cost("Metadata", metadata.encode_to_vec()), 100 * ELEMENT_BYTES);
    }

    /// The paths of the lists in a message whose elements aren't fields of the request itself.
    fn hidden_lists(all: &[&DescriptorProto], name: &str, path: &str, depth: usize) -> Vec<String> {
        let Some(message) =
            all.iter().find(|message| name.ends_with(&format!(".{}", message.name())))
        else {
            return Vec::new();
        };
        let mut found = Vec::new();
        for field in &message.field {
            let path = format!("{path}.{}", field.number());
            let is_packed = ![Type::Message, Type::String, Type::Bytes].contains(&field.r#type());
            found.extend(
                (field.label() == Label::Repeated && (depth > 0 || is_packed))
                    .then(|| path.clone()),
            );
            found.extend(hidden_lists(all, field.type_name(), &path, depth + 1));
        }
        found
    }

    #[test]
    fn every_nested_or_packed_list_has_its_case() {
        let set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("valid");
        let all: Vec<_> = set.file.iter().flat_map(|file| &file.message_type).collect();
        let services = set
            .file
            .iter()
            .flat_map(|file| &file.service)
            .filter(|service| !service.name().ends_with("Peer"));
        let methods = services.flat_map(|service| &service.method);
        let found: Vec<_> = methods
            .flat_map(|call| hidden_lists(&all, call.input_type(), call.name(), 0))
            .collect();
        assert_eq!(
            found,
            [
                "ProduceOnce.4.4",
                "Consume.16.2",
                "ListOffsets.2",
                "Heartbeat.8.3",
                "FetchPositions.2.3",
                "AppendIf.1.4",
                "AppendIf.1.4.4",
                "NoteCopies.1.3",
                "NoteCopies.1.4",
                "NoteCopies.1.5"
            ]
        );
    }
}
