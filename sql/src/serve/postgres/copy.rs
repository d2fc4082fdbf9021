//! [`Copy`]: the options of `COPY … TO STDOUT`, and the rows in its formats.

use crate::engine::script::{self, Words};
use crate::error::{Error, Kind, Result};
use bytes::{Buf, BufMut, Bytes};
use datafusion::sql::sqlparser::tokenizer::Token;
use pgwire::messages::data::DataRow;

/// The signature, no flags, and no extension.
const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
pub const BINARY_TRAILER: &[u8] = b"\xff\xff";

#[derive(Clone, Default)]
pub struct Copy {
    pub is_binary: bool,
    is_csv: bool,
    has_header: bool,
    quotes_all: bool,
    delimiter: Option<u8>,
    null: Option<String>,
}

fn unknown(word: &str) -> Error {
    let error = Kind::Unsupported.error(format!("COPY doesn't take {word}"));
    error.with_advice("its options are FORMAT, HEADER, DELIMITER, NULL and FORCE_QUOTE *")
}

impl Copy {
    /// Returns the query too.
    pub fn parse(sql: &str) -> Result<(String, Copy)> {
        let rest = script::after(sql, "copy").unwrap_or_default();
        let target = rest.to_ascii_lowercase().rfind("stdout").map(|at| rest.split_at(at));
        let parts = target.and_then(|(before, after)| {
            let (source, to) =
                before.trim_end().split_at_checked(before.trim_end().len().checked_sub(2)?)?;
            to.eq_ignore_ascii_case("to").then(|| (source.trim(), &after["stdout".len()..]))
        });
        let refusal = || {
            Kind::Write
                .error("the statement is refused: SQL is read-only, and COPY works only TO STDOUT")
        };
        let (source, options) = parts.ok_or_else(refusal)?;
        let query = match source.strip_suffix(')').and_then(|open| open.split_once('(')) {
            Some(("", query)) => query.to_owned(),
            Some((table, columns)) => format!("select {columns} from {table}"),
            None => format!("select * from {source}"),
        };
        Ok((query, Copy::with_options(&Words::of(options))?))
    }

    fn with_options(words: &Words) -> Result<Copy> {
        let mut copy = Copy::default();
        let mut option = "";
        for (token, word) in words.tokens.iter().zip(&words.lower) {
            let text = match token {
                Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => Some(text),
                _ => None,
            };
            match (option, word.trim_matches(['\'', '"']), text) {
                ("delimiter", _, Some(text)) if text.len() == 1 => {
                    copy.delimiter = text.bytes().next()
                }
                ("null", _, Some(text)) => copy.null = Some(text.clone()),
                ("header", "false" | "off" | "0", _) => copy.has_header = false,
                ("header", "true" | "on" | "1", _) | ("encoding", "utf8" | "utf-8", _) => {}
                ("force_quote" | "force", "*", None) => copy.quotes_all = true,
                ("force", "quote", None) | (_, "with" | "as" | "(" | ")" | "," | "text", _) => {}
                (_, "csv", _) => copy.is_csv = true,
                (_, "binary", _) => copy.is_binary = true,
                (
                    _,
                    name @ ("format" | "header" | "delimiter" | "null" | "encoding" | "force_quote"
                    | "force"),
                    None,
                ) => {
                    copy.has_header |= name == "header";
                    option = name;
                }
                _ => return Err(unknown(word)),
            }
        }
        Ok(copy)
    }

    /// What precedes the rows.
    pub fn header<'a>(&self, names: impl Iterator<Item = &'a str>) -> Vec<u8> {
        match self {
            Copy { is_binary: true, .. } => BINARY_HEADER.to_vec(),
            Copy { has_header: true, .. } => {
                self.line(names.map(|name| Some(name.as_bytes().to_vec().into())))
            }
            _ => Vec::new(),
        }
    }

    pub fn row(&self, DataRow { mut data, field_count, .. }: DataRow) -> Vec<u8> {
        if self.is_binary {
            return [&field_count.to_be_bytes()[..], &data].concat();
        }
        self.line(
            (0..field_count).map(|_| {
                usize::try_from(data.get_i32()).ok().map(|length| data.copy_to_bytes(length))
            }),
        )
    }

    fn line(&self, cells: impl Iterator<Item = Option<Bytes>>) -> Vec<u8> {
        let delimiter = self.delimiter.unwrap_or(if self.is_csv { b',' } else { b'\t' });
        let null = self.null.as_deref().unwrap_or(if self.is_csv { "" } else { "\\N" }).as_bytes();
        let is_special = |byte: &u8| *byte == delimiter || b"\"\r\n".contains(byte);
        let mut line = Vec::new();
        for (place, cell) in cells.enumerate() {
            line.extend((place > 0).then_some(delimiter));
            match cell {
                None => line.put_slice(null),
                Some(cell) if !self.is_csv => {
                    cell.iter().for_each(|byte| escape(*byte, delimiter, &mut line))
                }
                Some(cell)
                    if self.quotes_all
                        || cell == null
                        || cell == b"\\."[..]
                        || cell.iter().any(is_special) =>
                {
                    line.push(b'"');
                    line.extend(cell.iter().flat_map(|byte| {
                        std::iter::repeat_n(*byte, 1 + usize::from(*byte == b'"'))
                    }));
                    line.push(b'"');
                }
                Some(cell) => line.put_slice(&cell),
            }
        }
        line.push(b'\n');
        line
    }
}

fn escape(byte: u8, delimiter: u8, line: &mut Vec<u8>) {
    match byte {
        b'\n' => line.put_slice(b"\\n"),
        b'\r' => line.put_slice(b"\\r"),
        b'\t' => line.put_slice(b"\\t"),
        _ if byte == b'\\' || byte == delimiter => line.put_slice(&[b'\\', byte]),
        _ => line.push(byte),
    }
}
