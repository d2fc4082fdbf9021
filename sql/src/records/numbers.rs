//! Numbers as they are written, and whether a `double` holds them.

/// The most digits of a decimal.
pub const DIGITS_MAX: u8 = 38;

/// A number of up to [`DIGITS_MAX`] digits: `units` divided by ten to the power of `scale`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exact {
    pub units: i128,
    /// As small as the number allows.
    pub scale: u8,
}

impl Exact {
    pub fn parse(text: &str) -> Option<Exact> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (signed, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let whole = signed.strip_prefix(['-', '+']).unwrap_or(signed);
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }
        let fraction = fraction.trim_end_matches('0');
        let append = |units: i128, digit: char| {
            units.checked_mul(10)?.checked_add(digit.to_digit(10)?.into())
        };
        let mut units = whole.chars().chain(fraction.chars()).try_fold(0, append)?;
        let mut scale = fraction.len() as i64 - i64::from(exponent.parse::<i16>().ok()?);
        while scale < 0 {
            units = units.checked_mul(10)?;
            scale += 1;
        }
        while scale > 0 && units % 10 == 0 {
            units /= 10;
            scale -= 1;
        }
        let exact = Exact {
            units: if signed.starts_with('-') { -units } else { units },
            scale: scale.try_into().ok()?,
        };
        (exact.digits() <= DIGITS_MAX).then_some(exact)
    }

    /// The first 15 digits of a double. The others are the noise of binary arithmetic.
    pub fn of_double(number: f64) -> Option<Exact> {
        Exact::parse(&format!("{number:.14e}"))
    }

    /// The precision of the smallest decimal that holds it.
    pub fn digits(self) -> u8 {
        (self.units.unsigned_abs().checked_ilog10().unwrap_or(0) as u8 + 1).max(self.scale)
    }

    /// Its units at this scale, rounded half away from zero.
    pub fn rounded(self, scale: i32) -> Option<i128> {
        let factor = 10_i128.checked_pow(scale.abs_diff(self.scale.into()));
        match factor {
            _ if scale >= self.scale.into() => self.units.checked_mul(factor?),
            Some(factor) => Some((self.units + self.units.signum() * (factor / 2)) / factor),
            None => Some(0),
        }
    }

    /// Its units in a `decimal(precision, scale)`, if that holds it.
    pub fn in_decimal(self, precision: u8, scale: u8) -> Option<i128> {
        let units = self.rounded(scale.into())?;
        if scale < self.scale {
            return None;
        }
        (units.unsigned_abs() < 10_u128.pow(precision.into())).then_some(units)
    }
}

/// Whether the nearest double has other digits than this number.
pub fn is_rounded(text: &str) -> bool {
    if text.len() <= f64::DIGITS as usize && !text.contains(['e', 'E']) {
        return false;
    }
    let significant = |text: &str| {
        let digits =
            text.chars().take_while(|c| !matches!(c, 'e' | 'E')).filter(char::is_ascii_digit);
        String::from_iter(digits).trim_matches('0').to_owned()
    };
    let digits = significant(text);
    match text.parse::<f64>() {
        Ok(_) if digits.is_empty() => false,
        // Programs print doubles with up to 17 digits, and differ in the last. Ids and sums of
        // money are larger.
        Ok(number) if number.is_normal() && number.abs() < 1e9 && digits.len() <= 17 => false,
        Ok(number) => significant(&format!("{number:.*e}", digits.len() - 1)) != digits,
        Err(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_gives_the_same_number() {
        for text in ["-19.5", "-19.500", "-1.95e1", "-1950E-2", "-0.195e+2"] {
            assert_eq!(Exact::parse(text), Some(Exact { units: -195, scale: 1 }), "{text}");
        }
        for text in ["", "-", ".", "1e", "1x", "NaN", "1e38", "1e-39", "--1"] {
            assert_eq!(Exact::parse(text), None, "{text}");
        }
        let exact = Exact { units: -195, scale: 1 };
        assert_eq!(
            [exact.in_decimal(4, 2), exact.in_decimal(3, 2), exact.in_decimal(9, 0)],
            [Some(-1950), None, None]
        );
        assert_eq!([exact.rounded(0), exact.rounded(-1)], [Some(-20), Some(-2)]);
    }

    #[test]
    fn only_lost_digits_count_as_rounding() {
        let rounded =
            ["9007199254740993", "18446744073709551615", "12345678901234567.89", "1e-999"];
        let held = [
            "9007199254740992",
            "0.30000000000000004",
            "0.10000000000000001",
            "1e300",
            "0e0",
            "-Infinity",
        ];
        assert!(rounded.into_iter().all(is_rounded));
        assert!(!held.into_iter().any(is_rounded));
    }
}
