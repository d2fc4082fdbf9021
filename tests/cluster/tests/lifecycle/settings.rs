//! Topic settings through Kafka's protocol: those that dlog ignores or limits must read back too.

use super::full;
use super::life::Life;
use super::model::Topic;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::wait;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use std::collections::BTreeMap;

/// Kafka's resource type of a topic, and its source of a value that is set for a topic.
const TOPIC: i8 = 2;
const OWN: i8 = 1;
const SETTINGS: [(&str, u64); 6] = [
    ("flush.ms", 1000),
    ("segment.index.bytes", 10 << 20),
    ("segment.ms", 604_800_000),
    ("max.batch.bytes", 10 << 20),
    ("segment.bytes", i32::MAX as u64),
    ("retention.bytes", i64::MAX as u64),
];

fn in_kafka(name: &str) -> &str {
    if name == "max.batch.bytes" { "max.message.bytes" } else { name }
}

pub fn alter(life: &mut Life) {
    let (name, node) = (life.some_topic().name, life.some_node());
    let settings = BTreeMap::from([(); 3].map(|()| life.pick(&SETTINGS)));
    life.note(format!("Kafka's IncrementalAlterConfigs of {name}: {settings:?}"));
    let set = |(name, value): (&&str, &u64)| {
        AlterableConfig::default()
            .with_name(text(in_kafka(name)))
            .with_value(Some(text(&value.to_string())))
    };
    let resource =
        AlterConfigsResource::default().with_resource_type(TOPIC).with_resource_name(text(name));
    let resource = resource.with_configs(settings.iter().map(set).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let ask = |life: &Life| {
        // A node that can't confirm its catalogue closes the connection.
        wait::until_ok("the node answers", wait::LONG, || {
            let login = life.user_login();
            Kafka::with_login(&life.cluster().nodes[node], login.as_ref()).try_ask(1, &request)
        })
    };
    // That many bytes mean no limit, which a topic that discards new records must have.
    if life.topics[name].discards_new && settings.contains_key("retention.bytes") {
        assert_eq!(ask(life).responses[0].error_code, ResponseError::InvalidConfig.code());
        full::discard_old(life, name);
    }
    let answer = ask(life);
    assert_eq!(answer.responses[0].error_code, 0, "{answer:?}");
    life.topic(name).settings.extend(settings);
    read_back(life);
}

/// Every node that runs reports the given settings as the topic's own.
pub fn read_back(life: &mut Life) {
    for node in life.cluster().nodes.iter().filter(|node| node.is_started()) {
        for topic in life.topics.values() {
            wait::until_ok(
                &format!("{} has the settings of {}", node.name(), topic.name),
                wait::LONG,
                || has_settings(&mut Kafka::with_login(node, life.user_login().as_ref()), topic),
            );
        }
    }
}

fn has_settings(kafka: &mut Kafka, topic: &Topic) -> Result<(), String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(topic.name));
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource.with_configuration_keys(None)]);
    let answer = kafka.try_ask(4, &request)?;
    let own = answer.results[0].configs.iter().filter(|config| config.config_source == OWN);
    let own =
        BTreeMap::from_iter(own.map(|config| (config.name.as_str(), config.value.as_deref())));
    let has = |(name, value): (&&str, &u64)| {
        own.get(in_kafka(name)) == Some(&Some(value.to_string().as_str()))
    };
    topic
        .settings
        .iter()
        .all(has)
        .then_some(())
        .ok_or_else(|| format!("{own:?} instead of {:?}", topic.settings))
}
