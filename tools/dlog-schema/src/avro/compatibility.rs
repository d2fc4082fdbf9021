//! Whether one schema reads the data of another, by the specification's rules of resolution. As in
//! Java, logical types and namespaces don't count.

use super::{Avro, Field, Id, Type, Width};
use crate::compatibility::{Pairs, Verdict, Walk, fits, incompatible, within};
use crate::short_name;
use std::collections::{BTreeMap, BTreeSet};

struct Comparison<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
    pairs: Pairs<(Id, Id)>,
}

/// A type without its logical type.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Simple {
    Null,
    Boolean,
    /// In the order in which numbers are promoted.
    Number(u8),
    StringOrBytes,
    Fixed(usize),
}

impl Avro {
    pub fn can_read(&self, writer: &Avro) -> Verdict {
        Comparison { reader: self, writer, pairs: Pairs::default() }.compare(self.root, writer.root)
    }
}

fn simple(kind: &Type) -> Option<Simple> {
    Some(match kind {
        Type::Null => Simple::Null,
        Type::Boolean => Simple::Boolean,
        Type::Integer(width) | Type::Temporal(_, width, _) => {
            Simple::Number(u8::from(*width == Width::Long))
        }
        Type::Float => Simple::Number(2),
        Type::Double => Simple::Number(3),
        Type::String(_) => Simple::StringOrBytes,
        Type::Bytes(size) | Type::Decimal { size, .. } => {
            size.map_or(Simple::StringOrBytes, Simple::Fixed)
        }
        Type::Uuid => Simple::Fixed(16),
        _ => return None,
    })
}

impl Walk for Comparison<'_> {
    type Pair = (Id, Id);

    fn pairs(&mut self) -> &mut Pairs<(Id, Id)> {
        &mut self.pairs
    }
}

impl Comparison<'_> {
    fn compare(&mut self, read: Id, written: Id) -> Verdict {
        self.once((read, written), |this| this.compare_types(read, written))
    }

    fn compare_types(&mut self, read: Id, written: Id) -> Verdict {
        let reader = self.reader;
        let writer = self.writer;
        match (reader.get(read), writer.get(written)) {
            (_, Type::Union(branches)) => {
                branches.iter().try_for_each(|branch| self.compare(read, *branch))
            }
            (Type::Union(branches), _) => self.find_branch(branches, written),
            (Type::Array(read), Type::Array(written)) | (Type::Map(read), Type::Map(written)) => {
                self.compare(*read, *written)
            }
            (Type::Record(fields, _), Type::Record(old_fields, _))
                if self.names_match(read, written) =>
            {
                self.compare_fields(fields, old_fields)
            }
            (Type::Enum(symbols, default), Type::Enum(old_symbols, _))
                if self.names_match(read, written) =>
            {
                let symbols = BTreeSet::from_iter(symbols);
                match old_symbols
                    .iter()
                    .find(|symbol| default.is_none() && !symbols.contains(symbol))
                {
                    Some(symbol) => {
                        incompatible(format!("the enum lacks {symbol:.100}, and has no default"))
                    }
                    None => Ok(()),
                }
            }
            (new, old) => match simple(new).zip(simple(old)) {
                Some((Simple::Fixed(size), Simple::Fixed(old_size))) if size != old_size => {
                    incompatible(format!("a fixed of {size} bytes can't read one of {old_size}"))
                }
                Some((Simple::Fixed(_), _)) if !self.names_match(read, written) => {
                    self.other_type(read, written)
                }
                Some((Simple::Number(new), Simple::Number(old))) if new >= old => Ok(()),
                Some((new, old)) if new == old => Ok(()),
                _ => self.other_type(read, written),
            },
        }
    }

    fn other_type(&self, read: Id, written: Id) -> Verdict {
        incompatible(format!(
            "the type {} can't read {}",
            self.reader.name(read),
            self.writer.name(written)
        ))
    }

    /// An alias without a namespace has that of its type.
    fn names_match(&self, read: Id, written: Id) -> bool {
        let name = self.reader.name(read);
        let old_name = self.writer.name(written);
        let namespace = &name[..name.len() - short_name(name).len()];
        let is_old_name = |alias: &String| {
            if alias.contains('.') {
                alias.trim_start_matches('.') == old_name
            } else {
                old_name.strip_prefix(namespace) == Some(alias)
            }
        };
        short_name(name) == short_name(old_name)
            || self.reader.types[read].aliases.iter().any(is_old_name)
    }

    fn find_branch(&mut self, branches: &[Id], written: Id) -> Verdict {
        for branch in branches {
            if fits(self.compare(*branch, written))? {
                return Ok(());
            }
        }
        // The branch of the same name tells best what has changed.
        match branches.iter().find(|branch| self.names_match(**branch, written)) {
            Some(branch) => self.compare(*branch, written),
            None => incompatible(format!(
                "the union has no branch that reads {}",
                self.writer.name(written)
            )),
        }
    }

    fn compare_fields(&mut self, fields: &[Field], old_fields: &[Field]) -> Verdict {
        let old_kinds =
            BTreeMap::from_iter(old_fields.iter().map(|field| (&field.name, field.kind)));
        fields.iter().try_for_each(|field| {
            let verdict = match [&field.name]
                .into_iter()
                .chain(&field.aliases)
                .find_map(|name| old_kinds.get(name))
            {
                Some(written) => self.compare(field.kind, *written),
                None if field.default.is_some() => Ok(()),
                None => incompatible("a field that the data lacks needs a default"),
            };
            within(&field.name, verdict)
        })
    }
}
