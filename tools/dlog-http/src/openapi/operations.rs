//! The summary, parameters and responses of each call. The route table names these functions, and
//! their names are the operation ids, which generated clients depend on.

mod queues;

pub use queues::*;

use super::parameters::{
    choice, contains, dry_run, in_header, listing, no_values, number, partition_listing, query,
    required_text, string, switch, text, value_max,
};
use super::{Operation, success};
use crate::cluster::{GROUP_ORDERS, MovesJson, NodeChangeJson};
use crate::decoded::DecodedJson;
use crate::input::{NewRecordJson, RECORDS_MAX};
use crate::keys::{self, KeysJson};
use crate::read::{COUNT_MAX, PageJson};
use crate::recent::RecentJson;
use crate::response::{BYTES, EVENTS, JSON, LINES};
use crate::session::SessionJson;
use crate::span::READ_LEVELS;
use crate::topics::{
    AlteredTopicJson, NewSettingsJson, NewTopicJson, TOPIC_ORDERS, TopicChangeJson,
};
use crate::write::{ProducerJson, WrittenJson};
use dlog_core::filter::FORMS;
use dlog_core::limits::FILTER_CONDITIONS_MAX;
use dlog_core::table::PAGE_ENTRIES_MAX;
use dlog_format::records::format::RecordJson;
use dlog_format::records::report::Report;
use dlog_format::show::cluster::{HealthJson, StatusJson};
use dlog_format::show::group::{GroupJson, GroupSummaryJson};
use dlog_format::show::id::IdsJson;
use dlog_format::show::kv::KeyWrittenJson;
use dlog_format::show::node::NodeJson;
use dlog_format::show::racks::RacksJson;
use dlog_format::show::tier::TierJson;
use dlog_format::show::topic::{OffsetsJson, PartitionJson, TopicJson, TopicSummaryJson};
use utoipa::openapi::{
    Array, ArrayBuilder, Content, KnownFormat, Object, ObjectBuilder, OneOfBuilder, Required,
    ResponseBuilder, SchemaFormat,
};

pub fn get_openapi(call: Operation) -> Operation {
    call.summary("This description").response("200", success(JSON, Object::new()))
}

pub fn get_session(call: Operation) -> Operation {
    call.summary("The caller's identity and permissions").returns::<SessionJson>()
}

pub fn log_in(call: Operation) -> Operation {
    call.summary("Store the token of the Authorization header in a cookie, for 12 hours")
        .returns::<SessionJson>()
}

pub fn log_out(call: Operation) -> Operation {
    call.summary("Delete the login cookie")
        .response("204", ResponseBuilder::new().description("Success"))
}

pub fn get_health(call: Operation) -> Operation {
    call.summary("Whether anything is wrong, and what to do").returns::<HealthJson>()
}

pub fn get_status(call: Operation) -> Operation {
    call.summary("An overview of the cluster").returns::<StatusJson>()
}

pub fn get_recent(call: Operation) -> Operation {
    call.summary("The last hour of the cluster, or of a topic or group; oldest first")
        .parameters([
            text("topic", "Return the records written to and read from this topic"),
            text("group", "Return the lag of this group"),
        ])
        .returns::<RecentJson>()
}

pub fn get_moves(call: Operation) -> Operation {
    call.summary("Up to 200 partitions that are moving, and the nodes that still have to hand over")
        .returns::<MovesJson>()
}

pub fn get_racks(call: Operation) -> Operation {
    call.summary("What the loss of each rack would stop").returns::<RacksJson>()
}

pub fn list_nodes(call: Operation) -> Operation {
    call.summary("All nodes").returns_list::<NodeJson>()
}

pub fn describe_node(call: Operation) -> Operation {
    call.summary("One node, with its partitions").returns::<NodeJson>()
}

pub fn drain_node(call: Operation) -> Operation {
    call.summary("Move leadership off a node").common([dry_run()]).returns::<NodeChangeJson>()
}

pub fn undrain_node(call: Operation) -> Operation {
    call.summary("Let a node lead again").common([dry_run()]).returns::<NodeChangeJson>()
}

pub fn list_groups(call: Operation) -> Operation {
    call.summary("Consumer groups with their lag")
        .common(listing())
        .parameters([
            choice("sort", GROUP_ORDERS, "The sort order"),
            contains(),
            text("topic", "Only groups with a committed offset in this topic, and their lag there"),
        ])
        .returns_page::<GroupSummaryJson>()
}

pub fn describe_group(call: Operation) -> Operation {
    call.summary("One consumer group: members, committed offsets, lag").returns::<GroupJson>()
}

pub fn describe_group_by_query(call: Operation) -> Operation {
    call.summary("One consumer group, also if its name has a slash or is . or ..")
        .common([required_text("name", "The name of the group", "billing")])
        .returns::<GroupJson>()
}

pub fn delete_group(call: Operation) -> Operation {
    call.summary("Delete a group without members, or a queue without locks")
        .response("204", ResponseBuilder::new().description("Success"))
}

pub fn delete_group_by_query(call: Operation) -> Operation {
    delete_group(call).common([required_text("name", "The name of the group", "billing")])
}

pub fn list_users(call: Operation) -> Operation {
    call.summary("Users and their grants").returns_list::<crate::users::UserJson>()
}

pub fn seek_group(call: Operation) -> Operation {
    call.summary("Move the committed offsets of a group without members")
        .common([dry_run()])
        .parameters([
            required_text("name", "The name of the group", "billing"),
            required_text("topic", "The name of the topic", "orders"),
            required_text(
                "to",
                "earliest, latest, an offset, -N for the last N records, or @TIME",
                "earliest",
            ),
            number("partition", 0, None, "Only this partition"),
            switch(
                "planned",
                "The body is the answer of a dry run, and the group gets exactly its offsets",
            ),
        ])
        .returns::<crate::seek::SeekJson>()
}

pub fn list_all_partitions(call: Operation) -> Operation {
    call.summary("The partitions of all topics")
        .common(partition_listing())
        .returns_page::<PartitionJson>()
}

pub fn create_producer(mut call: Operation) -> Operation {
    let producer = call.inline::<ProducerJson>();
    call.summary("A producer id, for writes that can be retried without duplicates")
        .response("201", success(JSON, producer))
}

pub fn create_ids(mut call: Operation) -> Operation {
    let ids = call.inline::<IdsJson>();
    call.summary("Unique ids; any running node gives them, also without a majority")
        .parameters([number(
            "count",
            1,
            Some(dlog_core::unique_id::COUNT_MAX),
            "The number of ids; 1 by default",
        )])
        .response("200", success(JSON, ids))
}

pub fn list_topics(call: Operation) -> Operation {
    call.summary("Topics")
        .common(listing())
        .parameters([choice("sort", TOPIC_ORDERS, "The sort order"), contains()])
        .returns_page::<TopicSummaryJson>()
}

pub fn create_topic(mut call: Operation) -> Operation {
    let change = call.reference::<TopicChangeJson>();
    call.summary("Create a topic")
        .common([dry_run()])
        .parameters([switch("if_not_exists", "Leave an existing topic of this name as it is")])
        .accepts::<NewTopicJson>()
        .response("201", success(JSON, change.clone()))
        .response(
            "200",
            success(JSON, change).description("The topic existed, or this was a dry run"),
        )
}

pub fn describe_topic(call: Operation) -> Operation {
    call.summary("One topic with settings and partitions").returns::<TopicJson>()
}

fn topic_id() -> utoipa::openapi::path::Parameter {
    number("id", 1, None, "Fail with 404 unless the topic still has this id")
}

pub fn alter_topic(mut call: Operation) -> Operation {
    let altered = call.inline::<AlteredTopicJson>();
    call.summary("Change settings, and with the key `replicas` the number of replicas")
        .common([dry_run(), topic_id()])
        .accepts::<NewSettingsJson>()
        .response("200", success(JSON, altered))
}

pub fn delete_topic(call: Operation) -> Operation {
    call.summary("Delete a topic and its records permanently")
        .common([dry_run(), topic_id()])
        .returns::<TopicChangeJson>()
}

pub fn list_partitions(call: Operation) -> Operation {
    call.summary("The partitions of a topic")
        .common(partition_listing())
        .returns_page::<PartitionJson>()
}

pub fn list_offsets(call: Operation) -> Operation {
    call.summary("Where each partition begins and ends")
        .parameters([text("at", "Also find the first record at or after this time, like @-1h")])
        .returns_list::<OffsetsJson>()
}

pub fn describe_tier(call: Operation) -> Operation {
    call.summary(
        "What is local and what is in the object store; empty if the topic was never tiered",
    )
    .returns_list::<TierJson>()
}

pub fn read_records(mut call: Operation) -> Operation {
    let page = success(JSON, call.reference::<PageJson>());
    let conditions = ArrayBuilder::new().items(string()).max_items(Some(FILTER_CONDITIONS_MAX));
    let parameters = [
        text("partition", "3, or 0,2, or 0-99; by default all"),
        text("from", "earliest, latest, an offset, -N, @TIME, or `next` of the previous page"),
        text("to", "End before this offset or @TIME; with newest, `next` of the previous page"),
        number(
            "count",
            1,
            None,
            "The maximum number of records; for a page 100 by default, and at most 1000",
        ),
        choice(
            "read",
            READ_LEVELS,
            "linearizable waits for open transactions, instead of ending before them",
        ),
        number(
            "newest",
            1,
            Some(COUNT_MAX as u32),
            "The newest N records of up to 100 partitions, newest first",
        ),
        switch("summary", "NDJSON only: a last line says that the export is complete"),
        text("key", "Only records with this key"),
        text("key_prefix", "Only records whose key has this prefix"),
        text(
            "header",
            "NAME:PREFIX: only records with a header of this name whose value has this prefix",
        ),
        text("contains", "Only records whose value contains this text"),
        query(
            "where",
            &format!("Only records that meet all these conditions: {FORMS}"),
            conditions,
        ),
        no_values(),
    ];
    call.summary("A page of records; as NDJSON all existing records, as events all new ones")
        .common([value_max()])
        .parameters(parameters)
        .response(
            "200",
            page.content(LINES, Content::default()).content(EVENTS, Content::default()),
        )
        .header(
            "Dlog-Records",
            Required::False,
            "The number of records in NDJSON, unless it is a search or compacted",
        )
}

pub fn write_records(mut call: Operation) -> Operation {
    let record = call.reference::<NewRecordJson>();
    let records = ArrayBuilder::new().items(record.clone()).max_items(Some(RECORDS_MAX));
    let other_types = "application/x-ndjson and the other types of JSON lines have one record per \
                       line, and get a Report. So does a body with ?lines. A body of any other \
                       type is the value of one record. Content-Encoding may be gzip";
    let result =
        OneOfBuilder::new().item(call.reference::<WrittenJson>()).item(call.reference::<Report>());
    let parameters = [
        number("partition", 0, Some(u32::MAX), "The partition of all records"),
        number("producer", 0, None, "An id from /v1/producers; requires partition and sequence"),
        number(
            "sequence",
            0,
            Some(i32::MAX as u32),
            "How many records this producer has written to the partition",
        ),
        switch("raw", "Store the body as one value, even if it is JSON"),
        text("key", "The key, if the body has only values"),
        query("header", "NAME:VALUE, if the body has only values", Array::new(string())),
        number("timestamp", -1, None, "Milliseconds since 1970, if the body has only values"),
        text(
            "delay",
            "Queues deliver the records only after this time, like 10m; at most \
             7d",
        ),
        text("deliver_at", "The same with a point in time: RFC 3339, or milliseconds since 1970"),
        switch("lines", "Store each line that isn't blank as one value, whatever the type"),
        choice(
            "timestamp_unit",
            &["s", "ms", "us", "ns"],
            "By default ms, and what looks like another unit is refused",
        ),
        number(
            "if_end",
            0,
            None,
            "Append one batch only if the partition ends here, else 412; requires partition",
        ),
    ];
    call.summary("Append records; 200 only if a majority has all of them on disk")
        .parameters(parameters)
        .body(Some(other_types), OneOfBuilder::new().item(record).item(records))
        .response("200", success(JSON, result))
}

pub fn read_record(call: Operation) -> Operation {
    call.summary("One record")
        .common([value_max()])
        .parameters([no_values()])
        .returns::<RecordJson>()
}

pub fn read_value(call: Operation) -> Operation {
    call.summary("The raw value of one record; HEAD returns its size and timestamp")
        .response("200", success(BYTES, binary()))
        .header("Dlog-Timestamp", Required::True, "Milliseconds since 1970")
}

fn binary() -> ObjectBuilder {
    string().format(Some(SchemaFormat::KnownFormat(KnownFormat::Binary)))
}

const KEY_READ: &str = "committed may miss the newest writes, but works without a majority";
const IF_MATCH: &str =
    "Write only if the key has this ETag or revision in quotes, or with * if it exists; else 412";

pub fn read_decoded(call: Operation) -> Operation {
    call.summary("Records whose keys and values in Avro, Protobuf or JSON Schema are JSON text")
        .common([required_text("at", "Up to 100 partitions with an offset each", "0:0,0:1")])
        .parameters([value_max()])
        .returns::<DecodedJson<'_>>()
}

pub fn list_keys(mut call: Operation) -> Operation {
    let page = success(JSON, call.reference::<KeysJson>());
    let parameters = [
        text("prefix", "Only keys with this prefix"),
        text("after", "`next` of the previous page"),
        number("limit", 1, Some(PAGE_ENTRIES_MAX), "The maximum number of entries; 100 by default"),
        switch("values", "Include values and headers"),
        choice("read", keys::READ_LEVELS, KEY_READ),
        text("from", "Events only: snapshot, latest, or the cursor of an event"),
    ];
    call.summary("A page of a table's keys; as events its entries, and then all changes")
        .parameters(parameters)
        .response("200", page.content(EVENTS, Content::default()))
}

pub fn get_key(call: Operation) -> Operation {
    call.summary("The value of a table's key")
        .parameters([
            choice("read", keys::READ_LEVELS, KEY_READ),
            in_header("If-None-Match", "304 for this ETag"),
        ])
        .response("200", success(BYTES, binary()))
        .header("ETag", Required::True, "The key's revision and the table's id")
        .header("Dlog-Partition", Required::True, "The key's partition")
        .header("Dlog-Timestamp", Required::True, "Milliseconds since 1970")
        .response("304", ResponseBuilder::new().description("The value has not changed"))
}

pub fn put_key(call: Operation) -> Operation {
    call.summary("Set the value of a table's key; only after 504 is the outcome unknown")
        .parameters([
            in_header("If-Match", IF_MATCH),
            in_header("If-None-Match", "With *, only if the key is absent"),
        ])
        .body_of(BYTES, Some("The value, whatever the type"), binary())
        .returns::<KeyWrittenJson>()
        .header("ETag", Required::True, "The key's new revision and the table's id")
}

pub fn delete_key(call: Operation) -> Operation {
    call.summary("Delete a table's key")
        .parameters([in_header("If-Match", IF_MATCH)])
        .returns::<KeyWrittenJson>()
}
