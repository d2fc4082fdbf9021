//! The patterns of `to_char`, `to_date` and `to_timestamp`, such as `YYYY-MM-DD`.

use super::{Typed, udf};
use crate::engine::text;
use crate::error::{Kind, Result};
use crate::records::times::{self, LOCAL, Zone};
use chrono::Datelike;
use chrono::format::{Parsed, StrftimeItems};
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

/// PostgreSQL's patterns with those of chrono. Each stands before those with which it begins.
const PATTERNS: [(&str, &str); 26] = [
    ("YYYY", "%Y"),
    ("IYYY", "%G"),
    ("YY", "%y"),
    ("MONTH", "%B"),
    ("MON", "%b"),
    ("MM", "%m"),
    ("MI", "%M"),
    ("MS", "%3f"),
    ("US", "%6f"),
    ("DAY", "%A"),
    ("DY", "%a"),
    ("DDD", "%j"),
    ("DD", "%d"),
    ("D", ""),
    ("ID", "%u"),
    ("IW", "%V"),
    ("WW", ""),
    ("Q", ""),
    ("HH24", "%H"),
    ("HH12", "%I"),
    ("HH", "%I"),
    ("SSSS", "?"),
    ("SS", "%S"),
    ("AM", "%p"),
    ("PM", "%p"),
    ("OF", ""),
];
/// The width to which names of months and days are padded.
const NAME_WIDTH: usize = 9;

enum Piece<'a> {
    Text(&'a str),
    /// As it is written, an entry of [`PATTERNS`], and whether `FM` leaves its padding out.
    Pattern(&'a str, (&'static str, &'static str), bool),
}

fn pieces(format: &str) -> Result<Vec<Piece<'_>>> {
    let mut rest = format;
    let mut pieces = Vec::new();
    while let Some(first) = rest.chars().next() {
        let starts = |text: &str, start: &str| {
            text.get(..start.len()).is_some_and(|it| it.eq_ignore_ascii_case(start))
        };
        let is_bare = starts(rest, "FM");
        let after = if is_bare { &rest[2..] } else { rest };
        let (piece, tail) = match PATTERNS.into_iter().find(|(name, _)| starts(after, name)) {
            Some(known) if known.1 != "?" => {
                (Piece::Pattern(&after[..known.0.len()], known, is_bare), &after[known.0.len()..])
            }
            None if first == '"' => {
                let (quoted, tail) = rest[1..].split_once('"').unwrap_or((&rest[1..], ""));
                (Piece::Text(quoted), tail)
            }
            None if !first.is_ascii_alphabetic() || (first == 'Z' && rest.len() == 1) => {
                (Piece::Text(&rest[..first.len_utf8()]), &rest[first.len_utf8()..])
            }
            _ => {
                let error =
                    Kind::Unsupported.error(format!("the pattern at {rest:?} is not supported"));
                return Err(error
                    .with_advice("put letters that are no pattern in double quotes, as in \"T\""));
            }
        };
        pieces.push(piece);
        rest = tail;
    }
    Ok(pieces)
}

pub(super) fn to_char(Typed(time, kind): Typed, format: Expr, zone: Zone) -> Expr {
    udf::rows("to_char", vec![time, format], &DataType::Utf8, move |values| {
        let time = udf::int(&values[0])?;
        let offset = if kind == LOCAL { 0 } else { zone.offset(time) };
        let local = times::civil(time + offset * times::SECOND)?;
        let show = |piece| {
            let (written, (name, chrono), is_bare) = match piece {
                Piece::Text(text) => return text.to_owned(),
                Piece::Pattern(written, known, is_bare) => (written, known, is_bare),
            };
            let text = match name {
                "D" => local.weekday().number_from_sunday().to_string(),
                "WW" => format!("{:02}", local.ordinal0() / 7 + 1),
                "Q" => local.quarter().to_string(),
                "OF" => text::offset(offset),
                "MONTH" | "DAY" if !is_bare => {
                    format!("{:NAME_WIDTH$}", local.format(chrono).to_string())
                }
                _ => local.format(chrono).to_string(),
            };
            match text.parse::<u32>() {
                Ok(number) if is_bare => number.to_string(),
                _ if written == name => text.to_uppercase(),
                _ if written.starts_with(char::is_lowercase) => text.to_lowercase(),
                _ => text,
            }
        };
        Ok(Some(String::from_iter(pieces(udf::text(&values[1]))?.into_iter().map(show))))
    })
}

/// A time without a zone. Parts that the format lacks have their lowest value.
pub(super) fn to_timestamp(text: Expr, format: Expr) -> Expr {
    udf::rows("from pattern", vec![text, format], &LOCAL, |values| {
        let text = udf::text(&values[0]);
        let format = udf::text(&values[1]);
        let translate = |piece| match piece {
            Piece::Text(text) => text,
            Piece::Pattern(_, (_, ""), _) => "%!",
            Piece::Pattern(_, (_, chrono), _) => chrono,
        };
        let pattern = String::from_iter(pieces(format)?.into_iter().map(translate));
        let mut parsed = Parsed::new();
        let time = chrono::format::parse(&mut parsed, text.trim(), StrftimeItems::new(&pattern))
            .and_then(|()| {
                // Setting a part that was read fails, and changes nothing.
                if parsed.ordinal().is_none() && parsed.isoweek().is_none() {
                    let _ = (parsed.set_month(1), parsed.set_day(1));
                }
                let _ = (parsed.set_ampm(false), parsed.set_hour12(12), parsed.set_minute(0));
                parsed.to_naive_datetime_with_offset(0)
            });
        let time = time.map_err(|why| {
            Kind::Misfit.error(format!("{text:?} doesn't fit the format {format:?}: {why}"))
        })?;
        Ok(Some(times::micros(time)))
    })
}
