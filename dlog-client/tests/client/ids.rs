//! Which node the client asks for unique ids.

use crate::fake::Fake;
use dlog_client::{Client, ClientOptions, ErrorCode, Outcome};
use dlog_core::{ErrorDetail, ErrorReason, Stage};
use dlog_protocol::status::to_status;

fn refusal(code: ErrorCode) -> ErrorDetail {
    ErrorDetail::rejected(code, Stage::Service, "the fake says so")
}

#[tokio::test]
async fn the_client_goes_on_to_a_node_that_gives_ids_and_stays_there() {
    let fake = Fake::start(5, 1).await;
    let wrong_clock =
        to_status(&refusal(ErrorCode::Unavailable).with_reason(ErrorReason::ClockWrong));
    fake.state().id_refusals.extend([
        (1, wrong_clock.clone()),
        (2, to_status(&refusal(ErrorCode::Unsupported).with_reason(ErrorReason::NodeIdTooHigh))),
        (3, wrong_clock.clone()),
        (4, to_status(&refusal(ErrorCode::DiskFull))),
    ]);
    let client =
        Client::lazy(ClientOptions::new([&fake.addresses()[0]]), None).expect("it has a server");
    assert_eq!(client.next_ids(2).await.expect("one node can"), [5, 5]);
    fake.state().id_refusals.remove(&4);
    assert_eq!(client.next_ids(1).await.expect("two nodes can"), [5]);

    fake.state().id_refusals.extend([(4, wrong_clock.clone()), (5, wrong_clock)]);
    let error = client.next_ids(1).await.expect_err("no node can");
    assert!(error.code() != ErrorCode::Timeout && error.outcome() == Outcome::Rejected, "{error}");
    for count in [0, 100_001] {
        assert_eq!(
            client.next_ids(count).await.expect_err("out of range").code(),
            ErrorCode::InvalidArgument
        );
    }
}

#[tokio::test]
async fn ids_of_two_clusters_are_never_mixed() {
    let (own, other) = (Fake::start(1, 1).await, Fake::start(1, 1).await);
    other.state().cluster_id = [8; 16];
    let options = ClientOptions::new([own.addresses(), other.addresses()].concat());
    let client = Client::lazy(options.with_timeout(std::time::Duration::from_secs(1)), None)
        .expect("it has servers");
    client.next_ids(1).await.expect("the first node answers");
    own.state().id_refusals.insert(1, to_status(&refusal(ErrorCode::DiskFull)));
    client.next_ids(1).await.expect_err("the other node has the same id in another cluster");
}
