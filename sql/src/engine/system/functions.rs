//! The functions that tell of the session and the system's tables.

use super::{PG_CATALOG, Relation, System, types};
use crate::engine::CATALOG;
use crate::engine::dialect::udf;
use crate::engine::settings::{Settings, VERSION};
use crate::error::{Kind, Result};
use crate::records::columns::quote;
use datafusion::arrow::datatypes::DataType::{Boolean, Int64, Utf8};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawScalarExpr};
use datafusion::logical_expr::{Expr, ExprSchemable, cast, lit};
use std::collections::BTreeMap;
use std::sync::Arc;

pub const NAMES: &str = "current_catalog current_database current_schema current_schemas \
                         current_user session_user current_setting set_config format_type \
                         pg_table_is_visible pg_type_is_visible pg_get_userbyid \
                         pg_encoding_to_char pg_get_expr pg_get_constraintdef pg_get_partkeydef \
                         obj_description col_description shobj_description has_table_privilege \
                         has_schema_privilege has_database_privilege pg_is_in_recovery to_regclass \
                         to_regtype to_regproc";

#[derive(Debug)]
pub struct Functions {
    pub system: Arc<System>,
    pub user: String,
}

impl ExprPlanner for Functions {
    fn plan_scalar(
        &self,
        raw: RawScalarExpr,
        schema: &DFSchema,
    ) -> datafusion::common::Result<PlannerResult<RawScalarExpr>> {
        Ok(self
            .call(raw.func.name(), &raw.args, schema)?
            .map_or(PlannerResult::Original(raw), PlannerResult::Planned))
    }
}

impl Functions {
    fn call(&self, name: &str, args: &[Expr], schema: &DFSchema) -> Result<Option<Expr>> {
        let settings = &self.system.settings;
        Ok(Some(match (name, args) {
            ("version", []) => {
                lit(format!("PostgreSQL {VERSION} (dlog {})", env!("CARGO_PKG_VERSION")))
            }
            ("current_catalog" | "current_database", []) | ("pg_get_userbyid", [_]) => lit(CATALOG),
            ("current_schema", []) => lit(ScalarValue::from(settings.schema())),
            ("current_schemas", [with_system]) => {
                let names = (*with_system == lit(true))
                    .then_some(PG_CATALOG)
                    .into_iter()
                    .chain(settings.schema());
                lit(ScalarValue::List(ScalarValue::new_list_nullable(
                    &Vec::from_iter(names.map(ScalarValue::from)),
                    &Utf8,
                )))
            }
            ("current_user" | "session_user", []) => lit(self.user.as_str()),
            ("current_setting", [setting, may_lack @ ..]) => {
                match settings.get(udf::constant(name, setting, "timezone")?) {
                    Err(_) if may_lack == [lit(true)] => lit(ScalarValue::Utf8(None)),
                    found => lit(found?),
                }
            }
            ("set_config", [setting, value, _])
                if Settings::is_harmless(udf::constant(name, setting, "jit")?) =>
            {
                cast(value.clone(), Utf8)
            }
            ("set_config", _) => {
                return Err(Kind::Unsupported
                    .error("set_config can't change this setting")
                    .with_advice("use SET"));
            }
            ("pg_type_is_visible", [_]) => lit(true),
            ("pg_is_in_recovery", []) => lit(false),
            (
                "has_table_privilege" | "has_schema_privilege" | "has_database_privilege",
                [.., what],
            ) => {
                let what = udf::constant(name, what, "select")?.to_lowercase();
                lit(["select", "usage", "connect"].iter().any(|allowed| what.contains(allowed)))
            }
            ("pg_encoding_to_char", [_]) => lit("UTF8"),
            ("pg_get_expr" | "pg_get_constraintdef" | "pg_get_partkeydef", _) => {
                lit(ScalarValue::Utf8(None))
            }
            ("obj_description" | "col_description" | "shobj_description", _) => {
                lit(ScalarValue::Utf8(None))
            }
            ("to_regproc", [named]) => {
                lit(udf::constant(name, named, "")?.trim_start_matches("pg_catalog."))
            }
            _ => return Ok(self.look_up(name, args, schema)),
        }))
    }

    /// The functions on ids of relations and types.
    fn look_up(&self, name: &str, args: &[Expr], schema: &DFSchema) -> Option<Expr> {
        let System { relations, settings, .. } = &*self.system;
        let is_visible = |relation: &&Relation| Some(relation.schema) == settings.schema();
        let is_number = |arg: &Expr| arg.get_type(schema).is_ok_and(|kind| kind.is_numeric());
        Some(match (name, args) {
            ("pg_table_is_visible", [oid]) => {
                let visible =
                    BTreeMap::from_iter(relations.iter().map(|it| (it.oid, is_visible(&it))));
                udf::rows(name, vec![oid.clone()], &Boolean, move |values| {
                    Ok(visible.get(&udf::int(&values[0])?).copied())
                })
            }
            ("format_type", [oid, modifier]) => {
                let modifier =
                    datafusion::functions::expr_fn::coalesce(vec![modifier.clone(), lit(-1_i64)]);
                udf::rows(name, vec![oid.clone(), modifier], &Utf8, |values| {
                    Ok(types::name(udf::int(&values[0])?, udf::int(&values[1])?))
                })
            }
            // An id becomes its name, as PostgreSQL shows it, and a name becomes its id.
            ("to_regtype", [oid]) if is_number(oid) => {
                udf::rows(name, vec![oid.clone()], &Utf8, |values| {
                    Ok(types::name(udf::int(&values[0])?, -1))
                })
            }
            ("to_regtype", [named]) => udf::rows(name, vec![named.clone()], &Int64, |values| {
                let is_it = |(item, _, long): &(pgwire::api::Type, _, &str)| {
                    [item.name(), *long].contains(&udf::text(&values[0]))
                };
                Ok(types::ALL.into_iter().find(is_it).map(|(item, ..)| i64::from(item.oid())))
            }),
            ("to_regclass", [oid]) if is_number(oid) => {
                let shown = |it: &Relation| {
                    if is_visible(&it) {
                        quote(&it.name)
                    } else {
                        format!("{}.{}", it.schema, quote(&it.name))
                    }
                };
                let names = BTreeMap::from_iter(relations.iter().map(|it| (it.oid, shown(it))));
                udf::rows(name, vec![oid.clone()], &Utf8, move |values| {
                    Ok(names.get(&udf::int(&values[0])?).cloned())
                })
            }
            ("to_regclass", [named]) => {
                let mut oids = BTreeMap::from_iter(
                    relations.iter().map(|it| (format!("{}.{}", it.schema, it.name), it.oid)),
                );
                oids.extend(
                    relations.iter().filter(is_visible).map(|it| (it.name.clone(), it.oid)),
                );
                udf::rows(name, vec![named.clone()], &Int64, move |values| {
                    Ok(oids.get(&udf::text(&values[0]).replace('"', "")).copied())
                })
            }
            _ => return None,
        })
    }
}
