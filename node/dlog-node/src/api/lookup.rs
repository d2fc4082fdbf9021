//! Finds the topics, partitions and replicas that a request names.

use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::table::KeyRule;
use dlog_core::{LogId, PartitionIndex};
use dlog_node_runtime::auth::{Caller, Operation, Permission};
use dlog_protocol::TopicRef;
use dlog_replication::Catalogue;
use dlog_replication::catalogue::{NodeInfo, PartitionInfo, TopicInfo};

/// The topic that a request names.
///
/// # Errors
/// `unknown_topic`; `not_leader` (retryable) for an id that this node's catalogue hasn't given out
/// yet.
pub fn topic<'a>(catalogue: &'a Catalogue, topic: &TopicRef) -> Result<&'a TopicInfo, ErrorDetail> {
    let unknown =
        |text: String| ErrorDetail::rejected(ErrorCode::UnknownTopic, Stage::Service, text);
    match topic {
        TopicRef::Name(name) => catalogue.topic_by_name(name.as_str()).ok_or_else(|| {
            let create = dlog_core::text::command("dlog topic create", &[name.as_str()], "");
            unknown(format!("there is no topic {name}; `{create}` creates it"))
        }),
        TopicRef::Id(id) => match catalogue.topic(*id) {
            Some(info) => Ok(info),
            // Ids only increase, so one that this catalogue hasn't assigned belongs to a newer
            // topic.
            None if !catalogue.was_topic_deleted(*id) => Err(ErrorDetail::rejected(
                ErrorCode::NotLeader,
                Stage::Service,
                format!(
                    "this node doesn't know the topic with id {id} (yet); ask for its metadata \
                     again"
                ),
            )),
            None => Err(unknown(format!("there is no topic with id {id}; it was deleted"))),
        },
    }
}

/// The topic that a request names, if the caller may do `operation` on it.
///
/// # Errors
/// Those of [`check_permission`] and [`topic`].
pub fn topic_for<'a>(
    caller: &Caller,
    operation: Operation,
    catalogue: &'a Catalogue,
    wanted: &TopicRef,
) -> Result<&'a TopicInfo, ErrorDetail> {
    check_permission(caller, operation, catalogue, wanted)?;
    topic(catalogue, wanted)
}

/// Checks a permission on a topic. A name is checked without a lookup, so the answer doesn't say
/// whether the topic exists. For an id, it doesn't name a topic that the caller may not see.
///
/// # Errors
/// Those of [`Caller::may`]; for an id also those of [`topic`].
pub fn check_permission(
    caller: &Caller,
    operation: Operation,
    catalogue: &Catalogue,
    wanted: &TopicRef,
) -> Result<(), ErrorDetail> {
    match wanted {
        TopicRef::Name(name) => caller.may(Permission::topic(operation, name.as_str())),
        TopicRef::Id(id) => {
            let name = topic(catalogue, wanted)?.name.as_str();
            caller.may(Permission::topic(operation, name)).map_err(|error| match error.code {
                ErrorCode::PermissionDenied if !caller.sees_topic(name) => {
                    let text =
                        format!("there is no topic with id {id} that {} may use", caller.name());
                    ErrorDetail::rejected(ErrorCode::UnknownTopic, Stage::Service, text)
                }
                _ => error,
            })
        }
    }
}

/// A partition of a topic.
///
/// # Errors
/// `unknown_partition` with the topic's number of partitions.
pub fn partition<'a>(
    catalogue: &'a Catalogue,
    topic: &TopicInfo,
    number: PartitionIndex,
) -> Result<&'a PartitionInfo, ErrorDetail> {
    catalogue.partition(topic.topic, number).ok_or_else(|| {
        let text = format!(
            "topic {} has {} partitions (numbered from 0), so there is no partition {number}",
            topic.name, topic.partitions
        );
        ErrorDetail::rejected(ErrorCode::UnknownPartition, Stage::Service, text)
    })
}

/// The topic of a log, if it is a table.
pub fn table_of(catalogue: &Catalogue, log: LogId) -> Option<&TopicInfo> {
    catalogue
        .topic(catalogue.partition_of_log(log)?.topic)
        .filter(|topic| topic.settings.partitioner().is_some())
}

/// Which keys a partition takes; `None` if the topic is no table.
pub fn key_rule(topic: &TopicInfo, partition: PartitionIndex) -> Option<KeyRule> {
    Some(KeyRule {
        partitioner: topic.settings.partitioner()?,
        partitions: topic.partitions,
        partition: partition.0,
    })
}

/// The node of this name.
///
/// # Errors
/// `unknown_node`, with the names of the known nodes.
pub fn node<'a>(catalogue: &'a Catalogue, name: &str) -> Result<&'a NodeInfo, ErrorDetail> {
    catalogue.node_by_name(name).ok_or_else(|| {
        let mut known: Vec<&str> = catalogue.nodes().map(|node| node.name.as_str()).collect();
        known.sort_unstable();
        let text = format!("there is no node {name:?}; the nodes are {}", known.join(", "));
        ErrorDetail::rejected(ErrorCode::UnknownNode, Stage::Service, text)
    })
}

/// Call it before a topic is described from this node's catalogue.
///
/// # Errors
/// `unavailable` if the node is behind, or lacks the topic and can't learn of it. The client then
/// asks another node.
pub(super) async fn check_can_know(
    context: &super::NodeContext,
    caller: &Caller,
    wanted: &TopicRef,
) -> Result<(), ErrorDetail> {
    context.until_current().await?;
    match topic_for(caller, Operation::Describe, &context.catalogue(), wanted) {
        Err(error) if error.code == ErrorCode::UnknownTopic => context.check_reaches_metadata(),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, catalogue};
    use dlog_core::TopicId;
    use dlog_replication::CommandBody;
    use dlog_replication::command::DeleteTopic;

    #[test]
    fn topics_are_found_by_name_and_id() {
        let catalogue = catalogue();
        let find = |by: TopicRef| topic(&catalogue, &by).map(|t| t.name.to_string());
        let name = |name: &str| TopicRef::Name(name.parse().expect("valid"));
        assert_eq!(find(name("a")).as_deref(), Ok("a"));
        assert_eq!(find(TopicRef::Id(TopicId(2))).as_deref(), Ok("a"));
        assert_eq!(find(name("b")).expect_err("never made").code, ErrorCode::UnknownTopic);
        assert_eq!(
            find(TopicRef::Id(TopicId(1))).expect_err("deleted").code,
            ErrorCode::UnknownTopic
        );
        let newer = find(TopicRef::Id(TopicId(3))).expect_err("not known here");
        assert!(newer.is_retryable(), "this node may lag: {newer}");
    }

    #[test]
    fn the_newest_topic_is_known_to_be_deleted_too() {
        let mut catalogue = catalogue();
        apply(
            &mut catalogue,
            CommandBody::DeleteTopic(DeleteTopic { name: "a".into(), ..DeleteTopic::default() }),
        );
        assert_eq!(
            topic(&catalogue, &TopicRef::Id(TopicId(2))).expect_err("deleted").code,
            ErrorCode::UnknownTopic
        );
    }

    #[test]
    fn partitions_are_counted_from_zero() {
        let catalogue = catalogue();
        let a = catalogue.topic_by_name("a").expect("made");
        assert!(partition(&catalogue, a, PartitionIndex(1)).is_ok());
        let error = partition(&catalogue, a, PartitionIndex(2)).expect_err("two only");
        assert_eq!(error.code, ErrorCode::UnknownPartition);
        assert!(error.message.contains("2 partitions"), "{}", error.message);
    }
}
