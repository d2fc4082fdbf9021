//! Finds the members of a JSON object or array, and checks its syntax, without building values.
//!
//! This isn't `serde_json`, because every user of the client would link that. Its `PartialEq` for
//! numbers makes expressions such as `numbers == []` ambiguous, so released programs would break.

use std::borrow::Cow;
use std::ops::Range;

/// Where a member stands.
#[derive(Clone, Copy)]
pub enum Place<'a> {
    /// The name, with its quotes and escapes.
    Name(&'a str),
    Index(usize),
}

/// The id and the content of a value in the framing of a schema registry: a zero byte, four bytes
/// of a schema's id, and the content.
pub fn framed(value: &[u8]) -> Option<(u32, &[u8])> {
    let (id, content) = value.strip_prefix(&[0])?.split_first_chunk()?;
    Some((u32::from_be_bytes(*id), content))
}

/// What follows a schema registry's five bytes if that begins as a JSON object, or else all of
/// `value`.
pub fn unframed(value: &[u8]) -> &[u8] {
    framed(value)
        .map(|(_, content)| content)
        .filter(|content| content.starts_with(b"{"))
        .unwrap_or(value)
}

/// The JSON of a record's value, which may begin with a byte-order mark.
pub fn of_value(value: &str) -> &str {
    value.strip_prefix('\u{feff}').unwrap_or(value)
}

/// Gives `visit` the place and the text of each member. `None` if `json` is not one valid object
/// or array; `visit` may have been called even then.
pub fn members<'a>(json: &'a str, mut visit: impl FnMut(Place<'a>, &'a str)) -> Option<()> {
    spans(json.as_bytes(), |index, name, value| {
        visit(name.map_or(Place::Index(index), |name| Place::Name(&json[name])), &json[value]);
    })
}

/// As [`members`], with each member's index, and where its name and its value stand. The strings of
/// `json` needn't be UTF-8.
pub(super) fn spans(
    json: &[u8],
    mut visit: impl FnMut(usize, Option<Range<usize>>, Range<usize>),
) -> Option<()> {
    let mut text = Cursor { text: json, at: 0 };
    let closer = text.open()?;
    let mut index = 0;
    while !text.takes(closer) {
        if index > 0 {
            text.expect(b',')?;
        }
        let name = if closer == b'}' { Some(text.name()?) } else { None };
        visit(index, name, text.value()?);
        index += 1;
    }
    text.peek().is_none().then_some(())
}

/// The content of `json`, if it is one valid string.
pub(super) fn string(json: &str) -> Option<Cow<'_, str>> {
    let mut text = Cursor { text: json.as_bytes(), at: 0 };
    let quoted = &json[text.string()?];
    text.peek().is_none().then(|| unquote(quoted))?
}

/// The content of a string that [`members`] has checked. `None` if it has half a surrogate pair.
pub fn unquote(quoted: &str) -> Option<Cow<'_, str>> {
    let mut rest = &quoted[1..quoted.len() - 1];
    if !rest.as_bytes().contains(&b'\\') {
        return Some(Cow::Borrowed(rest));
    }
    let mut units = Vec::new();
    while let Some((plain, escaped)) = rest.split_once('\\') {
        let (unit, length) = escape(escaped.as_bytes())?;
        units.extend(plain.encode_utf16().chain([unit]));
        rest = &escaped[length..];
    }
    units.extend(rest.encode_utf16());
    String::from_utf16(&units).ok().map(Cow::Owned)
}

/// The UTF-16 unit that the bytes after a backslash stand for, and how many of them do.
fn escape(bytes: &[u8]) -> Option<(u16, usize)> {
    let byte = match bytes.first()? {
        b'u' => {
            let mut digits = bytes.get(1..5)?.iter().map(|digit| char::from(*digit).to_digit(16));
            return digits
                .try_fold(0, |unit, digit| Some(unit << 4 | digit? as u16))
                .map(|unit| (unit, 5));
        }
        itself @ (b'"' | b'\\' | b'/') => *itself,
        b'b' => 8,
        b'f' => 12,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        _ => return None,
    };
    Some((byte.into(), 1))
}

/// Its methods skip white space before what they read, and return `None` for invalid syntax.
struct Cursor<'a> {
    text: &'a [u8],
    at: usize,
}

impl<'a> Cursor<'a> {
    fn rest(&self) -> &'a [u8] {
        &self.text[self.at..]
    }

    /// Returns whether there were any.
    fn skip_while(&mut self, skips: impl Fn(u8) -> bool) -> bool {
        let count = self.rest().iter().take_while(|byte| skips(**byte)).count();
        self.at += count;
        count > 0
    }

    /// Skips to a quote, a backslash or a control character. Eight bytes are tested at once: a
    /// subtraction sets the high bit of the first byte that is below the subtrahend.
    #[inline]
    fn skip_plain_text(&mut self) {
        const EACH: u64 = u64::from_le_bytes([1; 8]);
        let below = |word: u64, byte: u8| word.wrapping_sub(EACH * u64::from(byte)) & !word;
        let equal = |word: u64, byte: u8| below(word ^ (EACH * u64::from(byte)), 1);
        while let Some(word) = self.rest().first_chunk().copied().map(u64::from_le_bytes) {
            let ends = (below(word, b' ') | equal(word, b'"') | equal(word, b'\\')) & (EACH << 7);
            self.at += ends.trailing_zeros() as usize / 8;
            if ends != 0 {
                return;
            }
        }
        self.skip_while(|byte| byte >= b' ' && byte != b'"' && byte != b'\\');
    }

    /// Takes one of these bytes if it is the very next.
    fn skip_one_of(&mut self, bytes: &[u8]) -> bool {
        let is_there = self.rest().first().is_some_and(|byte| bytes.contains(byte));
        self.at += usize::from(is_there);
        is_there
    }

    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.get(self.at)? {
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    #[inline]
    fn takes(&mut self, byte: u8) -> bool {
        let is_there = self.peek() == Some(byte);
        self.at += usize::from(is_there);
        is_there
    }

    #[inline]
    fn expect(&mut self, byte: u8) -> Option<()> {
        self.takes(byte).then_some(())
    }

    /// Takes an opening bracket, and returns the closing one.
    fn open(&mut self) -> Option<u8> {
        if self.takes(b'{') { Some(b'}') } else { self.expect(b'[').map(|()| b']') }
    }

    /// A member's name and its colon.
    #[inline]
    fn name(&mut self) -> Option<Range<usize>> {
        let name = self.string()?;
        self.expect(b':').map(|()| name)
    }

    #[inline]
    fn string(&mut self) -> Option<Range<usize>> {
        self.expect(b'"')?;
        let start = self.at - 1;
        loop {
            self.skip_plain_text();
            match self.rest() {
                [b'\\', escaped @ ..] => self.at += 1 + escape(escaped)?.1,
                _ => return self.skip_one_of(b"\"").then_some(start..self.at),
            }
        }
    }

    fn number(&mut self) -> Option<()> {
        let digits = |text: &mut Self| text.skip_while(|byte| byte.is_ascii_digit());
        self.skip_one_of(b"-");
        let is_valid =
            (self.skip_one_of(b"0") || digits(self)) && (!self.skip_one_of(b".") || digits(self));
        if is_valid && self.skip_one_of(b"eE") {
            self.skip_one_of(b"+-");
            return digits(self).then_some(());
        }
        is_valid.then_some(())
    }

    fn word(&mut self, word: &[u8]) -> Option<()> {
        self.rest().starts_with(word).then(|| self.at += word.len())
    }

    /// Most values are strings or numbers, and take a short way.
    fn value(&mut self) -> Option<Range<usize>> {
        match (self.peek()?, self.at) {
            (b'"', _) => self.string(),
            (b'0'..=b'9', start) => self.number().map(|()| start..self.at),
            _ => self.any_value(),
        }
    }

    /// Doesn't recurse, so no depth of nesting overflows the stack.
    #[inline(never)]
    fn any_value(&mut self) -> Option<Range<usize>> {
        let start = self.at;
        let mut closers = Vec::new();
        loop {
            if closers.last() == Some(&b'}') {
                self.name()?;
            }
            match self.peek()? {
                b'"' => _ = self.string()?,
                b't' => self.word(b"true")?,
                b'f' => self.word(b"false")?,
                b'n' => self.word(b"null")?,
                // Python writes these for floats, though JSON doesn't have them.
                b'N' => self.word(b"NaN")?,
                b'I' => self.word(b"Infinity")?,
                b'-' if self.rest().starts_with(b"-I") => self.word(b"-Infinity")?,
                b'{' | b'[' => {
                    let closer = self.open()?;
                    if !self.takes(closer) {
                        closers.push(closer);
                        continue;
                    }
                }
                _ => self.number()?,
            }
            while closers.pop_if(|closer| self.takes(*closer)).is_some() {}
            if closers.is_empty() {
                return Some(start..self.at);
            }
            self.expect(b',')?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::select;

    fn text(pieces: &'static str, count_max: usize) -> impl Strategy<Value = String> {
        let pieces = select(Vec::from_iter(pieces.split('|')));
        proptest::collection::vec(pieces, 0..count_max).prop_map(|pieces| pieces.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]

        #[test]
        fn the_syntax_is_that_of_serde_json(inside in text("[|]|{|}|,|\"a\":|\"é\"|0|1|-|.|e|+|true|nul| |\u{c}", 6)) {
            for json in [format!("[{inside}]"), format!("{{{inside}}}"), format!("[{{\"a\":{inside}}}]")] {
                let is_valid = serde_json::from_str::<&serde_json::value::RawValue>(&json).is_ok();
                prop_assert_eq!(members(&json, |_, _| ()).is_some(), is_valid, "{}", json);
            }
        }

        #[test]
        fn strings_are_those_of_serde_json(inside in text("a|é|\"|\\|b|f|n|r|t|/|\n\
             |\\u|00e9|+0e9|\\ud83d|\\uDE00", 5)) {
            let json = format!("\"{inside}\"");
            prop_assert_eq!(string(&json).map(Cow::into_owned), serde_json::from_str::<String>(&json).ok());
        }
    }

    #[test]
    fn deep_nesting_needs_no_stack() {
        let json = "[".repeat(1 << 20) + &"]".repeat(1 << 20);
        assert_eq!(members(&json, |_, member| assert_eq!(member.len(), json.len() - 2)), Some(()));
    }
}
