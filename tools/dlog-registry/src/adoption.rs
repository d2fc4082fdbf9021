//! Takes the topic over from another registry, or goes on after it has lost records.

use crate::batch::{Edit, Standing, id_after};
use crate::candidate::{holders, unsupported_in};
use crate::error::{Code, Result, unsupported};
use crate::{SchemaRegistry, settings, subject};
use dlog_client::{Client, ErrorCode};
use dlog_format::schemas::topic::{Key, RegistryState, View};
use std::collections::{BTreeMap, BTreeSet};

/// The group in which Confluent's registry and Karapace elect their leader.
const GROUP: &str = "schema-registry";

#[derive(Default)]
pub struct Adopted {
    /// False if the topic was dlog's already.
    pub is_new: bool,
    pub subjects: usize,
    pub next_id: u32,
    /// The global mode.
    pub mode: String,
    /// The subjects that take no new versions, each with the feature that dlog lacks.
    pub frozen: BTreeMap<String, &'static str>,
    /// The ids that two registries have given to different schemas, each with its versions.
    pub conflicts: BTreeMap<u32, Vec<String>>,
}

impl SchemaRegistry {
    /// Creates a missing topic. By default, many ids are skipped.
    ///
    /// # Errors
    /// While another registry runs, and if `next_id` was given before.
    pub async fn adopt(&self, client: &Client, next_id: Option<u32>) -> Result<Adopted> {
        check_stopped(client).await?;
        let mut change = self.begin(client);
        change.adopts = true;
        loop {
            let view = self.topic().catch_up(client).await?;
            let (batch, adopted) = {
                let state = view.state();
                let place = self.place(client, &state);
                let floor = match (next_id, place.standing()) {
                    (Some(id), _) if id <= state.highest_id() => {
                        let highest = state.highest_id();
                        return Code::NotPermitted
                            .refuse(format!("the ids up to {highest} may be in use"));
                    }
                    (None, Standing::Whole) => None,
                    (Some(id), Standing::Whole) if id == state.highest_id() + 1 => None,
                    // The floor needs an id of its own.
                    (id, _) => Some(
                        place.raised_floor(id.map(|id| (id - 1).max(state.highest_id() + 1)))?,
                    ),
                };
                let next_id = id_after(
                    floor.as_ref().and_then(|floor| floor.id).unwrap_or(state.highest_id()),
                    1,
                )?;
                let adopted = Adopted { is_new: floor.is_some(), next_id, ..survey(&state)? };
                (place.unchecked(Ok(Vec::from_iter(floor.map(Edit::Version)))), adopted)
            };
            if change.append(batch).await? {
                return Ok(Adopted { conflicts: self.conflicts(&view).await?, ..adopted });
            }
        }
    }

    async fn conflicts(&self, view: &View) -> Result<BTreeMap<u32, Vec<String>>> {
        let ids = BTreeSet::from_iter(view.state().versions().filter_map(|version| version.id));
        let mut conflicts = BTreeMap::new();
        for id in ids {
            let versions = Vec::from_iter(holders(&view.state(), id).cloned());
            if !self.reader.are_alike(view, &versions).await? {
                conflicts.insert(
                    id,
                    versions.iter().map(|version| subject::name_of(version).to_string()).collect(),
                );
            }
        }
        Ok(conflicts)
    }
}

async fn check_stopped(client: &Client) -> Result<()> {
    let members = match client.admin().describe_group(GROUP).await {
        Err(error) if error.code() == ErrorCode::UnknownGroup => 0,
        described => described?.members.len(),
    };
    if members > 0 {
        return Code::NotPermitted.refuse(format!(
            "another registry still runs: the group {GROUP} has members\nnext: stop that registry"
        ));
    }
    Ok(())
}

fn survey(state: &RegistryState) -> Result<Adopted> {
    // Serializers would choose other subjects without them.
    if state.settings().any(|(key, _)| matches!(key, Key::Association(_))) {
        return unsupported(
            "associations, which this topic has\nnext: delete them in the other registry",
        );
    }
    let subjects = BTreeSet::from_iter(
        state.versions().filter(|it| !it.is_deleted()).filter_map(|it| it.subject.as_ref()),
    );
    let configured = state
        .settings()
        .filter_map(|(key, _)| if let Key::Config(it) = key { it.as_ref() } else { None });
    let frozen = subjects
        .iter()
        .copied()
        .chain(configured)
        .filter_map(|it| Some((it.clone(), unsupported_in(state, it)?)));
    let mode = settings::mode(state, None).to_owned();
    Ok(Adopted { subjects: subjects.len(), mode, frozen: frozen.collect(), ..Adopted::default() })
}
