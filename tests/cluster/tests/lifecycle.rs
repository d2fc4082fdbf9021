//! The lifecycle test: three real nodes live through a seeded sequence of [`OPERATIONS`]. After
//! every few of them, all [`READERS`] are compared with a model of what the cluster must hold.
//!
//! A new operation or reader is one function and one line in its table. An operation changes the
//! cluster and the model alike, and notes what it does. A reader panics at a difference.
//!
//! | variable | means |
//! |---|---|
//! | `DLOG_LIFECYCLE_SECONDS` | `fresh_seeds` begins new lives for so long (`make lifecycle`) |
//! | `DLOG_TEST_SEED` | its first seed. Even seeds run a closed cluster; multiples of 3 begin with the last release |
//! | `DLOG_LIFECYCLE_ROUNDS` | the length of its lives, in rounds of all operations |
//! | `DLOG_LIFECYCLE_WITHOUT` | names of operations and readers to leave out, with commas between |

mod addresses;
mod backup;
mod compaction;
mod defaults;
mod encryption;
mod faults;
mod filters;
mod full;
mod groups;
mod http;
mod jobs;
mod kafka;
mod letters;
mod life;
mod logins;
mod mirror;
mod model;
mod nodes;
mod producers;
mod queues;
mod readers;
mod replicas;
mod schemas;
mod settings;
mod sql;
mod survivor;
mod table;
mod tiering;
mod topics;
mod transactions;
mod workers;

use dlog_cluster_tests::{Random, Turn, binary};
use life::Life;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

type Action = fn(&mut Life);

/// Each operation with its name, and how often it comes in one round.
const OPERATIONS: &[(&str, usize, Action)] = &[
    ("create", 1, topics::create),
    ("grow", 1, topics::grow),
    ("grow-encrypted", 1, encryption::produce_to_an_added_partition),
    ("alter", 1, topics::alter),
    ("alter-kafka", 1, settings::alter),
    ("defaults", 1, defaults::set_short_retention),
    ("trim", 3, topics::trim),
    ("expire", 1, topics::expire),
    ("compact", 1, compaction::compact),
    ("purge", 1, compaction::purge),
    ("tier-on", 2, tiering::turn_on),
    ("tier-off", 1, tiering::turn_off),
    ("tier-drop", 1, tiering::wait_for_a_drop),
    ("tier-away", 1, tiering::unmount_for_a_moment),
    ("fill", 1, full::fill),
    ("delete", 1, topics::delete),
    ("recreate", 1, topics::recreate),
    ("produce-grpc", 2, producers::by_grpc),
    ("produce-encrypted", 2, encryption::produce),
    ("produce-kafka", 3, producers::by_kafka),
    ("produce-kafka-overlapping", 3, producers::by_kafka_overlapping),
    ("produce-http", 2, producers::by_http),
    ("transaction-grpc", 1, transactions::by_grpc),
    ("transaction-encrypted", 1, encryption::produce_in_transactions),
    ("transaction-kafka", 3, transactions::by_kafka),
    ("commit-grpc", 1, groups::read_by_grpc),
    ("commit-filtered", 1, filters::read_in_a_group),
    ("commit-decrypting", 1, encryption::read_in_a_group),
    ("commit-kafka", 3, groups::read_by_kafka),
    ("workers", 2, workers::finish_a_topic),
    ("queue", 2, queues::finish_a_topic),
    ("jobs", 2, jobs::work),
    ("table-write", 2, table::write),
    ("table-replica", 1, table::replace_a_replica),
    ("seek", 1, groups::seek),
    ("move-replicas", 1, nodes::move_replicas),
    ("move-leader", 1, nodes::move_leader),
    ("replicas-up-down", 1, replicas::raise_and_lower),
    ("new-address", 1, addresses::move_one),
    ("new-addresses", 1, addresses::move_all),
    ("lose-majority", 1, survivor::lose_the_majority),
    ("restart", 1, nodes::restart),
    ("kill", 1, nodes::kill),
    ("kill-all", 1, nodes::kill_all),
    ("recover", 1, nodes::recover),
    ("rotate-token", 1, nodes::rotate_token),
    ("backup", 2, backup::back_up),
];

const READERS: &[(&str, Action)] = &[
    ("describe", readers::description),
    ("settings", settings::read_back),
    ("leaders", readers::leaders),
    ("tier", tiering::status),
    ("replicas", readers::each_replica),
    ("last", readers::last_records),
    ("time", readers::seeks_by_time),
    ("kafka", groups::kafka_resumes),
    ("kafka-rack", groups::kafka_resumes_in_a_rack),
    ("lag", groups::lag),
    ("pages", http::pages),
    ("events", http::events),
    ("newest", http::newest),
    ("export", http::export),
    ("filter-grpc", filters::by_grpc),
    ("filter-http", filters::by_http),
    ("decrypt", encryption::read),
    ("table", table::read),
    ("job-counts", jobs::count),
    ("sql", sql::read),
    ("restore", backup::restore),
    ("mirror", mirror::copy),
    ("logins", logins::each_way),
    ("apply", logins::declared_user),
];

/// What a life that begins with the last release does until its upgrade.
const BEFORE_UPGRADE: &[(&str, Action)] = &[
    ("produce-grpc", producers::by_grpc),
    ("create", topics::create),
    ("produce-http", producers::by_http),
    ("tier-on", tiering::turn_on),
    ("transaction-grpc", transactions::by_grpc),
    ("transaction-kafka", transactions::by_kafka),
    ("compact", compaction::compact),
    ("commit-grpc", groups::read_by_grpc),
    ("produce-encrypted", encryption::produce),
    ("backup", backup::back_up),
    ("commit-filtered", filters::read_in_a_group),
    ("filter-grpc", filters::by_grpc),
    ("table-write", table::write),
    ("mirror", mirror::copy),
    ("logins", logins::each_way),
    ("produce-grpc", producers::by_grpc),
];

/// What every life must have seen, unless something was left out.
const CASES: &[&str] = &[
    "a read from the store",
    "a Fetch at a follower",
    "a filter by gRPC with values",
    "a filter by gRPC without values",
    "a filter in a group with values",
    "a filter in a group without values",
    "a filter by HTTP with values",
    "a filter by HTTP without values",
    "a full partition",
    "decryption in a group",
    "decryption over a gap",
    "decryption from the store",
    "decryption after a restore",
];

/// Operations between two comparisons.
const COMPARE_EVERY: usize = 4;
/// Rounds of a life with a fresh seed. One with a fixed seed has one.
const LONG_ROUNDS: usize = 3;

fn is_left_out(name: &str) -> bool {
    std::env::var("DLOG_LIFECYCLE_WITHOUT")
        .is_ok_and(|names| names.split(',').any(|one| one == name))
}

/// All operations in a random order, so that even a short life has each of them.
fn round(random: &mut Random) -> Vec<(&'static str, Action)> {
    let each = OPERATIONS
        .iter()
        .flat_map(|&(name, times, action)| std::iter::repeat_n((name, action), times));
    let mut all = Vec::from_iter(each);
    for last in (1..all.len()).rev() {
        all.swap(last, random.below(last + 1));
    }
    all
}

fn live(seed: u64, rounds: usize) {
    let mut turn = Turn::take("lifecycle");
    turn.keep_if_failed();
    let released = seed.is_multiple_of(3).then(binary::released).and_then(Result::ok);
    let mut life = Life::begin(turn.dir(), seed, released.as_deref());
    let mut random = Random::of_seed(seed);
    // Each action draws from a generator of its own, so that leaving one out doesn't change the
    // rest.
    let mut act = |life: &mut Life, name: &'static str, action: Action| {
        (life.doing, life.random) = (name, Random::of_seed(random.number()));
        if !is_left_out(name) {
            action(life);
        }
    };
    act(&mut life, "jobs", jobs::work);
    if released.is_some() {
        BEFORE_UPGRADE.iter().for_each(|&(name, action)| act(&mut life, name, action));
        act(&mut life, "upgrade", nodes::upgrade);
    }
    let mut order = Random::of_seed(!seed);
    let mut steps = Vec::from_iter((0..rounds).flat_map(|_| round(&mut order)));
    // Whatever the order was, a comparison reads from the store.
    steps.push(("tier-drop", tiering::wait_for_a_drop));
    // The loss of the store comes late, because it takes most records along.
    let last: &[(&str, Action)] = &[
        ("jobs", jobs::work),
        ("schemas", schemas::write_and_decode),
        ("tier-reset", tiering::lose_the_store),
        ("limits", topics::create_too_many_partitions),
    ];
    for few in steps.chunks(COMPARE_EVERY).chain([last]) {
        few.iter().for_each(|&(name, action)| act(&mut life, name, action));
        READERS.iter().for_each(|&(name, action)| act(&mut life, name, action));
        life.note("(all readers agree)");
    }
    eprintln!("lifecycle: {:#?}", life.seen);
    let missed = Vec::from_iter(CASES.iter().filter(|case| !life.seen.contains_key(**case)));
    assert!(
        missed.is_empty() || std::env::var_os("DLOG_LIFECYCLE_WITHOUT").is_some(),
        "this life lacked {missed:?}"
    );
    life.end();
}

#[test]
fn of_a_closed_cluster() {
    live(2, 1);
}

#[test]
fn of_an_open_cluster() {
    live(1, 1);
}

mod slow {
    use dlog_cluster_tests::{binary, skip};

    #[test]
    fn of_a_cluster_that_began_with_the_last_release() {
        match binary::released() {
            Ok(_) => super::live(3, 1),
            Err(why) => skip("a life with an upgrade", &why),
        }
    }
}

/// Goes on after a life that fails, and names all that did.
#[test]
#[ignore = "make lifecycle runs it"]
fn fresh_seeds() {
    let seconds = std::env::var("DLOG_LIFECYCLE_SECONDS").expect("DLOG_LIFECYCLE_SECONDS is set");
    let wanted = Duration::from_secs(seconds.parse().expect("DLOG_LIFECYCLE_SECONDS is a number"));
    let rounds = std::env::var("DLOG_LIFECYCLE_ROUNDS")
        .map_or(LONG_ROUNDS, |rounds| rounds.parse().expect("a number"));
    let (began, first) = (Instant::now(), Random::seed("lifecycle"));
    let mut failed = Vec::new();
    for seed in first.. {
        let passed = catch_unwind(AssertUnwindSafe(|| live(seed, rounds))).is_ok();
        eprintln!(
            "lifecycle: seed {seed} {} after {:.0?}",
            if passed { "passed" } else { "FAILED" },
            began.elapsed()
        );
        failed.extend((!passed).then_some(seed));
        if began.elapsed() >= wanted {
            break;
        }
    }
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
}
