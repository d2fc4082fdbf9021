//! Avro's schema resolution. It changes a copy of the writer's table, so that old records cost no
//! more to decode than new ones.

use super::{Avro, Entry, Field, Id, Type, decode, encode};
use crate::error::Result;
use crate::{Forms, limits, short_name};
use std::collections::{BTreeMap, BTreeSet};

struct Resolver<'a> {
    table: Avro,
    reader: &'a Avro,
    forms: Forms,
    /// The writer's records and enums that have their partner in the reader.
    paired: BTreeSet<Id>,
    /// The pairs of records whose fields are still to be resolved.
    waiting: Vec<(Id, Id)>,
    added_bytes: usize,
}

impl Entry {
    /// Whether it is the reader's type for the writer's of this name.
    fn answers_to(&self, name: &str) -> bool {
        self.aliases.iter().chain([&self.name]).any(|own| short_name(own) == short_name(name))
    }
}

impl Avro {
    pub fn resolved(&self, reader: &Avro, forms: Forms) -> Result<Option<Avro>> {
        let (paired, waiting) = Default::default();
        let mut resolver = Resolver {
            table: Avro { conflict: None, ..self.clone() },
            reader,
            forms,
            paired,
            waiting,
            added_bytes: 0,
        };
        // A topic may have several kinds of record, so the names must agree here.
        for own in self.branches(self.root) {
            if let Some(partner) = reader.branch_named(reader.root, self.name(own)) {
                resolver.adapt(own, partner);
            }
        }
        while let Some((own, partner)) = resolver.waiting.pop() {
            resolver.record(own, partner)?;
        }
        Ok((!resolver.paired.is_empty()).then_some(resolver.table))
    }

    fn branch_named(&self, id: Id, name: &str) -> Option<Id> {
        let all = self.branches(id);
        let exact = all.iter().find(|branch| self.name(**branch) == name);
        exact.or_else(|| all.iter().find(|branch| self.types[**branch].answers_to(name))).copied()
    }
}

impl Resolver<'_> {
    /// The type that reads the data of `own` as the reader's `wanted`.
    fn adapt(&mut self, own: Id, wanted: Id) -> Id {
        let reader = self.reader;
        if let Type::Union(branches) = self.table.get(own).clone() {
            let is_optional = self.table.optional(&branches).is_some();
            let adapt = |branch: Id| {
                let has_partner =
                    is_optional || reader.branch_named(wanted, self.table.name(branch)).is_some();
                if has_partner { self.adapt(branch, wanted) } else { branch }
            };
            let adapted = branches.into_iter().map(adapt).collect();
            self.table.types[own].plain = Type::Union(adapted);
            return own;
        }
        let wanted =
            reader.branch_named(wanted, self.table.name(own)).unwrap_or(reader.unless_null(wanted));
        let is_plain = self.table.types[own].typed.is_none();
        match (&mut self.table.types[own].plain, reader.get(wanted)) {
            (Type::Record(..), Type::Record(..)) if self.paired.insert(own) => {
                self.waiting.push((own, wanted))
            }
            (Type::Enum(symbols, _), Type::Enum(known, Some(default)))
                if self.paired.insert(own) =>
            {
                let known = BTreeSet::from_iter(known);
                symbols
                    .iter_mut()
                    .filter(|symbol| !known.contains(&**symbol))
                    .for_each(|it| it.clone_from(default));
            }
            (&mut Type::Array(item), Type::Array(other)) => {
                self.table.types[own].plain = Type::Array(self.adapt(item, *other))
            }
            (&mut Type::Map(item), Type::Map(other)) => {
                self.table.types[own].plain = Type::Map(self.adapt(item, *other))
            }
            // These have the same bytes, but another JSON.
            (Type::Bytes(None), Type::String(_))
            | (Type::String(_), Type::Bytes(None))
            | (Type::Integer(_), Type::Temporal(..))
                if is_plain =>
            {
                self.table.types.push(reader.types[wanted].clone());
                return self.table.types.len() - 1;
            }
            _ => {}
        }
        own
    }

    fn record(&mut self, own: Id, partner: Id) -> Result<()> {
        let (Type::Record(mut fields, mut added), Type::Record(wanted, _)) =
            (self.table.get(own).clone(), self.reader.get(partner))
        else {
            return Ok(());
        };
        let mut unpaired =
            BTreeMap::from_iter(fields.iter().map(|field| field.name.clone()).zip(0_usize..));
        // A name goes before the alias of another field.
        let by_name = Vec::from_iter(wanted.iter().map(|field| unpaired.remove(&field.name)));
        for (new, by_name) in wanted.iter().zip(by_name) {
            if let Some(index) =
                by_name.or_else(|| new.aliases.iter().find_map(|alias| unpaired.remove(alias)))
            {
                let field = &mut fields[index];
                field.kind = self.adapt(field.kind, new.kind);
                if field.name != new.name {
                    field.former = Some(std::mem::replace(&mut field.name, new.name.clone()));
                }
            } else if let Some(json) = self.default_json(new) {
                self.added_bytes += new.name.len() + json.len();
                limits::check_added(self.added_bytes)?;
                added.push((new.name.clone(), json));
            }
        }
        self.table.types[own].plain = Type::Record(fields, added);
        Ok(())
    }

    fn default_json(&self, field: &Field) -> Option<String> {
        let data = encode::default_of(self.reader, field)?;
        String::from_utf8(decode(self.reader, field.kind, &data, self.forms).ok()?.json).ok()
    }
}
