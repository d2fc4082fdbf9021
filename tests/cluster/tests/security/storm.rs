//! A crowd logs in at once, as after an outage of a network, while a program writes.

use super::{Secured, runtime};
use dlog_client::{Client, ClientOptions, Producer, ProducerOptions, Record, TimestampMs};
use dlog_cluster_tests::{Turn, short_or_full, wait};
use std::time::{Duration, Instant};

/// The p99 of single records until `is_over`.
async fn p99(producer: &Producer, is_over: impl Fn() -> bool) -> Duration {
    let mut times = Vec::new();
    while times.is_empty() || !is_over() {
        let began = Instant::now();
        producer.send("t", None, Record::new(TimestampMs::NONE, "x")).await.expect("queued").await.expect("acked");
        times.push(began.elapsed());
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    times.sort_unstable();
    times[times.len() * 99 / 100]
}

#[test]
fn all_of_a_crowd_get_in_and_others_go_on() {
    let turn = Turn::take("login-storm");
    let secured = Secured::closed(&turn, 3);
    secured.cluster.create_topic("t", 1, &[]);
    let (login, runtime) = (secured.user("shop", "--write t"), runtime());
    let options = Vec::from_iter(
        secured
            .cluster
            .nodes
            .iter()
            .map(|node| ClientOptions::new([node.options().client_address()]).with_timeout(wait::LONG)),
    );
    let producer = runtime.block_on(async {
        let client = Client::connect_with(options[0].clone(), login.clone()).await.expect("logged in");
        client.producer(ProducerOptions::default()).expect("valid")
    });
    let (count, began) = (short_or_full(300, 10_000), Instant::now());
    let before = runtime.block_on(p99(&producer, || began.elapsed().as_millis() > count as u128));
    let crowd = std::thread::spawn(move || {
        // The crowd would have machines of its own.
        let _ = rustix::process::nice(short_or_full(0, 19));
        let mut handles = rustix::process::getrlimit(rustix::process::Resource::Nofile);
        handles.current = handles.maximum;
        let _ = rustix::process::setrlimit(rustix::process::Resource::Nofile, handles);
        let began = Instant::now();
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(async {
            let logins =
                options.into_iter().cycle().take(count).map(|options| Client::connect_with(options, login.clone()));
            tokio::task::JoinSet::from_iter(logins.map(|login| async { drop(login.await.expect("logged in")) }))
                .join_all()
                .await;
        });
        began.elapsed()
    });
    let during = runtime.block_on(p99(&producer, || crowd.is_finished()));
    let took = crowd.join().expect("all get in");
    eprintln!("{count} logins took {took:.1?}; p99 of another's acks: {before:.1?} before, {during:.1?} meanwhile");
    secured.finish();
}
