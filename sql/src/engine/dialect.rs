//! Gives statements the meaning that they have in PostgreSQL, where DataFusion's differs.
//!
//! [`syntax`] rewrites or refuses what can be judged without types, mostly into calls of functions
//! that exist only here. [`Dialect`] then plans those calls and all operators, once their operands'
//! types are known. [`sets`], [`frames`] and [`guards`] mend the finished plan.

mod calendar;
mod casts;
mod expressions;
mod formats;
pub mod frames;
mod functions;
pub mod guards;
mod json;
pub mod names;
mod operators;
pub mod parameters;
mod scopes;
pub mod sets;
pub mod syntax;
pub mod tree;
pub mod udf;

pub use casts::parse_interval;

use crate::error::Kind;
use crate::records::columns::quote;
use crate::records::times::{LOCAL, Zone};
use crate::records::warnings::Warnings;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{DFSchema, Result, TableReference};
use datafusion::functions::expr_fn::greatest;
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr, RawScalarExpr, TypePlanner,
};
use datafusion::logical_expr::{Expr, ExprSchemable, GetFieldAccess, cast, lit};
use datafusion::sql::sqlparser::ast::{self, TimezoneInfo};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The functions that [`Dialect`] plans, and DataFusion lacks.
pub const FUNCTIONS: &str = "dlog_cast dlog_in dlog_real dlog_summand dlog_spelled dlog_bound \
                             dlog_percentile dlog_common dlog_branch dlog_json_items \
                             dlog_json_texts json_get header json_array_length jsonb_array_length \
                             json_typeof jsonb_typeof json_extract_path_text \
                             jsonb_extract_path_text md5 mod div date timezone localtimestamp \
                             quote_ident";

#[derive(Debug)]
pub struct Dialect {
    pub zone: Zone,
    /// When the statement has begun.
    pub now: i64,
    /// Whether the statement compares or sorts anything.
    pub is_ordering: bool,
    /// The columns of text that a schema declares as UUIDs.
    pub uuids: BTreeSet<String>,
    pub warnings: Warnings,
}

/// An expression with its type, which is `Null` for a parameter that has none yet.
#[derive(Clone)]
struct Typed(Expr, DataType);

impl Typed {
    fn of(expr: &Expr, schema: &DFSchema) -> Option<Typed> {
        Some(Typed(expr.clone().unalias(), expr.get_type(schema).ok()?))
    }
}

fn no_member(name: &str, instead: &str) -> crate::error::Error {
    Kind::UnknownColumn
        .error(format!("there is no column {name}"))
        .with_advice(&format!("for a member of JSON, write {instead}"))
}

impl ExprPlanner for Dialect {
    fn plan_binary_op(
        &self,
        raw: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        if matches!(raw.op, ast::BinaryOperator::And | ast::BinaryOperator::Or) {
            return Ok(PlannerResult::Original(raw));
        }
        // An operand without a type is an error that DataFusion explains, or an alias that it
        // resolves later.
        let Some((left, right)) = Typed::of(&raw.left, schema).zip(Typed::of(&raw.right, schema))
        else {
            return Ok(PlannerResult::Original(raw));
        };
        Ok(self
            .operator(&raw.op, left, right)?
            .map_or(PlannerResult::Original(raw), PlannerResult::Planned))
    }

    fn plan_compound_identifier(
        &self,
        field: &Field,
        _: Option<&TableReference>,
        inner: &[String],
    ) -> Result<PlannerResult<Vec<Expr>>> {
        let member = if field.data_type().is_string() { inner.first() } else { None };
        let Some(member) = member else {
            return Ok(PlannerResult::Original(Vec::new()));
        };
        // DataFusion ignores an error here, so this fails when the plan is optimised or run.
        let error = no_member(
            &format!("{}.{}", field.name(), inner.join(".")),
            &format!("{}->>'{member}'", quote(field.name())),
        );
        let name = error.message.clone();
        Ok(PlannerResult::Planned(udf::arrays(&name, vec![lit(0)], &DataType::Utf8, move |_| {
            Err(error.clone())
        })))
    }

    fn plan_field_access(
        &self,
        mut raw: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        if raw.expr.get_type(schema)?.is_string() {
            return Err(no_member("with a subscript of text", "geo->>'lat' or tags->>0").into());
        }
        // DataFusion would count a negative index from the end.
        if let GetFieldAccess::ListIndex { key } = &mut raw.field_access {
            **key = greatest(vec![cast((**key).clone(), DataType::Int64), lit(0_i64)]);
        }
        Ok(PlannerResult::Original(raw))
    }

    fn plan_scalar(
        &self,
        raw: RawScalarExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawScalarExpr>> {
        let typed = |arg: &Expr| Ok(Typed(arg.clone().unalias(), arg.get_type(schema)?));
        let args = raw.args.iter().map(typed).collect::<Result<Vec<_>>>()?;
        Ok(match self.function(raw.func.name(), &args)? {
            Some(planned) => PlannerResult::Planned(planned),
            None => PlannerResult::Original(RawScalarExpr {
                args: self.arguments(raw.func.name(), args)?,
                ..raw
            }),
        })
    }
}

impl TypePlanner for Dialect {
    fn plan_type_field(&self, named: &ast::DataType) -> Result<Option<FieldRef>> {
        let data_type = match named {
            ast::DataType::Timestamp(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => {
                self.zone.data_type()
            }
            ast::DataType::Timestamp(..) => LOCAL,
            ast::DataType::Time(_, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
                casts::TIME
            }
            ast::DataType::Float(ast::ExactNumberInfo::None) => DataType::Float64,
            ast::DataType::JSON | ast::DataType::JSONB | ast::DataType::Uuid => DataType::Utf8,
            ast::DataType::CharacterVarying(_) | ast::DataType::Character(_) => DataType::Utf8,
            ast::DataType::Custom(name, _) => match names::last_word(name).as_str() {
                "oid" => DataType::UInt32,
                "int2" | "int4" | "int8" => DataType::Int64,
                "name" | "text" | "bpchar" | "char" | "varchar" | "regproc" => DataType::Utf8,
                _ => return Ok(None),
            },
            _ => return Ok(None),
        };
        Ok(Some(Arc::new(Field::new("", data_type, true))))
    }
}
