//! The calls that change nothing. Each sees all changes that were answered before it, except that a
//! schema may be found by its id for a second after its permanent deletion.

use super::request::{self, Call};
use crate::candidate::{Candidate, Step};
use crate::error::{Code, Result, unsupported};
use crate::parser::{Outcome, Task};
use crate::settings;
use crate::subject::{self, DEFAULT_CONTEXT};
use dlog_core::limits::MIB;
use dlog_format::schemas::topic::{RegistryState, View};
use dlog_format::schemas::{Name, Registered};
use dlog_schema::{Kind, SchemaId};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// After this, a known id is served although the topic can't be read. Ids never change their
/// schema.
const OUTAGE_WAIT: Duration = Duration::from_secs(1);
/// For this long after the topic was read, a known id is served without reading it again.
const FRESH_FOR: Duration = Duration::from_secs(1);
/// The most bytes of schemas in one list.
const LIST_BYTES_MAX: usize = 32 * MIB;
/// What a version takes in a list beside its text.
const LISTED_BYTES: usize = 1024;
/// The prefix that stands for all contexts.
const ANY_CONTEXT: &str = ":*:";

fn stored_json(version: &Registered) -> Value {
    let kind = version.kind().map(|kind| kind.name().to_uppercase()).ok();
    let guid = SchemaId::Guid(version.guid()).to_string();
    let mut json = json!({
        "subject": version.subject,
        "version": version.version,
        "id": version.id,
        "guid": guid,
        "schemaType": kind,
    });
    version.write_members(&mut json);
    if version.is_deleted() {
        json["deleted"] = json!(true);
    }
    json
}

/// A version in the `format` that the call asks for.
pub async fn version_json(
    call: &Call<'_>,
    view: &View,
    version: &Arc<Registered>,
) -> Result<Value> {
    let mut json = stored_json(version);
    match (call.parameter("format").map(str::to_ascii_lowercase).as_deref(), version.kind()) {
        (Some("serialized"), Ok(Kind::Protobuf)) => {
            let failed = |why: &str| {
                Code::InvalidSchema.refusal(format!("the schema can't be serialized: {why}"))
            };
            let schema = view.state().resolve(version).map_err(|why| failed(&why))?;
            json["schema"] =
                match call.registry.parser.run(vec![Task::Serialize(schema)]).await?.pop() {
                    Some(Outcome::Serialized(text)) => text.into(),
                    Some(Outcome::Failed(why)) => return Err(failed(&why)),
                    _ => return Err(failed("its parser has ended")),
                };
        }
        (Some("resolved"), Ok(Kind::Avro)) if !version.references().is_empty() => {
            return unsupported("format=resolved");
        }
        _ => {}
    }
    Ok(json)
}

/// The versions with this id in the context that the call means.
fn holders(call: &Call<'_>, state: &RegistryState, id: SchemaId) -> Vec<Arc<Registered>> {
    let subject = call.subject(call.parameter("subject").unwrap_or_default());
    let context = subject::split(&subject).0;
    let mut found = state.find(&Name::Id(id, Some(subject.clone())), true);
    if context != DEFAULT_CONTEXT || found.iter().any(|it| subject::context_of(it) == context) {
        found.retain(|it| subject::context_of(it) == context);
    }
    found.sort_by_key(|it| it.is_deleted());
    found.into_iter().cloned().collect()
}

fn missing(id: &str) -> crate::Refusal {
    Code::NoSuchSchema.refusal(format!("there is no schema with the id {id:.60}"))
}

/// A view in which to look for an id. An unknown one always makes it read the topic.
async fn view_for(call: &Call<'_>, id: SchemaId) -> Result<View> {
    let has_id = |view: &View| !holders(call, &view.state(), id).is_empty();
    if let Some(recent) =
        call.registry.topic().recent(FRESH_FOR).filter(|view| is_settled(call, &view.state(), id))
    {
        return Ok(recent);
    }
    let mut reading = std::pin::pin!(call.view());
    let read = tokio::time::timeout(OUTAGE_WAIT, &mut reading).await;
    let known = call.registry.topic().known();
    match read {
        Ok(Ok(view)) => Ok(view),
        Ok(Err(refusal)) if refusal.code != Code::Unavailable => Err(refusal),
        _ if has_id(&known) => Ok(known),
        Ok(Err(refusal)) => Err(refusal),
        Err(_) => reading.await,
    }
}

/// Whether no new schema can change the answer for an id. Each context has its own ids, so one that
/// is known only in another context, or under another subject, may just have been given again.
fn is_settled(call: &Call<'_>, state: &RegistryState, id: SchemaId) -> bool {
    let subject = call.subject(call.parameter("subject").unwrap_or_default());
    let (context, name) = subject::split(&subject);
    let is_meant = |it: &Arc<Registered>| {
        subject::context_of(it) == context
            && (name.is_empty() || it.subject.as_ref() == Some(&subject))
    };
    holders(call, state, id).iter().any(is_meant)
}

async fn identified(call: &Call<'_>, id: SchemaId) -> Result<Value> {
    let view = view_for(call, id).await?;
    let found = holders(call, &view.state(), id);
    let first = found.first().ok_or_else(|| missing(&id.to_string()))?;
    if !call.registry.reader.are_alike(&view, &found).await? {
        return Code::Internal.refuse(format!(
            "different schemas have the id {id}; the parameter subject chooses one"
        ));
    }
    version_json(call, &view, first).await
}

pub async fn by_id(call: &Call<'_>, id: &str) -> Result<Value> {
    identified(call, SchemaId::Number(id.parse().map_err(|_| missing(id))?)).await
}

pub async fn by_guid(call: &Call<'_>, guid: &str) -> Result<Value> {
    identified(call, SchemaId::Guid(request::guid(guid).ok_or_else(|| missing(guid))?)).await
}

/// The subjects and versions that have an id.
async fn places(call: &Call<'_>, text: &str) -> Result<BTreeSet<(String, u32)>> {
    let id = text.parse().map_err(|_| missing(text))?;
    let view = call.view().await?;
    let state = view.state();
    let first = holders(call, &state, SchemaId::Number(id))
        .into_iter()
        .next()
        .ok_or_else(|| missing(text))?;
    let all = state
        .with_id(id)
        .iter()
        .filter(|it| subject::context_of(it) == subject::context_of(&first));
    Ok(all.filter(|it| call.switch("deleted") || !it.is_deleted()).map(|it| it.place()).collect())
}

pub async fn subjects_of(call: &Call<'_>, id: &str) -> Result<Value> {
    let subjects =
        BTreeSet::from_iter(places(call, id).await?.into_iter().map(|(subject, _)| subject));
    Ok(call.page(subjects)?.collect())
}

pub async fn versions_of(call: &Call<'_>, id: &str) -> Result<Value> {
    Ok(call
        .page(places(call, id).await?)?
        .map(|(subject, version)| json!({"subject": subject, "version": version}))
        .collect())
}

/// Which versions a list has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listed {
    Live,
    Deleted,
    All,
}

impl Listed {
    fn by(call: &Call<'_>) -> Listed {
        match (call.switch("deletedOnly") || call.switch("deleted_only"), call.switch("deleted")) {
            (true, _) => Listed::Deleted,
            (false, true) => Listed::All,
            (false, false) => Listed::Live,
        }
    }

    fn has(self, is_deleted: bool) -> bool {
        self == Listed::All || is_deleted == (self == Listed::Deleted)
    }
}

/// The versions of the subjects that `subjectPrefix` selects.
fn selected<'a>(call: &Call<'_>, state: &'a RegistryState) -> Vec<&'a Arc<Registered>> {
    let given = call.parameter("subjectPrefix").unwrap_or(ANY_CONTEXT);
    let prefix = call.subject(given.strip_prefix(ANY_CONTEXT).unwrap_or(given));
    let (context, prefix) = subject::split(&prefix);
    let is_anywhere = given.starts_with(ANY_CONTEXT) && !call.has_context();
    let fits = |version: &&Arc<Registered>| {
        let (own, name) = subject::split(version.subject.as_deref().unwrap_or_default());
        (is_anywhere || own == context) && name.starts_with(prefix)
    };
    state.versions().filter(fits).collect()
}

pub async fn subjects(call: &Call<'_>) -> Result<Value> {
    let view = call.view().await?;
    let listed = Listed::by(call);
    let state = view.state();
    let versions = selected(call, &state);
    let subjects = versions.chunk_by(|one, other| one.subject == other.subject);
    let subjects =
        subjects.filter(|versions| listed.has(versions.iter().all(|it| it.is_deleted())));
    Ok(call.page(subjects)?.map(|versions| json!(versions[0].subject)).collect())
}

pub async fn schemas(call: &Call<'_>) -> Result<Value> {
    let view = call.view().await?;
    let listed = Listed::by(call);
    let state = view.state();
    let mut versions = selected(call, &state);
    versions.retain(|version| listed.has(version.is_deleted()));
    if call.switch("latestOnly") {
        versions = versions
            .chunk_by(|one, other| one.subject == other.subject)
            .map(|it| it[it.len() - 1])
            .collect();
    }
    let page = Vec::from_iter(call.page(versions)?);
    if page.iter().map(|version| LISTED_BYTES + version.schema.len()).sum::<usize>()
        > LIST_BYTES_MAX
    {
        return Code::TooLarge
            .refuse("these schemas are too many for one answer\nnext: give offset and limit");
    }
    Ok(page.into_iter().map(|version| stored_json(version)).collect())
}

pub async fn contexts(call: &Call<'_>) -> Result<Value> {
    let view = call.view().await?;
    let state = view.state();
    let all = BTreeSet::from_iter(
        state.versions().map(|it| subject::context_of(it)).chain([DEFAULT_CONTEXT]),
    );
    Ok(call.page(all)?.collect())
}

pub async fn versions(call: &Call<'_>, subject: &str) -> Result<Value> {
    let view = call.view().await?;
    let listed = Listed::by(call);
    let state = view.state();
    let all = subject::versions(
        &state,
        &settings::target(&state, &call.subject(subject)),
        listed != Listed::Live,
    )?;
    Ok(call
        .page(all.into_iter().filter(|it| listed.has(it.is_deleted())))?
        .map(|it| json!(it.version))
        .collect())
}

fn named(
    call: &Call<'_>,
    state: &RegistryState,
    subject: &str,
    number: Option<u32>,
    with_deleted: bool,
) -> Result<Arc<Registered>> {
    subject::version(state, &settings::target(state, &call.subject(subject)), number, with_deleted)
        .cloned()
}

pub async fn version(call: &Call<'_>, subject: &str, version: &str) -> Result<Value> {
    let number = request::version(version)?;
    let view = call.view().await?;
    let found = named(call, &view.state(), subject, number, call.switch("deleted"))?;
    version_json(call, &view, &found).await
}

pub async fn referrers(call: &Call<'_>, subject: &str, version: &str) -> Result<Value> {
    let number = request::version(version)?;
    let view = call.view().await?;
    let state = view.state();
    let all =
        subject::referrers(&state, &[&named(call, &state, subject, number, number.is_some())?]);
    Ok(call
        .page(BTreeSet::from_iter(
            all.into_iter().filter(|it| !it.is_deleted()).filter_map(|it| it.id),
        ))?
        .collect())
}

pub async fn look_up(call: &Call<'_>, subject: &str) -> Result<Value> {
    let sent = call.schema()?;
    let with_deleted = call.switch("deleted");
    let view = call.view().await?;
    let subject = settings::target(&view.state(), &call.subject(subject));
    subject::versions(&view.state(), &subject, with_deleted)?;
    let find = |candidate: &Candidate, state: &RegistryState| {
        Ok(match candidate.in_subject(state, with_deleted, call.switch("normalize")) {
            Step::Done(found) => Step::Done(found.cloned()),
            Step::Parse(work) => Step::Parse(work),
        })
    };
    match Candidate::new(subject.clone(), sent, false)?
        .answer(&*call.registry.parser, &view, find)
        .await?
    {
        Some(found) => version_json(call, &view, &found).await,
        None => Code::NoSuchSchema.refuse(format!("subject {subject} doesn't have this schema")),
    }
}

/// Without a version, the subject's level says which ones count.
pub async fn compatibility(call: &Call<'_>, subject: &str, version: Option<&str>) -> Result<Value> {
    let sent = call.schema()?;
    let version = version.map(request::version).transpose()?;
    let view = call.view().await?;
    let subject = settings::target(&view.state(), &call.subject(subject));
    let check = |candidate: &Candidate, state: &RegistryState| {
        let versions = match version {
            None => candidate.predecessors(state),
            Some(None) => Vec::from_iter(subject::version(state, &subject, None, false)),
            // Confluent's registry has this code also if the whole subject is missing.
            Some(number) => vec![
                subject::version(state, &subject, number, false)
                    .map_err(|missing| Code::NoSuchVersion.refusal(missing.message))?,
            ],
        };
        match candidate.differences(state, &versions) {
            Step::Done(differences) => candidate.check_new(state).and(differences).map(Step::Done),
            Step::Parse(work) => Ok(Step::Parse(work)),
        }
    };
    let checked = async {
        Candidate::new(subject.clone(), sent, true)?
            .answer(&*call.registry.parser, &view, check)
            .await
    };
    let messages = match checked.await {
        Err(refusal) if refusal.code == Code::InvalidSchema && call.switch("verbose") => {
            vec![refusal.message]
        }
        messages => messages?,
    };
    let mut json = json!({"is_compatible": messages.is_empty()});
    if call.switch("verbose") {
        json["messages"] = messages.into();
    }
    Ok(json)
}

pub async fn config(call: &Call<'_>) -> Result<Value> {
    let scope = call.scope();
    let view = call.view().await?;
    let state = view.state();
    let subject = if call.switch("defaultToGlobal") { None } else { scope.as_deref() };
    let Some(subject) = subject else {
        return Ok(settings::config(&state, scope.as_deref()).into());
    };
    let own = settings::own_config(&state, Some(subject)).map(Value::from);
    own.ok_or_else(|| {
        Code::NoOwnConfig.refusal(format!("subject {subject} has no config of its own"))
    })
}

pub async fn mode(call: &Call<'_>) -> Result<Value> {
    let scope = call.scope();
    let view = call.view().await?;
    let state = view.state();
    let subject = if call.switch("defaultToGlobal") { None } else { scope.as_deref() };
    let Some(subject) = subject else {
        return Ok(json!({"mode": settings::mode(&state, scope.as_deref())}));
    };
    let own = settings::own_mode(&state, Some(subject)).map(|mode| json!({"mode": mode}));
    own.ok_or_else(|| Code::NoOwnMode.refusal(format!("subject {subject} has no mode of its own")))
}
