//! `dlog schema add`: registers the schema in a file.

use super::SchemaArgs;
use anyhow::Context;
use dlog_format::cli::runtime;
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::schemas::adding::Added;
use dlog_format::schemas::{Name, file};
use dlog_schema::Kind;
use serde_json::json;
use std::path::PathBuf;

#[derive(clap::Args, Debug)]
pub struct AddArgs {
    /// Usually TOPIC-value or TOPIC-key, where Kafka's serializers look for it
    #[arg(value_parser = subject)]
    subject: String,
    /// An .avsc, .proto or .json file; - is standard input
    file: PathBuf,
    /// The language of the schema [default: by the file's name, or else its content]
    #[arg(long = "type", value_name = "avro|protobuf|json", value_parser = kind)]
    kind: Option<Kind>,
    /// A schema that this one uses, by the name of its type, import or $ref; can be repeated
    #[arg(long = "reference", value_name = "NAME=SUBJECT[@VERSION]", value_parser = reference)]
    references: Vec<(String, Name)>,
    #[command(flatten)]
    common: SchemaArgs,
}

/// Other commands must be able to name it.
fn subject(text: &str) -> Result<String, String> {
    let is_plain = !text.contains(char::is_control) && !text.bytes().all(|byte| byte == b'.');
    if is_plain && text.parse() == Ok(Name::Subject(text.to_owned(), None)) {
        return Ok(text.to_owned());
    }
    Err("write a name like orders-value, which is no number and has no @VERSION".to_owned())
}

fn kind(text: &str) -> Result<Kind, String> {
    let mut all = [Kind::Avro, Kind::Protobuf, Kind::Json].into_iter();
    all.find(|kind| kind.name().eq_ignore_ascii_case(text)).ok_or_else(|| "write avro, protobuf or json".to_owned())
}

fn reference(text: &str) -> Result<(String, Name), String> {
    match text.split_once('=').map(|(name, target)| (name, target.parse())) {
        Some((name, Ok(target @ Name::Subject(..)))) if !name.is_empty() => Ok((name.to_owned(), target)),
        _ => Err("write NAME=SUBJECT, or NAME=SUBJECT@VERSION".to_owned()),
    }
}

pub fn run(AddArgs { subject, file, kind, references, common }: AddArgs) -> anyhow::Result<Exit> {
    let schema = file::read(&file, kind)?;
    let kind = schema.kind;
    runtime::run_change("`dlog schema show SUBJECT`", async {
        let schemas = common.open().await?;
        let added = schemas.add(&subject, schema, &references).await;
        let Added { id, version, is_new } = added.with_context(|| format!("can't add {}", file.display()))?;
        if common.output.is_json() {
            out::json(&json!({"id": id, "subject": subject, "version": version, "type": kind, "added": is_new}))?;
        } else {
            let name = Name::Subject(subject.clone(), version);
            out::line(&format!("{} {name}: {} schema {id}", if is_new { "added" } else { "unchanged" }, kind.name()))?;
        }
        Ok(Exit::Done)
    })
}
