//! Versions that Kafka 4 has dropped, clients that are refused, and the tagged fields of Fetch.

use super::{APIS, fetch, text};
use bytes::Bytes;
use dlog_kafka::request::{Fault, Parsed, Request};
use dlog_kafka::{api_versions, shape};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::fetch_request::ReplicaState;
use kafka_protocol::messages::{
    ApiKey, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
};
use kafka_protocol::protocol::Encodable;

/// A request with the correlation id 7 and the client id `old`.
fn bytes(key: ApiKey, version: i16, body: &[u8]) -> Bytes {
    [&(key as i16).to_be_bytes()[..], &version.to_be_bytes(), b"\0\0\0\x07\0\x03old", body]
        .concat()
        .into()
}

fn parse(key: ApiKey, version: i16, body: &[u8]) -> Request {
    match Request::parse(bytes(key, version, body)) {
        Ok(Parsed::Known(request)) => request,
        other => panic!("{other:?}"),
    }
}

/// The body of the answer, after its length and its correlation id.
fn answered(request: &Request, answer: &impl Encodable) -> Vec<u8> {
    let whole = Vec::from(request.answer(answer).expect("encoded").parts).concat();
    assert_eq!(whole[..8], [0, 0, 0, whole.len() as u8 - 4, 0, 0, 0, 7]);
    whole[8..].to_vec()
}

#[test]
fn create_topics_0_and_1_are_translated() {
    // Topic `t` with 3 partitions and 1 replica, no assignments, no settings, and a timeout.
    let first = b"\0\0\0\x01\0\x01t\0\0\0\x03\0\x01\0\0\0\0\0\0\0\0\0\0\0\x09";
    let result = |name: &str| CreatableTopicResult::default().with_name(text(name).into());
    let answer = CreateTopicsResponse::default().with_topics(vec![
        result("t").with_error_code(36).with_error_message(Some(text("no"))),
        result("u").with_error_message(None),
    ]);
    for (version, body, expected) in [
        (0, first.to_vec(), &b"\0\0\0\x02\0\x01t\0\x24\0\x01u\0\0"[..]),
        (1, [&first[..], &[1]].concat(), b"\0\0\0\x02\0\x01t\0\x24\0\x02no\0\x01u\0\0\xff\xff"),
    ] {
        let mut request = parse(ApiKey::CreateTopics, version, &body);
        let asked: CreateTopicsRequest = request.decode().expect("valid");
        assert_eq!(
            (asked.topics[0].num_partitions, asked.timeout_ms, asked.validate_only),
            (3, 9, version == 1)
        );
        assert_eq!(answered(&request, &answer), expected);
        assert!(
            Request::parse(bytes(ApiKey::CreateTopics, version, &body[..body.len() - 1])).is_err()
        );
    }
}

#[test]
fn delete_topics_0_is_translated() {
    let mut request = parse(ApiKey::DeleteTopics, 0, b"\0\0\0\x01\0\x01t\0\0\0\x09");
    assert_eq!(
        request.decode::<DeleteTopicsRequest>().expect("valid").topic_names[0].as_str(),
        "t"
    );
    let result =
        DeletableTopicResult::default().with_name(Some(text("t").into())).with_error_code(3);
    let answer = DeleteTopicsResponse::default().with_responses(vec![result]);
    assert_eq!(answered(&request, &answer), b"\0\0\0\x01\0\x01t\0\x03");
}

#[test]
fn a_client_that_is_too_old_is_named_with_the_cure() {
    let request = bytes(ApiKey::Fetch, 3, &[]);
    let Err(Fault::Refused(why)) = Request::parse(request.clone()) else { panic!("it is refused") };
    assert!(
        why.starts_with("Fetch in version 3, but dlog supports 4 to")
            && why.contains("api_version"),
        "{why}"
    );
    for (before, after) in [("", "old"), ("librdkafka 2.16.0", "librdkafka 2.16.0")] {
        let mut client = before.to_owned();
        api_versions::name_by_id(&mut client, &request);
        assert_eq!(client, after);
    }
}

#[test]
fn a_known_tagged_field_must_have_its_true_length() {
    let api = APIS.iter().find(|api| api.key == ApiKey::Fetch).expect("supported");
    let check = |body: &[u8]| {
        shape::check(api.fields, 18, true, api.brokers_tags, shape::ELEMENTS_MAX, body).map(drop)
    };
    let mut request =
        fetch(18, 0).with_replica_state(ReplicaState::default().with_replica_id((-2).into()));
    request.topics[0].partitions[0].replica_directory_id = uuid::Uuid::max();
    request.topics[0].partitions[0].high_watermark = 5;
    let mut body = Vec::new();
    request.encode(&mut body, 18).expect("a request");
    assert_eq!(check(&body), Ok(()));
    // The decoder ignores these lengths, so it would go on at another byte than the check.
    let directory = body
        .windows(17)
        .position(|bytes| bytes[0] == 16 && bytes[1..] == [0xff; 16])
        .expect("its length");
    for length in [directory, body.len() - 14] {
        for wrong in [body[length] - 1, body[length] + 1] {
            let mut body = [&body[..], &[0; 8]].concat();
            body[length] = wrong;
            assert!(check(&body).is_err(), "{wrong} at {length}");
        }
    }
}
