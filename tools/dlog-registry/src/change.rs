//! [`Change`]: appends a batch at the end that it was made for, and creates and checks the topic.

use crate::batch::{Batch, Edit, Place};
use crate::error::{Code, Refusal, Result};
use crate::{Host, SchemaRegistry};
use dlog_client::v1::TopicDescription;
use dlog_client::{Client, Error, ErrorCode, NewTopic, Offset};
use dlog_core::{copy, text};
use dlog_format::schemas::topic::RegistryState;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::MutexGuard;

const PROTECTED: &str = "protected";
/// The pause after a conflict with records that can't be read yet, such as those of a transaction.
const STALL_PAUSE: Duration = Duration::from_millis(100);

/// One change, which is judged again until no other one overtakes it.
pub struct Change<'a> {
    registry: &'a SchemaRegistry,
    client: &'a Client,
    turn: Option<MutexGuard<'a, ()>>,
    began: Instant,
    last_end: Option<Offset>,
    /// Whether it is an adoption, which protects the topic also in a command.
    pub adopts: bool,
}

impl SchemaRegistry {
    pub(crate) fn begin<'a>(&'a self, client: &'a Client) -> Change<'a> {
        Change {
            registry: self,
            client,
            turn: None,
            began: Instant::now(),
            last_end: None,
            adopts: false,
        }
    }

    pub(crate) fn place<'a>(&'a self, client: &Client, state: &'a RegistryState) -> Place<'a> {
        Place { cluster: client.cluster_id(), name: self.topic().name(), state }
    }

    /// Makes a change that parses no schema. `judge` gives its edits and its answer.
    pub(crate) async fn change<T>(
        &self,
        client: &Client,
        judge: impl Fn(&RegistryState) -> Result<(Vec<Edit>, T)>,
    ) -> Result<T> {
        let mut change = self.begin(client);
        loop {
            let view = self.topic().catch_up(client).await?;
            let (batch, answer) = {
                let state = view.state();
                match judge(&state)? {
                    (edits, answer) if edits.is_empty() => return Ok(answer),
                    (edits, answer) => (self.place(client, &state).batch(edits), answer),
                }
            };
            if change.append(batch).await? {
                return Ok(answer);
            }
        }
    }
}

impl Change<'_> {
    /// Returns false if the change has to be judged again.
    pub async fn append(
        &mut self,
        Batch { topic, end, records, has_change }: Batch,
    ) -> Result<bool> {
        if !self.take_turn().await? {
            return Ok(false);
        }
        let Some(topic) = topic else { return self.create_topic().await.map(|()| false) };
        if self.last_end.replace(end) == Some(end) {
            tokio::time::sleep(STALL_PAUSE).await;
        }
        let reader = self.registry.topic();
        let admin = self.client.admin();
        let appended = async {
            let described = admin.describe_topic(reader.name()).await?;
            if described.id != topic.0 {
                return Ok(false);
            }
            self.check_topic(&described)?;
            let records = records?;
            reader.refresh(self.client, topic).await?;
            if !records.is_empty() {
                let Ok(first) = admin.append_if(reader.name(), 0, end, records.clone()).await?
                else {
                    return Ok(false);
                };
                reader.note_appended(topic, first, records);
            }
            self.protect(&described).await;
            Ok(has_change)
        };
        match appended.await {
            Err(Refusal { cause: Some(error), .. }) if error.code() == ErrorCode::UnknownTopic => {
                Ok(false)
            }
            result => result,
        }
    }

    /// Returns false if another change of this process has come first.
    async fn take_turn(&mut self) -> Result<bool> {
        if self.last_end.is_some() && self.began.elapsed() > self.registry.patience {
            return Code::Unavailable
                .refuse("other changes of the registry have kept overtaking this one; try again");
        }
        self.turn = self.turn.take().or_else(|| self.registry.changing.try_lock().ok());
        if self.turn.is_some() {
            return Ok(true);
        }
        self.turn = Some(self.registry.changing.lock().await);
        Ok(false)
    }

    async fn create_topic(&self) -> Result<()> {
        let name = self.registry.topic().name();
        // The largest schema needs more than a default batch. After a deletion, ids would begin at
        // 1 again.
        let config =
            [("cleanup.policy", "compact"), ("max.batch.bytes", "8MiB"), (PROTECTED, "true")];
        let config = config.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: 1,
            config,
            if_not_exists: true,
            ..NewTopic::default()
        };
        let created = self.client.admin().create_topic(topic).await;
        created.map(drop).map_err(|error: Error| {
            let is_denied = error.code() == ErrorCode::PermissionDenied;
            let advice =
                if is_denied { "\nnext: an admin creates it with `dlog schema adopt`" } else { "" };
            Refusal {
                message: format!("can't create topic {name}: {error}{advice}"),
                ..error.into()
            }
        })
    }

    fn check_topic(
        &self,
        TopicDescription { name, config, partitions, .. }: &TopicDescription,
    ) -> Result<()> {
        let setting = |name: &str| config.get(name).map(String::as_str);
        let needs_compaction = self.adopts || self.registry.host == Host::Gateway;
        let why = if copy::active_source(config).is_some() {
            "is a mirror, so the registry is read-only\n\
             next: change the source, or end the move with `dlog mirror promote`"
                .to_owned()
        } else if setting("min.compaction.lag.ms") == Some(dlog_format::RESTORING_MS) {
            "is being restored, so the registry is read-only\n\
             next: let `dlog cluster restore` finish"
                .to_owned()
        } else if partitions.len() != 1 {
            "has several partitions, so two schemas could get one id\n\
             next: give --schema-registry another topic:NAME; or delete this one, if it is empty"
                .to_owned()
        } else if needs_compaction && setting("cleanup.policy") != Some("compact") {
            let alter =
                text::command("dlog topic alter", &[name], "--config cleanup.policy=compact");
            format!("isn't only compacted, so it could lose schemas\nnext: run `{alter}`")
        } else {
            return Ok(());
        };
        Code::NotPermitted.refuse(format!("topic {name} {why}"))
    }

    /// The caller may lack the permission, and an operator may have chosen otherwise.
    async fn protect(
        &self,
        TopicDescription { name, id, config, config_defaults, .. }: &TopicDescription,
    ) {
        let is_set =
            config.contains_key(PROTECTED) && !config_defaults.iter().any(|name| name == PROTECTED);
        let is_wanted = !is_set && (self.adopts || self.registry.host == Host::Gateway);
        if is_wanted && self.registry.protected.swap(*id, Ordering::Relaxed) != *id {
            let _ = self
                .client
                .admin()
                .alter_topic(name, [(PROTECTED.to_owned(), "true".to_owned())].into(), false)
                .await;
        }
    }
}
