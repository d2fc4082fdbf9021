//! A crowd logs in at once, as after an outage of a network, while a program writes.

use super::{Secured, runtime};
use dlog_client::{Client, ClientOptions, Producer, ProducerOptions, Record, TimestampMs};
use dlog_cluster_tests::{Turn, short_or_full, wait};
use dlog_protocol::tls::TlsClient;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

/// Kafka's request `SaslHandshake` in version 0.
const SASL_PLAIN: &[u8] = b"\0\x11\0\0\0\0\0\x01\xff\xff\0\x05PLAIN";

/// Logs in as a Kafka client. A whole client would cost the test's thread more than the node.
async fn log_in(address: &str, tls: &TlsClient, secret: &str) -> std::io::Result<()> {
    let mut wire = tls.connect(address).await?;
    for request in [SASL_PLAIN, secret.as_bytes()] {
        wire.write_all(&[&(request.len() as u32).to_be_bytes(), request].concat()).await?;
        wire.flush().await?;
        // A refusal closes the connection.
        let mut answer = vec![0; wire.read_u32().await? as usize];
        wire.read_exact(&mut answer).await?;
    }
    Ok(())
}

/// Tries until the login succeeds, with the timeout and the pauses of Java's client.
async fn insist(address: String, tls: TlsClient, secret: String) {
    let mut pause = Duration::from_millis(50);
    while !matches!(timeout(Duration::from_secs(10), log_in(&address, &tls, &secret)).await, Ok(Ok(()))) {
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(Duration::from_secs(1));
    }
}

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
    let turn = Turn::alone("login-storm");
    let secured = Secured::closed(&turn, 3);
    secured.cluster.create_topic("t", 1, &[]);
    let (login, runtime) = (secured.user("shop", "--write t"), runtime());
    let addresses = Vec::from_iter(secured.cluster.nodes.iter().map(|node| node.options().client_address()));
    let tls = TlsClient::new(&std::fs::read(secured.path("certs/ca.crt")).expect("the CA"), None).expect("valid");
    let secret = format!("\0shop\0{}", login.token().expect("a user's").reveal());
    let options = ClientOptions::new(addresses.clone()).with_timeout(wait::LONG);
    let producer = runtime.block_on(async {
        let client = Client::connect_with(options, login).await.expect("logged in");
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
            let logins = addresses.into_iter().cycle().take(count).map(|at| insist(at, tls.clone(), secret.clone()));
            timeout(wait::LONG * 3, tokio::task::JoinSet::from_iter(logins).join_all()).await.expect("in time");
        });
        began.elapsed()
    });
    let during = runtime.block_on(p99(&producer, || crowd.is_finished()));
    let took = crowd.join().expect("all get in");
    eprintln!("{count} logins took {took:.1?}; p99 of another's acks: {before:.1?} before, {during:.1?} meanwhile");
    secured.finish();
}
