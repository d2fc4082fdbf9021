//! [`EscapedFields`]: one event is one line of the log, whatever names its fields hold.

use dlog_core::text::escape;
use std::fmt;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Formats the message and the fields as usual, and escapes the result.
pub struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escape(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_forges_no_line() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let log = tracing_subscriber::fmt().fmt_fields(EscapedFields).with_ansi(false);
        let log = log.with_writer(file.reopen().expect("the same file")).finish();
        let name = "g\nERROR forged\u{202e}";
        tracing::subscriber::with_default(log, || tracing::warn!(%name, "group {name}"));
        let text = std::fs::read_to_string(file.path()).expect("text");
        assert_eq!(
            (text.lines().count(), text.matches(r"g\nERROR forged\u{202e}").count()),
            (1, 2),
            "{text}"
        );
    }
}
