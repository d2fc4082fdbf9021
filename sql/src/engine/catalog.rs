//! The ways to name a topic: `flights`, `raw.flights`, `latest.flights`, and with declared fields
//! `topic('flights', 'origin text')` and `latest('flights', 'origin text')`.

use super::table::{Snapshots, Table};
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
use std::sync::Arc;

pub const CATALOG: &str = "dlog";
/// The schema whose tables have sampled fields.
pub const PUBLIC: &str = "public";
/// The schema whose tables have the records as they are.
pub const RAW: &str = "raw";
/// The schema whose tables have the newest record of each key.
pub const LATEST: &str = "latest";
pub const SCHEMAS: [&str; 3] = [PUBLIC, RAW, LATEST];

/// Adds the schemas, with these further ones, and the functions `topic` and `latest`.
pub fn install(
    context: &SessionContext,
    snapshots: &Arc<Snapshots>,
    further: [&str; 2],
) -> Result<()> {
    let catalog = context.catalog(CATALOG).expect("it is the default");
    for schema in SCHEMAS.into_iter().chain(further) {
        catalog.register_schema(schema, Arc::new(MemorySchemaProvider::new()))?;
    }
    for is_latest in [false, true] {
        context.register_udtf(
            function(is_latest),
            Arc::new(Declared { snapshots: Arc::clone(snapshots), is_latest }),
        );
    }
    Ok(())
}

/// The function that declares the fields of a table.
pub fn function(is_latest: bool) -> &'static str {
    if is_latest { LATEST } else { "topic" }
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
            "there is no table {table}: search_path has none of public, raw and latest"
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
    let raw = Table::new(snapshots, &name, columns::RAW.to_vec(), schema == LATEST);
    if schema == RAW {
        return Ok(raw);
    }
    let sample = async {
        match samples.get(&name) {
            Some(known) => Ok(known.clone()),
            None => Sample::take(&snapshot.topic, &snapshot.offsets).await,
        }
    };
    let (sample, is_compacted) =
        tokio::join!(sample, async { schema == PUBLIC && snapshot.topic.is_compacted().await });
    let sample = samples.entry(name.clone()).insert_entry(sample?).into_mut();
    sample.warn(&snapshot.topic);
    if is_compacted {
        snapshots.warnings.add(format!(
            "{name} is compacted, so it may still have replaced and deleted entries; {LATEST}.{} \
             has the current ones",
            columns::quote(&name)
        ));
    }
    let doubts = Doubts { of_numbers: true, of_fields: sample.doubtful.clone(), of_others: false };
    Ok(Table { columns: sample.columns(), doubts, ..raw })
}

#[derive(Debug)]
struct Declared {
    snapshots: Arc<Snapshots>,
    is_latest: bool,
}

impl TableFunctionImpl for Declared {
    fn call_with_args(
        &self,
        args: TableFunctionArgs,
    ) -> datafusion::common::Result<Arc<dyn TableProvider>> {
        let texts = Vec::from_iter(args.exprs().iter().map(|arg| arg.as_literal()?.try_as_str()?));
        let [Some(name), Some(list)] = texts[..] else {
            let function = function(self.is_latest);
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
            self.is_latest,
        )))
    }
}
