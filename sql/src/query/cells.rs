//! [`Cells`]: the values of one column, as text and as JSON.

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use dlog_format::records::envelope::Field;

const FORMAT: FormatOptions<'_> = FormatOptions::new();

pub struct Cells<'a> {
    array: &'a ArrayRef,
    formatter: ArrayFormatter<'a>,
}

impl<'a> Cells<'a> {
    pub fn new(array: &'a ArrayRef) -> anyhow::Result<Cells<'a>> {
        Ok(Cells { array, formatter: ArrayFormatter::try_new(array, &FORMAT)? })
    }

    pub fn is_text(&self) -> bool {
        self.array.data_type() == &DataType::Utf8
    }

    /// `None` for NULL.
    pub fn text(&self, row: usize) -> anyhow::Result<Option<String>> {
        if self.array.is_null(row) {
            return Ok(None);
        }
        let mut text =
            String::from(if self.array.data_type() == &DataType::Binary { "\\x" } else { "" });
        self.formatter.value(row).write(&mut text)?;
        Ok(Some(text))
    }

    pub fn write_json(&self, row: usize, out: &mut Vec<u8>) -> anyhow::Result<()> {
        match self.array.data_type() {
            _ if self.array.is_null(row) => out.extend(b"null"),
            DataType::Binary => {
                serde_json::to_writer(
                    out,
                    &Field(Some(self.array.as_binary::<i32>().value(row).to_vec().into())),
                )?;
            }
            DataType::List(_) => {
                let items = self.array.as_list::<i32>().value(row);
                let cells = Cells::new(&items)?;
                out.push(b'[');
                for item in 0..items.len() {
                    out.extend((item > 0).then_some(b','));
                    cells.write_json(item, out)?;
                }
                out.push(b']');
            }
            bare if bare.is_numeric() || bare == &DataType::Boolean => {
                let text =
                    self.text(row)?.filter(|text| !["NaN", "inf", "-inf"].contains(&text.as_str()));
                out.extend(text.as_deref().unwrap_or("null").as_bytes());
            }
            _ => serde_json::to_writer(out, &self.text(row)?)?,
        }
        Ok(())
    }
}
