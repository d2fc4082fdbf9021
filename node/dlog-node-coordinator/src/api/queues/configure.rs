//! Creates, alters and describes queues. Any node forwards these calls to the queue's coordinator.

use super::{QueueApi, dead_letters, unknown_queue};
use crate::api::groups::finding::catalogue_for;
use crate::api::groups::{Named, forwarded, refusal, unexpected};
use crate::monitoring::queues::{definition, survey, topic_facts};
use crate::state::log_of;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::{COORDINATORS, MIB};
use dlog_core::queue::check_topics;
use dlog_core::queue::settings;
use dlog_groups::GroupError;
use dlog_groups::queue::exchange::Setter;
use dlog_groups::queue::{Answer, Configure, Request, definitions};
use dlog_groups::request::Partition;
use dlog_node::api::coordinators::audit;
use dlog_node::api::lookup;
use dlog_node_runtime::auth::{Caller, Operation, Permission};
use dlog_node_runtime::base::errors::{invalid_argument, shutting_down};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{self, ConfigureQueueRequest, QueueDefinition, QueueMode};
use dlog_replication::Catalogue;
use dlog_replication::level::LEVEL_OF_DEFAULT_DELAYS;
use prost::Message as _;
use std::collections::BTreeSet;
use std::mem::discriminant;
use std::time::Duration;

/// How long partitions may be without a leader, as those of a topic that was just created.
const ELECTIONS: Duration = Duration::from_secs(3);

impl QueueApi {
    /// Creates or alters a queue.
    ///
    /// # Errors
    /// `permission_denied`, and those of [`QueueApi::apply`].
    pub async fn configure(
        &self,
        caller: &Caller,
        request: ConfigureQueueRequest,
    ) -> Result<QueueDefinition, ErrorDetail> {
        // As in Kafka, settings can be changed without the permission to work.
        let alters = Permission::group(Operation::AlterConfigs, &request.queue);
        let is_alteration = request.topics.is_empty() && caller.has(alters);
        let operation = if is_alteration { Operation::AlterConfigs } else { Operation::Read };
        self.groups.check(caller, operation, &request.queue, &request.topics)?;
        let mut definition = self.apply(caller, request).await?;
        definition.topics.retain(|topic| caller.sees_topic(topic));
        Ok(definition)
    }

    /// As [`QueueApi::configure`], for a caller who may use the queue and read the request's
    /// topics. What else it needs depends on the change.
    ///
    /// # Errors
    /// `invalid_argument`, `unknown_topic`, `unknown_group`, `group_in_use`, `unsupported`,
    /// `permission_denied`, and those of the coordinator and the partitions' leaders.
    pub async fn apply(
        &self,
        caller: &Caller,
        mut request: ConfigureQueueRequest,
    ) -> Result<QueueDefinition, ErrorDetail> {
        check_topics(request.topics.len()).map_err(invalid_argument)?;
        let mode = QueueMode::try_from(request.mode)
            .map_err(|_| invalid_argument("the mode is unknown"))?;
        QueueApi::check_name(&request.queue)?;
        if !self.groups.passes_on() {
            return self.carry_out(request).await;
        }
        self.check_settings(caller, &mut request).await?;
        let mut named = self.groups.named(&request.queue).await?;
        loop {
            let (allowed, what) = match (&named, mode) {
                (Named::Queue(_), QueueMode::Create) => {
                    return Err(refusal(&GroupError::QueueExists));
                }
                (Named::Queue(known), _) => {
                    self.groups.allow_change(caller, request.clone(), known)?
                }
                (Named::Nothing, QueueMode::Alter) => return Err(unknown_queue(&request.queue)),
                (Named::Group, QueueMode::Alter) => return Err(refusal(&GroupError::NotAQueue)),
                (named, _) => {
                    let preset = self.preset_of(&request.queue).await?.unwrap_or_default();
                    self.groups.allow_creation(
                        caller,
                        request.clone(),
                        &preset,
                        matches!(named, Named::Group),
                    )?
                }
            };
            let alters = Permission::group(Operation::AlterConfigs, &request.queue);
            if what.is_some() && caller.has_only_by_name(alters) {
                self.check_alteration(caller, &request.queue).await?;
            }
            let what = if request.dry_run { None } else { what };
            let error = match audit::record(
                &self.context().node,
                caller,
                what,
                self.carry_out(allowed),
                |_| true,
            )
            .await
            {
                Err(error)
                    if matches!(error.code, ErrorCode::UnknownGroup | ErrorCode::GroupInUse) =>
                {
                    error
                }
                result => return result,
            };
            // Somebody may have created or deleted it meanwhile.
            let before = std::mem::replace(&mut named, self.groups.named(&request.queue).await?);
            if discriminant(&before) == discriminant(&named) {
                return Err(error);
            }
        }
    }

    /// Checks the permission to change the settings of a queue or a group.
    ///
    /// # Errors
    /// `permission_denied`, and those of the coordinator.
    pub async fn check_alteration(&self, caller: &Caller, name: &str) -> Result<(), ErrorDetail> {
        self.groups.check_change(caller, Operation::AlterConfigs, name).await
    }

    /// Makes a change that its caller may make.
    async fn carry_out(
        &self,
        request: ConfigureQueueRequest,
    ) -> Result<QueueDefinition, ErrorDetail> {
        let mode = request.mode();
        if let Some(node) = self.groups.other_node(&request.queue).await? {
            let peers = &self.context().node.peers();
            return forwarded(peers.queues(node)?.configure(peers.request(request)).await);
        }
        loop {
            let change = self.plan(&request, mode).await?;
            match self.ask_here(Request::Configure(change)).await? {
                Ok(Answer::Defined(defined)) => return Ok(definition(&request.queue, defined)),
                Ok(_) => return Err(unexpected()),
                // Somebody has created or deleted it meanwhile.
                Err(GroupError::QueueExists | GroupError::UnknownGroup) => {}
                Err(error) => return Err(refusal(&error)),
            }
        }
    }

    /// Checks a change against the catalogue, and finds the starts in its new topics.
    async fn plan(
        &self,
        request: &ConfigureQueueRequest,
        mode: QueueMode,
    ) -> Result<Configure, ErrorDetail> {
        let queue = &request.queue;
        let known = match (self.ask_here(Request::Define { queue: queue.clone() }).await?, mode) {
            (Ok(_), QueueMode::Create) => return Err(refusal(&GroupError::QueueExists)),
            (Ok(Answer::Defined(known)), _) => Some(known),
            (Ok(_), _) => return Err(unexpected()),
            (Err(GroupError::UnknownGroup), QueueMode::Alter) => return Err(unknown_queue(queue)),
            (Err(error), QueueMode::Alter) => return Err(refusal(&error)),
            (Err(_), _) => None,
        };
        let exists = known.is_some();
        let known = match known {
            Some(known) => known,
            None => self.preset_here(queue).await?,
        };
        // A topic may have just been created, or altered, through another node.
        let catalogue =
            catalogue_for(self.context(), self.groups.metadata(), queue, |_| false).await?;
        let mut change = Configure {
            exists,
            adopts: !request.keeps_group,
            topics: request.topics.iter().cloned().collect(),
            deleted: known
                .topics
                .iter()
                .filter(|name| catalogue.topic_by_name(name).is_none())
                .cloned()
                .collect(),
            ..settings_change(&catalogue, request)?
        };
        if !exists && !request.kafka_defaults {
            for (name, value) in settings::safe().filter(|(name, _)| !known.own.contains_key(*name))
            {
                change.settings.entry(name.to_owned()).or_insert_with(|| Some(value.to_owned()));
            }
        }
        if !exists && !request.copied && catalogue.level() >= LEVEL_OF_DEFAULT_DELAYS {
            let topics = request.topics.iter().chain(&request.subscribed);
            let limit = default_limit(&catalogue, topics).as_millis().to_string();
            change.settings.entry(settings::DELAY_MAX_DEFAULT.to_owned()).or_insert(Some(limit));
        }
        let settings = known.changed(&change).map_err(|error| refusal(&error))?.settings;
        if exists && settings.dead_letter != known.settings.dead_letter {
            let former = known
                .settings
                .dead_letter
                .as_ref()
                .and_then(|name| catalogue.topic_by_name(name.as_str()));
            change.former_dead_letter = former.map(|topic| topic.topic);
        }
        // A copy must work, and a consumer's subscription can't choose the limit. Health warns of
        // both.
        if !request.copied
            && (!request.kafka_defaults || request.settings.contains_key(settings::DELAY_MAX))
        {
            let is_raised = settings.chosen_limit() > known.settings.chosen_limit();
            let all = change
                .topics
                .union(&known.topics)
                .filter(|name| is_raised || !known.topics.contains(*name));
            all.filter_map(|name| catalogue.topic_by_name(name))
                .try_for_each(|it| topic_facts(it).check_retention(settings.chosen_limit()))
                .map_err(invalid_argument)?;
        }
        let added = change.topics.difference(&known.topics).map(|name| id_of(&catalogue, name));
        // dlog's clients repeat the call, whereas Kafka's next heartbeat is seconds away.
        let patience = if request.kafka_defaults { ELECTIONS } else { Duration::ZERO };
        change.starts = self
            .starts(&catalogue, &added.collect::<Result<Vec<_>, _>>()?, &settings, patience)
            .await?;
        Ok(change)
    }

    /// Where a queue whose coordinator is here would begin in those of `topics` that it doesn't
    /// have.
    ///
    /// # Errors
    /// Those of the coordinator and the partitions' leaders.
    pub async fn starts_in_new(
        &self,
        queue: &str,
        topics: &BTreeSet<String>,
    ) -> Result<Vec<(Partition, u64)>, ErrorDetail> {
        let known = match self.ask_here(Request::Define { queue: queue.to_owned() }).await? {
            Ok(Answer::Defined(known)) => known,
            _ => self.preset_here(queue).await?,
        };
        let catalogue = self.context().node.catalogue();
        let added = topics.difference(&known.topics).map(|name| id_of(&catalogue, name));
        self.starts(&catalogue, &added.collect::<Result<Vec<_>, _>>()?, &known.settings, ELECTIONS)
            .await
    }

    /// Describes a queue, without the topics that the caller may not see.
    ///
    /// # Errors
    /// `permission_denied`, and those of [`QueueApi::describe_all`].
    pub async fn describe(
        &self,
        caller: &Caller,
        request: v1::DescribeQueueRequest,
    ) -> Result<v1::DescribeQueueResponse, ErrorDetail> {
        self.groups.check(caller, Operation::Describe, &request.queue, [])?;
        let mut described = self.describe_all(request).await?;
        hide_topics(caller, &mut described);
        Ok(described)
    }

    /// Describes a queue, for a caller whose permission is checked.
    ///
    /// # Errors
    /// `unknown_group`, the reason `not_a_queue`, `unsupported`, and those of the coordinator.
    pub async fn describe_all(
        &self,
        request: v1::DescribeQueueRequest,
    ) -> Result<v1::DescribeQueueResponse, ErrorDetail> {
        self.check_may_exist(&request.queue).await?;
        if let Some(node) = self.groups.other_node(&request.queue).await? {
            let peers = &self.context().node.peers();
            return forwarded(peers.queues(node)?.describe(peers.request(request)).await);
        }
        let queue = request.queue;
        let asked = if request.definition_only {
            Request::Define { queue: queue.clone() }
        } else {
            Request::Status { queue: queue.clone() }
        };
        match self.ask(asked).await? {
            Answer::Defined(defined) => Ok(v1::DescribeQueueResponse {
                definition: Some(definition(&queue, defined)),
                ..Default::default()
            }),
            Answer::Status(status) => {
                // Added partitions and topics that were made again have jobs too.
                catalogue_for(self.context(), self.groups.metadata(), &queue, |_| true).await?;
                survey(self.context(), vec![(queue, status)])
                    .await
                    .pop()
                    .map(|it| it.described)
                    .ok_or_else(unexpected)
            }
            _ => Err(unexpected()),
        }
    }

    /// A page of the queues in this node's replica of a coordinator. It needs no other node.
    ///
    /// # Errors
    /// `invalid_argument` if there is no such coordinator.
    pub async fn list_local(
        &self,
        caller: &Caller,
        v1::ListLocalQueuesRequest { coordinator, after }: v1::ListLocalQueuesRequest,
    ) -> Result<v1::ListLocalQueuesResponse, ErrorDetail> {
        if coordinator >= COORDINATORS {
            return Err(invalid_argument(format!(
                "coordinator is {coordinator}, 0 to {} are allowed",
                COORDINATORS - 1
            )));
        }
        let Some(replica) = self.context().node.find_replica(log_of(coordinator)) else {
            return Ok(Default::default());
        };
        let state = self.context().node.coordinator_states().of(replica.replica);
        let all = tokio::task::spawn_blocking(move || definitions(&*state))
            .await
            .map_err(|_| shutting_down())?;
        let all =
            all.map_err(|why| ErrorDetail::rejected(ErrorCode::Internal, Stage::Storage, why))?;
        let mut queues = Vec::new();
        let mut bytes = 0;
        for (queue, defined) in
            all.into_iter().filter(|(queue, _)| *queue > after && caller.sees_group(queue))
        {
            let mut definition = definition(&queue, defined);
            definition.topics.retain(|topic| caller.sees_topic(topic));
            bytes += definition.encoded_len();
            queues.push(definition);
            if bytes >= MIB {
                break;
            }
        }
        Ok(v1::ListLocalQueuesResponse { queues })
    }

    /// Checks the settings in a client's request, and notes who sets them.
    pub(super) async fn check_settings(
        &self,
        caller: &Caller,
        request: &mut ConfigureQueueRequest,
    ) -> Result<(), ErrorDetail> {
        if let Some(name) = request.defaults.iter().find(|name| !settings::is_known(name)) {
            return Err(invalid_argument(format!("a queue has no setting {name:.80}")));
        }
        settings::Settings::parse(&request.settings).map_err(invalid_argument)?;
        if names(request, settings::DELAY_MAX_DEFAULT)
            && !self.groups.metadata().has_level(LEVEL_OF_DEFAULT_DELAYS).await?
        {
            spell_out_default_limit(request);
        }
        request.by_admin = caller.fingerprint().is_some();
        request.user = caller.name().to_owned();
        Ok(())
    }
}

fn default_limit<'a>(catalogue: &Catalogue, topics: impl Iterator<Item = &'a String>) -> Duration {
    let limits = topics.filter_map(|name| catalogue.topic_by_name(name)?.settings.age_limit());
    dlog_core::queue::default_delay_max(limits.map(Duration::from_millis))
}

/// Version 0.9 can't load a default limit. A copy's jobs must not run early, so it gets that limit
/// as a chosen one.
fn spell_out_default_limit(request: &mut ConfigureQueueRequest) {
    let copied = settings::Settings::parse(&request.settings).map(|it| it.delay_max);
    leave_out(request, settings::DELAY_MAX_DEFAULT);
    if let Ok(limit) = copied
        && !limit.is_zero()
    {
        request.settings.insert(settings::DELAY_MAX.to_owned(), limit.as_millis().to_string());
    }
}

fn names(request: &ConfigureQueueRequest, setting: &str) -> bool {
    request.settings.contains_key(setting) || request.defaults.iter().any(|name| name == setting)
}

fn leave_out(request: &mut ConfigureQueueRequest, setting: &str) {
    request.settings.remove(setting);
    request.defaults.retain(|name| name != setting);
}

/// The change of settings that a request asks for, if its dead-letter topic can take records.
pub(super) fn settings_change(
    catalogue: &Catalogue,
    request: &ConfigureQueueRequest,
) -> Result<Configure, ErrorDetail> {
    // Version 0.9 stores no defaults of these, and all nodes must store alike.
    let is_left_out = |name: &str, value: &str| match name {
        settings::REMEMBERS => value.trim().eq_ignore_ascii_case("true"),
        settings::PAUSED => settings::is_off(value),
        _ => false,
    };
    if let Some(topic) =
        settings::Settings::parse(&request.settings).map_err(invalid_argument)?.dead_letter
        && !request.copied
    {
        dead_letters::check_topic(lookup::topic(catalogue, &TopicRef::Name(topic))?)?;
    }
    let defaults = request.defaults.iter().map(|name| (name.clone(), None));
    let own = request
        .settings
        .iter()
        .map(|(name, value)| (name.clone(), (!is_left_out(name, value)).then(|| value.clone())));
    Ok(Configure {
        queue: request.queue.clone(),
        settings: defaults.chain(own).collect(),
        setter: Setter { user: request.user.clone(), is_admin: request.by_admin },
        is_dry_run: request.dry_run,
        ..Configure::default()
    })
}

fn id_of(catalogue: &Catalogue, name: &str) -> Result<dlog_core::TopicId, ErrorDetail> {
    let topic = lookup::topic(catalogue, &TopicRef::Name(crate::api::groups::topic_name(name)?))?;
    if topic.name.is_reserved() {
        Err(invalid_argument(format!("{name} holds no jobs")))
    } else {
        Ok(topic.topic)
    }
}

/// Leaves out the topics that the caller may not see.
pub(super) fn hide_topics(caller: &Caller, described: &mut v1::DescribeQueueResponse) {
    let topics = &mut described.definition.get_or_insert_default().topics;
    described.hidden_topics =
        topics.extract_if(.., |topic| !caller.sees_topic(topic)).count() as u32;
    described.partitions.retain(|partition| caller.sees_topic(&partition.topic));
}
