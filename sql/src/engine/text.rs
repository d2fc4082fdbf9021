//! Values as PostgreSQL spells them, for its protocol and for casts to text.

use crate::error::Result;
use crate::records::times::{self, DAY, SECOND, Zone};
use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::datatypes::{
    DataType, Float32Type, Float64Type, IntervalMonthDayNano, IntervalMonthDayNanoType,
    IntervalUnit, TimeUnit,
};
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::common::ScalarValue;

/// The type of a `numeric` without a precision.
pub const NUMERIC: DataType = DataType::Decimal128(38, 10);

/// The text of a value that is not NULL.
pub fn of(array: &dyn Array, row: usize, zone: &Zone) -> Result<String> {
    Ok(match array.data_type() {
        DataType::Utf8 => array.as_string::<i32>().value(row).to_owned(),
        DataType::Boolean => (if array.as_boolean().value(row) { "t" } else { "f" }).to_owned(),
        DataType::Float32 => float(format!("{:e}", array.as_primitive::<Float32Type>().value(row))),
        DataType::Float64 => float(format!("{:e}", array.as_primitive::<Float64Type>().value(row))),
        unlimited if *unlimited == NUMERIC => {
            without_zeros(&array_value_to_string(array, row)?).to_owned()
        }
        DataType::Binary => format!("\\x{}", array_value_to_string(array, row)?),
        DataType::Timestamp(_, None) => timestamp(micros(array, row)?)?,
        DataType::Timestamp(..) => {
            let instant = micros(array, row)?;
            timestamp(zone.local(instant))? + &offset(zone.offset(instant))
        }
        DataType::Time64(_) => clock(micros(array, row)?),
        DataType::Duration(_) => interval(interval_of(micros(array, row)?)),
        DataType::Interval(IntervalUnit::MonthDayNano) => {
            interval(array.as_primitive::<IntervalMonthDayNanoType>().value(row))
        }
        DataType::List(_) => list(&array.as_list::<i32>().value(row), zone)?,
        _ => array_value_to_string(array, row)?,
    })
}

/// The microseconds of a time or a duration in any unit.
fn micros(array: &dyn Array, row: usize) -> Result<i64> {
    let count = i64::try_from(ScalarValue::try_from_array(array, row)?.cast_to(&DataType::Int64)?)?;
    let (DataType::Timestamp(unit, _) | DataType::Duration(unit) | DataType::Time64(unit)) =
        array.data_type()
    else {
        return Ok(count);
    };
    Ok(match unit {
        TimeUnit::Second => count.saturating_mul(SECOND),
        TimeUnit::Millisecond => count.saturating_mul(1_000),
        TimeUnit::Microsecond => count,
        TimeUnit::Nanosecond => count.div_euclid(1_000),
    })
}

/// A duration as days of 24 hours, and the rest.
pub fn interval_of(micros: i64) -> IntervalMonthDayNano {
    IntervalMonthDayNano::new(0, (micros / DAY) as i32, micros % DAY * 1_000)
}

/// Takes a number in scientific notation.
fn float(scientific: String) -> String {
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return scientific.replace("inf", "Infinity");
    };
    match exponent.parse::<i32>().unwrap_or_default() {
        -4..15 => scientific.parse::<f64>().unwrap_or_default().to_string(),
        exponent => format!("{mantissa}e{exponent:+03}"),
    }
}

/// Takes a text with a point.
fn without_zeros(text: &str) -> &str {
    text.trim_end_matches('0').trim_end_matches('.')
}

fn clock(micros: i64) -> String {
    let seconds = micros / SECOND;
    let text = format!(
        "{:02}:{:02}:{:02}.{:06}",
        seconds / 3_600,
        seconds / 60 % 60,
        seconds % 60,
        micros % SECOND
    );
    without_zeros(&text).to_owned()
}

fn timestamp(local: i64) -> Result<String> {
    Ok(format!("{} {}", times::civil(local)?.date(), clock(local.rem_euclid(DAY))))
}

pub fn offset(seconds: i64) -> String {
    format!(
        "{}{}",
        if seconds < 0 { '-' } else { '+' },
        clock(seconds.abs() * SECOND).trim_end_matches(":00")
    )
}

fn interval(IntervalMonthDayNano { months, days, nanoseconds }: IntervalMonthDayNano) -> String {
    let counts = [(months / 12, "year"), (months % 12, "mon"), (days, "day")]
        .into_iter()
        .filter(|(count, _)| *count != 0);
    let mut parts = Vec::from_iter(
        counts.map(|(count, unit)| format!("{count} {unit}{}", if count == 1 { "" } else { "s" })),
    );
    if nanoseconds != 0 || parts.is_empty() {
        parts.push(format!(
            "{}{}",
            if nanoseconds < 0 { "-" } else { "" },
            clock((nanoseconds / 1_000).abs())
        ));
    }
    parts.join(" ")
}

fn list(items: &dyn Array, zone: &Zone) -> Result<String> {
    let item = |row| {
        if items.is_null(row) || items.data_type().is_null() {
            return Ok("NULL".to_owned());
        }
        let text = of(items, row, zone)?;
        let is_special = |c: char| c.is_whitespace() || "{},\"\\".contains(c);
        let is_plain =
            !text.is_empty() && !text.eq_ignore_ascii_case("null") && !text.contains(is_special);
        let is_bare = is_plain || matches!(items.data_type(), DataType::List(_));
        Ok(if is_bare {
            text
        } else {
            format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
        })
    };
    Ok(format!("{{{}}}", (0..items.len()).map(item).collect::<Result<Vec<_>>>()?.join(",")))
}

/// The items of an array like `{a,"b c",NULL}`, which has one dimension.
pub fn items(array: &str) -> Option<Vec<Option<String>>> {
    let inside = array.trim().strip_prefix('{')?.strip_suffix('}')?.trim();
    let mut chars = inside.chars().chain((!inside.is_empty()).then_some(','));
    let mut items = Vec::new();
    let mut item = String::new();
    let mut is_open = false;
    let mut was_quoted = false;
    while let Some(c) = chars.next() {
        match c {
            '\\' => item.push(chars.next()?),
            '"' => (is_open, was_quoted) = (!is_open, true),
            '{' | '}' if !is_open => return None,
            ',' if !is_open => {
                let text = std::mem::take(&mut item);
                let bare =
                    Some(text.trim().to_owned()).filter(|bare| !bare.eq_ignore_ascii_case("null"));
                items.push(if std::mem::take(&mut was_quoted) { Some(text) } else { bare });
            }
            ' ' if !is_open && (item.is_empty() || was_quoted) => {}
            c => item.push(c),
        }
    }
    (!is_open).then_some(items)
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::arrow::array::StringArray;

    #[test]
    fn any_items_survive_an_array() {
        let texts = [Some("a"), None, Some("null"), Some(""), Some(" b, {c}"), Some("\"\\")];
        let array = list(&StringArray::from(texts.to_vec()), &Zone::default()).expect("text");
        assert_eq!(items(&array), Some(texts.map(|text| text.map(str::to_owned)).to_vec()));
        assert_eq!([items("{ }"), items("{{1}}"), items("{\"a}")], [Some(Vec::new()), None, None]);
    }
}
