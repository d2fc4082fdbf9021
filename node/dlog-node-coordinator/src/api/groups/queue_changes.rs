//! Who may change a queue, and what the audit says of it. The node that receives a request decides,
//! for all protocols, by the definition that it gets from the queue's coordinator.
//!
//! | change | needs, beside `read` on the group and on the named topics |
//! |---|---|
//! | create a queue, declare it unchanged, move its starts | nothing |
//! | change a setting, or turn a group into a queue | `alter-configs` on the group |
//! | choose a dead-letter topic | `write` on that topic |
//! | add a topic | `write` on the dead-letter topic; `alter-configs` unless Kafka's requests made the queue |

use super::{GroupApi, forwarded, refusal, unexpected};
use crate::monitoring::queues::definition;
use dlog_core::error::{ErrorCode, ErrorDetail, ErrorReason};
use dlog_core::queue::settings::value;
use dlog_core::queue::settings::{self, DEAD_LETTER, FROM};
use dlog_core::text::quote;
use dlog_groups::{Answer, Request, queue};
use dlog_node_runtime::auth::{Caller, Operation, Permission};
use dlog_protocol::v1::{ConfigureQueueRequest, DescribeQueueRequest, QueueDefinition, QueueMode};
use std::collections::{BTreeMap, BTreeSet};

/// What has a name at its coordinator.
pub(in crate::api) enum Named {
    Nothing,
    Group,
    Queue(QueueDefinition),
}

/// A request that its caller may make, and its audit entry if it changes anything.
pub(in crate::api) type Allowed = (ConfigureQueueRequest, Option<String>);

/// Settings by their names.
type Texts = BTreeMap<String, String>;

impl GroupApi {
    pub(in crate::api) async fn named(&self, name: &str) -> Result<Named, ErrorDetail> {
        if self.is_unused().await? {
            return Ok(Named::Nothing);
        }
        match self.queue_definition(name).await {
            Ok(known) => Ok(Named::Queue(known)),
            Err(error) if error.reason == Some(ErrorReason::NotAQueue) => Ok(Named::Group),
            Err(error)
                if matches!(error.code, ErrorCode::UnknownGroup | ErrorCode::InvalidArgument) =>
            {
                Ok(Named::Nothing)
            }
            Err(error) => Err(error),
        }
    }

    async fn queue_definition(&self, name: &str) -> Result<QueueDefinition, ErrorDetail> {
        if let Some(node) = self.other_node(name).await? {
            let request = self
                .context
                .node
                .peers()
                .request(DescribeQueueRequest { queue: name.into(), definition_only: true });
            let described =
                forwarded(self.context.node.peers().queues(node)?.describe(request).await)?;
            return described.definition.ok_or_else(unexpected);
        }
        let request = Request::Queue(Box::new(queue::Request::Define { queue: name.to_owned() }));
        let answer =
            self.context.ask_group(name, request).await?.map_err(|error| refusal(&error))?;
        let Answer::Queue(answer) = answer else { return Err(unexpected()) };
        let queue::Answer::Defined(known) = *answer else { return Err(unexpected()) };
        Ok(definition(name, known))
    }

    /// The definition if the name is a queue's. A request that another node has forwarded was
    /// decided there.
    async fn queue_to_decide_on(&self, name: &str) -> Result<Option<QueueDefinition>, ErrorDetail> {
        if self.passes_on
            && let Named::Queue(known) = self.named(name).await?
        {
            return Ok(Some(known));
        }
        Ok(None)
    }

    /// Checks offsets that are committed from outside a group, since a queue gains their topics. A
    /// mirror moves starts all the time, so only the topics that it adds are audited.
    pub(in crate::api) async fn allow_seek(
        &self,
        caller: &Caller,
        name: &str,
        topics: Vec<String>,
        is_copied: bool,
    ) -> Result<Option<String>, ErrorDetail> {
        self.check_change(caller, Operation::Read, name).await?;
        let Some(known) = self.queue_to_decide_on(name).await? else { return Ok(None) };
        let added = allow_topics(caller, &known, &topics, value(&known.settings, DEAD_LETTER))?;
        if is_copied {
            return Ok(added.map(|added| format!("alter queue {}{added}", quote(name))));
        }
        Ok(Some(format!(
            "seek queue {} in {}{}",
            quote(name),
            list(&topics),
            added.unwrap_or_default()
        )))
    }

    /// The audit entry for deleting a queue, or for taking these topics out of it.
    pub(in crate::api) async fn deletion_entry(
        &self,
        name: &str,
        topics: &[String],
    ) -> Result<Option<String>, ErrorDetail> {
        Ok(self.queue_to_decide_on(name).await?.map(|_| match topics {
            [] => format!("delete queue {}", quote(name)),
            _ => format!("alter queue {} remove {}", quote(name), list(topics)),
        }))
    }

    /// Checks the creation of a queue. The result can't alter one that is created meanwhile.
    pub(in crate::api) fn allow_creation(
        &self,
        caller: &Caller,
        mut request: ConfigureQueueRequest,
        preset: &Texts,
        is_group: bool,
    ) -> Result<Allowed, ErrorDetail> {
        let alters = Permission::group(Operation::AlterConfigs, &request.queue);
        // The group's consumers are locked out afterwards.
        if is_group && !request.keeps_group {
            caller.may(alters)?;
        }
        let (wanted, changed) = applied(&request, preset);
        if changed.keys().any(|name| preset.contains_key(name)) {
            caller.may(alters)?;
        }
        if request.settings.contains_key(DEAD_LETTER) || !request.topics.is_empty() {
            may_write(caller, value(&wanted, DEAD_LETTER))?;
        }
        let keeps_group = request.keeps_group || !self.permits(caller, alters);
        let topics = if request.topics.is_empty() {
            String::new()
        } else {
            format!(" of {}", list(&request.topics))
        };
        let what =
            format!("create queue {}{topics}{}", quote(&request.queue), shown(&request.settings));
        request.set_mode(QueueMode::Create);
        Ok((ConfigureQueueRequest { keeps_group, ..request }, Some(what)))
    }

    /// Checks a change of a queue. A worker's declaration loses its settings, so that it can't undo
    /// a change that is made meanwhile, nor take over the dead letters.
    pub(in crate::api) fn allow_change(
        &self,
        caller: &Caller,
        mut request: ConfigureQueueRequest,
        known: &QueueDefinition,
    ) -> Result<Allowed, ErrorDetail> {
        let (wanted, changed) = applied(&request, &known.settings);
        let alters = Permission::group(Operation::AlterConfigs, &known.queue);
        let dead_letter = value(&wanted, DEAD_LETTER);
        if !changed.is_empty() {
            caller.may(alters)?;
        }
        if changed.contains_key(DEAD_LETTER) {
            may_write(caller, dead_letter)?;
        }
        let added = allow_topics(caller, known, &request.topics, dead_letter)?;
        if !self.permits(caller, alters) {
            request.settings.retain(|name, _| name == FROM && added.is_some());
            request.defaults.clear();
        } else if !dead_letter.is_empty()
            && !self.permits(caller, Permission::topic(Operation::Write, dead_letter))
        {
            request.settings.remove(DEAD_LETTER);
        }
        request.set_mode(QueueMode::Alter);
        let what = added.unwrap_or_default() + &shown(&changed);
        Ok((
            request,
            (!what.is_empty()).then(|| format!("alter queue {}{what}", quote(&known.queue))),
        ))
    }

    /// Whether [`Caller::may`] would agree. No denial is recorded.
    pub(in crate::api) fn permits(&self, caller: &Caller, permission: Permission<'_>) -> bool {
        self.context.node.auth().is_open() || caller.has(permission)
    }
}

/// Checks the dead-letter topic of a name that has no queue. Returns the audit entry of the change.
pub(in crate::api) fn allow_preset(
    caller: &Caller,
    request: &ConfigureQueueRequest,
    known: &Texts,
) -> Result<Option<String>, ErrorDetail> {
    may_write(caller, value(&request.settings, DEAD_LETTER))?;
    let (_, changed) = applied(request, known);
    if request.dry_run || changed.is_empty() {
        return Ok(None);
    }
    Ok(Some(format!("alter group {}{}", quote(&request.queue), shown(&changed))))
}

/// The settings after a request, and those whose value it changes.
fn applied(request: &ConfigureQueueRequest, known: &Texts) -> (Texts, Texts) {
    let mut wanted = known.clone();
    wanted.retain(|name, _| !request.defaults.contains(name));
    wanted.extend(request.settings.clone());
    // Beside topics, this setting only says where to begin in them.
    let counts = |name: &&str| *name != FROM || request.topics.is_empty();
    let names = settings::TABLE.iter().map(|setting| setting.name).filter(counts);
    let changed = names.filter(|name| value(&wanted, name) != value(known, name));
    let changed = changed.map(|name| (name.to_owned(), value(&wanted, name).to_owned())).collect();
    (wanted, changed)
}

/// Checks those of `topics` that the queue would gain. Returns the words for them, if there are
/// any.
fn allow_topics(
    caller: &Caller,
    known: &QueueDefinition,
    topics: &[String],
    dead_letter: &str,
) -> Result<Option<String>, ErrorDetail> {
    let added =
        Vec::from_iter(topics.iter().filter(|topic| !known.topics.contains(topic)).cloned());
    if added.is_empty() {
        return Ok(None);
    }
    // A share group has the topics to which its consumers subscribe. Only dlog's own clients set
    // all of these.
    let has_own_defaults = settings::safe().all(|(name, _)| known.settings.contains_key(name));
    if has_own_defaults && !known.topics.is_empty() {
        caller.may(Permission::group(Operation::AlterConfigs, &known.queue))?;
    }
    // Their dead jobs are written with the permissions of whoever chose that topic.
    may_write(caller, dead_letter)?;
    Ok(Some(format!(" add {}", list(&added))))
}

fn may_write(caller: &Caller, dead_letter: &str) -> Result<(), ErrorDetail> {
    if dead_letter.is_empty() {
        Ok(())
    } else {
        caller.may(Permission::topic(Operation::Write, dead_letter))
    }
}

fn shown(settings: &BTreeMap<String, String>) -> String {
    settings.iter().map(|(name, value)| format!(" {name}={value}")).collect()
}

fn list(topics: &[String]) -> String {
    Vec::from_iter(BTreeSet::from_iter(topics.iter().map(String::as_str))).join(",")
}
