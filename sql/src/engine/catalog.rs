//! The ways to name a topic: `flights`, `raw.flights`, `latest.flights` and `history.flights`, and
//! with declared fields `topic('flights', 'origin text')`, `latest(…)` and `history(…)`.

use super::snapshots::Snapshots;
use super::table::Table;
use crate::error::{Kind, Result};
use crate::records::columns::{self, COMMON};
use crate::records::convert::Doubts;
use crate::records::sample::Sample;
use datafusion::catalog::{
    MemorySchemaProvider, TableFunctionArgs, TableFunctionImpl, TableProvider,
};
use datafusion::common::TableReference;
use datafusion::prelude::SessionContext;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

pub const CATALOG: &str = "dlog";
/// The schema whose tables have sampled fields.
pub const PUBLIC: &str = "public";
/// The schema whose tables have the records as they are.
pub const RAW: &str = "raw";
/// The schema whose tables have the newest record of each key.
pub const LATEST: &str = "latest";
/// The schema whose tables have all records, also those that compaction will remove.
pub const HISTORY: &str = "history";
pub const SCHEMAS: [&str; 4] = [PUBLIC, RAW, LATEST, HISTORY];

/// Which records of a topic a table has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rows {
    /// Those that compaction keeps. Any other answer would depend on when it has run.
    Current,
    /// The newest of each key.
    Latest,
    All,
}

impl Rows {
    pub fn of_schema(schema: &str) -> Rows {
        match schema {
            LATEST => Rows::Latest,
            RAW | HISTORY => Rows::All,
            _ => Rows::Current,
        }
    }

    /// The function that declares the fields of such a table.
    pub fn function(self) -> &'static str {
        match self {
            Rows::Current => "topic",
            Rows::Latest => LATEST,
            Rows::All => HISTORY,
        }
    }
}

/// Adds the schemas, with these further ones, and the functions that declare fields.
pub fn install(
    context: &SessionContext,
    snapshots: &Arc<Snapshots>,
    further: [&str; 2],
) -> Result<()> {
    let catalog = context.catalog(CATALOG).expect("it is the default");
    for schema in SCHEMAS.into_iter().chain(further) {
        catalog.register_schema(schema, Arc::new(MemorySchemaProvider::new()))?;
    }
    for rows in [Rows::Current, Rows::Latest, Rows::All] {
        let declared = Declared { snapshots: Arc::clone(snapshots), rows };
        context.register_udtf(rows.function(), Arc::new(declared));
    }
    Ok(())
}

/// The table of this name, which is in `default` unless it names a schema. It is sampled unless
/// `samples` has its topic.
pub async fn table(
    snapshots: &Arc<Snapshots>,
    samples: &mut BTreeMap<String, Sample>,
    table: &TableReference,
    default: Option<&str>,
) -> Result<Table> {
    let name = table.table().to_owned();
    let no_path = || {
        Kind::UnknownTopic.error(format!(
            "there is no table {table}: search_path has none of public, raw, latest and history"
        ))
    };
    let schema = table.schema().or(default).ok_or_else(no_path)?;
    if !SCHEMAS.contains(&schema) || table.catalog().is_some_and(|catalog| catalog != CATALOG) {
        let error = Kind::UnknownTopic.error(format!("there is no table {table}"));
        return Err(
            error.with_advice(&format!("a topic with a dot in its name needs quotes: \"{table}\""))
        );
    }
    let snapshot = snapshots.get(&name).await.map_err(|error| match error.kind {
        Kind::UnknownTopic | Kind::Permission if name.starts_with("pg_") => {
            Kind::Unsupported.error(format!("dlog has no {table}"))
        }
        _ => error,
    })?;
    let raw = Table::new(snapshots, &name, columns::RAW.to_vec(), Rows::of_schema(schema));
    if schema == RAW {
        return Ok(raw);
    }
    let sample = match samples.entry(name) {
        Entry::Occupied(known) => known.into_mut(),
        Entry::Vacant(place) => {
            place.insert(Sample::take(&snapshot.topic, &snapshot.offsets).await?)
        }
    };
    sample.warn(&snapshot.topic);
    let doubts = Doubts {
        of_numbers: true,
        of_fields: sample.doubtful.clone(),
        without_values: sample.without_values.clone(),
        of_others: false,
    };
    Ok(Table { columns: sample.columns(), doubts, ..raw })
}

#[derive(Debug)]
struct Declared {
    snapshots: Arc<Snapshots>,
    rows: Rows,
}

impl TableFunctionImpl for Declared {
    fn call_with_args(
        &self,
        args: TableFunctionArgs,
    ) -> datafusion::common::Result<Arc<dyn TableProvider>> {
        let texts = Vec::from_iter(args.exprs().iter().map(|arg| arg.as_literal()?.try_as_str()?));
        let [Some(name), Some(list)] = texts[..] else {
            let function = self.rows.function();
            return Err(Kind::Syntax
                .error(format!(
                    "{function} takes two texts, like {function}('flights', 'dep_delay double')"
                ))
                .into());
        };
        Ok(Arc::new(Table::new(
            &self.snapshots,
            name,
            columns::of(&columns::parse(list)?, &COMMON),
            self.rows,
        )))
    }
}
