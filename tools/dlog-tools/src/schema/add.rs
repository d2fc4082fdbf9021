//! `dlog schema add`: registers the schema in a file.

use super::SchemaArgs;
use super::session::{Session, error_of};
use anyhow::{Context, anyhow, bail, ensure};
use dlog_core::text::escape;
use dlog_format::cli::runtime;
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::schemas::url::{Method, escaped};
use dlog_format::schemas::{self, Name, Reference, Registered, file};
use dlog_registry::{Code, Options};
use dlog_schema::{Kind, Schema, limits};
use serde::Deserialize;
use serde_json::{Value, json};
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
    /// Change nothing, and fail if the schema is invalid or incompatible
    #[arg(long)]
    dry_run: bool,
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
    all.find(|kind| kind.name().eq_ignore_ascii_case(text))
        .ok_or_else(|| "write avro, protobuf or json".to_owned())
}

fn reference(text: &str) -> Result<(String, Name), String> {
    match text.split_once('=').map(|(name, target)| (name, target.parse())) {
        Some((name, Ok(target @ Name::Subject(..)))) if !name.is_empty() => {
            Ok((name.to_owned(), target))
        }
        _ => Err("write NAME=SUBJECT, or NAME=SUBJECT@VERSION".to_owned()),
    }
}

/// Where a schema is. What isn't known is missing.
#[derive(Default, Deserialize)]
struct Added {
    id: Option<u32>,
    version: Option<u32>,
    /// False if the subject had this schema already.
    #[serde(skip)]
    is_new: bool,
}

struct Adding<'a> {
    session: &'a Session,
    is_dry_run: bool,
}

pub fn run(
    AddArgs { subject, file, kind, references, dry_run, common }: AddArgs,
) -> anyhow::Result<Exit> {
    let schema = file::read(&file, kind)?;
    let kind = schema.kind;
    runtime::run_change("`dlog schema show SUBJECT`", async {
        let session = Session::open(&common).await?;
        let adding = Adding { session: &session, is_dry_run: dry_run };
        let added =
            async { adding.add(&subject, schema, &adding.pin(&references).await?, &[]).await }
                .await;
        let Added { id, version, is_new } =
            added.with_context(|| format!("can't add {}", file.display()))?;
        session.schemas.check_topic().await;
        if let Some(own) = session
            .own
            .as_ref()
            .filter(|own| own.topic().known().state().topic().is_none() && dry_run)
        {
            out::note(format!(
                "warning: there is no topic {}, so no version was compared",
                own.topic().name()
            ));
        }
        if common.output.is_json() {
            let mut json = json!({
                "id": id,
                "subject": subject,
                "version": version,
                "type": kind,
                "added": is_new,
            });
            if dry_run {
                json["dry_run"] = json!(true);
            }
            return out::json(&json).map(|()| Exit::Done);
        }
        let verb = match (is_new, dry_run) {
            (true, true) => "would add",
            (true, false) => "added",
            (false, _) => "unchanged",
        };
        let name = Name::Subject(subject.clone(), version);
        let id = id.map(|id| format!(" {id}")).unwrap_or_default();
        out::line(&format!("{verb} {name}: {} schema{id}", kind.name())).map(|()| Exit::Done)
    })
}

impl Adding<'_> {
    async fn pin(&self, references: &[(String, Name)]) -> anyhow::Result<Vec<Reference>> {
        let mut pinned = Vec::new();
        for (name, target) in references {
            let found = self.session.schemas.find(target).await?;
            let found = found.map_err(|why| anyhow!("{why}; add the reference {name} first"))?;
            let (subject, version) = found
                .subject
                .clone()
                .zip(found.version)
                .context("the registry tells no version")?;
            pinned.push(Reference { name: name.clone(), subject, version: version.into() });
        }
        Ok(pinned)
    }

    /// First adds the imports that are in `--proto-path`, each to the subject of its name, as
    /// serializers do. `importers` are the files that have led to this one.
    async fn add(
        &self,
        subject: &str,
        schema: Schema,
        given: &[Reference],
        importers: &[&str],
    ) -> anyhow::Result<Added> {
        ensure!(!importers.contains(&subject), "the imports form a cycle at {}", escape(subject));
        limits::check_schema(0, importers.len())?;
        let mut references = if importers.is_empty() { given.to_vec() } else { Vec::new() };
        for name in schema.missing_imports() {
            if let Some(known) = given.iter().find(|reference| reference.name == name) {
                references.extend((!importers.is_empty()).then(|| known.clone()));
            } else if let Some(text) =
                self.session.proto_path().and_then(|folder| schemas::import(folder, &name))
            {
                let import = Schema { text, ..schema.clone() };
                let importers = [importers, &[subject]].concat();
                let added = Box::pin(self.add(&name, import, given, &importers)).await;
                let added = added.with_context(|| format!("its import {}", escape(&name)))?;
                if self.is_dry_run && added.is_new {
                    bail!(
                        "it can't be checked, since its import {} is new or changed\n\
                         next: add that first",
                        escape(&name)
                    );
                }
                // It stays, even if the importing file is refused.
                if added.is_new {
                    out::note(format!(
                        "added the import {}",
                        Name::Subject(escape(&name).into(), added.version)
                    ));
                }
                let version = added.version.context("the registry tells no version")?.into();
                references.push(Reference { subject: name.clone(), name, version });
            }
        }
        self.register(subject, Registered::new(schema.kind, schema.text, references)).await
    }

    async fn register(&self, subject: &str, new: Registered) -> anyhow::Result<Added> {
        let Some(own) = &self.session.own else { return self.register_at_url(subject, &new).await };
        let added = own
            .register(&self.session.client, subject, new, Options::of_command(self.is_dry_run))
            .await;
        let dlog_registry::Added { version, is_new } = added.map_err(|mut refusal| {
            if refusal.code == Code::InvalidSchema {
                refusal.message += "\n\
                                    next: correct the file; if it uses other schemas, give \
                                    --reference or --proto-path";
            }
            error_of(refusal)
        })?;
        // Another schema may take this id first.
        Ok(Added {
            id: if is_new && self.is_dry_run { None } else { version.id },
            version: version.version,
            is_new,
        })
    }

    async fn register_at_url(&self, subject: &str, new: &Registered) -> anyhow::Result<Added> {
        let path = format!("subjects/{}", escaped(subject));
        let mut body = json!({});
        new.write_members(&mut body);
        // Whatever makes this fail, the next request says it better.
        let look_up = async || {
            anyhow::Ok(
                self.session.ask(Method::POST, &path, Some(&body)).await?.ok().and_then(placed),
            )
        };
        if let Some(known) = look_up().await? {
            return Ok(known);
        }
        if self.is_dry_run {
            return self
                .check_at_url(&path, &body)
                .await
                .map(|()| Added { is_new: true, ..Added::default() });
        }
        let answer =
            self.session.call(Method::POST, &format!("{path}/versions"), Some(&body)).await?;
        let Added { id, mut version, .. } = placed(answer).context("the registry tells no id")?;
        if version.is_none() {
            version = look_up().await.ok().flatten().and_then(|found| found.version);
        }
        Ok(Added { id, version, is_new: true })
    }

    async fn check_at_url(&self, path: &str, body: &Value) -> anyhow::Result<()> {
        // Some registries lack the first call, and answer the second with 404 for a new subject.
        for versions in ["versions", "versions/latest"] {
            let target = format!("compatibility/{path}/{versions}?verbose=true");
            match self.session.ask(Method::POST, &target, Some(body)).await? {
                Ok(verdict) if verdict["is_compatible"] == true => return Ok(()),
                Ok(verdict) => {
                    let messages = verdict["messages"]
                        .as_array()
                        .into_iter()
                        .flatten()
                        .filter_map(Value::as_str);
                    bail!(
                        "the schema is invalid or incompatible: {:.2000}",
                        escape(&Vec::from_iter(messages).join("; "))
                    );
                }
                Err(refused) if [404, 405].contains(&refused.status) => {}
                Err(refused) => return Err(refused.error),
            }
        }
        let subjects = self.session.schemas.subjects().await?;
        let is_new =
            subjects.iter().all(|subject| format!("subjects/{}", escaped(subject)) != path);
        ensure!(is_new, "the registry doesn't check compatibility on request");
        Ok(())
    }
}

fn placed(answer: Value) -> Option<Added> {
    Added::deserialize(answer).ok().filter(|added| added.id.is_some())
}
