//! `dlog schema delete`, `config` and `adopt`.

use super::SchemaArgs;
use super::session::{Session, error_of};
use crate::confirm;
use anyhow::Context;
use dlog_core::text::{self, escape};
use dlog_format::cli::runtime;
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;
use dlog_format::schemas::Name;
use dlog_format::schemas::url::{Method, escaped};
use dlog_registry::{Adopted, Level};
use serde_json::{Value, json};

#[derive(clap::Args, Debug)]
pub struct DeleteArgs {
    /// SUBJECT for all its versions, or SUBJECT@VERSION
    schema: String,
    /// Remove what is softly deleted. Records with its ids can't be decoded any more
    #[arg(long)]
    permanent: bool,
    /// Don't ask before a permanent deletion
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    common: SchemaArgs,
}

#[derive(clap::Args, Debug)]
pub struct ConfigArgs {
    /// Without a subject, the settings of the whole registry
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// What new versions must be compatible with: NONE, BACKWARD, FORWARD or FULL; the last three
    /// with _TRANSITIVE compare all earlier versions
    #[arg(long, value_name = "LEVEL")]
    compatibility: Option<Level>,
    /// READONLY refuses changes, and IMPORT lets clients choose ids
    #[arg(long, value_parser = ["READWRITE", "READONLY", "IMPORT"], ignore_case = true)]
    mode: Option<String>,
    /// Set the mode IMPORT although there are schemas
    #[arg(long, requires = "mode")]
    force: bool,
    /// Remove these settings, so that those of the registry or the defaults count
    #[arg(long, conflicts_with_all = ["compatibility", "mode"])]
    reset: bool,
    #[command(flatten)]
    common: SchemaArgs,
}

#[derive(clap::Args, Debug)]
pub struct AdoptArgs {
    /// The id of the next schema; it must be above all that were ever given [default: 100,000 to
    /// 1,000,000 above the topic's highest]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..i64::from(i32::MAX)))]
    next_id: Option<u32>,
    #[command(flatten)]
    common: SchemaArgs,
}

pub fn delete(DeleteArgs { schema, permanent, yes, common }: DeleteArgs) -> anyhow::Result<Exit> {
    let (subject, version) = match schema.parse() {
        Ok(Name::Subject(subject, None)) if subject != schema => {
            (subject, Some("latest".to_owned()))
        }
        Ok(Name::Subject(subject, version)) => (subject, version.map(|number| number.to_string())),
        _ => {
            return Err(ExitError::usage(
                "write SUBJECT or SUBJECT@VERSION; an id can't be deleted",
            ));
        }
    };
    let path = version.map(|version| format!("/versions/{version}")).unwrap_or_default();
    let target = format!("subjects/{}{path}?permanent={permanent}", escaped(&subject));
    if permanent && !yes {
        confirm::check_terminal(
            "schema delete",
            &text::command("dlog schema delete", &[&schema], "--permanent --yes"),
        )?;
    }
    runtime::run_change("`dlog schema show SUBJECT`", async {
        let session = Session::open(&common).await?;
        if permanent && !yes {
            let listing = format!("subjects/{}/versions?deleted=true", escaped(&subject));
            let versions = async || {
                session
                    .call(Method::GET, &listing, None)
                    .await
                    .with_context(|| format!("can't delete {schema}"))
            };
            let before = versions().await?;
            out::note(format!(
                "Records that were written with {schema} may become undecodable. Type its name to \
                 confirm:"
            ));
            confirm::typed(&schema, &schema).await?;
            if versions().await? != before {
                return Err(confirm::outdated(&format!(
                    "the versions of subject {} have changed",
                    escape(&subject)
                )));
            }
        }
        let deleted = session
            .call(Method::DELETE, &target, None)
            .await
            .with_context(|| format!("can't delete {schema}"))?;
        let versions = deleted.as_array().cloned().unwrap_or_else(|| vec![deleted]);
        if common.output.is_json() {
            return out::json(
                &json!({"subject": subject, "versions": versions, "permanent": permanent}),
            )
            .map(|()| Exit::Done);
        }
        let noun = if versions.len() == 1 { "version" } else { "versions" };
        let numbers = Vec::from_iter(versions.iter().map(Value::to_string)).join(", ");
        let how = if permanent { "permanently" } else { "softly; records still decode" };
        out::line(&format!("deleted {noun} {numbers} of subject {} {how}", escape(&subject)))
            .map(|()| Exit::Done)
    })
}

pub fn config(args: ConfigArgs) -> anyhow::Result<Exit> {
    runtime::run_change("`dlog schema config`", async {
        let session = Session::open(&args.common).await?;
        let scope = args
            .subject
            .as_deref()
            .map(|subject| format!("/{}", escaped(subject)))
            .unwrap_or_default();
        change_config(&session, &scope, &args).await?;
        let config =
            session.call(Method::GET, &format!("config{scope}?defaultToGlobal=true"), None).await?;
        // Some registries have no modes.
        let mode = match session
            .ask(Method::GET, &format!("mode{scope}?defaultToGlobal=true"), None)
            .await?
        {
            Err(refused) if refused.status == 404 => Value::Null,
            answer => answer.map_err(|refused| refused.error)?["mode"].take(),
        };
        let level = &config["compatibilityLevel"];
        if args.common.output.is_json() {
            return out::json(
                &json!({"subject": args.subject, "compatibility": level, "mode": mode}),
            )
            .map(|()| Exit::Done);
        }
        for (name, value) in [("compatibility", level), ("mode", &mode)] {
            out::line(&format!("{name}: {}", escape(value.as_str().unwrap_or("unknown"))))?;
        }
        Ok(Exit::Done)
    })
}

async fn change_config(session: &Session, scope: &str, args: &ConfigArgs) -> anyhow::Result<()> {
    let mut calls = Vec::new();
    if args.reset {
        calls.extend(
            ["mode", "config"].map(|setting| (Method::DELETE, format!("{setting}{scope}"), None)),
        );
    }
    if let Some(level) = args.compatibility {
        calls.push((
            Method::PUT,
            format!("config{scope}"),
            Some(json!({"compatibility": level.to_string()})),
        ));
    }
    if let Some(mode) = args.mode.as_deref().map(str::to_ascii_uppercase) {
        // A config changes only while the mode allows it.
        let place = if mode == "READONLY" { calls.len() } else { 0 };
        calls.insert(
            place,
            (Method::PUT, format!("mode{scope}?force={}", args.force), Some(json!({"mode": mode}))),
        );
    }
    for (method, target, body) in calls {
        match session.ask(method, &target, body.as_ref()).await? {
            Err(refused) if !(args.reset && refused.status == 404) => return Err(refused.error),
            _ => {}
        }
    }
    Ok(())
}

pub fn adopt(AdoptArgs { next_id, common }: AdoptArgs) -> anyhow::Result<Exit> {
    runtime::run_change("the same command", async {
        let session = Session::open(&common).await?;
        let wrong = || {
            ExitError::usage("`schema adopt` works on a topic, and --schema-registry names a URL")
        };
        let registry = session.own.as_ref().ok_or_else(wrong)?;
        let Adopted { is_new, subjects, next_id, mode, frozen, conflicts } =
            registry.adopt(&session.client, next_id).await.map_err(error_of)?;
        for (subject, feature) in &frozen {
            let subject = escape(subject);
            out::note(format!(
                "warning: subject {subject} takes no new versions, since dlog doesn't support \
                 {feature}"
            ));
        }
        for (id, versions) in &conflicts {
            out::note(format!(
                "warning: different schemas have the id {id}, so its records may be misread: {}\n\
                 next: delete all but one of them permanently, and register those again",
                escape(&versions.join(", "))
            ));
        }
        if mode != "READWRITE" {
            out::note(format!(
                "the registry's mode is {}; `dlog schema config --mode READWRITE` changes it",
                escape(&mode)
            ));
        }
        let topic = registry.topic().name();
        if common.output.is_json() {
            out::json(&json!({
                "topic": topic,
                "adopted": is_new,
                "subjects": subjects,
                "next_id": next_id,
                "mode": mode,
                "unsupported": frozen,
                "conflicts": conflicts,
            }))?;
        } else {
            out::line(&format!(
                "topic {topic} is dlog's registry; subjects: {subjects}, next id: {next_id}"
            ))?;
        }
        Ok(Exit::Done)
    })
}
