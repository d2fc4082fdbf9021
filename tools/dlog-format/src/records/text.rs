//! Text as people save it: with a byte-order mark, with any line ends, or not as text at all.

use bytes::{Bytes, BytesMut};
use dlog_core::limits::MIB;
use infer::archive;

/// The byte-order mark of UTF-8.
const MARK: &[u8] = b"\xef\xbb\xbf";
/// The bytes within which every format shows.
const START_BYTES: usize = 10;
/// How far the first newline is looked for. By default no longer line fits into a batch.
const FIRST_LINE_BYTES_MAX: usize = MIB;

/// Kinds of input that aren't text with lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoded {
    /// UTF-16, with its byte-order mark.
    Utf16,
    Gzip,
    Zstd,
    Xz,
    Bzip2,
    Lz4,
    Zip,
    Avro,
}

impl Encoded {
    /// The format that begins so. None has a newline among the bytes that show it.
    fn by_magic(start: &[u8]) -> Option<Encoded> {
        let mark = encoding_rs::Encoding::for_bom(start);
        let verdicts = [
            (Encoded::Utf16, mark.is_some_and(|(encoding, _)| encoding != encoding_rs::UTF_8)),
            (Encoded::Gzip, archive::is_gz(start)),
            (Encoded::Zstd, archive::is_zst(start)),
            (Encoded::Xz, archive::is_xz(start)),
            // The library looks at three letters, with which a line of Base64 may begin too.
            (Encoded::Bzip2, archive::is_bz2(start) && start.get(4..10) == Some(b"1AY&SY")),
            (Encoded::Lz4, archive::is_lz4(start)),
            (Encoded::Zip, archive::is_zip(start)),
            (Encoded::Avro, start.starts_with(b"Obj\x01")),
        ];
        verdicts.into_iter().find_map(|(what, is_it)| is_it.then_some(what))
    }

    /// The format's name, and the command that decodes a file of this format.
    pub const fn facts(self) -> (&'static str, &'static str) {
        match self {
            Encoded::Utf16 => ("UTF-16 text", "iconv -f UTF-16 -t UTF-8"),
            Encoded::Gzip => ("gzip data", "gzip -dc"),
            Encoded::Zstd => ("zstd data", "zstd -dc"),
            Encoded::Xz => ("xz data", "xz -dc"),
            Encoded::Bzip2 => ("bzip2 data", "bzip2 -dc"),
            Encoded::Lz4 => ("lz4 data", "lz4 -dc"),
            Encoded::Zip => ("a zip archive", "unzip -p"),
            Encoded::Avro => ("an Avro file", "avro-tools tojson"),
        }
    }

    /// The command that decodes this format from its standard input.
    pub const fn filter(self) -> &'static str {
        match self {
            Encoded::Zip => "funzip",
            Encoded::Avro => "avro-tools tojson -",
            _ => self.facts().1,
        }
    }
}

/// The text without its byte-order mark.
///
/// # Errors
/// If it begins like something else.
pub fn without_mark(text: &[u8]) -> Result<&[u8], Encoded> {
    Encoded::by_magic(text).map_or(Ok(text.strip_prefix(MARK).unwrap_or(text)), Err)
}

/// What ends the lines of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LineEnd {
    /// A newline. A carriage return within a line belongs to it, as in the log of a progress bar.
    Newline,
    /// A carriage return alone, too.
    Return,
}

impl LineEnd {
    /// Carriage returns end lines only if no newline stands between two lines. One at the very end
    /// may be from an editor. `None` if more text is needed to tell.
    fn first_in(text: &[u8], has_ended: bool) -> Option<LineEnd> {
        let start = &text[..text.len().min(FIRST_LINE_BYTES_MAX)];
        // Such bytes show binary data, which splitting would destroy.
        if start.iter().any(|byte| *byte < b'\t') {
            return Some(LineEnd::Newline);
        }
        match memchr::memchr(b'\n', start) {
            Some(at) if at + 1 < text.len() || !has_return_inside(&start[..at]) => {
                Some(LineEnd::Newline)
            }
            Some(_) => has_ended.then_some(LineEnd::Return),
            None if !has_ended && start.len() < FIRST_LINE_BYTES_MAX => None,
            None => Some(if start.contains(&b'\r') { LineEnd::Return } else { LineEnd::Newline }),
        }
    }
}

/// Whether a line has a carriage return that text follows.
pub fn has_return_inside(line: &[u8]) -> bool {
    memchr::memchr(b'\r', line.trim_ascii_end()).is_some()
}

/// Turns input, as it arrives, into text without a byte-order mark whose lines end in newlines. The
/// result doesn't depend on how the input is cut into parts.
#[derive(Debug, Default)]
pub struct Decoder {
    /// A carriage return never ends a line.
    keeps_returns: bool,
    /// The first newline shows what ends the lines, even if nothing follows it.
    is_prompt: bool,
    /// The beginning of the input, until `line_end` is known.
    start: Vec<u8>,
    line_end: Option<LineEnd>,
    /// Whether the last part ended in a carriage return, which has become a newline.
    is_after_return: bool,
}

impl Decoder {
    /// A decoder that never holds back a line that has its newline. So it keeps the carriage
    /// returns of a text to which an editor has added a last newline, and its caller must point
    /// them out.
    pub fn prompt() -> Decoder {
        Decoder { is_prompt: true, ..Decoder::default() }
    }

    /// A decoder for which only newlines end lines.
    pub fn keeping_returns() -> Decoder {
        Decoder { keeps_returns: true, ..Decoder::default() }
    }

    /// A decoder that changes and refuses nothing.
    pub fn of_any_bytes() -> Decoder {
        Decoder { line_end: Some(LineEnd::Newline), ..Decoder::default() }
    }

    /// Decodes an input that is there as a whole.
    ///
    /// # Errors
    /// If it isn't text.
    pub fn whole(input: &[u8]) -> Result<Bytes, Encoded> {
        let text = without_mark(input)?;
        let mut out = BytesMut::with_capacity(input.len());
        Decoder { line_end: LineEnd::first_in(text, true), ..Decoder::default() }
            .convert(text, &mut out);
        Ok(out.freeze())
    }

    /// The bytes that were pushed and haven't come out yet.
    pub fn held_bytes(&self) -> usize {
        self.start.len()
    }

    /// Appends the text of the next part to `out`. The first line is held back until its end.
    ///
    /// # Errors
    /// If the input isn't text.
    pub fn push(&mut self, part: &[u8], out: &mut BytesMut) -> Result<(), Encoded> {
        if self.line_end.is_some() {
            self.convert(part, out);
            return Ok(());
        }
        // Looking at all of `start` for each part would take quadratic time.
        let new = self.start.len().saturating_sub(START_BYTES);
        self.start.extend_from_slice(part);
        let is_long = without_mark(&self.start)?.len() >= FIRST_LINE_BYTES_MAX;
        let may_tell = is_long || self.start[new..].contains(&b'\n');
        if may_tell { self.release_start(false, out) } else { Ok(()) }
    }

    /// Appends what was held back, at the end of the input.
    ///
    /// # Errors
    /// If the input isn't text.
    pub fn finish(&mut self, out: &mut BytesMut) -> Result<(), Encoded> {
        if self.line_end.is_none() { self.release_start(true, out) } else { Ok(()) }
    }

    /// Passes the beginning on, if it shows what ends the lines.
    fn release_start(&mut self, has_ended: bool, out: &mut BytesMut) -> Result<(), Encoded> {
        let start = std::mem::take(&mut self.start);
        let text = without_mark(&start)?;
        let has_newline = text[..text.len().min(FIRST_LINE_BYTES_MAX)].contains(&b'\n');
        let by_newlines = self.keeps_returns || (self.is_prompt && has_newline);
        self.line_end =
            if by_newlines { Some(LineEnd::Newline) } else { LineEnd::first_in(text, has_ended) };
        match self.line_end {
            Some(_) => self.convert(text, out),
            None => self.start = start,
        }
        Ok(())
    }

    fn convert(&mut self, text: &[u8], out: &mut BytesMut) {
        if self.line_end != Some(LineEnd::Return) {
            return out.extend_from_slice(text);
        }
        for mut piece in text.split_inclusive(|byte| *byte == b'\r') {
            if self.is_after_return {
                piece = piece.strip_prefix(b"\n").unwrap_or(piece);
            }
            let line = piece.strip_suffix(b"\r");
            self.is_after_return = line.is_some();
            out.extend_from_slice(line.unwrap_or(piece));
            if self.is_after_return {
                out.extend_from_slice(b"\n");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn in_parts(input: &[u8], step: usize) -> Result<Bytes, Encoded> {
        let (mut decoder, mut out) = (Decoder::default(), BytesMut::new());
        input.chunks(step).try_for_each(|part| decoder.push(part, &mut out))?;
        decoder.finish(&mut out).map(|()| out.freeze())
    }

    #[test]
    fn carriage_returns_end_lines_only_where_newlines_do_not() {
        for (input, text) in [
            ("a\rb\r", "a\nb\n"),
            ("\u{feff}a\r\rb", "a\n\nb"),
            ("a\rb\r\n", "a\nb\n"),
            ("a\rb\n", "a\nb\n"),
            ("a\r\nb\r\n", "a\r\nb\r\n"),
            ("10%\r20%\ndone\n", "10%\r20%\ndone\n"),
            ("\x08\r\x10\x01", "\x08\r\x10\x01"),
            ("PK", "PK"),
            ("BZhAAAAAAAAA", "BZhAAAAAAAAA"),
        ] {
            assert_eq!(in_parts(input.as_bytes(), 1), Ok(text.into()), "{input:?}");
        }
    }

    #[test]
    fn lines_come_out_before_the_input_ends() {
        let many = "line\r".repeat(FIRST_LINE_BYTES_MAX / 4);
        for (input, text) in
            [("\n", "\n"), ("a\r\n", "a\r\n"), (many.as_str(), many.replace('\r', "\n").as_str())]
        {
            let (mut decoder, mut out) = (Decoder::default(), BytesMut::new());
            decoder.push(input.as_bytes(), &mut out).expect("text");
            assert!(out == text.as_bytes() && decoder.held_bytes() == 0);
        }
    }

    #[test]
    fn what_is_not_text_is_named() {
        for (input, what) in [
            (&b"\xfe\xff\0a"[..], Encoded::Utf16),
            (b"\x1f\x8b\x08", Encoded::Gzip),
            (b"BZh51AY&SY", Encoded::Bzip2),
            (b"Obj\x01", Encoded::Avro),
        ] {
            assert!(input.len() <= START_BYTES);
            assert_eq!((in_parts(input, 1), Decoder::whole(input)), (Err(what), Err(what)));
        }
    }

    proptest! {
        #[test]
        fn the_text_does_not_depend_on_the_parts(input in "\u{feff}?[a\r\r\n\\x00]{0,24}", step in 1usize..9) {
            prop_assert_eq!(in_parts(input.as_bytes(), step), Decoder::whole(input.as_bytes()));
        }
    }
}
