//! Writes a descriptor as a `.proto` file. It prints only the options that are given as text.

use prost::encoding::MAX_TAG;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    ServiceDescriptorProto, UninterpretedOption,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

/// How maps are written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Maps {
    /// Always as `map<…>`.
    Short,
    /// As a nested message if other messages follow it. Records name those by their indexes, and
    /// Java counts only the messages that it sees in the text.
    InPlace,
}

/// The options of a declaration, each as `name = value`.
macro_rules! options {
    ($declaration:expr) => {
        options_of(
            $declaration.options.as_ref().map_or(&[], |options| &options.uninterpreted_option),
        )
    };
}

/// The nested messages that are written as part of a field, by their names.
type Inline<'a> = BTreeMap<&'a str, &'a DescriptorProto>;

struct Printer {
    text: String,
    level: usize,
    is_proto3: bool,
    maps: Maps,
}

pub fn file(file: &FileDescriptorProto, maps: Maps) -> String {
    let mut printer =
        Printer { text: String::new(), level: 0, is_proto3: file.syntax() == "proto3", maps };
    printer.line(if printer.is_proto3 { "syntax = \"proto3\";" } else { "syntax = \"proto2\";" });
    if !file.package().is_empty() {
        printer.line(&format!("package {};", file.package()));
    }
    for (index, name) in (0..).zip(&file.dependency) {
        let marks = [("public ", &file.public_dependency), ("weak ", &file.weak_dependency)];
        let mark =
            marks.iter().find(|(_, marked)| marked.contains(&index)).map_or("", |(mark, _)| mark);
        printer.line(&format!("import {mark}{};", quoted(name.as_bytes())));
    }
    printer.options(options!(file));
    let inline = printer.types(&file.message_type, &file.enum_type, file.extension.iter());
    printer.extensions(&file.extension, &inline);
    file.service.iter().for_each(|service| printer.service(service));
    printer.text
}

pub fn is_entry(message: &DescriptorProto) -> bool {
    let is_marked = message.options.as_ref().is_some_and(|options| options.map_entry());
    is_marked || options!(message).iter().any(|option| option == "map_entry = true")
}

pub fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for sign in chunk.valid().chars() {
            let _ = match sign {
                '"' | '\\' => write!(text, "\\{sign}"),
                _ if sign.is_ascii_control() => write!(text, "\\{:03o}", u32::from(sign)),
                _ => write!(text, "{sign}"),
            };
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    text + "\""
}

fn options_of(options: &[UninterpretedOption]) -> Vec<String> {
    let one = |option: &UninterpretedOption| {
        let parts = option.name.iter().map(|part| {
            if part.is_extension { format!("({})", part.name_part) } else { part.name_part.clone() }
        });
        let values = [
            option.identifier_value.clone(),
            option.positive_int_value.map(|number| number.to_string()),
            option.negative_int_value.map(|number| number.to_string()),
            option.double_value.map(|number| format!("{number:?}")),
            option.string_value.as_deref().map(quoted),
            option.aggregate_value.as_ref().map(|members| format!("{{ {members} }}")),
        ];
        (Vec::from_iter(parts).join("."), values.into_iter().flatten().next().unwrap_or_default())
    };
    let mut all = Vec::from_iter(options.iter().map(one));
    // The values of a repeated option keep their order.
    all.sort_by(|(one, _), (other, _)| one.cmp(other));
    all.into_iter().map(|(name, value)| format!("{name} = {value}")).collect()
}

fn in_brackets(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

fn range(first: i32, last: i32, max: i32) -> String {
    match last {
        _ if first == last => first.to_string(),
        _ if last == max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}

fn type_of(field: &FieldDescriptorProto) -> String {
    field
        .type_name
        .clone()
        .unwrap_or_else(|| field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase())
}

fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    let capitalized =
        |word: &str| word.get(..1).map(|first| first.to_ascii_uppercase() + &word[1..]);
    first + &String::from_iter(words.filter_map(capitalized))
}

/// The name that a compiler gives to the entry of this map.
fn entry_name(field: &FieldDescriptorProto) -> String {
    camel_case(&format!("_{}_entry", field.name()))
}

impl Printer {
    fn line(&mut self, line: &str) {
        let _ = writeln!(self.text, "{:indent$}{line}", "", indent = 2 * self.level);
    }

    fn block(&mut self, head: &str, body: impl FnOnce(&mut Printer)) {
        if self.level == 0 {
            self.line("");
        }
        self.line(&format!("{head} {{"));
        self.level += 1;
        body(self);
        self.level -= 1;
        self.line("}");
    }

    fn options(&mut self, options: Vec<String>) {
        options.iter().for_each(|option| self.line(&format!("option {option};")));
    }

    /// Prints the types of a scope, except those that belong to one of its `fields`.
    fn types<'a>(
        &mut self,
        messages: &'a [DescriptorProto],
        enums: &[EnumDescriptorProto],
        fields: impl Iterator<Item = &'a FieldDescriptorProto> + Clone,
    ) -> Inline<'a> {
        let type_name = |field: &'a FieldDescriptorProto| crate::short_name(field.type_name());
        let groups = BTreeSet::from_iter(
            fields.clone().filter(|it| it.r#type() == Type::Group).map(type_name),
        );
        let maps = fields.filter(|field| {
            field.label() == Label::Repeated && type_name(field) == entry_name(field)
        });
        let maps = BTreeSet::from_iter(maps.map(type_name));
        let last_plain = messages.iter().rposition(|message| !is_entry(message));
        let mut inline = Inline::new();
        for (index, message) in messages.iter().enumerate() {
            let is_map =
                is_entry(message) && message.field.len() == 2 && maps.contains(message.name());
            if groups.contains(message.name())
                || (is_map && (self.maps == Maps::Short || Some(index) > last_plain))
            {
                inline.insert(message.name(), message);
            } else {
                self.block(&format!("message {}", message.name()), |printer| {
                    printer.members(message)
                });
            }
        }
        enums.iter().for_each(|symbols| self.symbols(symbols));
        inline
    }

    fn members(&mut self, message: &DescriptorProto) {
        self.options(options!(message));
        let inline = self.types(
            &message.nested_type,
            &message.enum_type,
            message.field.iter().chain(&message.extension),
        );
        // An `optional` has a oneof to itself.
        let oneof_of = |field: &FieldDescriptorProto| {
            if field.proto3_optional() { None } else { field.oneof_index }
        };
        let mut oneofs: BTreeMap<i32, Vec<&FieldDescriptorProto>> = BTreeMap::new();
        for field in &message.field {
            oneof_of(field)
                .into_iter()
                .for_each(|index| oneofs.entry(index).or_default().push(field));
        }
        for field in &message.field {
            let Some(index) = oneof_of(field) else {
                self.field(field, self.label(field), &inline);
                continue;
            };
            if let Some((oneof, fields)) =
                message.oneof_decl.get(index as usize).zip(oneofs.remove(&index))
            {
                self.block(&format!("oneof {}", oneof.name()), |printer| {
                    printer.options(options!(oneof));
                    fields.iter().for_each(|field| printer.field(field, "", &inline));
                });
            }
        }
        let exclusive = |start: i32, end: i32| range(start, end.saturating_sub(1), MAX_TAG as i32);
        for open in &message.extension_range {
            self.line(&format!(
                "extensions {}{};",
                exclusive(open.start(), open.end()),
                in_brackets(&options!(open))
            ));
        }
        self.reserved(
            message.reserved_range.iter().map(|it| exclusive(it.start(), it.end())),
            &message.reserved_name,
        );
        self.extensions(&message.extension, &inline);
    }

    fn label(&self, field: &FieldDescriptorProto) -> &'static str {
        match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if self.is_proto3 && !field.proto3_optional() => "",
            Label::Optional => "optional ",
        }
    }

    fn field(&mut self, field: &FieldDescriptorProto, label: &str, inline: &Inline<'_>) {
        let mut options = options!(field);
        if let Some(name) =
            field.json_name.as_ref().filter(|name| **name != camel_case(field.name()))
        {
            options.insert(0, format!("json_name = {}", quoted(name.as_bytes())));
        }
        if let Some(default) = &field.default_value {
            let value = match field.r#type() {
                Type::String => quoted(default.as_bytes()),
                // A descriptor has these with their escapes.
                Type::Bytes => format!("\"{default}\""),
                _ => default.clone(),
            };
            options.insert(0, format!("default = {value}"));
        }
        let name = field.name();
        let rest = format!("= {}{}", field.number(), in_brackets(&options));
        match inline.get(crate::short_name(field.type_name())) {
            Some(group) if field.r#type() == Type::Group => {
                self.block(&format!("{label}group {} {rest}", group.name()), |printer| {
                    printer.members(group)
                });
            }
            Some(entry) if is_entry(entry) && entry.name() == entry_name(field) => {
                self.line(&format!(
                    "map<{}, {}> {name} {rest};",
                    type_of(&entry.field[0]),
                    type_of(&entry.field[1])
                ));
            }
            _ => self.line(&format!("{label}{} {name} {rest};", type_of(field))),
        }
    }

    fn reserved(&mut self, ranges: impl Iterator<Item = String>, names: &[String]) {
        let names = names.iter().map(|name| quoted(name.as_bytes()));
        ranges.chain(names).for_each(|reserved| self.line(&format!("reserved {reserved};")));
    }

    fn extensions(&mut self, fields: &[FieldDescriptorProto], inline: &Inline<'_>) {
        for same in fields.chunk_by(|one, other| one.extendee == other.extendee) {
            self.block(&format!("extend {}", same[0].extendee()), |printer| {
                same.iter().for_each(|field| printer.field(field, printer.label(field), inline));
            });
        }
    }

    fn symbols(&mut self, symbols: &EnumDescriptorProto) {
        self.block(&format!("enum {}", symbols.name()), |printer| {
            printer.options(options!(symbols));
            for symbol in &symbols.value {
                printer.line(&format!(
                    "{} = {}{};",
                    symbol.name(),
                    symbol.number(),
                    in_brackets(&options!(symbol))
                ));
            }
            let ranges =
                symbols.reserved_range.iter().map(|it| range(it.start(), it.end(), i32::MAX));
            printer.reserved(ranges, &symbols.reserved_name);
        });
    }

    fn service(&mut self, service: &ServiceDescriptorProto) {
        self.block(&format!("service {}", service.name()), |printer| {
            printer.options(options!(service));
            for method in &service.method {
                let stream = |is_stream| if is_stream { "stream " } else { "" };
                let input = format!("{}{}", stream(method.client_streaming()), method.input_type());
                let output =
                    format!("{}{}", stream(method.server_streaming()), method.output_type());
                let head = format!("rpc {}({input}) returns ({output})", method.name());
                printer.block(&head, |printer| printer.options(options!(method)));
            }
        });
    }
}
