//! The same table for the clients of `--anonymous-listener`.

use super::{DENIED, WITH_NAMES, errors, request, table, told};
use crate::kafka_tests::{Client, versions};
use crate::startup::serve_args::ServeArgs;
use crate::testing::closed::{ADMIN, ClosedNode, OPERATOR, Right, VIEWER};
use dlog_client::v1;
use dlog_replication::access::{ANONYMOUS, EVERY_USER, Grant, Operation, Resource};
use kafka_protocol::messages::ApiKey;
use tokio::net::TcpStream;

const ROLES: [Right; 3] = [VIEWER, OPERATOR, ADMIN];

fn grants(user: &str, rights: &[Right]) -> Vec<v1::Grant> {
    rights
        .iter()
        .map(|&(operation, resource, name)| Grant::new(user, operation, resource, name).into())
        .collect()
}

async fn answer(node: &ClosedNode, key: ApiKey) -> Option<String> {
    let address = &node.node.node().context().config().clients[1].advertise;
    let mut client =
        Client { stream: TcpStream::connect(address).await.expect("it listens").into() };
    let version = WITH_NAMES.min(*versions(key).end());
    told(&mut client, key, version, &request(key, version)).await
}

async fn is_denied(node: &ClosedNode, key: ApiKey) -> bool {
    errors(&answer(node, key).await.expect("an answer")).iter().any(|code| DENIED.contains(code))
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_needs_a_grant_of_its_own_user_and_no_role_counts() {
    let node = ClosedNode::start_with(ServeArgs {
        listen: Some(vec!["SSL://127.0.0.1:0,PLAINTEXT://127.0.0.1:0".into()]),
        anonymous_listener: Some("PLAINTEXT".into()),
        ..ServeArgs::default()
    })
    .await;
    assert_eq!(answer(&node, ApiKey::Metadata).await, None, "the user doesn't exist");
    let everything = [Resource::Topic, Resource::Group, Resource::TransactionalId]
        .map(|it| (Operation::All, it, "*"));
    node.change(v1::ChangeAccessRequest {
        create_users: vec![ANONYMOUS.into()],
        create_grants: [grants(ANONYMOUS, &ROLES), grants(EVERY_USER, &everything)].concat(),
        ..Default::default()
    })
    .await;
    for (key, needed) in table() {
        assert_eq!(is_denied(&node, key).await, !needed.is_empty(), "{key:?} without a grant");
        if needed.is_empty() || ROLES.contains(&needed[0]) {
            continue;
        }
        node.change(v1::ChangeAccessRequest {
            create_grants: grants(ANONYMOUS, &needed),
            ..Default::default()
        })
        .await;
        assert!(!is_denied(&node, key).await, "{key:?} with {needed:?}");
        node.change(v1::ChangeAccessRequest {
            revoke_grants: grants(ANONYMOUS, &needed),
            ..Default::default()
        })
        .await;
    }
    node.stop().await;
}
