//! [`Number`]: compares decimal numbers exactly, by their digits. A float would make neighbouring
//! 64-bit ids equal.

use std::cmp::Ordering;

/// A decimal number, borrowed from its text.
#[derive(Clone, Copy, Debug)]
pub(super) struct Number<'a> {
    /// -1, 0 or 1.
    sign: i8,
    /// The power of ten just above the first digit that isn't 0.
    magnitude: i64,
    /// The digits from that one on, before and after the point.
    digits: (&'a str, &'a str),
}

impl<'a> Number<'a> {
    /// Reads a JSON number. It may also have a plus sign and leading zeros, and begin with the
    /// point.
    pub(super) fn parse(text: &'a str) -> Option<Number<'a>> {
        let (sign, text) = signed(text);
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let (exponent_sign, exponent) = signed(exponent);
        let are_digits = [whole, fraction, exponent]
            .iter()
            .all(|part| part.bytes().all(|byte| byte.is_ascii_digit()));
        if !are_digits || exponent.is_empty() || (whole.is_empty() && fraction.is_empty()) {
            return None;
        }
        let exponent = i64::from(exponent_sign) * exponent.parse().unwrap_or(i64::MAX);
        let (digits, places) =
            match (whole.trim_start_matches('0'), fraction.trim_start_matches('0')) {
                ("", "") => return Some(Number { sign: 0, magnitude: 0, digits: ("", "") }),
                ("", rest) => (("", rest), -((fraction.len() - rest.len()) as i64)),
                (whole, _) => ((whole, fraction), whole.len() as i64),
            };
        Some(Number { sign, magnitude: exponent.saturating_add(places), digits })
    }

    pub(super) fn compare(self, other: Number<'_>) -> Ordering {
        let length = |(whole, fraction): (&str, &str)| whole.len() + fraction.len();
        let length = length(self.digits).max(length(other.digits));
        let size = self
            .magnitude
            .cmp(&other.magnitude)
            .then_with(|| self.padded(length).cmp(other.padded(length)));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { size.reverse() } else { size })
    }

    fn padded(self, length: usize) -> impl Iterator<Item = u8> {
        self.digits
            .0
            .bytes()
            .chain(self.digits.1.bytes())
            .chain(std::iter::repeat(b'0'))
            .take(length)
    }
}

fn signed(text: &str) -> (i8, &str) {
    text.strip_prefix('-').map_or((1, text.strip_prefix('+').unwrap_or(text)), |rest| (-1, rest))
}
