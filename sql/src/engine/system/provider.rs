//! Scans the system's tables. A list of columns takes a sample of each topic, so it is made only
//! for those topics that the statement's conditions allow.

use super::Relation;
use super::tables::{self, Layout, Row};
use crate::engine::catalog::RAW;
use crate::engine::settings::Settings;
use crate::engine::snapshots::Snapshots;
use crate::error::{Error, Kind, Result};
use crate::records::columns::{self, Column};
use crate::records::sample::Sample;
use async_trait::async_trait;
use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{DFSchema, TableReference};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures::{TryFutureExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

/// The columns of `pg_attribute` and `columns` that are the same for all of a relation.
const OF_RELATION: [&str; 4] = ["attrelid", "table_catalog", "table_schema", "table_name"];

/// The system's tables for one statement.
#[derive(Debug)]
pub struct System {
    pub relations: Vec<Relation>,
    pub settings: Settings,
    pub snapshots: Arc<Snapshots>,
    /// The places of the relations that scans of `pg_class` can return. It is set only if the
    /// statement joins `pg_attribute` to that.
    pub joined: Option<Mutex<BTreeSet<usize>>>,
}

impl System {
    pub fn table(self: &Arc<System>, name: &TableReference) -> Result<Arc<dyn TableProvider>> {
        let layout = Layout::of(name.schema().unwrap_or_default(), name.table());
        let layout =
            layout.ok_or_else(|| Kind::Unsupported.error(format!("dlog has no {name}")))?;
        let system = Arc::clone(self);
        let name = name.table().to_owned();
        Ok(Arc::new(Scan { system, name, schema: layout.schema(), layout, wanted: Vec::new() }))
    }

    /// `None` for a topic that is gone, or can't be read now.
    async fn sample(&self, name: &str) -> Result<Option<Vec<Column>>> {
        let sample = async {
            let snapshot = self.snapshots.get(name).await?;
            Sample::take(&snapshot.topic, &snapshot.offsets).await
        };
        match sample.await {
            Err(error) if error.kind == Kind::UnknownTopic => Ok(None),
            Err(error) if error.kind == Kind::Cluster => {
                self.snapshots
                    .warnings
                    .add(format!("the columns of {name} are unknown, and left out: {error}"));
                Ok(None)
            }
            sample => Ok(Some(sample?.columns())),
        }
    }
}

#[derive(Clone, Debug)]
struct Scan {
    system: Arc<System>,
    name: String,
    layout: Layout,
    schema: SchemaRef,
    /// The rows that the conditions may allow, with their places.
    wanted: Vec<(usize, Row)>,
}

impl Scan {
    fn lists_columns(&self) -> bool {
        ["pg_attribute", "columns"].contains(&self.name.as_str())
    }

    async fn batch(self) -> Result<RecordBatch> {
        if !self.lists_columns() {
            return self
                .layout
                .batch(&Vec::from_iter(self.wanted.iter().map(|(_, row)| row.clone())));
        }
        let joined = if self.name == "pg_attribute" { self.system.joined.as_ref() } else { None };
        let joined = joined.map(|places| places.lock().expect("no holder panics").clone());
        let mut sampled = BTreeMap::new();
        let mut rows = Vec::new();
        for (place, row) in &self.wanted {
            if joined.as_ref().is_some_and(|all| !all.contains(place)) {
                continue;
            }
            let Relation { schema, name, .. } = &self.system.relations[*place];
            if *schema != RAW && !sampled.contains_key(name) {
                sampled.insert(name, self.system.sample(name).await?);
            }
            let columns = if *schema == RAW {
                &columns::RAW[..]
            } else {
                sampled[name].as_deref().unwrap_or_default()
            };
            rows.extend(
                columns
                    .iter()
                    .zip(1..)
                    .map(|(column, number)| tables::column_row(row, column, number)),
            );
        }
        self.layout.batch(&rows)
    }
}

#[async_trait]
impl TableProvider for Scan {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> datafusion::common::Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> datafusion::common::Result<Arc<dyn ExecutionPlan>> {
        let rows = tables::rows(&self.name, &self.system.relations, &self.system.settings);
        let batch = self.layout.batch(&rows)?;
        let schema = DFSchema::try_from(Arc::clone(&self.schema))?;
        let mut wanted = Vec::from_iter(rows.into_iter().enumerate());
        let is_known = |filter: &&Expr| {
            filter.column_refs().iter().all(|column| OF_RELATION.contains(&column.name()))
        };
        for filter in filters.iter().filter(|filter| !self.lists_columns() || is_known(filter)) {
            // A condition that can't be judged here only narrows nothing.
            let holds = state
                .create_physical_expr(filter.clone(), &schema)
                .and_then(|filter| filter.evaluate(&batch));
            if let Ok(holds) = holds.and_then(|holds| holds.into_array(batch.num_rows())) {
                let holds = Vec::from_iter(holds.as_boolean());
                wanted.retain(|(place, _)| holds[*place] == Some(true));
            }
        }
        if let Some(joined) = self.system.joined.as_ref()
            && self.name == "pg_class"
        {
            joined.lock().expect("no holder panics").extend(wanted.iter().map(|(place, _)| place));
        }
        let scan = Arc::new(Scan { wanted, ..self.clone() });
        Ok(Arc::new(StreamingTableExec::try_new(
            Arc::clone(&self.schema),
            vec![scan],
            projection,
            [],
            false,
            limit,
        )?))
    }
}

/// It runs after all scans are planned, so `joined` is complete.
impl PartitionStream for Scan {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let batch = stream::once(self.clone().batch().map_err(Error::into));
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batch))
    }
}
