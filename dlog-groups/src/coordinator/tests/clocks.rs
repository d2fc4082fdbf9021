//! What a coordinator with a wrong wall clock has stored expires neither early nor much too late.

use super::*;
use crate::committed_offsets::KEPT;

const KEPT_MS: i64 = KEPT.as_millis() as i64;
const RIGHT_MS: i64 = 1_800_000_000_000;

/// Checks for expiry at a time that all nodes agree on. Returns the number of stored keys.
fn keys_left_at(world: &mut World, wall_ms: i64) -> usize {
    world.now = Now { wall_ms, is_wall_trusted: true, ..world.now };
    let mut outcome = Outcome::default();
    world.coordinator.expire(world.now, &world.state, |_| true, &mut outcome);
    world.coordinator.finish(world.now, &mut outcome);
    world.keep(outcome);
    world.state.0.len()
}

#[test]
fn an_offset_counts_from_the_next_agreement() {
    for (wrong_by_ms, is_wall_trusted) in [(-5 * KEPT_MS, false), (5 * KEPT_MS, false), (5 * KEPT_MS, true)] {
        let mut world = World::new();
        world.now = Now { wall_ms: RIGHT_MS + wrong_by_ms, is_wall_trusted, ..world.now };
        let mut outcome = step_with_commit(&mut world);
        world.coordinator.finish(world.now, &mut outcome);
        world.keep(outcome);
        for (later_ms, keys) in [(0, 2), (KEPT_MS - 1, 2), (KEPT_MS, 0)] {
            world.fail_over();
            assert_eq!(keys_left_at(&mut world, RIGHT_MS + later_ms), keys, "{wrong_by_ms} off, after {later_ms}");
        }
    }
}
