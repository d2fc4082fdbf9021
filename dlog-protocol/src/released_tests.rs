//! What version 0.9.0 has on the wire stays as it is. Later versions gain messages, fields, values
//! and methods, and lose one only with an upgrade note.

use prost::Message;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorSet, ServiceDescriptorProto,
};
use std::collections::BTreeSet;

/// A line for each field, value and method, as [`listing`] writes them. One that has left begins
/// with `gone`, and a house rule looks for its upgrade note.
const RELEASED: &str = include_str!("../released.txt");

fn listing(set: &FileDescriptorSet) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for file in set.file.iter().filter(|file| file.package().starts_with("dlog.")) {
        file.message_type.iter().for_each(|message| fields(file.package(), message, &mut lines));
        file.enum_type.iter().for_each(|found| values(file.package(), found, &mut lines));
        file.service.iter().for_each(|service| methods(file.package(), service, &mut lines));
    }
    lines
}

fn fields(scope: &str, message: &DescriptorProto, lines: &mut BTreeSet<String>) {
    let scope = format!("{scope}.{}", message.name());
    for field in &message.field {
        let kind = match field.r#type() {
            Type::Message | Type::Enum => field.type_name().to_owned(),
            plain => plain.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
        };
        let label = match (field.label(), field.proto3_optional()) {
            (Label::Repeated, _) => "repeated ",
            (_, true) => "optional ",
            _ if field.oneof_index.is_some() => "oneof ",
            _ => "",
        };
        lines.insert(format!("{scope}.{} = {}: {label}{kind}", field.name(), field.number()));
    }
    message.nested_type.iter().for_each(|nested| fields(&scope, nested, lines));
    message.enum_type.iter().for_each(|found| values(&scope, found, lines));
}

fn values(scope: &str, found: &EnumDescriptorProto, lines: &mut BTreeSet<String>) {
    lines.extend(
        found
            .value
            .iter()
            .map(|value| format!("{scope}.{}.{} = {}", found.name(), value.name(), value.number())),
    );
}

fn methods(scope: &str, service: &ServiceDescriptorProto, lines: &mut BTreeSet<String>) {
    let stream = |streams| if streams { "stream " } else { "" };
    lines.extend(service.method.iter().map(|method| {
        let (takes, gives) = (stream(method.client_streaming()), stream(method.server_streaming()));
        let (input, output) = (method.input_type(), method.output_type());
        format!("{scope}.{}.{}({takes}{input}) {gives}{output}", service.name(), method.name())
    }));
}

#[test]
fn what_was_released_is_still_there() {
    let now = listing(&FileDescriptorSet::decode(crate::FILE_DESCRIPTOR_SET).expect("own bytes"));
    if std::env::var_os("DLOG_RELEASED_UPDATE").is_some() {
        let text = String::from_iter(now.iter().map(|line| format!("{line}\n")));
        std::fs::write("released.txt", text).expect("written");
    }
    let is_missing = |line: &&str| !line.starts_with("gone ") && !now.contains(*line);
    let missing: Vec<&str> = RELEASED.lines().filter(is_missing).collect();
    assert!(RELEASED.lines().count() > 600 && missing.is_empty(), "gone or changed: {missing:#?}");
}
