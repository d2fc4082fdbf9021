//! Tests of who is admitted.

use super::*;
use dlog_core::BootstrapMember;
use proptest::prelude::*;
use std::convert::Infallible;

const CLUSTER: ClusterId = ClusterId([7; 16]);

fn directory(number: u8) -> DirectoryId {
    DirectoryId([number; 16])
}

fn own() -> Identity {
    let mut own = Identity::new("a", 1, directory(1));
    (own.cluster, own.node) = (CLUSTER, NodeId(1));
    let member = |name: &str, number| BootstrapMember {
        name: name.to_string(),
        directory: directory(number),
    };
    own.bootstrap = vec![member("a", 1), member("b", 2)];
    own
}

fn peer(number: u64, random: u64) -> PeerIdentity {
    let boot = Boot { number, random };
    PeerIdentity {
        cluster: CLUSTER,
        node: NodeId(2),
        name: "b".to_string(),
        directory: directory(2),
        boot,
        earlier: EarlierBoots::default(),
        recovered: BTreeMap::new(),
    }
}

/// Judges a start where the table can be saved.
fn admit(table: &mut PeerTable, peer: &PeerIdentity) -> Result<(), PeerRefused> {
    let Ok(verdict) = table.admit(&own(), peer, |_| Ok::<(), Infallible>(()));
    verdict
}

#[test]
fn a_new_boot_is_saved_before_it_is_admitted() {
    let (mut table, mut saved) = (PeerTable::default(), PeerTable::default());
    let save = |next: &PeerTable| {
        saved = next.clone();
        Ok::<(), Infallible>(())
    };
    assert_eq!(table.admit(&own(), &peer(3, 9), save), Ok(Ok(())));
    assert_eq!(saved, table);
    assert_eq!(table.admit(&own(), &peer(3, 9), |_| Err("nothing is new")), Ok(Ok(())));
    let older = admit(&mut table, &peer(2, 9)).expect_err("an older one");
    assert_eq!(older, PeerRefused::OldCopy { node: NodeId(2), number: 2, seen: 3 });
    assert_eq!(admit(&mut table, &peer(3, 8)), Err(PeerRefused::Twin(NodeId(2))), "a second one");
}

#[test]
fn a_boot_that_could_not_be_saved_is_not_admitted_the_next_time_either() {
    let mut table = PeerTable::default();
    for _ in 0..2 {
        assert_eq!(
            table.admit(&own(), &peer(3, 9), |_| Err("the disk is full")),
            Err("the disk is full")
        );
        assert_eq!(table, PeerTable::default());
    }
    admit(&mut table, &peer(3, 9)).expect("there is room again");
    assert_eq!(table.peers()[&NodeId(2)].boot.number, 3);
}

#[test]
fn what_is_known_is_not_overruled() {
    let mut table = PeerTable::default();
    let mut refused = |change: &dyn Fn(&mut PeerIdentity)| {
        let mut peer = peer(1, 1);
        change(&mut peer);
        admit(&mut table, &peer).expect_err("it contradicts what is known")
    };
    assert!(matches!(refused(&|peer| peer.cluster = ClusterId([8; 16])), PeerRefused::Cluster(_)));
    assert!(matches!(refused(&|peer| peer.node = NodeId(1)), PeerRefused::Myself { .. }));
    assert!(matches!(refused(&|peer| peer.directory = directory(3)), PeerRefused::Directory(_)));
    assert!(matches!(refused(&|peer| peer.name = "c".to_string()), PeerRefused::Directory(_)));
    // One that joined later stands in no bootstrap set.
    let joined = PeerIdentity {
        node: NodeId(9),
        name: "j".to_string(),
        directory: directory(9),
        ..peer(1, 1)
    };
    admit(&mut table, &joined).expect("it joined later");
}

/// What a start recovered of its shards.
fn recovered(groups: &[u64]) -> BTreeMap<ShardId, GroupNumber> {
    groups
        .iter()
        .enumerate()
        .map(|(shard, group)| (ShardId(shard as u16), GroupNumber(*group)))
        .collect()
}

#[test]
fn a_start_with_less_than_was_told_is_refused() {
    let (node, shard) = (NodeId(2), ShardId(1));
    let mut table = PeerTable::default();
    let with = |number, groups: &[u64]| PeerIdentity {
        recovered: recovered(groups),
        ..peer(number, number)
    };
    admit(&mut table, &with(5, &[10, 20])).expect("a first boot");
    assert!(table.synced(node, Boot { number: 5, random: 5 }, shard, GroupNumber(23)));
    // Its own hello of the same boot, for another stream, says what was recovered.
    admit(&mut table, &with(5, &[10, 20])).expect("the same boot");
    for (number, groups) in [(6, [10, 22]), (7, [11, 20]), (8, [99, 0])] {
        let refused = admit(&mut table, &with(number, &groups)).expect_err("it has less");
        let PeerRefused::RecoveredLess {
            shard: ShardId(1), recovered, told: GroupNumber(23), ..
        } = refused
        else {
            panic!("{refused}");
        };
        assert_eq!(recovered.0, groups[1]);
        assert!(refused.to_string().contains("replace the node with a new one"), "{refused}");
    }
    // A shard that was recovered when the boot was admitted counts as told, and none may be
    // missing.
    let refused = admit(&mut table, &with(9, &[9, 23])).expect_err("it has less of the other");
    assert!(matches!(refused, PeerRefused::RecoveredLess { shard: ShardId(0), .. }), "{refused}");
    let refused = admit(&mut table, &with(10, &[10])).expect_err("it lacks one");
    assert!(
        matches!(refused, PeerRefused::RecoveredLess { recovered: GroupNumber(0), .. }),
        "{refused}"
    );
    assert_eq!(table.peers()[&node].boot.number, 5, "no refused boot is noted");
    // The directory itself may have written more than it told.
    let whole = PeerIdentity { recovered: recovered(&[10, 24]), ..peer(6, 66) };
    admit(&mut table, &whole).expect("it has all that it told");
    assert_eq!(table.peers()[&node].synced[&shard], GroupNumber(24));
}

/// Found by the simulator: a copy that was refused as an old one was believed once it had been
/// started often enough, for its boots rise like any others'.
#[test]
fn a_refused_copy_is_refused_however_often_it_is_started() {
    let mut table = PeerTable::default();
    let mut went_on = own();
    (went_on.node, went_on.name, went_on.directory) = (NodeId(2), "b".to_string(), directory(2));
    let start = |identity: &mut Identity, random, group| {
        identity.begin_boot(random);
        PeerIdentity::of(identity, recovered(&[group]))
    };
    let mut ask = |peer: &PeerIdentity| admit(&mut table, peer);
    ask(&start(&mut went_on, 1, 5)).expect("a first boot");
    let mut copy = went_on.clone();
    ask(&start(&mut went_on, 2, 9)).expect("the directory goes on");
    for (number, random) in (2..200).zip(100..) {
        let peer = start(&mut copy, random, 1000);
        assert_eq!(peer.boot.number, number);
        let refused = ask(&peer).expect_err("a copy");
        assert!(
            matches!(refused, PeerRefused::Twin(_) | PeerRefused::OtherLine { .. }),
            "{refused}"
        );
    }
    ask(&start(&mut went_on, 3, 10)).expect("the directory that went on");
    // One that was taken within a boot lost what was told, and writes more of its own then.
    let mut copy = went_on.clone();
    let refused = ask(&start(&mut copy, 300, 9)).expect_err("it has less");
    assert!(matches!(refused, PeerRefused::RecoveredLess { .. }), "{refused}");
    let refused = ask(&start(&mut copy, 301, 50)).expect_err("it has more, but not that");
    assert!(matches!(refused, PeerRefused::OtherLine { .. }), "{refused}");
    // Those who refuse remember it.
    admit(&mut table, &start(&mut copy, 302, 50)).expect_err("a copy");
    admit(&mut table, &start(&mut went_on, 4, 10)).expect("the directory that went on");
}

#[test]
fn a_version_that_does_not_say_what_it_recovered_is_not_checked() {
    let mut table = PeerTable::default();
    admit(&mut table, &PeerIdentity { recovered: recovered(&[7]), ..peer(1, 1) })
        .expect("a first boot");
    admit(&mut table, &peer(2, 2)).expect("it says nothing");
    let less = PeerIdentity { recovered: recovered(&[6]), ..peer(3, 3) };
    admit(&mut table, &less).expect_err("what was told before is not forgotten");
}

#[test]
fn a_sync_is_noted_only_for_the_boot_that_was_admitted() {
    let mut table = PeerTable::default();
    let (node, boot, shard) = (NodeId(2), Boot { number: 2, random: 7 }, ShardId(0));
    assert!(!table.synced(node, boot, shard, GroupNumber(1)), "never seen");
    admit(&mut table, &peer(2, 7)).expect("a first boot");
    for other in [
        Boot { number: 1, random: 7 },
        Boot { number: 2, random: 8 },
        Boot { number: 3, random: 7 },
    ] {
        assert!(!table.synced(node, other, shard, GroupNumber(1)));
    }
    assert!(table.synced(node, boot, shard, GroupNumber(1)));
    assert!(!table.synced(node, boot, shard, GroupNumber(1)));
}

#[test]
fn what_follows_from_a_barred_start_is_another_line() {
    let mut table = PeerTable::default();
    let with = |number, random, earlier: &[u64]| PeerIdentity {
        earlier: EarlierBoots::new(earlier.to_vec()),
        ..peer(number, random)
    };
    let other_line = |number| Err(PeerRefused::OtherLine { node: NodeId(2), number });
    admit(&mut table, &with(3, 30, &[20])).expect("never seen");
    let check = |table: &PeerTable, peer: &PeerIdentity| table.check(&own(), peer);
    assert_eq!(check(&table, &with(4, 40, &[30, 20])), Ok(true));
    assert_eq!(check(&table, &with(4, 40, &[])), Ok(true), "an older version says nothing");
    assert_eq!(check(&table, &with(4, 41, &[31, 20])), other_line(4), "a copy went on from boot 2");
    // A copy that was taken within boot 3 has it among its own, but lost what was said since.
    table.synced(NodeId(2), Boot { number: 3, random: 30 }, ShardId(0), GroupNumber(9));
    let copy = PeerIdentity { recovered: recovered(&[8]), ..with(4, 41, &[30]) };
    for hello in 1..=2 {
        let refused = admit(&mut table, &copy);
        assert!(
            matches!(refused, Err(PeerRefused::RecoveredLess { .. })),
            "hello {hello}: {refused:?}"
        );
    }
    assert_eq!(check(&table, &with(4, 41, &[30])), other_line(4));
    assert_eq!(check(&table, &with(5, 51, &[41, 30])), other_line(5));
    assert_eq!(check(&table, &with(5, 50, &[40, 30])), Ok(true), "the directory that went on");
}

/// What a node says of itself, or of its journal.
#[derive(Clone, Debug)]
enum Step {
    Synced { boot: Boot, shard: u16, group: u64 },
    Start { boot: Boot, recovered: Vec<u64> },
}

fn any_step() -> impl Strategy<Value = Step> {
    let boot = || (0u64..5, 0u64..2).prop_map(|(number, random)| Boot { number, random });
    prop_oneof![
        (boot(), 0u16..3, 0u64..9).prop_map(|(boot, shard, group)| Step::Synced {
            boot,
            shard,
            group
        }),
        (boot(), proptest::collection::vec(0u64..9, 0..4))
            .prop_map(|(boot, recovered)| Step::Start { boot, recovered }),
    ]
}

proptest! {
    /// However a node's boots and words follow each other: nothing that was remembered goes down,
    /// and a new start is admitted only with all of it.
    #[test]
    fn what_was_synced_never_goes_down(steps in proptest::collection::vec(any_step(), 0..30)) {
        let mut table = PeerTable::default();
        for step in steps {
            let before = table.peers().get(&NodeId(2)).cloned().unwrap_or_default();
            match step {
                Step::Synced { boot, shard, group } => {
                    let (shard, group) = (ShardId(shard), GroupNumber(group));
                    let counts = !table.peers().is_empty() && before.boot == boot && before.synced.get(&shard) < Some(&group);
                    prop_assert_eq!(table.synced(NodeId(2), boot, shard, group), counts);
                }
                Step::Start { boot, recovered: groups } => {
                    let start = PeerIdentity { recovered: recovered(&groups), ..peer(boot.number, boot.random) };
                    let has = |(shard, group): (&ShardId, &GroupNumber)| start.recovered.get(shard).unwrap_or(&GroupNumber(0)) >= group;
                    let has_all = groups.is_empty() || before.synced.iter().all(has);
                    if admit(&mut table, &start).is_ok() && boot != before.boot {
                        prop_assert!(has_all && boot.number >= before.boot.number);
                    }
                }
            }
            let now = table.peers().get(&NodeId(2)).cloned().unwrap_or_default();
            prop_assert!(now.boot.number >= before.boot.number);
            prop_assert!(before.synced.iter().all(|(shard, group)| now.synced.get(shard) >= Some(group)));
        }
    }
}
