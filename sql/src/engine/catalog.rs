//! The three ways to name a topic: `flights`, `raw.flights` and `topic('flights', 'origin text')`.

use super::table::{Snapshots, Table};
use crate::error::{Kind, Result};
use crate::records::columns::{self, COMMON};
use crate::records::sample::Sample;
use datafusion::catalog::{MemorySchemaProvider, TableFunctionArgs, TableFunctionImpl, TableProvider};
use datafusion::common::TableReference;
use datafusion::prelude::SessionContext;
use std::collections::BTreeMap;
use std::sync::Arc;

pub const CATALOG: &str = "dlog";
/// The schema whose tables have sampled fields.
pub const PUBLIC: &str = "public";
/// The schema whose tables have the records as they are.
pub const RAW: &str = "raw";

/// Adds the schema `raw` and the function `topic`.
pub fn install(context: &SessionContext, snapshots: &Arc<Snapshots>) -> Result<()> {
    context.catalog(CATALOG).expect("it is the default").register_schema(RAW, Arc::new(MemorySchemaProvider::new()))?;
    context.register_udtf("topic", Arc::new(Declared(Arc::clone(snapshots))));
    Ok(())
}

/// The table of this name. It is sampled unless `samples` has its topic.
pub async fn table(
    snapshots: &Arc<Snapshots>,
    samples: &mut BTreeMap<String, Sample>,
    table: &TableReference,
) -> Result<Table> {
    let (name, schema) = (table.table().to_owned(), table.schema().unwrap_or(PUBLIC));
    let no_catalog =
        || Kind::Unsupported.error(format!("dlog has no {table}")).with_advice("SHOW TABLES, or DESCRIBE TOPIC");
    if ["pg_catalog", "information_schema"].contains(&schema) {
        return Err(no_catalog());
    }
    if ![PUBLIC, RAW].contains(&schema) || table.catalog().is_some_and(|catalog| catalog != CATALOG) {
        let error = Kind::UnknownTopic.error(format!("there is no table {table}"));
        return Err(error.with_advice(&format!("a topic with a dot in its name needs quotes: \"{table}\"")));
    }
    let snapshot = snapshots.get(&name).await.map_err(|error| match error.kind {
        Kind::UnknownTopic | Kind::Permission if name.starts_with("pg_") => no_catalog(),
        _ => error,
    })?;
    if schema == PUBLIC && !samples.contains_key(&name) {
        samples.insert(name.clone(), Sample::take(&snapshot.topic, &snapshot.offsets).await?);
    }
    let columns = if schema == PUBLIC { samples[&name].columns() } else { columns::RAW.to_vec() };
    Ok(Table { snapshots: Arc::clone(snapshots), name, columns })
}

#[derive(Debug)]
struct Declared(Arc<Snapshots>);

impl TableFunctionImpl for Declared {
    fn call_with_args(&self, args: TableFunctionArgs) -> datafusion::common::Result<Arc<dyn TableProvider>> {
        let texts = Vec::from_iter(args.exprs().iter().map(|arg| arg.as_literal()?.try_as_str()?));
        let [Some(name), Some(list)] = texts[..] else {
            return Err(Kind::Syntax.error("topic takes two texts, like topic('flights', 'dep_delay double')").into());
        };
        let columns = columns::of(&columns::parse(list)?, &COMMON);
        Ok(Arc::new(Table { snapshots: Arc::clone(&self.0), name: name.to_owned(), columns }))
    }
}
