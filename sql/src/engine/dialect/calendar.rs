//! The functions of dates and times. They count in microseconds, so any year from 1 to 9999 works.

use super::casts::{self, INTERVAL, plain};
use super::functions::WHOLE;
use super::{Dialect, Typed, formats, udf};
use crate::error::{Error, Kind, Result};
use crate::records::times::{self, DAY, LOCAL, SECOND, Zone};
use chrono::{Datelike, Months, NaiveDate};
use datafusion::arrow::datatypes::DataType::{self, *};
use datafusion::arrow::datatypes::IntervalMonthDayNano;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, lit};

const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;

impl Dialect {
    pub(super) fn calendar(&self, name: &str, args: &[Typed]) -> Result<Option<Expr>> {
        let now = || {
            Typed(
                lit(ScalarValue::TimestampMicrosecond(
                    Some(self.now),
                    Some(self.zone.name.clone()),
                )),
                self.zone.data_type(),
            )
        };
        let unit = |unit: &Typed, default| udf::constant(name, &unit.0, default).map(singular);
        let is_postgres =
            |format: &Typed| udf::literal(&format.0).is_none_or(|format| !format.contains('%'));
        Ok(Some(match (name, args) {
            ("now", []) => now().0,
            ("current_date", []) => self.convert(now(), &Date32)?,
            ("localtimestamp", []) => self.local(now()),
            ("date", [time]) => self.convert(time.clone(), &Date32)?,
            ("timezone", [zone, time]) => {
                self.at_zone(Zone::parse(udf::constant(name, &zone.0, times::UTC)?)?, time)?
            }
            ("date_part", [part, time]) => self.part(unit(part, "epoch")?, time)?,
            ("date_trunc", [_, Typed(_, Time64(_) | Time32(_) | Interval(_) | Duration(_))]) => {
                return Ok(None);
            }
            ("date_trunc", [part, time]) => {
                truncate(unit(part, "day")?, self.time(time)?, self.zone.clone())?
            }
            ("date_trunc", [part, time, zone]) => {
                let instant = Typed(
                    self.convert(time.clone(), &self.zone.data_type())?,
                    self.zone.data_type(),
                );
                truncate(
                    unit(part, "day")?,
                    instant,
                    Zone::parse(udf::constant(name, &zone.0, times::UTC)?)?,
                )?
            }
            ("date_bin", [stride, time, origin @ ..]) if origin.len() <= 1 => {
                return self.bin(stride, time, origin.first());
            }
            ("to_timestamp", [seconds]) if seconds.1.is_numeric() => {
                let micros = plain(seconds.clone(), &Float64) * lit(SECOND as f64);
                udf::arrays(
                    name,
                    vec![self.convert(Typed(micros, Float64), &Int64)?],
                    &self.zone.data_type(),
                    |args| Ok(args[0].clone()),
                )
            }
            ("to_char", [value, format]) if is_postgres(format) => {
                if !matches!(value.1, Timestamp(..) | Date32 | Null) {
                    let error = Kind::Unsupported.error("to_char takes only dates and timestamps");
                    return Err(error.with_advice("for a number, write round(x::numeric, 2)::text"));
                }
                formats::to_char(self.time(value)?, format.0.clone(), self.zone.clone())
            }
            ("to_date" | "to_timestamp", [text, format]) if is_postgres(format) => {
                let local = Typed(formats::to_timestamp(text.0.clone(), format.0.clone()), LOCAL);
                self.convert(
                    local,
                    &if name == "to_date" { Date32 } else { self.zone.data_type() },
                )?
            }
            _ => return Ok(None),
        }))
    }

    /// A timestamp in microseconds. Anything that is no timestamp yet gets the session's zone.
    fn time(&self, time: &Typed) -> Result<Typed> {
        let to = if matches!(time.1, Timestamp(_, None)) { LOCAL } else { self.zone.data_type() };
        Ok(Typed(self.convert(time.clone(), &to)?, to))
    }

    /// Adds an interval to an instant, or subtracts it. Months and days are those of the session's
    /// zone.
    pub(super) fn shift(&self, instant: Typed, is_back: bool, interval: Expr) -> Expr {
        let zone = self.zone.clone();
        let kind = self.zone.data_type();
        let sign = if is_back { -1 } else { 1 };
        udf::rows(
            &format!("shift {sign}"),
            vec![plain(instant, &kind), interval],
            &kind,
            move |values| {
                let mut instant = udf::int(&values[0])?;
                let interval = casts::interval(&values[1])?;
                if interval.months != 0 || interval.days != 0 {
                    let local = times::civil(zone.local(instant))?;
                    let months = Months::new(interval.months.unsigned_abs());
                    let moved = if is_back == (interval.months < 0) {
                        local.checked_add_months(months)
                    } else {
                        local.checked_sub_months(months)
                    };
                    let days = chrono::TimeDelta::days(sign * i64::from(interval.days));
                    let moved = moved.and_then(|moved| moved.checked_add_signed(days));
                    instant = zone.instant(times::micros(
                        moved.ok_or_else(|| Kind::Data.error("a time is out of range"))?,
                    ));
                }
                Ok(Some(instant + sign * (interval.nanoseconds / 1_000)))
            },
        )
    }

    fn at_zone(&self, zone: Zone, time: &Typed) -> Result<Expr> {
        let name = format!("at {}", zone.name);
        Ok(match self.time(time)? {
            Typed(local, Timestamp(_, None)) => udf::ints(
                &name,
                local,
                &self.zone.data_type(),
                move |local| Ok(zone.instant(local)),
            ),
            Typed(instant, _) => {
                udf::ints(&name, instant, &LOCAL, move |instant| Ok(zone.local(instant)))
            }
        })
    }

    fn part(&self, unit: String, time: &Typed) -> Result<Expr> {
        let name = format!("{unit} of");
        // These parts have fractions, and are found as microseconds.
        let divisor = match unit.as_str() {
            "epoch" | "second" => Some(1e6),
            "millisecond" => Some(1e3),
            _ => None,
        };
        let returns = if divisor.is_some() { Float64 } else { WHOLE };
        let zone = self.zone.clone();
        let part = match &time.1 {
            Interval(_) | Duration(_) => {
                part_of_interval(&unit, IntervalMonthDayNano::ZERO)?;
                let arg = self.convert(time.clone(), &INTERVAL)?;
                udf::rows(&name, vec![arg], &returns, move |values| {
                    part_of_interval(&unit, casts::interval(&values[0])?).map(Some)
                })
            }
            Time32(_) | Time64(_) => {
                let arg = plain(time.clone(), &casts::TIME);
                udf::ints(&name, arg, &returns, move |time| part_of_time(&unit, time))
            }
            Timestamp(_, Some(_)) if unit == "epoch" => {
                udf::ints(&name, self.time(time)?.0, &returns, Ok)
            }
            Timestamp(_, Some(_)) if unit == "timezone" => {
                udf::ints(&name, self.time(time)?.0, &returns, move |at| Ok(zone.offset(at)))
            }
            other => {
                part_of_time(&unit, 0)?;
                let local =
                    self.local(if *other == Date32 { time.clone() } else { self.time(time)? });
                udf::ints(&name, local, &returns, move |local| part_of_time(&unit, local))
            }
        };
        Ok(divisor.into_iter().fold(part, |part, divisor| part / lit(divisor)))
    }

    /// DataFusion's own has strides of months, which PostgreSQL lacks.
    fn bin(&self, stride: &Typed, time: &Typed, origin: Option<&Typed>) -> Result<Option<Expr>> {
        let stride = self.convert(stride.clone(), &INTERVAL)?;
        if matches!(stride.as_literal(), Some(ScalarValue::IntervalMonthDayNano(Some(it))) if it.months != 0)
        {
            return Ok(None);
        }
        let Typed(time, kind) = self.time(time)?;
        let origin = origin.map_or(Ok(lit(0_i64)), |origin| self.convert(origin.clone(), &kind))?;
        Ok(Some(udf::rows("date_bin", vec![stride, time, origin], &kind, |values| {
            let stride = Some(casts::interval(&values[0])?)
                .filter(|it| it.months == 0)
                .map(casts::span)
                .filter(|it| *it > 0);
            let stride = stride.ok_or_else(|| {
                Kind::Data.error("the stride of date_bin must be above zero, and without months")
            })?;
            let time = udf::int(&values[1])?;
            Ok(Some(time - (time - udf::int(&values[2])?).rem_euclid(stride)))
        })))
    }
}

fn singular(unit: &str) -> String {
    let unit = unit.to_lowercase();
    unit.strip_suffix('s').unwrap_or(&unit).to_owned()
}

fn unknown(unit: &str) -> Error {
    Kind::Unsupported.error(format!("the unit {unit:?} is not supported here"))
}

fn part_of_time(unit: &str, local: i64) -> Result<i64> {
    let date = times::civil(local)?.date();
    let time = local.rem_euclid(DAY);
    Ok(match unit {
        "epoch" => local,
        "second" | "millisecond" | "microsecond" => time % MINUTE,
        "nanosecond" => time % MINUTE * 1_000,
        "minute" => time / MINUTE % 60,
        "hour" => time / HOUR,
        "day" => date.day().into(),
        "dow" => date.weekday().num_days_from_sunday().into(),
        "isodow" => date.weekday().number_from_monday().into(),
        "doy" => date.ordinal().into(),
        "week" => date.iso_week().week().into(),
        "month" => date.month().into(),
        "quarter" => date.quarter().into(),
        "year" => date.year().into(),
        "isoyear" => date.iso_week().year().into(),
        "decade" => i64::from(date.year()) / 10,
        "century" => i64::from(date.year() + 99) / 100,
        _ => return Err(unknown(unit)),
    })
}

fn part_of_interval(unit: &str, interval: IntervalMonthDayNano) -> Result<i64> {
    let time = interval.nanoseconds / 1_000;
    let years = i64::from(interval.months / 12);
    Ok(match unit {
        // A year has 365.25 days here, and not twelve times 30.
        "epoch" => casts::span(interval).saturating_add(years.saturating_mul(DAY * 21 / 4)),
        "second" | "millisecond" | "microsecond" => time % MINUTE,
        "minute" => time / MINUTE % 60,
        "hour" => time / HOUR,
        "day" => interval.days.into(),
        "month" => (interval.months % 12).into(),
        "year" => years,
        _ => return Err(unknown(unit)),
    })
}

fn start_of(unit: &str, local: i64) -> Result<i64> {
    let floor = |step: i64| Ok(local - local.rem_euclid(step));
    let date = times::civil(local)?.date();
    let (year, month) = match unit {
        "microsecond" => return Ok(local),
        "millisecond" => return floor(1_000),
        "second" => return floor(SECOND),
        "minute" => return floor(MINUTE),
        "hour" => return floor(HOUR),
        "day" => return floor(DAY),
        "week" => return Ok(floor(DAY)? - DAY * i64::from(date.weekday().num_days_from_monday())),
        "month" => (date.year(), date.month()),
        "quarter" => (date.year(), date.quarter() * 3 - 2),
        "year" => (date.year(), 1),
        "decade" => (date.year() - date.year().rem_euclid(10), 1),
        _ => return Err(unknown(unit)),
    };
    Ok(times::micros(NaiveDate::from_ymd_opt(year, month, 1).unwrap_or(date).into()))
}

fn truncate(unit: String, Typed(time, kind): Typed, zone: Zone) -> Result<Expr> {
    start_of(&unit, 0)?;
    let is_local = matches!(kind, DataType::Timestamp(_, None));
    // The two runs of a repeated hour stay apart.
    let keeps_offset = unit.ends_with("second") || ["minute", "hour"].contains(&unit.as_str());
    Ok(udf::ints(&format!("{unit} in {}", zone.name), time, &kind, move |time| match () {
        () if is_local => start_of(&unit, time),
        () if keeps_offset => Ok(start_of(&unit, zone.local(time))? - zone.offset(time) * SECOND),
        () => Ok(zone.instant(start_of(&unit, zone.local(time))?)),
    }))
}
