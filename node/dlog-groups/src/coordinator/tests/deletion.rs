//! Deleting the committed offsets of a group that has members.

use super::*;

const OTHER: Partition = (TopicId(4), PartitionIndex(0));

/// Asks to delete the committed offsets of the topics `t` and `u`, while a member of this kind
/// reads `t`. Returns the answer, and the partitions that still have one.
fn delete_beside(kind: &str) -> (Result<Answer, GroupError>, Vec<Partition>) {
    let mut world = World::new();
    let positions =
        [PARTITION, OTHER].map(|partition| (partition, CommittedOffset::default())).into();
    world.send(Request::Commit(Commit { from: outside("g"), positions }));
    world.send(Request::Join(Join { kind: kind.to_owned(), ..joins("m", "") }));
    world.pass(300);
    let topics = vec![("t".to_owned(), vec![PARTITION]), ("u".to_owned(), vec![OTHER])];
    let request = world.send(Request::DeleteUnusedOffsets { group: "g".to_owned(), topics });
    let left = crate::committed_offsets::read(&world.state, "g", None);
    (world.answer(request), left.into_iter().map(|(partition, _)| partition).collect())
}

#[test]
fn only_the_topics_that_a_member_reads_keep_their_committed_offsets() {
    let results = Answer::Deleted(vec![Err(GroupError::Subscribed), Ok(())]);
    assert_eq!(delete_beside(CONSUMER), (Ok(results), vec![PARTITION]));
}

#[test]
fn a_group_of_another_program_keeps_all() {
    assert_eq!(delete_beside("connect"), (Err(GroupError::HasMembers), vec![PARTITION, OTHER]));
}
