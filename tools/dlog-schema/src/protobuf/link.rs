//! Makes the table of messages from parsed files. It refuses only what leaves the data's layout
//! open. Registries hold files that `protoc` refuses, for their options or for names that are
//! alike.

use super::files::{File, Files, Origin};
use super::forms::Form;
use super::{Digits, Enum, Field, Id, Kind, Message, Protobuf};
use crate::error::{Error, Result};
use crate::limits;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, UninterpretedOption,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

struct Linker<'a> {
    files: &'a Files,
    /// For each file, those whose names it imports.
    visible: Vec<BTreeSet<usize>>,
    table: Protobuf,
    /// The file and the declaration of each message in the table.
    sources: Vec<(usize, &'a DescriptorProto)>,
    /// The types of each full name, with their files.
    types: BTreeMap<Arc<str>, Vec<(usize, Kind)>>,
}

/// Where a name is used: a file, and the full name of a package or a message.
type Scope<'a> = (usize, &'a str);

pub fn link(files: &Files) -> Result<Protobuf> {
    let visible = (0..files.parsed.len()).map(|file| visible_from(&files.parsed, file)).collect();
    let mut linker = Linker {
        files,
        visible,
        table: Protobuf::default(),
        sources: Vec::new(),
        types: BTreeMap::new(),
    };
    for (file, File { proto, .. }) in files.parsed.iter().enumerate() {
        limits::check_name(proto.package().len())?;
        let roots =
            linker.declare((file, proto.package()), None, &proto.message_type, &proto.enum_type)?;
        if file == 0 {
            linker.table.roots = roots;
            linker.table.package = proto.package().to_owned();
        }
    }
    (0..linker.sources.len()).try_for_each(|id| linker.define(id))?;
    for (file, File { proto, .. }) in files.parsed.iter().enumerate() {
        linker.extend((file, proto.package()), &proto.extension)?;
    }
    for (id, (file, proto)) in std::mem::take(&mut linker.sources).into_iter().enumerate() {
        linker.extend((file, &Arc::clone(&linker.table.messages[id].name)), &proto.extension)?;
    }
    linker.table.messages.iter_mut().try_for_each(finish)?;
    let unparsable = files.parsed.iter().find_map(|file| super::validity::unparsable(&file.proto));
    Ok(Protobuf { missing: files.missing.clone(), unparsable, ..linker.table })
}

fn visible_from(files: &[File], file: usize) -> BTreeSet<usize> {
    let mut visible = BTreeSet::new();
    let mut names = Vec::from_iter(&files[file].proto.dependency);
    while let Some(name) = names.pop() {
        if let Some(found) = files.iter().position(|other| other.name == *name)
            && visible.insert(found)
        {
            let proto = &files[found].proto;
            names.extend(
                proto
                    .public_dependency
                    .iter()
                    .filter_map(|index| proto.dependency.get(*index as usize)),
            );
        }
    }
    visible
}

fn full_name(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// An option as the text spells it.
fn option<'a>(options: &'a [UninterpretedOption], name: &str) -> Option<&'a UninterpretedOption> {
    options.iter().find(|option| matches!(&option.name[..], [only] if only.name_part == name))
}

fn switch(options: &[UninterpretedOption], name: &str) -> Option<bool> {
    option(options, name)?.identifier_value().parse().ok()
}

/// Reads `(confluent.field_meta) = { params: [{ key: "scale", value: "2" }, …] }`.
fn digits(options: &[UninterpretedOption]) -> Option<Digits> {
    let text = option(options, "confluent.field_meta")?.aggregate_value();
    let number = |key: &str| {
        let mut pairs =
            text.split(['{', '}']).map(|pair| pair.split(['"', '\'']).skip(1).step_by(2));
        pairs
            .find(|strings| strings.clone().any(|it| it == key))?
            .find_map(|it| it.parse::<i32>().ok())
    };
    Some(Digits {
        precision: number("precision").map_or(u32::MAX, i32::unsigned_abs),
        scale: number("scale")?,
    })
}

impl<'a> Linker<'a> {
    fn is_proto3(&self, file: usize) -> bool {
        self.files.parsed[file].proto.syntax() == "proto3"
    }

    fn add_name(&mut self, (file, scope): Scope<'_>, name: &str, kind: Kind) -> Result<Arc<str>> {
        let name = Arc::<str>::from(full_name(scope, name));
        limits::check_name(name.len())?;
        self.types.entry(Arc::clone(&name)).or_default().push((file, kind));
        Ok(name)
    }

    /// Adds the types of a scope, without their fields, and returns its messages.
    fn declare(
        &mut self,
        scope @ (file, _): Scope<'_>,
        parent: Option<Id>,
        messages: &'a [DescriptorProto],
        enums: &[EnumDescriptorProto],
    ) -> Result<Vec<Id>> {
        for proto in enums {
            let name = self.add_name(scope, proto.name(), Kind::Enum(self.table.enums.len()))?;
            let mut symbols =
                Vec::from_iter(proto.value.iter().map(|it| (it.number(), it.name().to_owned())));
            symbols.sort_by_key(|(number, _)| *number);
            let is_null = &*name == "google.protobuf.NullValue";
            self.table.enums.push(Enum { symbols, is_open: self.is_proto3(file), is_null });
        }
        let origin = self.files.parsed[file].origin;
        let mut ids = Vec::new();
        for proto in messages {
            let id = self.table.messages.len();
            let name = self.add_name(scope, proto.name(), Kind::Message(id))?;
            // The parser sets this option for the entries that it makes, and interprets no other.
            let is_marked = proto.options.as_ref().is_some_and(|options| options.map_entry());
            let spelt = proto
                .options
                .as_ref()
                .and_then(|options| switch(&options.uninterpreted_option, "map_entry"));
            self.table.named.entry(Arc::clone(&name)).or_insert(id);
            self.table.messages.push(Message {
                name: Arc::clone(&name),
                form: if origin == Origin::WellKnown {
                    Form::of_well_known(proto.name())
                } else {
                    Form::Plain
                },
                oneofs: proto.oneof_decl.iter().map(|oneof| oneof.name().to_owned()).collect(),
                parent,
                is_entry: spelt.unwrap_or(is_marked),
                is_implicit: is_marked && origin == Origin::Text,
                ..Message::default()
            });
            self.sources.push((file, proto));
            self.table.messages[id].nested =
                self.declare((file, &name), Some(id), &proto.nested_type, &proto.enum_type)?;
            ids.push(id);
        }
        Ok(ids)
    }

    fn define(&mut self, id: Id) -> Result<()> {
        let (file, proto) = self.sources[id];
        let mut fields = Vec::with_capacity(proto.field.len());
        for field in &proto.field {
            fields.push(self.field((file, &self.table.messages[id].name), field)?);
        }
        self.table.messages[id].fields = fields;
        Ok(())
    }

    fn extend(&mut self, scope: Scope<'_>, extensions: &[FieldDescriptorProto]) -> Result<()> {
        for proto in extensions {
            // The others declare options, or extend a message that no record of this schema has.
            if let Ok(Kind::Message(id)) = self.find(scope, proto.extendee())
                && !self.table.messages[id].name.starts_with("google.protobuf.")
            {
                let name = format!("[{}]", full_name(scope.1, proto.name()));
                let field = Field {
                    json_name: Some(name.clone()),
                    name,
                    has_presence: true,
                    ..self.field(scope, proto)?
                };
                self.table.messages[id].fields.push(field);
            }
        }
        Ok(())
    }

    fn field(&self, scope @ (file, _): Scope<'_>, proto: &FieldDescriptorProto) -> Result<Field> {
        let kind = if proto.r#type.is_none()
            || matches!(proto.r#type(), Type::Message | Type::Group | Type::Enum)
        {
            self.find(scope, proto.type_name())?
        } else {
            Kind::Scalar(proto.r#type())
        };
        let is_repeated = proto.label() == Label::Repeated;
        let is_message = matches!(kind, Kind::Message(_));
        let packed = proto
            .options
            .as_ref()
            .and_then(|it| it.packed.or(switch(&it.uninterpreted_option, "packed")));
        let is_explicit =
            proto.proto3_optional() || proto.oneof_index.is_some() || !self.is_proto3(file);
        Ok(Field {
            name: proto.name().to_owned(),
            json_name: proto.json_name.clone(),
            former: None,
            digits: proto
                .options
                .as_ref()
                .and_then(|options| digits(&options.uninterpreted_option)),
            number: proto.number() as u32,
            kind,
            // An `optional` has a oneof to itself.
            oneof: if proto.proto3_optional() {
                None
            } else {
                proto.oneof_index.map(|index| index as usize)
            },
            is_repeated,
            is_required: proto.label() == Label::Required,
            is_packed: is_repeated && kind.is_packable() && packed.unwrap_or(self.is_proto3(file)),
            is_group: is_message && proto.r#type() == Type::Group,
            has_presence: !is_repeated && (is_message || is_explicit),
        })
    }

    /// Searches from the innermost scope outwards. Files that aren't imported directly come last.
    fn find(&self, (file, scope): Scope<'_>, name: &str) -> Result<Kind> {
        let (scope, name) = name.strip_prefix('.').map_or((scope, name), |absolute| ("", absolute));
        let outer = scope.rmatch_indices('.').map(|(at, _)| &scope[..at]);
        let scopes = [scope].into_iter().chain(outer).chain([""]);
        let mut indirect = None;
        let only = |kinds: Vec<Kind>| match kinds[..] {
            [kind] => Ok(kind),
            _ => Err(Error::new(format!("the type {name} is defined twice"))),
        };
        for all in scopes.filter_map(|scope| self.types.get(full_name(scope, name).as_str())) {
            let of = |test: &dyn Fn(usize) -> bool| {
                Vec::from_iter(all.iter().filter(|it| test(it.0)).map(|it| it.1))
            };
            let near =
                [of(&|other| other == file), of(&|other| self.visible[file].contains(&other))];
            if let Some(kinds) = near.into_iter().find(|kinds| !kinds.is_empty()) {
                return only(kinds);
            }
            indirect.get_or_insert_with(|| of(&|_| true));
        }
        match (indirect, &self.files.missing[..]) {
            (Some(kinds), []) => only(kinds),
            (None, []) => Err(Error::new(format!("there is no type {name}"))),
            (_, missing) => Err(Error::new(format!(
                "there is no type {name:.100}, and no file {:.200}; --proto-path names a folder \
                 with imports",
                missing.join(", ")
            ))),
        }
    }
}

/// Sorts and checks the fields of a message.
fn finish(message: &mut Message) -> Result<()> {
    message.fields.sort_by_key(|field| field.number);
    let mut names = BTreeSet::new();
    let mut last = 0;
    for Field { name, number, oneof, .. } in &message.fields {
        if !names.insert(name) || *number == last {
            return Err(Error::new(format!(
                "{} has the field {name}, or its number, twice",
                message.name
            )));
        }
        if *number > prost::encoding::MAX_TAG
            || oneof.is_some_and(|index| index >= message.oneofs.len())
        {
            return Err(Error::new(format!(
                "the field {name} of {} has an invalid number or oneof",
                message.name
            )));
        }
        last = *number;
    }
    if message.form == Form::Plain {
        message.form = Form::of_other(&message.name, &message.fields);
    }
    // Any other entry is an ordinary repeated message, as in a map of Kafka Connect with other
    // keys.
    let is_key = |kind| matches!(kind, Kind::Scalar(it) if !matches!(it, Type::Float | Type::Double | Type::Bytes));
    message.is_entry &= matches!(
        &message.fields[..],
        [Field { number: 1, is_repeated: false, kind, .. }, Field { number: 2, is_repeated: false, .. }] if is_key(*kind)
    );
    Ok(())
}
