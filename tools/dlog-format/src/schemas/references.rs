//! [`References`]: collects all that a schema refers to. Its caller looks each name up, in memory
//! or at a registry.

use super::{Name, Registered};
use dlog_schema::{Schema, limits};
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct References {
    root: Arc<Registered>,
    /// The schemas that lead to the next one.
    path: Vec<Open>,
    /// The name and text of each reference, after those that it refers to itself.
    done: Vec<(String, String)>,
    seen: BTreeMap<String, Name>,
    /// The import and the name that were last asked for.
    wanted: Option<(String, Name)>,
    bytes: usize,
    /// The names that it reaches in two versions.
    pub conflicts: Vec<String>,
}

struct Open {
    /// How it was referred to, unless it is the root.
    names: Option<(String, Name)>,
    schema: Arc<Registered>,
    /// The index of its next reference.
    next: usize,
}

impl References {
    pub fn of(root: &Arc<Registered>) -> References {
        let path = vec![Open { names: None, schema: Arc::clone(root), next: 0 }];
        let (done, seen, conflicts) = Default::default();
        References {
            root: Arc::clone(root),
            path,
            done,
            seen,
            wanted: None,
            bytes: root.schema.len(),
            conflicts,
        }
    }

    /// The next schema to look up. As in Java, the first reference of each name counts.
    pub fn wanted(&mut self) -> Result<Option<Name>, String> {
        while let Some(Open { schema, next, .. }) = self.path.last_mut() {
            limits::check_schema(self.bytes, self.seen.len()).map_err(|error| error.to_string())?;
            let Some(reference) = schema.references().get(*next).cloned() else {
                self.done.extend(
                    self.path.pop().and_then(|it| Some((it.names?.0, it.schema.schema.clone()))),
                );
                continue;
            };
            *next += 1;
            let name = schema.name_of(&reference);
            if self
                .path
                .iter()
                .filter_map(|open| open.names.as_ref())
                .any(|(_, open)| *open == name)
            {
                return Err(format!("the schema's references form a cycle at {name}"));
            }
            match self.seen.get(&reference.name) {
                Some(first) if *first == name => {}
                Some(first) => {
                    self.conflicts.push(format!(
                        "a schema reaches {} both as {first} and as {name}",
                        reference.name
                    ));
                }
                None => {
                    self.seen.insert(reference.name.clone(), name.clone());
                    self.wanted = Some((reference.name, name.clone()));
                    return Ok(Some(name));
                }
            }
        }
        Ok(None)
    }

    /// Takes the schema that was wanted, or why there is none.
    pub fn give(&mut self, found: Result<Arc<Registered>, String>) -> Result<(), String> {
        let schema = found.map_err(|why| format!("a reference of the schema is missing: {why}"))?;
        self.bytes += schema.schema.len();
        self.path.push(Open { names: self.wanted.take(), schema, next: 0 });
        Ok(())
    }

    /// The whole schema, once nothing is wanted.
    pub fn finish(self) -> Result<Schema, String> {
        Ok(Schema {
            kind: self.root.kind()?,
            text: self.root.schema.clone(),
            references: self.done,
        })
    }
}
