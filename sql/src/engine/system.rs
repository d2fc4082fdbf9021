//! `information_schema`, and the part of `pg_catalog` that editors and drivers read.
//!
//! Its [`tables`] are real tables, and show the topics that the user may read. [`syntax`] removes
//! the parts of a statement that ask for what dlog never has, since those often need more SQL than
//! DataFusion knows.

pub mod functions;
mod provider;
pub mod syntax;
mod tables;
pub mod types;

pub use provider::System;

pub const PG_CATALOG: &str = "pg_catalog";
pub const INFORMATION_SCHEMA: &str = "information_schema";

use super::catalog::SCHEMAS;
use std::collections::BTreeSet;

/// PostgreSQL's own objects have lower ids.
const OID_MIN: i64 = 16_384;

/// A topic in one schema.
#[derive(Clone, Debug)]
pub struct Relation {
    pub oid: i64,
    pub schema: &'static str,
    pub name: String,
}

impl Relation {
    /// Tools take an id from one statement to the next, so it depends on the name and not on other
    /// topics.
    pub fn all(topics: &[String]) -> Vec<Relation> {
        let mut taken = BTreeSet::new();
        let mut relation = |schema, name: &String| {
            let [a, b, c, d, ..] = md5::compute(format!("{schema}.{name}")).0;
            let first = OID_MIN + i64::from(u32::from_be_bytes([a, b, c, d]) >> 2);
            Relation {
                oid: (first..).find(|oid| taken.insert(*oid)).unwrap_or(first),
                schema,
                name: name.clone(),
            }
        };
        let pairs =
            SCHEMAS.into_iter().flat_map(|schema| topics.iter().map(move |name| (schema, name)));
        pairs.map(|(schema, name)| relation(schema, name)).collect()
    }
}
