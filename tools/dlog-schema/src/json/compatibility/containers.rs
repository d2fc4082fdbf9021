//! Compares the keywords of arrays and objects.

use super::{Comparison, first_missing};
use crate::compatibility::{JsonPolicy, Verdict, fits, incompatible, within};
use crate::json::shape::{Node, Shape};
use serde_json::Value;
use std::collections::BTreeSet;

const DEPENDENCIES: [&str; 3] = ["dependencies", "dependentRequired", "dependentSchemas"];

fn members<'a>(
    node: Node<'a>,
    keyword: &str,
) -> impl Iterator<Item = (&'a String, &'a Value)> + use<'a> {
    node.json[keyword].as_object().into_iter().flatten()
}

/// The schemas of an array's first items, and that of all others.
fn items(array: Node<'_>) -> (&[Value], Option<Node<'_>>) {
    match (&array.json["prefixItems"], &array.json["items"]) {
        (Value::Array(first), _) => (first, array.keyword("items")),
        (_, Value::Array(first)) => (first, array.keyword("additionalItems")),
        _ => (&[], array.keyword("items")),
    }
}

fn item(array: Node<'_>, index: usize) -> Node<'_> {
    let (first, rest) = items(array);
    let own = first.get(index).map(|json| array.inner(json));
    array.or_anything(own.or(rest).or_else(|| array.keyword("unevaluatedItems")))
}

/// What an object says of a property that it doesn't name.
fn unnamed<'a>(object: Node<'a>, name: &str) -> Option<Node<'a>> {
    let matches =
        |pattern: &str| regress::Regex::new(pattern).is_ok_and(|regex| regex.find(name).is_some());
    let by_pattern = members(object, "patternProperties").find(|(pattern, _)| matches(pattern));
    let rest = || {
        object.keyword("additionalProperties").or_else(|| object.keyword("unevaluatedProperties"))
    };
    by_pattern.map(|(_, json)| object.inner(json)).or_else(rest)
}

/// Whether it says more than that an object is open or closed.
fn describes(node: &Node<'_>) -> bool {
    !node.json.is_boolean()
}

fn required(object: Node<'_>) -> BTreeSet<&str> {
    let names = object.json["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    names.filter(|name| object.json["properties"].get(name).is_some()).collect()
}

impl Comparison {
    pub(super) fn compare_arrays(&mut self, new: Node<'_>, old: Node<'_>) -> Verdict {
        if new.json["uniqueItems"] == true && old.json["uniqueItems"] != true {
            return incompatible("uniqueItems is new");
        }
        let (first, rest) = items(new);
        let (old_first, old_rest) = items(old);
        for index in 0..first.len().max(old_first.len()) {
            within(index, self.compare(item(new, index), item(old, index)))?;
        }
        within("*", self.compare(new.or_anything(rest), old.or_anything(old_rest)))?;
        self.compare_keyword("unevaluatedItems", new, old)
    }

    pub(super) fn compare_objects(&mut self, new: Node<'_>, old: Node<'_>) -> Verdict {
        for (name, json) in members(new, "properties") {
            let verdict = match old.json["properties"].get(name) {
                Some(old_json) => self.compare(new.inner(json), old.inner(old_json)),
                None => self.check_added(new.inner(json), old, name),
            };
            within(name, verdict)?;
        }
        for (name, json) in members(old, "properties")
            .filter(|(name, _)| new.json["properties"].get(name).is_none())
        {
            within(name, self.check_removed(new, old.inner(json), name))?;
        }
        let lacks_default = |name: &&&str| new.json["properties"][**name].get("default").is_none();
        if let Some(name) = required(new).difference(&required(old)).find(lacks_default) {
            return within(name, incompatible("a property that becomes required needs a default"));
        }
        for keyword in ["additionalProperties", "unevaluatedProperties"] {
            let both_describe = [new.keyword(keyword), old.keyword(keyword)]
                .iter()
                .all(|it| it.is_some_and(|it| describes(&it)));
            if self.policy == JsonPolicy::Strict || both_describe {
                self.compare_keyword(keyword, new, old)?;
            }
        }
        self.compare_dependencies(new, old)
    }

    fn compare_keyword(&mut self, keyword: &str, new: Node<'_>, old: Node<'_>) -> Verdict {
        if fits(
            self.compare(
                new.or_anything(new.keyword(keyword)),
                old.or_anything(old.keyword(keyword)),
            ),
        )? {
            Ok(())
        } else {
            incompatible(format!("{keyword} is new or narrower"))
        }
    }

    fn check_added(&mut self, property: Node<'_>, old: Node<'_>, name: &str) -> Verdict {
        match unnamed(old, name) {
            Some(covering) if describes(&covering) => self.compare(property, covering),
            _ if self.policy == JsonPolicy::Lenient => Ok(()),
            covering if fits(self.compare(property, old.or_anything(covering)))? => Ok(()),
            _ => {
                incompatible("an object without additionalProperties: false can't gain a property")
            }
        }
    }

    fn check_removed(&mut self, new: Node<'_>, property: Node<'_>, name: &str) -> Verdict {
        let has_patterns = members(new, "patternProperties").next().is_some();
        match unnamed(new, name) {
            Some(covering) if describes(&covering) => self.compare(covering, property),
            _ if self.policy == JsonPolicy::Lenient || property.shape == Shape::Nothing => Ok(()),
            covering if new.or_anything(covering).shape == Shape::Anything && !has_patterns => {
                Ok(())
            }
            _ => incompatible("an object that limits its other properties can't lose one"),
        }
    }

    fn compare_dependencies(&mut self, new: Node<'_>, old: Node<'_>) -> Verdict {
        for (name, json) in DEPENDENCIES.into_iter().flat_map(|keyword| members(new, keyword)) {
            let mut known =
                DEPENDENCIES.into_iter().filter_map(|keyword| old.json[keyword].get(name));
            let verdict = match known.find(|old_json| old_json.is_array() == json.is_array()) {
                None => incompatible("the dependency is new"),
                Some(old_json) if !json.is_array() => {
                    self.compare(new.inner(json), old.inner(old_json))
                }
                Some(old_json) => first_missing(old_json, json).map_or(Ok(()), |other| {
                    incompatible(format!("the dependency on {other:.100} is new"))
                }),
            };
            within(name, verdict)?;
        }
        Ok(())
    }
}
