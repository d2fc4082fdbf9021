//! For tests: a small catalogue.

use dlog_core::LogIndex;
use dlog_replication::command::{CreateTopic, DeleteTopic, RegisterNode};
use dlog_replication::{Catalogue, Command, CommandBody, CommandId, LEVEL, RaiseLevel};

/// Applies a command that must not be rejected.
pub fn apply(catalogue: &mut Catalogue, body: CommandBody) {
    let index = LogIndex(catalogue.applied().0 + 1);
    let command = Command::new(CommandId(u128::from(index.0)), body);
    let applied = catalogue.apply(index, &command.encode());
    assert!(
        !matches!(applied.outcome, dlog_replication::CommandOutcome::Rejected(_)),
        "{:?}",
        applied.outcome
    );
}

/// Three nodes `n1` to `n3`, topic `gone` (id 1) that was deleted, topic `a` (id 2) with two
/// partitions of three replicas.
pub fn catalogue() -> Catalogue {
    let mut catalogue = Catalogue::new();
    apply(&mut catalogue, CommandBody::RaiseLevel(RaiseLevel { level: LEVEL }));
    for node in 1..=3u32 {
        let register = RegisterNode {
            node,
            name: format!("n{node}"),
            client_address: format!("127.0.0.1:{}", 7000 + node),
            peer_address: format!("127.0.0.1:{}", 8000 + node),
            version: "0".into(),
            shards: 1,
            boot: 1,
            ..RegisterNode::default()
        };
        apply(&mut catalogue, CommandBody::RegisterNode(register));
    }
    let create = |name: &str, partitions| CreateTopic {
        name: name.into(),
        partitions,
        ..CreateTopic::default()
    };
    apply(&mut catalogue, CommandBody::CreateTopic(create("gone", 1)));
    apply(&mut catalogue, CommandBody::CreateTopic(create("a", 2)));
    let delete = DeleteTopic { name: "gone".into(), ..DeleteTopic::default() };
    apply(&mut catalogue, CommandBody::DeleteTopic(delete));
    catalogue
}
