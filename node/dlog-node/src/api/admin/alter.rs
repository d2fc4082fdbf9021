//! Changes the settings of topics.

use super::{batch, refuse_setting, request_id, unexpected};
use crate::api::lookup;
use crate::state::context::NodeContext;
use dlog_core::TopicId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{AlterTopicRequest, AlterTopicResponse};
use dlog_replication::catalogue::TopicInfo;
use dlog_replication::command::AlterTopic;
use dlog_replication::{Catalogue, CommandBody, CommandOutcome, SettingChanges};
use std::sync::Arc;
use tokio::time::Instant;

/// Changes the settings of a topic. With `dry_run`, only returns the settings after the change.
///
/// # Errors
/// The rejection by the catalogue; `timeout` and other errors of group 0.
pub async fn alter(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: AlterTopicRequest,
) -> Result<AlterTopicResponse, ErrorDetail> {
    let id = request_id(request.request_id.as_deref())?;
    let wanted = TopicRef::try_from(request.topic.clone())?;
    lookup::check_permission(caller, Operation::AlterConfigs, &context.catalogue(), &wanted)?;
    let catalogue = context.confirmed_catalogue(Instant::now()).await?;
    let info = lookup::topic(&catalogue, &wanted)?;
    let alter = to_command(info, &request)?;
    super::partitioner::check_change(context, &catalogue, info, &request.config).await?;
    // A name also means a newer topic of that name, which this node may not know yet.
    let body = CommandBody::AlterTopic(AlterTopic {
        topic: if let TopicRef::Id(id) = wanted { id.0 } else { 0 },
        ..alter
    });
    let (outcomes, after) =
        batch::run(context, caller, &catalogue, vec![Ok((id, body))], request.dry_run).await;
    response(&after, altered(batch::only(outcomes)?)?)
}

fn to_command(info: &TopicInfo, request: &AlterTopicRequest) -> Result<AlterTopic, ErrorDetail> {
    let SettingChanges { settings, defaults, inherited } =
        info.settings.changes(&request.config, info.replicas).map_err(refuse_setting)?;
    Ok(AlterTopic {
        name: info.name.to_string(),
        settings: Some(settings),
        defaults,
        inherited,
        ..AlterTopic::default()
    })
}

fn altered(outcome: CommandOutcome) -> Result<TopicId, ErrorDetail> {
    match outcome {
        CommandOutcome::TopicAltered { topic } => Ok(topic),
        other => Err(unexpected(&other)),
    }
}

fn response(catalogue: &Catalogue, topic: TopicId) -> Result<AlterTopicResponse, ErrorDetail> {
    let gone = || {
        let text = "the settings were changed, and then the topic was deleted";
        ErrorDetail::rejected(ErrorCode::UnknownTopic, Stage::Service, text)
    };
    let settings = &catalogue.topic(topic).ok_or_else(gone)?.settings;
    Ok(AlterTopicResponse { config: settings.listed() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;
    use dlog_protocol::v1::TopicSelector;
    use dlog_protocol::v1::topic_selector::By;

    fn plan(by: By, config: &[(&str, &str)]) -> Result<AlterTopicResponse, ErrorDetail> {
        let config =
            config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let topic = Some(TopicSelector { by: Some(by) });
        let request = AlterTopicRequest { topic, config, ..AlterTopicRequest::default() };
        let mut catalogue = catalogue();
        let info = lookup::topic(&catalogue, &TopicRef::try_from(request.topic.clone())?)?;
        let command = to_command(info, &request)?;
        let outcome = batch::try_out(&mut catalogue, CommandBody::AlterTopic(command))?;
        response(&catalogue, altered(outcome)?)
    }

    fn a() -> By {
        By::Name("a".into())
    }

    #[test]
    fn the_answer_has_every_setting() {
        let config =
            plan(a(), &[("retention.ms", "7d"), ("segment.bytes", "")]).expect("possible").config;
        assert_eq!(config["retention.ms"], "604800000");
        assert_eq!((config["segment.bytes"].as_str(), config.len()), ("67108864", 15));
        assert_eq!(
            plan(By::Id(2), &[("retention.bytes", "-1")]).expect("possible").config["retention.bytes"],
            "unlimited"
        );
    }

    #[test]
    fn what_can_not_be_is_refused_with_the_name() {
        let refused = |by: By, config: &[(&str, &str)]| plan(by, config).expect_err("refused");
        let error = refused(a(), &[("retention.ms", "soon")]);
        assert_eq!(error.code, ErrorCode::InvalidArgument);
        assert!(
            error.message.contains("retention.ms") && error.message.contains("36500d"),
            "{error}"
        );
        assert_eq!(refused(a(), &[]).code, ErrorCode::InvalidArgument, "nothing to change");
        assert_eq!(refused(a(), &[("x", "")]).code, ErrorCode::InvalidArgument);
        assert_eq!(
            refused(By::Name("b".into()), &[("retention.ms", "7d")]).code,
            ErrorCode::UnknownTopic
        );
        assert_eq!(
            refused(By::Id(1), &[("retention.ms", "7d")]).code,
            ErrorCode::UnknownTopic,
            "deleted"
        );
    }
}
