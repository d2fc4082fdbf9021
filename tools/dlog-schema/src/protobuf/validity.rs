//! What keeps Protobuf's own libraries from loading a file whose records dlog could read.
//!
//! A compiler refuses more, but Kafka Connect registers such files, and their clients work.

use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use std::collections::BTreeSet;

/// Why clients can't load this file, if they can't.
pub fn unparsable(file: &FileDescriptorProto) -> Option<String> {
    in_scope(&file.message_type, &file.enum_type, file.syntax() == "proto3")
}

fn in_scope(
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
    is_proto3: bool,
) -> Option<String> {
    let mut names = BTreeSet::new();
    let mut all = messages
        .iter()
        .map(DescriptorProto::name)
        .chain(enums.iter().map(EnumDescriptorProto::name));
    if let Some(name) = all.find(|name| !names.insert(*name)) {
        return Some(format!("it defines {name} twice"));
    }
    for one in enums {
        let name = one.name();
        match one.value.first() {
            None => return Some(format!("the enum {name} has no value")),
            Some(first) if is_proto3 && first.number() != 0 => {
                return Some(format!("the first value of the enum {name} must be 0 in proto3"));
            }
            Some(_) => {}
        }
    }
    messages
        .iter()
        .find_map(|message| in_scope(&message.nested_type, &message.enum_type, is_proto3))
}
