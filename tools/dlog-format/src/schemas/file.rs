//! Reads a schema from a file.

use anyhow::Context;
use dlog_schema::{Kind, Schema, limits};
use serde_json::Value;
use std::io::Read;
use std::path::Path;

/// Without a `kind`, the file's name or else its content says it. `-` is standard input.
pub fn read(path: &Path, kind: Option<Kind>) -> anyhow::Result<Schema> {
    let text =
        text_of(path).with_context(|| format!("can't read the schema in {}", path.display()))?;
    Ok(Schema { kind: kind.unwrap_or_else(|| kind_of(path, &text)), text, references: Vec::new() })
}

fn text_of(path: &Path) -> anyhow::Result<String> {
    let input: Box<dyn Read> =
        if path == "-" { Box::new(std::io::stdin()) } else { Box::new(std::fs::File::open(path)?) };
    let mut bytes = Vec::new();
    input.take(limits::SCHEMA_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    limits::check_schema(bytes.len(), 0)?;
    let text = dlog_protocol::files::decode(&bytes)?;
    anyhow::ensure!(!text.trim_ascii().is_empty(), "it is empty");
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn kind_of(path: &Path, text: &str) -> Kind {
    let text = &*dlog_schema::without_comments(text);
    let is_avro = |json: Value| {
        let is_only_in_avro = |name: &str| {
            "record enum fixed map int long float double bytes".split(' ').any(|it| it == name)
        };
        !json.is_object() || json["type"].as_str().is_some_and(is_only_in_avro)
    };
    match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        Some("avsc" | "avro") => Kind::Avro,
        Some("proto") => Kind::Protobuf,
        _ if !text.trim_start().starts_with(['{', '[', '"']) => Kind::Protobuf,
        _ if serde_json::from_str(text).is_ok_and(is_avro) => Kind::Avro,
        _ => Kind::Json,
    }
}
