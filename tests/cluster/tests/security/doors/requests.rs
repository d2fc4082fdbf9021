//! The changes of the table in Kafka's protocol. Each returns the answer as `Debug` prints it.

use dlog_cluster_tests::kafka::{Kafka, text};
use kafka_protocol::messages::*;

/// Kafka's numbers for the kinds of resource that have settings.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;
const DEAD_LETTER: &str = "errors.deadletterqueue.topic.name";

pub fn create_topic(kafka: &mut Kafka, name: &str) -> String {
    let topic = create_topics_request::CreatableTopic::default().with_name(text(name).into());
    let topics = vec![topic.with_num_partitions(-1).with_replication_factor(-1)];
    format!(
        "{:?}",
        kafka.ask(5, &CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(60_000))
    )
}

fn set(kafka: &mut Kafka, (kind, name): (i8, &str), setting: &str, value: &str) -> String {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let config = AlterableConfig::default().with_name(text(setting)).with_value(Some(text(value)));
    let resource =
        AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource.with_configs(vec![config])]);
    format!("{:?}", kafka.ask(1, &request))
}

pub fn alter_topic(kafka: &mut Kafka, name: &str) -> String {
    set(kafka, (TOPIC, name), "retention.ms", "86400000")
}

pub fn alter_defaults(kafka: &mut Kafka, _: &str) -> String {
    set(kafka, (BROKER, ""), "log.retention.ms", "86400000")
}

pub fn drop_letters(kafka: &mut Kafka, name: &str) -> String {
    set(kafka, (GROUP, name), DEAD_LETTER, "")
}

pub fn keep_letters(kafka: &mut Kafka, name: &str) -> String {
    set(kafka, (GROUP, name), DEAD_LETTER, "x-failed")
}

pub fn add_partition(kafka: &mut Kafka, name: &str) -> String {
    let topic =
        create_partitions_request::CreatePartitionsTopic::default().with_name(text(name).into());
    let topics = vec![topic.with_count(2).with_assignments(None)];
    format!(
        "{:?}",
        kafka.ask(
            2,
            &CreatePartitionsRequest::default().with_topics(topics).with_timeout_ms(60_000)
        )
    )
}

pub fn trim(kafka: &mut Kafka, name: &str) -> String {
    use delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    let topic = DeleteRecordsTopic::default().with_name(text(name).into());
    let topics =
        vec![topic.with_partitions(vec![DeleteRecordsPartition::default().with_offset(1)])];
    format!(
        "{:?}",
        kafka.ask(2, &DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(60_000))
    )
}

pub fn delete_topic(kafka: &mut Kafka, name: &str) -> String {
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![text(name).into()])
        .with_timeout_ms(60_000);
    format!("{:?}", kafka.ask(5, &request))
}

/// Allows `viewer` to read a topic by its literal name.
pub fn grant(kafka: &mut Kafka, name: &str) -> String {
    let acl = create_acls_request::AclCreation::default()
        .with_principal(text("User:viewer"))
        .with_host(text("*"));
    let acl = acl.with_resource_type(TOPIC).with_resource_name(text(&format!("y.{name}")));
    let acl = acl.with_resource_pattern_type(3).with_operation(3).with_permission_type(3);
    format!("{:?}", kafka.ask(2, &CreateAclsRequest::default().with_creations(vec![acl])))
}

pub fn set_quota(kafka: &mut Kafka, _: &str) -> String {
    use alter_client_quotas_request::{EntityData, EntryData, OpData};
    let user =
        EntityData::default().with_entity_type(text("user")).with_entity_name(Some(text("viewer")));
    let rate = OpData::default().with_key(text("producer_byte_rate")).with_value(5e6);
    let entries = vec![EntryData::default().with_entity(vec![user]).with_ops(vec![rate])];
    format!("{:?}", kafka.ask(1, &AlterClientQuotasRequest::default().with_entries(entries)))
}

pub fn commit(kafka: &mut Kafka, name: &str) -> String {
    use offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    let topic = OffsetCommitRequestTopic::default().with_name(text("x-jobs").into());
    let topics = vec![topic.with_partitions(vec![OffsetCommitRequestPartition::default()])];
    format!(
        "{:?}",
        kafka.ask(
            8,
            &OffsetCommitRequest::default().with_group_id(text(name).into()).with_topics(topics)
        )
    )
}

pub fn delete_group(kafka: &mut Kafka, name: &str) -> String {
    format!(
        "{:?}",
        kafka.ask(2, &DeleteGroupsRequest::default().with_groups_names(vec![text(name).into()]))
    )
}

fn join(kafka: &mut Kafka, name: &str, topic: &str) -> String {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(text(name).into())
        .with_member_id(text("m"));
    format!(
        "{:?}",
        kafka.ask(1, &request.with_subscribed_topic_names(Some(vec![text(topic).into()])))
    )
}

pub fn subscribe(kafka: &mut Kafka, name: &str) -> String {
    join(kafka, name, "x-jobs")
}

pub fn subscribe_to_more(kafka: &mut Kafka, name: &str) -> String {
    join(kafka, name, "x-more")
}

fn move_start(kafka: &mut Kafka, name: &str, topic: &str) -> String {
    let topic = alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(text(topic).into())
        .with_partitions(vec![Default::default()]);
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(text(name).into())
        .with_topics(vec![topic]);
    format!("{:?}", kafka.ask(0, &request))
}

pub fn seek(kafka: &mut Kafka, name: &str) -> String {
    move_start(kafka, name, "x-jobs")
}

pub fn seek_in_more(kafka: &mut Kafka, name: &str) -> String {
    move_start(kafka, name, "x-more")
}

pub fn remove_topic(kafka: &mut Kafka, name: &str) -> String {
    let topic = delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic::default();
    let topics = vec![topic.with_topic_name(text("x-jobs").into())];
    let request = DeleteShareGroupOffsetsRequest::default()
        .with_group_id(text(name).into())
        .with_topics(topics);
    format!("{:?}", kafka.ask(0, &request))
}
