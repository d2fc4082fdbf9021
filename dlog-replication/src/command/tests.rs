//! The commands' bytes: golden, there and back, and anything at all.

use super::*;
use proptest::prelude::*;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn text(text: &str) -> String {
    text.to_owned()
}

fn registration() -> RegisterNode {
    RegisterNode {
        node: 2,
        name: text("n2"),
        rack: text("r"),
        client_address: text("h:1"),
        peer_address: text("h:2"),
        version: text("0.1.0"),
        shards: 1,
        boot: 3,
        directory: vec![8; 16],
        further_client_addresses: Vec::new(),
    }
}

fn commands_of_nodes() -> [(CommandBody, &'static str); 3] {
    let member = FoundingMember { node: 1, name: text("n1"), directory: vec![7; 16] };
    [
        (
            CommandBody::FoundCluster(FoundCluster {
                cluster: vec![9; 16],
                members: vec![member],
                level: 1,
                closed: false,
            }),
            "522e0a10090909090909090909090909090909091218080112026e311a10070707070707070707070707070707071801",
        ),
        (
            CommandBody::RegisterNode(registration()),
            "5a30080212026e321a01722203683a312a03683a323205302e312e30380140034a1008080808080808080808080808080808",
        ),
        (
            CommandBody::RegisterNode(RegisterNode {
                further_client_addresses: vec![text("l:1"), text("l:2")],
                ..registration()
            }),
            "5a3a080212026e321a01722203683a312a03683a323205302e312e30380140034a100808080808080808080808080808080852036c3a3152036c3a32",
        ),
    ]
}

fn commands() -> Vec<(CommandBody, &'static str)> {
    let settings = TopicSettings::parse(["timestamp.type=append"]).expect("valid");
    let create = CreateTopic {
        name: text("events"),
        partitions: 4,
        replicas: 3,
        settings: Some(settings.clone()),
        if_not_exists: true,
        requested_at_ms: 1000,
        namespace: text("default"),
        avoid: vec![2, 4],
        assignment: Vec::new(),
        id_seed: 0,
    };
    vec![
        (
            CommandBody::CreateTopic(create),
            "62220a066576656e74731004180322021802280130e8073a0764656661756c7442020204",
        ),
        (
            CommandBody::DeleteTopic(DeleteTopic {
                name: text("events"),
                topic: 5,
                ..DeleteTopic::default()
            }),
            "6a0a0a066576656e74731005",
        ),
        (
            CommandBody::DeleteTopic(DeleteTopic {
                name: text("events"),
                greatest_term: 7,
                ..DeleteTopic::default()
            }),
            "6a0a0a066576656e74732007",
        ),
        (
            CommandBody::AlterTopic(AlterTopic {
                name: text("events"),
                settings: Some(settings),
                ..AlterTopic::default()
            }),
            "720c0a066576656e747312021802",
        ),
        (
            CommandBody::AlterTopic(AlterTopic {
                name: text("events"),
                defaults: vec![text("retention.ms")],
                topic: 5,
                ..AlterTopic::default()
            }),
            "72180a066576656e7473220c726574656e74696f6e2e6d732805",
        ),
        (CommandBody::AlterTopic(AlterTopic { replicas: 3, ..AlterTopic::default() }), "72023003"),
        (CommandBody::AllocateProducerIds(AllocateProducerIds { count: 1000 }), "7a0308e807"),
        (
            CommandBody::PreferLeader(PreferLeader { topic: 5, partition: 1, node: 2 }),
            "820106080510011802",
        ),
        (
            CommandBody::AdmitNode(AdmitNode {
                name: text("n4"),
                directory: vec![8; 16],
                peer_address: text("h:2"),
            }),
            "a2011b0a026e341210080808080808080808080808080808081a03683a32",
        ),
        (
            CommandBody::SetNodeState(SetNodeState {
                node: 3,
                state: 3,
                from: Some(2),
                lost: true,
            }),
            "aa01080803100318022001",
        ),
        (
            CommandBody::Rearrange(Rearrange {
                topic: 5,
                partition: 1,
                nodes: vec![1, 2, 3],
                intent: 9,
            }),
            "b2010b080510011a030102032009",
        ),
        (CommandBody::RaiseLevel(RaiseLevel { level: 2 }), "ba01020802"),
        (CommandBody::CreateCoordinators(CreateCoordinators {}), "d20100"),
        (CommandBody::NoteChange(NoteChange {}), "8a0200"),
        (
            CommandBody::SetTierStore(SetTierStore::new((1 << 64) + 2)),
            "ea0112090100000000000000110200000000000000",
        ),
    ]
}

fn commands_of_partitions() -> [(CommandBody, &'static str); 3] {
    let add = AddPartitions {
        name: text("events"),
        topic: 5,
        partitions: 6,
        avoid: vec![2],
        ..Default::default()
    };
    let assigned = || vec![NodeSet { nodes: vec![3, 1] }];
    [
        (CommandBody::AddPartitions(add), "da010f0a066576656e7473100520062a0102"),
        (
            CommandBody::CreateTopic(CreateTopic { assignment: assigned(), ..Default::default() }),
            "62064a040a020301",
        ),
        (
            CommandBody::AddPartitions(AddPartitions {
                assignment: assigned(),
                ..Default::default()
            }),
            "da010632040a020301",
        ),
    ]
}

/// The bytes of version 1: a change here makes every group 0 log unreadable.
#[test]
fn golden_bytes() {
    for (body, expected) in
        commands().into_iter().chain(commands_of_nodes()).chain(commands_of_partitions())
    {
        let command = Command::new(CommandId(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10), body);
        let bytes = command.encode();
        let id = "090807060504030201".to_owned() + "11100f0e0d0c0b0a09";
        assert_eq!(hex(&bytes), id + expected);
        assert_eq!(Command::decode(&bytes).expect("own bytes"), command);
    }
}

#[test]
fn what_is_no_command_is_refused_with_its_reason() {
    let code = |bytes: &[u8]| Command::decode(bytes).expect_err("refused").code;
    assert_eq!(code(&[]), RejectionCode::Malformed, "no id");
    assert_eq!(code(&[0xff]), RejectionCode::Malformed);
    assert_eq!(code(&vec![0; COMMAND_BYTES_MAX + 1]), RejectionCode::Malformed);
    let body = CommandBody::AllocateProducerIds(AllocateProducerIds { count: 1 });
    assert_eq!(
        code(&Command::new(CommandId(0), body).encode()),
        RejectionCode::Malformed,
        "the id is 0"
    );
}

#[test]
fn a_kind_of_a_later_version_is_named_as_such() {
    // Id 1, then field 99 with an empty message.
    let bytes = [&[0x11, 1, 0, 0, 0, 0, 0, 0, 0][..], &[0x9a, 0x06, 0x00]].concat();
    let rejection = Command::decode(&bytes).expect_err("unknown");
    assert_eq!(rejection.code, RejectionCode::UnknownCommand);
    assert!(rejection.message.contains("version"));
}

proptest! {
    #[test]
    fn round_trip(id in 1u128.., name in "\\PC{0,40}", numbers in any::<[u32; 3]>(), time in any::<i64>()) {
        let create = CreateTopic {
            name,
            partitions: numbers[0],
            replicas: numbers[1],
            settings: None,
            if_not_exists: numbers[2] & 1 == 1,
            requested_at_ms: time,
            namespace: String::new(),
            avoid: vec![numbers[0]; numbers[1] as usize % 3],
            assignment: vec![NodeSet { nodes: numbers.to_vec() }; numbers[2] as usize % 3],
            id_seed: id as u64,
        };
        let command = Command::new(CommandId(id), CommandBody::CreateTopic(create));
        prop_assert_eq!(Command::decode(&command.encode()), Ok(command));
    }

    #[test]
    fn any_bytes_are_answered(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        if let Ok(command) = Command::decode(&bytes) {
            prop_assert!(command.id.0 != 0);
        }
    }
}
