//! [`Output`]: encodes a result as a table, JSON, CSV or Parquet, one batch at a time.

use super::cells::Cells;
use crate::engine::rows;
use crate::records::columns::in_double_quotes;
use crate::records::parquet;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use dlog_format::cli::sql::{Format, QueryArgs};
use dlog_format::show::table;
use std::collections::BTreeSet;
use std::mem::take;

/// The rows of a table that are aligned together, unless they have more bytes.
const PAGE_ROWS: usize = 10_000;
const PAGE_BYTES: usize = 16 << 20;

pub enum Output {
    Table(Pages),
    /// With each column's name as a JSON string.
    Json(Vec<String>),
    /// The header waits for the first rows, so that a statement that fails early prints nothing.
    Csv {
        header: Vec<u8>,
        escapes: Escapes,
    },
    Parquet(SchemaRef, Box<parquet::Writer>),
}

/// The texts in CSV that get a `'`, by which a spreadsheet takes them as text.
#[derive(Clone, Copy)]
pub enum Escapes {
    Nothing,
    Formulas,
    /// Also those that would become numbers or dates, or lose a `'`.
    FormulasAndValues,
}

impl Escapes {
    fn of(args: &QueryArgs) -> Escapes {
        match () {
            () if args.raw => Escapes::Nothing,
            () if args.escape_formulas => Escapes::FormulasAndValues,
            () => Escapes::Formulas,
        }
    }

    fn include(self, text: &str) -> bool {
        // Some spreadsheets trim a cell first.
        let is_formula =
            || text.trim_start_matches(' ').starts_with(['=', '+', '-', '@', '\t', '\r']);
        match self {
            Escapes::Nothing => false,
            Escapes::Formulas => is_formula() && !text.parse().is_ok_and(f64::is_finite),
            Escapes::FormulasAndValues => {
                is_formula() || text.starts_with('\'') || looks_like_value(text)
            }
        }
    }
}

impl Output {
    pub fn new(schema: &Schema, args: &QueryArgs) -> anyhow::Result<Output> {
        let names = |schema: &Schema| {
            Vec::from_iter(schema.fields().iter().map(|field| field.name().clone()))
        };
        let unique = with_unique_names(schema);
        Ok(match args.output {
            Format::Table => Output::Table(Pages { names: names(schema), ..Pages::default() }),
            Format::Json => Output::Json(
                names(&unique).iter().map(serde_json::to_string).collect::<Result<_, _>>()?,
            ),
            Format::Csv => {
                let escapes = Escapes::of(args);
                let header =
                    Vec::from_iter(names(schema).into_iter().map(|name| csv_cell(name, escapes)));
                Output::Csv { header: (header.join(",") + "\n").into(), escapes }
            }
            Format::Parquet => Output::Parquet(unique.clone(), Box::new(parquet::writer(unique)?)),
        })
    }

    /// Returns the bytes that are ready.
    pub fn encode(&mut self, batch: &RecordBatch) -> anyhow::Result<Vec<u8>> {
        let columns = batch.columns().iter().map(Cells::new).collect::<Result<Vec<_>, _>>()?;
        let rows = 0..batch.num_rows();
        let mut out = Vec::new();
        match self {
            Output::Table(pages) => {
                for row in rows {
                    let cells = columns
                        .iter()
                        .map(|cells| Ok(cells.text(row)?.unwrap_or_else(|| "NULL".into())));
                    out.extend(pages.push(cells.collect::<anyhow::Result<_>>()?));
                }
            }
            Output::Json(names) => {
                for row in rows {
                    out.push(b'{');
                    for (place, (name, cells)) in names.iter().zip(&columns).enumerate() {
                        out.extend((place > 0).then_some(b','));
                        out.extend(name.as_bytes());
                        out.push(b':');
                        cells.write_json(row, &mut out)?;
                    }
                    out.extend(b"}\n");
                }
            }
            Output::Csv { header, escapes } => {
                out = take(header);
                for row in rows {
                    for (place, cells) in columns.iter().enumerate() {
                        out.extend((place > 0).then_some(b','));
                        let escapes = if cells.is_text() { *escapes } else { Escapes::Nothing };
                        let text = cells.text(row)?.map(|text| csv_cell(text, escapes));
                        out.extend(text.unwrap_or_default().as_bytes());
                    }
                    out.push(b'\n');
                }
            }
            Output::Parquet(schema, writer) => {
                writer.write(&rows::conform(batch, schema)?)?;
                out = take(writer.inner_mut());
            }
        }
        Ok(out)
    }

    /// Returns the last bytes.
    pub fn finish(self) -> anyhow::Result<Vec<u8>> {
        Ok(match self {
            Output::Table(mut pages) => pages.render(),
            Output::Json(_) => Vec::new(),
            Output::Csv { header, .. } => header,
            Output::Parquet(_, writer) => writer.into_inner()?,
        })
    }
}

/// A join may give two columns one name, and readers of JSON and Parquet would lose one of them.
fn with_unique_names(schema: &Schema) -> SchemaRef {
    let mut taken = BTreeSet::new();
    let fields = schema.fields().iter().map(|field| {
        let numbered = (2..).map(|number: u32| format!("{}_{number}", field.name()));
        let name = [field.name().clone()]
            .into_iter()
            .chain(numbered)
            .find(|name| taken.insert(name.clone()));
        Field::new(name.unwrap_or_default(), field.data_type().clone(), true)
    });
    Schema::new(Vec::from_iter(fields)).into()
}

/// Whether a spreadsheet might read a text as a number, a date or a truth value.
fn looks_like_value(text: &str) -> bool {
    const WORDS: &str = "e t z am pm january february march april may june july august september \
                         october november december";
    let text = text.trim().to_lowercase();
    let mut words = text.split(|c: char| !c.is_alphabetic());
    let is_of_value = |word: &str| {
        WORDS.split(' ').any(|known| known == word || (word.len() != 1 && known.starts_with(word)))
    };
    ["true", "false"].contains(&text.as_str())
        || (text.contains(|c: char| c.is_ascii_digit()) && words.all(is_of_value))
}

/// An empty text is quoted, which tells it from NULL.
fn csv_cell(mut text: String, escapes: Escapes) -> String {
    if escapes.include(&text) {
        text.insert(0, '\'');
    }
    let needs_quotes = text.is_empty() || text.contains([',', '"', '\r', '\n']);
    if needs_quotes { in_double_quotes(&text) } else { text }
}

#[derive(Default)]
pub struct Pages {
    names: Vec<String>,
    rows: Vec<Vec<String>>,
    /// The bytes of the longest row. Padding makes the others about as long.
    widest: usize,
    has_header: bool,
}

impl Pages {
    /// Returns the page if it is full.
    fn push(&mut self, row: Vec<String>) -> Vec<u8> {
        let bytes = row.iter().map(String::len).sum();
        let is_full =
            self.rows.len() == PAGE_ROWS || self.rows.len() * self.widest.max(bytes) > PAGE_BYTES;
        let page = if is_full { self.render() } else { Vec::new() };
        self.widest = self.widest.max(bytes);
        self.rows.push(row);
        page
    }

    fn render(&mut self) -> Vec<u8> {
        let text = table::render(
            &Vec::from_iter(self.names.iter().map(String::as_str)),
            &take(&mut self.rows),
        );
        let start = if self.has_header { text.find('\n').map_or(0, |end| end + 1) } else { 0 };
        (self.has_header, self.widest) = (true, 0);
        text[start..].into()
    }
}
