//! Whether one JSON Schema accepts the data of another. As other registries do, it compares keyword
//! by keyword, so it refuses some changes that are harmless. It passes over `format`, `if`,
//! `contains`, `propertyNames`, and the patterns of properties that neither schema names.

mod containers;

use super::shape::{Combination, Documents, Node, Shape, Type};
use crate::Schema;
use crate::compatibility::{JsonPolicy, Mismatch, Pairs, Verdict, Walk, fits, incompatible};
use serde_json::Value;
use std::collections::BTreeSet;

/// The keywords that may only fall or go, and those that may only rise or go.
fn bounds(kind: Type) -> (&'static [&'static str], &'static [&'static str]) {
    match kind {
        Type::Null | Type::Boolean => (&[], &[]),
        Type::String => (&["minLength"], &["maxLength"]),
        Type::Integer | Type::Number => {
            (&["minimum", "exclusiveMinimum"], &["maximum", "exclusiveMaximum"])
        }
        Type::Array => (&["minItems", "minContains"], &["maxItems", "maxContains"]),
        Type::Object => (&["minProperties"], &["maxProperties"]),
    }
}

type Pair = [(*const Value, Shape); 2];

struct Comparison {
    policy: JsonPolicy,
    pairs: Pairs<Pair>,
}

pub fn can_read(reader: &Schema, writer: &Schema, policy: JsonPolicy) -> Verdict {
    let [reader, writer] =
        [reader, writer].map(|schema| Documents::parse(schema).map_err(Mismatch::Incompatible));
    Comparison { policy, pairs: Pairs::default() }.compare(reader?.root(), writer?.root())
}

impl Walk for Comparison {
    type Pair = Pair;

    fn pairs(&mut self) -> &mut Pairs<Pair> {
        &mut self.pairs
    }
}

impl Comparison {
    fn compare(&mut self, new: Node<'_>, old: Node<'_>) -> Verdict {
        let pair =
            [(std::ptr::from_ref(new.json), new.shape), (std::ptr::from_ref(old.json), old.shape)];
        self.once(pair, |this| match (new.shape, old.shape) {
            (Shape::Anything, _) | (_, Shape::Nothing) => Ok(()),
            (Shape::Reference, _) | (_, Shape::Reference) => this.follow(new, old),
            _ => this.compare_combinations(new, old),
        })
    }

    fn follow(&mut self, new: Node<'_>, old: Node<'_>) -> Verdict {
        match (new.shape, new.target(), old.shape, old.target()) {
            (Shape::Reference, Ok(target), ..) => self.compare(target, old),
            (_, _, Shape::Reference, Ok(target)) => self.compare(new, target),
            // Both name the same unknown schema, such as a draft's own.
            (Shape::Reference, _, Shape::Reference, _) if new.json["$ref"] == old.json["$ref"] => {
                Ok(())
            }
            (Shape::Reference, Err(error), ..) | (.., Err(error)) => {
                Err(Mismatch::Incompatible(error))
            }
            _ => Ok(()),
        }
    }

    fn compare_combinations(&mut self, new: Node<'_>, old: Node<'_>) -> Verdict {
        use Combination::{All, Any, One};
        match (new.parts(), old.parts()) {
            (Some((_, parts)), _) if parts.len() == 1 => self.compare(parts[0], old),
            (_, Some((_, parts))) if parts.len() == 1 => self.compare(new, parts[0]),
            (None, None) => self.compare_conditions(new, old),
            (Some((Any | One, parts)), None) => self.assign(&parts, &[old], Side::Old),
            (None, Some((All, parts))) => self.assign(&[new], &parts, Side::New),
            (Some((All, parts)), Some((All, old_parts))) => {
                self.assign(&parts, &old_parts, Side::New)
            }
            (Some((Any, parts)), Some((_, old_parts)))
            | (Some((One, parts)), Some((One, old_parts))) => {
                self.assign(&parts, &old_parts, Side::Old)
            }
            _ => other_shape(new, old),
        }
    }

    /// Gives each part of one side a part of its own on the other side.
    fn assign(&mut self, new: &[Node<'_>], old: &[Node<'_>], each_of: Side) -> Verdict {
        let (wanting, offered) =
            if each_of == Side::New { (new.len(), old.len()) } else { (old.len(), new.len()) };
        let pair = |one: usize, other: usize| {
            if each_of == Side::New { (new[one], old[other]) } else { (new[other], old[one]) }
        };
        let mut candidates = vec![Vec::new(); wanting];
        for (one, other) in (0..wanting).flat_map(|one| (0..offered).map(move |other| (one, other)))
        {
            let (new, old) = pair(one, other);
            if fits(self.compare(new, old))? {
                candidates[one].push(other);
            }
        }
        let Some(one) = first_without_partner(&candidates, offered) else { return Ok(()) };
        // A part of the same shape tells best what has changed.
        let alike =
            (0..offered).map(|other| pair(one, other)).find(|(new, old)| new.shape == old.shape);
        match alike {
            Some((new, old)) if candidates[one].is_empty() => self.compare(new, old),
            _ if each_of == Side::New => {
                incompatible(format!("the condition {} is new", new[one].shape.name()))
            }
            _ => incompatible(format!("no alternative is left for {}", old[one].shape.name())),
        }
    }

    fn compare_conditions(&mut self, new: Node<'_>, old: Node<'_>) -> Verdict {
        match (new.shape, old.shape) {
            (Shape::Typed(Type::Number), Shape::Typed(Type::Integer)) => {
                self.compare_typed(Type::Number, new, old)
            }
            (Shape::Typed(kind), Shape::Typed(old_kind)) if kind == old_kind => {
                self.compare_typed(kind, new, old)
            }
            // Kafka Connect writes a decimal as a string or as a number, and reads both.
            (Shape::Typed(_), Shape::Typed(_))
                if [new.json, old.json].iter().all(|it| it["connect.type"] == "bytes") =>
            {
                Ok(())
            }
            (Shape::Const, Shape::Const) if new.json["const"] != old.json["const"] => {
                incompatible("const has changed")
            }
            (Shape::Const, Shape::Const) | (Shape::If, Shape::If) => Ok(()),
            (Shape::Enum, Shape::Enum) => match first_missing(&new.json["enum"], &old.json["enum"])
            {
                Some(value) => incompatible(format!("enum lacks {value:.100}")),
                None => Ok(()),
            },
            (Shape::Not, Shape::Not) => {
                if fits(self.compare(old.inner(&old.json["not"]), new.inner(&new.json["not"])))? {
                    Ok(())
                } else {
                    incompatible("not excludes more values")
                }
            }
            _ => other_shape(new, old),
        }
    }

    fn compare_typed(&mut self, kind: Type, new: Node<'_>, old: Node<'_>) -> Verdict {
        let (lower, upper) = bounds(kind);
        for (keyword, sign) in
            lower.iter().map(|it| (it, 1.0)).chain(upper.iter().map(|it| (it, -1.0)))
        {
            let bound = &new.json[keyword];
            let old_bound = &old.json[keyword];
            let is_wider = bound
                .as_f64()
                .zip(old_bound.as_f64())
                .is_some_and(|(new, old)| sign * new <= sign * old);
            // Draft 4 has a switch in place of an exclusive bound.
            if !bound.is_null() && *bound != false && bound != old_bound && !is_wider {
                return incompatible(format!("{keyword} is new or narrower"));
            }
        }
        let is_changed =
            |keyword: &str| new.json.get(keyword).is_some_and(|value| *value != old.json[keyword]);
        match kind {
            Type::String if is_changed("pattern") => incompatible("pattern is new or has changed"),
            Type::Integer | Type::Number
                if is_changed("multipleOf") && !divides(new.json, old.json) =>
            {
                incompatible("multipleOf is new, or doesn't divide the old one")
            }
            Type::Array => self.compare_arrays(new, old),
            Type::Object => self.compare_objects(new, old),
            _ => Ok(()),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    New,
    Old,
}

fn other_shape(new: Node<'_>, old: Node<'_>) -> Verdict {
    incompatible(format!("{} can't replace {}", new.shape.name(), old.shape.name()))
}

fn divides(new: &Value, old: &Value) -> bool {
    new["multipleOf"]
        .as_u64()
        .zip(old["multipleOf"].as_u64())
        .is_some_and(|(new, old)| old.is_multiple_of(new))
}

/// The first item of the list `wanted` that the list `present` lacks.
fn first_missing(present: &Value, wanted: &Value) -> Option<String> {
    let texts =
        |list: &Value| Vec::from_iter(list.as_array().into_iter().flatten().map(Value::to_string));
    let present = BTreeSet::from_iter(texts(present));
    texts(wanted).into_iter().find(|item| !present.contains(item))
}

/// Each item of `candidates` lists the partners that it accepts, and no partner can be shared.
/// Returns the first item that gets none.
fn first_without_partner(candidates: &[Vec<usize>], partners: usize) -> Option<usize> {
    fn take(
        one: usize,
        candidates: &[Vec<usize>],
        holders: &mut [Option<usize>],
        tried: &mut [bool],
    ) -> bool {
        let free = candidates[one].iter().find(|partner| holders[**partner].is_none());
        free.into_iter().chain(&candidates[one]).any(|&partner| {
            let is_taken = !std::mem::replace(&mut tried[partner], true)
                && holders[partner].is_none_or(|holder| take(holder, candidates, holders, tried));
            if is_taken {
                holders[partner] = Some(one);
            }
            is_taken
        })
    }
    let mut holders = vec![None; partners];
    (0..candidates.len())
        .find(|one| !take(*one, candidates, &mut holders, &mut vec![false; partners]))
}
