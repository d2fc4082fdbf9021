//! A crowd logs in at once, as after an outage of a network, or guesses passwords, while a program
//! writes.

use crate::security::{Secured, runtime};
use dlog_client::{Client, ClientOptions, Producer, ProducerOptions, Record, TimestampMs};
use dlog_cluster_tests::{Turn, full, short_or_full, wait};
use dlog_protocol::tls::TlsClient;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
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
    while !matches!(
        timeout(Duration::from_secs(10), log_in(&address, &tls, &secret)).await,
        Ok(Ok(()))
    ) {
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(Duration::from_secs(1));
    }
}

/// The p99 of single records until `is_over`.
async fn p99(producer: &Producer, is_over: impl Fn() -> bool) -> Duration {
    let mut times = Vec::new();
    while times.is_empty() || !is_over() {
        let began = Instant::now();
        producer
            .send("t", None, Record::new(TimestampMs::NONE, "x"))
            .await
            .expect("queued")
            .await
            .expect("acked");
        times.push(began.elapsed());
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    times.sort_unstable();
    times[times.len() * 99 / 100]
}

/// Where the crowd goes, and the program that writes meanwhile.
struct Target {
    addresses: Vec<String>,
    tls: TlsClient,
    secret: String,
    producer: Producer,
}

impl Target {
    fn of(secured: &Secured, runtime: &Runtime) -> Target {
        secured.cluster.create_topic("t", 1, &[]);
        let login = secured.user("shop", "--write t");
        let addresses = Vec::from_iter(
            secured.cluster.nodes.iter().map(|node| node.options().client_address()),
        );
        let tls = TlsClient::new(login.ca().as_bytes(), None).expect("valid");
        let secret = format!("\0shop\0{}", login.token().expect("a user's").reveal());
        let options = ClientOptions::new(addresses.clone()).with_timeout(wait::LONG);
        let producer = runtime.block_on(async {
            let client = Client::connect_with(options, login).await.expect("logged in");
            client.producer(ProducerOptions::default()).expect("valid")
        });
        Target { addresses, tls, secret, producer }
    }
}

fn as_crowd<T: Send + 'static>(
    logins: impl Future<Output = T> + Send + 'static,
) -> std::thread::JoinHandle<T> {
    std::thread::spawn(move || {
        // The crowd would have machines of its own.
        let _ = rustix::process::nice(short_or_full(0, 19));
        let mut handles = rustix::process::getrlimit(rustix::process::Resource::Nofile);
        handles.current = handles.maximum;
        let _ = rustix::process::setrlimit(rustix::process::Resource::Nofile, handles);
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime")
            .block_on(logins)
    })
}

#[test]
fn all_of_a_crowd_get_in_and_others_go_on() {
    let turn = Turn::alone("login-storm");
    let (secured, runtime) = (Secured::closed(&turn, 3), runtime());
    let Target { addresses, tls, secret, producer } = Target::of(&secured, &runtime);
    let (count, began) = (short_or_full(300, 10_000), Instant::now());
    let before = runtime.block_on(p99(&producer, || began.elapsed().as_millis() > count as u128));
    let crowd = as_crowd(async move {
        let began = Instant::now();
        let logins = addresses
            .into_iter()
            .cycle()
            .take(count)
            .map(|at| insist(at, tls.clone(), secret.clone()));
        timeout(wait::LONG * 3, JoinSet::from_iter(logins).join_all()).await.expect("in time");
        began.elapsed()
    });
    let during = runtime.block_on(p99(&producer, || crowd.is_finished()));
    let took = crowd.join().expect("all get in");
    eprintln!(
        "{count} logins took {took:.1?}; p99 of another's acks: {before:.1?} before, {during:.1?} \
         meanwhile"
    );
    secured.finish();
}

/// 200 guesses a second. With many names, no budget saves the nodes their hashes.
async fn guess(addresses: Vec<String>, tls: TlsClient, length: Duration, names: usize) -> usize {
    let (began, mut pace, mut guesses) =
        (Instant::now(), tokio::time::interval(Duration::from_millis(5)), JoinSet::new());
    for at in addresses.into_iter().cycle().take_while(|_| began.elapsed() < length) {
        let (tls, secret) = (tls.clone(), format!("\0name-{}\0guess", guesses.len() % names));
        guesses
            .spawn(async move { log_in(&at, &tls, &secret).await.expect_err("a wrong password") });
        pace.tick().await;
    }
    guesses.join_all().await.len()
}

#[test]
fn others_go_on_beside_wrong_passwords() {
    let turn = if full() { Turn::alone("guess-storm") } else { Turn::take("guess-storm") };
    let (secured, runtime) = (Secured::closed(&turn, 3), runtime());
    let Target { addresses, tls, producer, .. } = Target::of(&secured, &runtime);
    secured.dlog("user password shop").stdin("right").ok();
    let length = Duration::from_millis(short_or_full(300, 10_000));
    for names in [2_000, 1].repeat(short_or_full(1, 3)) {
        let (began, guessing) =
            (Instant::now(), guess(addresses.clone(), tls.clone(), length, names));
        let before = runtime.block_on(p99(&producer, || began.elapsed() > length));
        let crowd = as_crowd(guessing);
        let during = runtime.block_on(p99(&producer, || crowd.is_finished()));
        let count = crowd.join().expect("none gets in");
        eprintln!(
            "{count} guesses for {names} names; p99 of acks: {before:.1?} before, {during:.1?} \
             meanwhile"
        );
    }
    runtime.block_on(log_in(&addresses[0], &tls, "\0shop\0right")).expect("the right password");
    secured.finish();
}
