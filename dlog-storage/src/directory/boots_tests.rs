//! Tests of the file `boots`.

use super::*;
use crate::SimDisk;
use proptest::prelude::*;

const NODE: NodeId = NodeId(7);

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn groups(of: &[(u16, u64)]) -> BTreeMap<ShardId, GroupNumber> {
    of.iter().map(|(shard, group)| (ShardId(*shard), GroupNumber(*group))).collect()
}

/// The bytes of version 2: a change here breaks every data directory.
#[test]
fn golden_bytes() {
    let boot = |number, random| Boot { number, random };
    let one = PeerStarts {
        boot: boot(1, 2),
        synced: groups(&[(0, 5), (3, 6)]),
        barred: Some(boot(1, 9)),
    };
    let other = PeerStarts { boot: boot(3, 4), ..PeerStarts::default() };
    let bytes = encode(&BTreeMap::from([(NODE, one), (NodeId(8), other)]));
    let expected = concat!(
        "444c4f4742545300",
        "02000000",
        "02000000",
        "07000000",
        "0100000000000000",
        "0200000000000000",
        "02000000",
        "0000",
        "0500000000000000",
        "0300",
        "0600000000000000",
        "0100000000000000",
        "0900000000000000",
        "08000000",
        "0300000000000000",
        "0400000000000000",
        "00000000",
        "0000000000000000",
        "0000000000000000",
    );
    assert_eq!(hex(&bytes[..bytes.len() - 4]), expected);
    assert_eq!(&bytes[bytes.len() - 4..], crc32c::crc32c(&bytes[..bytes.len() - 4]).to_le_bytes());
}

#[test]
fn another_version_is_not_read() {
    for version in [1, 3] {
        let bytes = whole_file::seal([MAGIC.as_slice(), &[version, 0, 0, 0], &[0; 4]].concat());
        assert!(decode(&bytes).expect_err("not known").contains(&format!("version {version}")));
    }
}

#[test]
fn what_is_remembered_survives_power_loss_once_saved() {
    let disk = SimDisk::with_seed(3);
    assert_eq!(load(&disk, "").expect("none yet"), BTreeMap::new());
    let peers =
        BTreeMap::from([(NODE, PeerStarts { synced: groups(&[(0, 7)]), ..PeerStarts::default() })]);
    save(&disk, "", &peers).expect("saved");
    disk.crash();
    assert_eq!(load(&disk, "").expect("readable"), peers);
    disk.flip("boots", 20, 1);
    assert!(matches!(load(&disk, ""), Err(StorageError::NeedsOperator { .. })));
}

fn any_peers() -> impl Strategy<Value = BTreeMap<NodeId, PeerStarts>> {
    let boot =
        |from| (from..5u64, any::<u64>()).prop_map(|(number, random)| Boot { number, random });
    let synced = proptest::collection::btree_map(
        (0u16..3).prop_map(ShardId),
        (0u64..9).prop_map(GroupNumber),
        0..4,
    );
    let starts = (boot(0), synced, proptest::option::of(boot(1)))
        .prop_map(|(boot, synced, barred)| PeerStarts { boot, synced, barred });
    proptest::collection::btree_map((0u32..9).prop_map(NodeId), starts, 0..5)
}

proptest! {
    #[test]
    fn what_is_written_is_read(peers in any_peers()) {
        prop_assert_eq!(decode(&encode(&peers)), Ok(peers));
    }

    #[test]
    fn a_flipped_bit_is_found(peers in any_peers(), bit in any::<proptest::sample::Index>()) {
        let mut bytes = encode(&peers);
        let bit = bit.index(bytes.len() * 8);
        bytes[bit / 8] ^= 1 << (bit % 8);
        prop_assert!(decode(&bytes).is_err());
    }

    #[test]
    fn any_bytes_are_read_without_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), version in 0u8..4) {
        let _ = decode(&bytes);
        let _ = decode(&whole_file::seal([MAGIC.as_slice(), &[version, 0, 0, 0], &bytes].concat()));
    }
}
