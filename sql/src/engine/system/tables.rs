//! The columns and rows of the system's tables.

use super::{INFORMATION_SCHEMA, PG_CATALOG, Relation, types};
use crate::engine::catalog::SCHEMAS;
use crate::engine::settings::Settings;
use crate::error::Result;
use crate::records::columns::Column;
use datafusion::arrow::array::{RecordBatch, new_empty_array};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::ScalarValue;
use pgwire::api::Type;

/// The values of a row that differ from those of its [`Layout`].
pub type Row = Vec<(&'static str, ScalarValue)>;

/// Each column is `name=VALUE`, with its usual value, or `name` for a text that is NULL, or `name#`
/// for such a number.
const FILLED: [(&str, &str); 15] = [
    ("pg_namespace", "oid=0 nspname nspowner=10 nspacl"),
    (
        "pg_class",
        "oid=0 relname relnamespace=0 reltype=0 reloftype=0 relowner=10 relam=0 relfilenode=0 \
         reltablespace=0 relpages=0 reltuples=-1 reltoastrelid=0 relhasindex=false \
         relisshared=false relpersistence=p relkind=r relchecks=0 relhasrules=false \
         relhastriggers=false relhassubclass=false relrowsecurity=false relforcerowsecurity=false \
         relispopulated=true relreplident=d relispartition=false relacl reloptions relpartbound",
    ),
    (
        "pg_attribute",
        "attrelid=0 attname atttypid=0 attstattarget=-1 attlen=-1 attnum=0 attndims=0 atttypmod=-1 \
         attstorage=p attcompression= attnotnull=false atthasdef=false attidentity= attgenerated= \
         attisdropped=false attislocal=true attinhcount=0 attcollation=0 attacl attoptions \
         attfdwoptions",
    ),
    (
        "pg_type",
        "oid=0 typname typnamespace=11 typowner=10 typlen=-1 typtype=b typcategory=U \
         typisdefined=true typdelim=, typrelid=0 typelem=0 typarray=0 typinput= typnotnull=false \
         typbasetype=0 typtypmod=-1 typndims=0 typcollation=0 typdefault",
    ),
    (
        "pg_database",
        "oid=1 datname=dlog datdba=10 encoding=6 datlocprovider=c datistemplate=false \
         datallowconn=true datconnlimit=-1 dattablespace=0 datcollate=C datctype=C daticulocale \
         daticurules datacl",
    ),
    (
        "pg_roles",
        "oid=10 rolname=dlog rolsuper=false rolinherit=true rolcreaterole=false rolcreatedb=false \
         rolcanlogin=false rolreplication=false rolconnlimit=-1 rolvaliduntil rolbypassrls=false",
    ),
    ("pg_settings", "name setting unit category short_desc context=user vartype=string"),
    (
        "pg_tables",
        "schemaname tablename tableowner=dlog tablespace hasindexes=false hasrules=false \
         hastriggers=false",
    ),
    ("pg_am", "oid=2 amname=heap amtype=t"),
    ("pg_cursors", "name statement"),
    ("schemata", "catalog_name=dlog schema_name schema_owner=dlog"),
    (
        "tables",
        "table_catalog=dlog table_schema table_name table_type is_insertable_into=NO is_typed=NO",
    ),
    (
        "columns",
        "table_catalog=dlog table_schema table_name column_name ordinal_position=0 column_default \
         is_nullable=YES data_type character_maximum_length# character_octet_length# \
         numeric_precision# numeric_precision_radix# numeric_scale# datetime_precision# \
         collation_name domain_name udt_catalog=dlog udt_schema=pg_catalog udt_name is_identity=NO \
         is_generated=NEVER is_updatable=NO",
    ),
    ("pg_user", "usename=dlog usesysid=10 usesuper=false usecreatedb=false"),
    ("character_sets", "character_set_name=UTF8"),
];

/// What dlog never has. Only the columns that tools use in outer joins are listed.
const EMPTY: [(&str, &str); 28] = [
    ("pg_attrdef", "oid# adrelid# adnum# adbin"),
    ("pg_description", "objoid# classoid# objsubid# description"),
    ("pg_shdescription", "objoid# classoid# description"),
    (
        "pg_constraint",
        "oid# conname connamespace# contype conrelid# contypid# conindid# confrelid# conkey \
         confkey",
    ),
    ("pg_index", "indexrelid# indrelid# indisunique=false indisprimary=false indkey"),
    ("pg_indexes", "schemaname tablename indexname tablespace indexdef"),
    ("pg_inherits", "inhrelid# inhparent# inhseqno#"),
    ("pg_collation", "oid# collname collnamespace#"),
    ("pg_tablespace", "oid# spcname"),
    ("pg_depend", "classid# objid# objsubid# refclassid# refobjid# refobjsubid# deptype"),
    ("pg_enum", "oid# enumtypid# enumsortorder# enumlabel"),
    ("pg_range", "rngtypid# rngsubtype# rngmultitypid#"),
    ("pg_extension", "oid# extname extversion extnamespace#"),
    ("pg_views", "schemaname viewname viewowner definition"),
    ("pg_matviews", "schemaname matviewname matviewowner definition"),
    ("pg_foreign_table", "ftrelid# ftserver#"),
    ("pg_partitioned_table", "partrelid#"),
    ("pg_sequence", "seqrelid#"),
    ("pg_opclass", "oid#"),
    ("pg_policy", "oid#"),
    ("pg_publication", "oid#"),
    ("pg_statistic_ext", "oid#"),
    ("pg_trigger", "oid#"),
    ("pg_rewrite", "oid#"),
    ("views", "table_catalog table_schema table_name view_definition"),
    (
        "table_constraints",
        "constraint_catalog constraint_schema constraint_name table_catalog table_schema \
         table_name constraint_type",
    ),
    (
        "key_column_usage",
        "constraint_catalog constraint_schema constraint_name table_catalog table_schema \
         table_name column_name ordinal_position#",
    ),
    (
        "referential_constraints",
        "constraint_catalog constraint_schema constraint_name unique_constraint_name",
    ),
];

fn is_in(schema: &str, name: &str) -> bool {
    schema == if name.starts_with("pg_") { PG_CATALOG } else { INFORMATION_SCHEMA }
}

pub fn is_empty(schema: &str, name: &str) -> bool {
    is_in(schema, name) && EMPTY.iter().any(|(known, _)| *known == name)
}

/// The columns of a table, each with its usual value.
#[derive(Clone, Debug)]
pub struct Layout(Row);

impl Layout {
    pub fn of(schema: &str, name: &str) -> Option<Layout> {
        let (_, columns) = FILLED
            .into_iter()
            .chain(EMPTY)
            .find(|(known, _)| *known == name && is_in(schema, name))?;
        let column = |column: &'static str| match (column.split_once('='), column.strip_suffix('#'))
        {
            (Some((name, text)), _) => {
                let parsed = text
                    .parse::<i64>()
                    .map(ScalarValue::from)
                    .or(text.parse::<bool>().map(ScalarValue::from));
                (name, parsed.unwrap_or_else(|_| text.into()))
            }
            (None, Some(name)) => (name, ScalarValue::Int64(None)),
            (None, None) => (column, ScalarValue::Utf8(None)),
        };
        Some(Layout(columns.split(' ').map(column).collect()))
    }

    pub fn schema(&self) -> SchemaRef {
        Schema::new(Vec::from_iter(
            self.0.iter().map(|(name, usual)| Field::new(*name, usual.data_type(), true)),
        ))
        .into()
    }

    pub fn batch(&self, rows: &[Row]) -> Result<RecordBatch> {
        let array = |(name, usual): &(&str, ScalarValue)| {
            let value = |row: &Row| {
                row.iter().find(|(own, _)| own == name).map_or(usual, |(_, value)| value).clone()
            };
            if rows.is_empty() {
                Ok(new_empty_array(&usual.data_type()))
            } else {
                ScalarValue::iter_to_array(rows.iter().map(value))
            }
        };
        Ok(RecordBatch::try_new(
            self.schema(),
            self.0.iter().map(array).collect::<Result<_, _>>()?,
        )?)
    }
}

/// Those of `pg_catalog` and `public` are as in PostgreSQL.
fn namespaces() -> impl Iterator<Item = (i64, &'static str)> {
    [(11, PG_CATALOG), (12, INFORMATION_SCHEMA)].into_iter().chain((2_200..).zip(SCHEMAS))
}

/// The rows of a table. Those with a row for each column have one for each relation here.
pub fn rows(name: &str, relations: &[Relation], settings: &Settings) -> Vec<Row> {
    let relation = |Relation { oid, schema, name }: &Relation| {
        let namespace = namespaces().find(|(_, known)| known == schema).map(|(oid, _)| oid);
        let ids = ["oid", "attrelid"].map(|column| (column, (*oid).into()));
        let names =
            ["relname", "tablename", "table_name"].map(|column| (column, name.as_str().into()));
        let schemas = ["schemaname", "table_schema"].map(|column| (column, (*schema).into()));
        let others = [("relnamespace", namespace.into()), ("table_type", "BASE TABLE".into())];
        ids.into_iter().chain(names).chain(schemas).chain(others).collect()
    };
    match name {
        "pg_class" | "pg_tables" | "tables" | "pg_attribute" | "columns" => {
            relations.iter().map(relation).collect()
        }
        "pg_namespace" | "schemata" => namespaces()
            .map(|(oid, name)| {
                vec![("oid", oid.into()), ("nspname", name.into()), ("schema_name", name.into())]
            })
            .collect(),
        "pg_type" => {
            types::ALL.iter().flat_map(|(item, array, _)| type_rows(item, array)).collect()
        }
        "pg_settings" => settings
            .all()
            .map(|(name, value)| vec![("name", name.into()), ("setting", value.into())])
            .collect(),
        "pg_cursors" => {
            settings.cursors.iter().map(|name| vec![("name", name.as_str().into())]).collect()
        }
        _ if FILLED.iter().any(|(known, _)| *known == name) => vec![Row::new()],
        _ => Vec::new(),
    }
}

fn type_rows(item: &Type, array: &Type) -> [Row; 2] {
    let oid = |kind: &Type| ScalarValue::from(i64::from(kind.oid()));
    let input = format!("{}in", item.name());
    [
        vec![
            ("oid", oid(item)),
            ("typname", item.name().into()),
            ("typarray", oid(array)),
            ("typinput", input.into()),
        ],
        vec![
            ("oid", oid(array)),
            ("typname", array.name().into()),
            ("typelem", oid(item)),
            ("typcategory", "A".into()),
            ("typinput", "array_in".into()),
        ],
    ]
}

/// The row of `pg_attribute` and `columns` for a column of the relation that has this row.
pub fn column_row(relation: &Row, column: &Column, number: i64) -> Row {
    let data_type = column.data_type();
    let postgres = types::of(&data_type);
    let (precision, radix, scale) = match data_type {
        DataType::Int32 => (Some(32), Some(2), Some(0)),
        DataType::Int64 => (Some(64), Some(2), Some(0)),
        DataType::Float64 => (Some(53), Some(2), None),
        DataType::Decimal128(precision, scale) => {
            (Some(i64::from(precision)), Some(10_i64), Some(i64::from(scale)))
        }
        _ => (None, None, None),
    };
    let own = [
        ("attname", column.name().into()),
        ("column_name", column.name().into()),
        ("attnum", number.into()),
        ("ordinal_position", number.into()),
        ("atttypid", i64::from(postgres.oid()).into()),
        ("atttypmod", types::modifier(&data_type).into()),
        ("data_type", types::long_name(&data_type).into()),
        ("udt_name", postgres.name().into()),
        ("numeric_precision", precision.into()),
        ("numeric_precision_radix", radix.into()),
        ("numeric_scale", scale.into()),
        (
            "datetime_precision",
            matches!(data_type, DataType::Timestamp(..)).then_some(6_i64).into(),
        ),
    ];
    relation.iter().cloned().chain(own).collect()
}
