//! The settings of a name: those of its queue, or else its *preset*, with which a new queue begins.

use super::QueueApi;
use super::configure::settings_change;
use crate::api::groups::finding::catalogue_for;
use crate::api::groups::{Named, allow_preset, forwarded, unexpected};
use crate::monitoring::queues::definition;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_groups::queue::{Answer, Configure, Definition, Request};
use dlog_groups::request::NAME_BYTES_MAX;
use dlog_node::api::coordinators::audit;
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::v1::{ConfigureQueueRequest, QueueDefinition};
use std::collections::BTreeMap;

impl QueueApi {
    /// The settings that were set for a name. The caller has checked the permission.
    ///
    /// # Errors
    /// Those of the coordinator.
    pub async fn settings_of(&self, name: &str) -> Result<BTreeMap<String, String>, ErrorDetail> {
        loop {
            if let Named::Queue(known) = self.groups.named(name).await? {
                return Ok(known.settings);
            }
            if let Some(preset) = self.preset_of(name).await? {
                return Ok(preset);
            }
        }
    }

    /// Changes the settings of a name. Until the upgrade is finished, that creates its queue.
    ///
    /// # Errors
    /// As [`QueueApi::apply`].
    pub async fn change_settings(
        &self,
        caller: &Caller,
        request: ConfigureQueueRequest,
    ) -> Result<QueueDefinition, ErrorDetail> {
        if !matches!(self.groups.named(&request.queue).await?, Named::Queue(_)) {
            match self.preset(caller, request.clone()).await {
                Err(error)
                    if matches!(error.code, ErrorCode::GroupInUse | ErrorCode::Unsupported) => {}
                result => return result,
            }
        }
        self.apply(caller, request).await
    }

    /// Changes a preset, and returns it.
    ///
    /// # Errors
    /// `group_in_use` if the name has a queue, and those of [`QueueApi::apply`].
    pub async fn preset(
        &self,
        caller: &Caller,
        mut request: ConfigureQueueRequest,
    ) -> Result<QueueDefinition, ErrorDetail> {
        let only_reads = request.settings.is_empty() && request.defaults.is_empty();
        let operation = if only_reads { Operation::Describe } else { Operation::AlterConfigs };
        self.groups.check(caller, operation, &request.queue, [])?;
        if !only_reads {
            self.check_alteration(caller, &request.queue).await?;
        }
        QueueApi::check_name(&request.queue)?;
        if !request.topics.is_empty() {
            return Err(invalid_argument("only a queue has topics"));
        }
        let mut what = None;
        if self.groups.passes_on() && !only_reads {
            self.check_settings(caller, &mut request).await?;
            let known = self.preset_of(&request.queue).await?.unwrap_or_default();
            what = allow_preset(caller, &request, &known)?;
        }
        audit::record(&self.context().node, caller, what, self.ask_preset(request), |_| true).await
    }

    /// `None` if the name has a queue.
    pub(super) async fn preset_of(
        &self,
        name: &str,
    ) -> Result<Option<BTreeMap<String, String>>, ErrorDetail> {
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || self.groups.is_unused().await? {
            return Ok(Some(BTreeMap::new()));
        }
        match self
            .ask_preset(ConfigureQueueRequest { queue: name.to_owned(), ..Default::default() })
            .await
        {
            Err(error) if error.code == ErrorCode::GroupInUse => Ok(None),
            preset => Ok(Some(preset?.settings)),
        }
    }

    /// What a new queue begins with, if its coordinator is on this node.
    pub(super) async fn preset_here(&self, name: &str) -> Result<Definition, ErrorDetail> {
        match self
            .ask_here(Request::Preset(Configure { queue: name.to_owned(), ..Configure::default() }))
            .await?
        {
            Ok(Answer::Defined(preset)) => Ok(preset),
            // The queue was created meanwhile, so the coordinator will refuse to create it again.
            _ => Ok(Definition::blank()),
        }
    }

    async fn ask_preset(
        &self,
        request: ConfigureQueueRequest,
    ) -> Result<QueueDefinition, ErrorDetail> {
        if let Some(node) = self.groups.other_node(&request.queue).await? {
            let peers = &self.context().node.peers();
            return forwarded(peers.jobs(node)?.preset(peers.request(request)).await);
        }
        // The dead-letter topic may have just been created through another node.
        let is_current = |_: &_| request.settings.is_empty();
        let catalogue =
            catalogue_for(self.context(), self.groups.metadata(), &request.queue, is_current)
                .await?;
        match self.ask(Request::Preset(settings_change(&catalogue, &request)?)).await? {
            Answer::Defined(preset) => Ok(definition(&request.queue, preset)),
            _ => Err(unexpected()),
        }
    }
}
