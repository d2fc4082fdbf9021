//! Reads the text of a number in any spelling, and refuses what its type would change.

use crate::error::{Error, Result};
use crate::limits::DECIMAL_DIGITS_MAX;
use num_bigint::BigInt;
use std::fmt::LowerExp;
use std::str::FromStr;

/// The digits of the largest integer of 64 bits.
const INTEGER_DIGITS_MAX: usize = 20;

/// The number `digits` times ten to the power of `exponent`.
#[derive(Debug, PartialEq, Eq)]
struct Exact {
    is_negative: bool,
    /// Without zeros at either end, so zero has none.
    digits: String,
    exponent: i64,
}

/// One spelling for all texts of a number.
pub fn canonical(text: &str) -> Option<String> {
    let Exact { is_negative, digits, exponent } = Exact::parse(text).ok()?;
    Some(format!("{}{digits:0>1}e{exponent}", if is_negative { "-" } else { "" }))
}

impl Exact {
    fn parse(text: &str) -> Result<Exact> {
        let wrong = || Error::new(format!("{:.60} is not a finite number", format!("{text:?}")));
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent: i32 = exponent.parse().map_err(|_| wrong())?;
        let unsigned = mantissa.strip_prefix('-').unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all = [whole, fraction].concat();
        if whole.is_empty() || !all.bytes().all(|digit| digit.is_ascii_digit()) {
            return Err(wrong());
        }
        let digits = all.trim_matches('0').to_owned();
        let zeros = all.len() - all.trim_end_matches('0').len();
        let exponent = if digits.is_empty() {
            0
        } else {
            i64::from(exponent) + zeros as i64 - fraction.len() as i64
        };
        Ok(Exact { is_negative: mantissa.starts_with('-') && !digits.is_empty(), digits, exponent })
    }

    /// The number times ten to the power of `scale`, unless that has a fraction or too many digits.
    fn units(&self, scale: i32, digits_max: usize) -> Option<BigInt> {
        if self.digits.is_empty() {
            return Some(BigInt::ZERO);
        }
        let zeros = usize::try_from(self.exponent + i64::from(scale)).ok()?;
        let sign = if self.is_negative { "-" } else { "" };
        (self.digits.len() + zeros <= digits_max)
            .then(|| [sign, &self.digits, &"0".repeat(zeros)].concat().parse().ok())?
    }
}

pub fn integer<T: FromStr + TryFrom<BigInt>>(text: &str) -> Result<T> {
    if let Ok(plain) = text.parse() {
        return Ok(plain);
    }
    let exact = Exact::parse(text)?;
    if exact.exponent < 0 {
        return Err(Error::new(format!("{text:.60} is not a whole number")));
    }
    let fitting = exact.units(0, INTEGER_DIGITS_MAX).and_then(|units| T::try_from(units).ok());
    fitting.ok_or_else(|| {
        let sign = if T::try_from(BigInt::from(-1)).is_ok() { "" } else { "unsigned " };
        Error::new(format!(
            "{text:.60} is out of range for an {sign}integer of {} bits",
            8 * size_of::<T>()
        ))
    })
}

/// The nearest float. Few fractions have an exact one, but a whole number may be an id, and so must
/// keep its digits.
pub fn float<T: FromStr + LowerExp + Into<f64> + Copy>(text: &str) -> Result<T> {
    let wrong = |what: &str| {
        Error::new(format!("{text:.60} {what} a float of {} bits", 8 * size_of::<T>()))
    };
    let number: T = text.parse().map_err(|_| wrong("is not"))?;
    let size = number.into().abs();
    if (size > 0.0 && size < f64::from(1 << f32::MANTISSA_DIGITS))
        || ["NaN", "Infinity", "-Infinity"].contains(&text)
    {
        return Ok(number);
    }
    let exact = Exact::parse(text)?;
    if size.is_infinite() || (size == 0.0 && !exact.digits.is_empty()) {
        return Err(wrong("is out of range for"));
    }
    if exact.exponent >= 0 && size > 0.0 && size <= u64::MAX as f64 {
        let printed = [format!("{number:e}"), format!("{number:.*e}", exact.digits.len() - 1)];
        if !printed
            .iter()
            .any(|printed| Exact::parse(printed).is_ok_and(|printed| printed == exact))
        {
            return Err(wrong("would be rounded in"));
        }
    }
    Ok(number)
}

/// The units of a decimal, in big-endian two's complement.
pub fn decimal(text: &str, precision: u32, scale: i32) -> Result<Vec<u8>> {
    let exact = Exact::parse(text)?;
    if exact.exponent + i64::from(scale) < 0 && !exact.digits.is_empty() {
        return Err(Error::new(format!(
            "{text:.60} would be rounded to {scale} digits after the point"
        )));
    }
    let digits_max = DECIMAL_DIGITS_MAX.min(precision as usize);
    let too_large =
        || Error::new(format!("{text:.60} has more than {digits_max} digits at the scale {scale}"));
    Ok(exact.units(scale, digits_max).ok_or_else(too_large)?.to_signed_bytes_be())
}

/// The scale of a decimal that may have any: its digits after the point, with the zeros at the end.
pub fn scale_of(text: &str) -> i32 {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let fraction = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len() as i32);
    fraction.saturating_sub(exponent.parse().unwrap_or(0)).clamp(0, DECIMAL_DIGITS_MAX as i32)
}

/// The text of a decimal, with all digits of its scale.
pub fn show_decimal(units: &[u8], scale: i32) -> Result<String> {
    let zeros = scale.min(0).unsigned_abs();
    let scale = scale.max(0) as usize;
    // A byte holds more than two digits.
    if scale.max(2 * units.len() + zeros as usize) > DECIMAL_DIGITS_MAX {
        return Err(Error::new(format!("a decimal has more than {DECIMAL_DIGITS_MAX} digits")));
    }
    let mut units = BigInt::from_signed_bytes_be(units);
    if zeros > 0 {
        units *= BigInt::from(10).pow(zeros);
    }
    let sign = if units < BigInt::ZERO { "-" } else { "" };
    let digits = format!("{:0>width$}", units.magnitude().to_string(), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    Ok([sign, whole, if scale == 0 { "" } else { "." }, fraction].concat())
}

/// Whether one number is a whole multiple of another, by their decimal digits.
#[cfg(feature = "validation")]
pub fn is_multiple(number: &str, divisor: &str) -> bool {
    let scale = scale_of(divisor);
    let units = |text| Exact::parse(text).ok()?.units(scale, DECIMAL_DIGITS_MAX);
    units(number)
        .zip(units(divisor))
        .is_some_and(|(number, by)| by != BigInt::ZERO && number % by == BigInt::ZERO)
}
