//! The rules of pools and reservations, without sockets.

use super::parts::{self, SMALL_PART_BYTES, Unsent};
use super::*;
use bytes::Bytes;
use std::future::pending;
use std::pin::{Pin, pin};
use std::task::{Context, Waker};
use std::time::Duration;

const LIMIT: usize = 64 * MIB;
const SOON: Duration = Duration::from_millis(10);
const NEVER: Duration = Duration::from_secs(3600);
const PATIENT: Deadlines = Deadlines { memory: NEVER, client: NEVER, client_if_short: NEVER };

fn take(pool: &Pool, bytes: usize) -> Option<Reservation> {
    let mut reservation = pool.reservation();
    reservation.try_resize(bytes).ok().map(|()| reservation)
}

/// As many reservations of this size as the pool gives.
fn fill(pool: &Pool, bytes: usize) -> Vec<Reservation> {
    std::iter::from_fn(|| take(pool, bytes)).collect()
}

fn is_ready(future: Pin<&mut impl Future>) -> bool {
    future.poll(&mut Context::from_waker(Waker::noop())).is_ready()
}

#[tokio::test]
async fn small_reservations_never_wait_for_large_ones() {
    let pool = Pool::with_deadlines(LIMIT, PATIENT);
    let (mut held, mut large) = (fill(&pool, 4 * MIB), pool.reservation());
    assert!(!is_ready(pin!(large.resize(4 * MIB))));
    for bytes in [2 * MIB, 256 * KIB, 16 * KIB] {
        let more = fill(&pool, bytes);
        assert!(more.len() >= 8, "{} of {bytes} bytes", more.len());
        held.extend(more);
    }
    assert_eq!(pool.used(), LIMIT + 4 * MIB, "the limit, and one reservation above it");
    drop(held);
    assert_eq!((pool.used(), pool.waiting()), (0, 0));
}

#[tokio::test]
async fn an_announced_length_takes_no_memory_and_no_lane_for_small_requests() {
    let pool = Pool::new(LIMIT);
    let announce = || Arriving::new(100 * MIB, pool.reservation());
    let silent: Vec<Arriving> = (0..50).map(|_| announce()).collect();
    assert_eq!((silent.len(), pool.used()), (50, 0));
    let begun =
        std::iter::repeat_with(announce).map_while(|mut one| one.try_push(b"x").ok().map(|()| one));
    let begun: Vec<Arriving> = begun.collect();
    assert_eq!(pool.used(), begun.len() * 16 * KIB);
    assert!(take(&pool, KIB).is_some() && take(&pool, MIB).is_some());
}

#[tokio::test]
async fn half_received_requests_all_finish_within_the_limit() {
    let (pool, length) = (Pool::with_deadlines(MIB, PATIENT), 3 * MIB);
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..20 {
        let pool = pool.clone();
        tasks.spawn(async move {
            let mut request = Arriving::new(length, pool.reservation());
            while request.missing() > 0 {
                request.reserve(16 * KIB).await.expect("its turn comes");
                request.try_push(&[7; 16 * KIB]).expect("reserved");
                assert!(pool.used() <= MIB + length);
                tokio::task::yield_now().await;
            }
            request.finish().0.len()
        });
    }
    assert_eq!(tasks.join_all().await, [length; 20]);
    assert_eq!(pool.used(), 0);
}

#[tokio::test]
async fn the_oldest_waiter_is_next_and_a_cancelled_wait_loses_nothing() {
    let pool = Pool::with_deadlines(LIMIT, PATIENT);
    let (mut older, mut younger) = (pool.reservation(), pool.reservation());
    let first = take(&pool, 100 * MIB);
    {
        let (mut second, mut third) =
            (pin!(older.resize(90 * MIB)), pin!(younger.resize(80 * MIB)));
        assert!(!is_ready(third.as_mut()) && !is_ready(second.as_mut()));
        drop(first);
        assert!(!is_ready(third));
    }
    assert_eq!((older.bytes(), younger.bytes(), pool.used()), (90 * MIB, 0, 90 * MIB));
    older.shrink_to(KIB);
    assert_eq!(younger.try_resize(80 * MIB), Ok(()), "what has shrunk is back within the limit");
}

#[tokio::test]
async fn a_wait_for_memory_has_a_deadline() {
    let pool = Pool::with_deadlines(LIMIT, Deadlines { memory: SOON, ..PATIENT });
    assert_eq!(pool.reservation().resize(RESERVATION_BYTES_MAX + 1).await, Err(NoMemory));
    let _held = fill(&pool, 4 * MIB);
    assert_eq!(pool.reservation().resize(4 * MIB).await, Err(NoMemory));
    assert_eq!(pool.waiting(), 0);
}

#[tokio::test]
async fn a_trickle_of_bytes_does_not_extend_the_deadline() {
    let mut request =
        Pool::with_deadlines(LIMIT, Deadlines { client: 5 * SOON, ..PATIENT }).reservation();
    let mut bytes = 0;
    while request.wait_for_client(tokio::time::sleep(SOON)).await.is_ok() {
        request.transferred(1);
        bytes += 1;
        assert!(bytes < 1000, "the client is never cut off");
    }
    request.transferred(MIB);
    assert_eq!(request.wait_for_client(tokio::task::yield_now()).await, Ok(()), "it has caught up");
}

#[tokio::test]
async fn a_stalled_client_loses_only_memory_that_others_lack() {
    let pool = Pool::with_deadlines(LIMIT, Deadlines { client_if_short: SOON, ..PATIENT });
    let (mut large, mut small) =
        (take(&pool, 100 * MIB).expect("free"), take(&pool, KIB).expect("free"));
    assert_eq!(large.wait_for_client(tokio::time::sleep(3 * SOON)).await, Ok(()));
    let stalled = async move { large.wait_for_client(pending::<()>()).await };
    let mut next = pool.reservation();
    tokio::select! {
        biased;
        _ = small.wait_for_client(pending::<()>()) => panic!("the waiter can't use this memory"),
        ended = async { tokio::join!(stalled, next.resize(100 * MIB)) } => assert_eq!(ended, (Err(TooSlow), Ok(()))),
    }
}

#[tokio::test]
async fn optional_bytes_get_fewer_as_the_pool_fills() {
    let pool = Pool::new(LIMIT);
    let answer = |_| {
        let mut answer = pool.reservation();
        answer.grow_if_spare(16 * MIB);
        answer
    };
    let answers: Vec<Reservation> = (0..40).map(answer).collect();
    assert!(answers.is_sorted_by(|earlier, later| earlier.bytes() >= later.bytes()));
    assert_eq!((answers[0].bytes(), answers[39].bytes()), (8 * MIB, 256 * KIB));
    assert!(pool.used() < LIMIT && take(&pool, 8 * MIB).is_some());
}

#[tokio::test]
async fn attached_memory_lasts_as_long_as_any_slice() {
    let pool = Pool::new(LIMIT);
    let slice = take(&pool, 5).expect("free").attach(Bytes::from("hello")).slice(1..);
    assert_eq!((&slice[..], pool.used()), (&b"ello"[..], 5));
    drop(slice);
    assert_eq!(pool.used(), 0);
}

#[tokio::test]
async fn an_answer_is_released_as_its_parts_are_read() {
    let (answers, pieces) = (Pool::new(LIMIT), [0, 1, 2].map(|byte| Bytes::from(vec![byte; MIB])));
    let (sender, mut receiver) = parts::channel(&Pool::new(LIMIT), NEVER);
    let mut memory = take(&answers, 3 * MIB).expect("free");
    let reading = async {
        let (mut read, mut used) = (Vec::new(), Vec::new());
        while read.len() < 3 * MIB {
            read.extend_from_slice(&receiver.recv().await.expect("more"));
            used.push(answers.used() / MIB);
        }
        used.dedup();
        (read, used)
    };
    let (sent, (read, used)) =
        tokio::join!(sender.send(pieces.clone().into(), &mut memory), reading);
    assert!(sent.is_ok() && read == pieces.concat());
    assert_eq!(used, [3, 2, 1, 0]);
}

#[tokio::test]
async fn an_unread_answer_leaves_two_parts_which_are_small_if_their_pool_is_full() {
    let (sender, mut receiver) = parts::channel(&Pool::new(0), SOON);
    let sent =
        sender.send([Bytes::from(vec![0; MIB])].into(), &mut Pool::new(LIMIT).reservation()).await;
    assert_eq!(sent, Err(Unsent::TooSlow));
    let left: Vec<usize> =
        std::iter::from_fn(|| receiver.try_recv().ok()).map(|part| part.len()).collect();
    assert_eq!(left, [SMALL_PART_BYTES; 2]);
}

#[tokio::test]
async fn heavy_work_runs_elsewhere_and_its_tasks_run_here() {
    let thread = || std::thread::current().id();
    let work = move || async move {
        tokio::time::sleep(Duration::from_millis(1)).await;
        (thread(), tokio::spawn(async move { thread() }).await.expect("it ran"))
    };
    assert_eq!(heavy::run_if(false, work()).await, (thread(), thread()));
    let (own, spawned) = heavy::run_if(true, work()).await;
    assert!(own != thread() && spawned == thread());
}
