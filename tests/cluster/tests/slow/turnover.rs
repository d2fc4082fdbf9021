//! A cluster whose machines are all replaced, two at a time, under load: two nodes join, the two
//! oldest are decommissioned, and a node dies in the middle. Nothing acked is lost, every move
//! ends, and acks go on.

use dlog_client::{Client, ClientOptions, Producer, ProducerOptions, Record, TimestampMs};
use dlog_cluster_tests::{
    Cluster, Input, Node, NodeOptions, Producing, Random, Turn, acks, short_or_full, wait,
};
use serde_json::Value;
use std::path::Path;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

const TOPIC: &str = "flights";
const PARTITIONS: u32 = 6;
/// Records a second of the load.
const RATE: usize = 300;
/// Where acks are timed, beside that load.
const TIMED: &str = "timed";
/// How long a new node has to itself before acks count as quiet: it makes its next journal files
/// and the reserve.
const SETTLING: Duration = Duration::from_secs(5);
/// How long acks are timed, in the quiet and while machines are replaced.
const LOOK: Duration = Duration::from_secs(15);

/// Starts a node under a name that no other had; it joins through those that are there.
fn join(cluster: &mut Cluster, dir: &Path, number: usize) {
    let mut options = NodeOptions::new(dir, &format!("n{number}"));
    options.flags = vec!["--join".to_owned(), cluster.peers()];
    let mut node = Node::new(options);
    node.start();
    node.wait_ready();
    cluster.nodes.push(node);
}

/// Decommissions the oldest node, and forgets it once its process has ended by itself.
fn retire(cluster: &mut Cluster) {
    let name = cluster.nodes[0].name().to_owned();
    wait::until_ok(&format!("{name} can be decommissioned"), wait::LONG, || {
        let ran = cluster.dlog(["node", "decommission", &name]).run();
        if ran.code == Some(0) { Ok(()) } else { Err(ran.to_string()) }
    });
}

/// How long acks take, a record every ten milliseconds, each from when it was due.
fn time_acks(servers: &str, how_long: Duration) -> JoinHandle<Vec<Duration>> {
    let options = ClientOptions::new(servers.split(','));
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let client = runtime.block_on(Client::connect(options)).expect("a node answers");
        let producer = client.producer(ProducerOptions::default()).expect("valid options");
        let began = Instant::now();
        let due = (0..).map(|number| began + Duration::from_millis(10 * number));
        let sent: Vec<_> = due
            .take_while(|due| due.duration_since(began) < how_long)
            .map(|due| {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                runtime.spawn(time_ack(producer.clone(), due))
            })
            .collect();
        sent.into_iter().map(|sent| runtime.block_on(sent).expect("no panic")).collect()
    })
}

async fn time_ack(producer: Producer, due: Instant) -> Duration {
    let record = Record::new(TimestampMs::NONE, vec![b'x'; 1024]);
    producer.send(TIMED, None, record).await.expect("there is room").await.expect("acked");
    due.elapsed()
}

/// Milliseconds that 99 of 100 were below.
fn p99_ms(acks: &mut [Duration]) -> f64 {
    acks.sort();
    acks[acks.len() * 99 / 100].as_secs_f64() * 1e3
}

#[test]
fn of_all_machines_loses_nothing() {
    let turn = Turn::alone("turnover");
    let loops = short_or_full(1, 10);
    let mut random = Random::new("turnover");
    let input = Input::chosen();
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic(TOPIC, PARTITIONS, &["--replicas", "3"]);
    let mut producing = Producing::flights(&cluster, TOPIC, &input, RATE, &[]);
    producing.wait_acked(RATE);
    cluster.create_topic(TIMED, 1, &["--replicas", "3"]);
    let look = short_or_full(Duration::from_secs(1), LOOK);
    let (mut number, mut quiet, mut busy) = (3, Vec::new(), Vec::new());
    for round in 1..=loops {
        thread::sleep(short_or_full(Duration::ZERO, SETTLING));
        let mut before = time_acks(&cluster.servers(), look).join().expect("acked");
        let timed = time_acks(&cluster.servers(), look);
        for _ in 0..2 {
            number += 1;
            join(&mut cluster, turn.dir(), number);
        }
        retire(&mut cluster);
        // One that stays, or one that goes.
        let victim = random.below(cluster.nodes.len());
        thread::sleep(Duration::from_millis(random.below(1500) as u64));
        let dies = cluster.nodes[victim].name().to_owned();
        cluster.nodes[victim].kill();
        producing.wait_more(RATE / 2);
        cluster.nodes[victim].start();
        for _ in 0..2 {
            wait::until_ok("the oldest node was let go", Duration::from_secs(300), || {
                let nodes = cluster.dlog(["node", "list", "-o", "json"]).run();
                let there = nodes.code == Some(0)
                    && names(&nodes.json()).contains(&cluster.nodes[0].name().to_owned());
                if nodes.code == Some(0) && !there { Ok(()) } else { Err(nodes.to_string()) }
            });
            let code = cluster.nodes[0].wait_end();
            assert_eq!(code, 12, "{}", cluster.nodes[0].stderr());
            cluster.nodes.remove(0);
            if cluster.nodes.len() > 3 {
                retire(&mut cluster);
            }
        }
        cluster.wait_healthy();
        let mut meanwhile = timed.join().expect("acked");
        let (before_ms, meanwhile_ms) = (p99_ms(&mut before), p99_ms(&mut meanwhile));
        eprintln!(
            "turnover {round}: {dies} died in the middle; p99 of acks {meanwhile_ms:.1} ms, \
             {before_ms:.1} before"
        );
        quiet.append(&mut before);
        busy.append(&mut meanwhile);
    }
    let (quiet_ms, busy_ms) = (p99_ms(&mut quiet), p99_ms(&mut busy));
    eprintln!(
        "turnover: p99 of all acks {busy_ms:.1} ms, {quiet_ms:.1} in the quiet: {:.1} times that",
        busy_ms / quiet_ms
    );
    producing.wait_more(RATE);
    let acked = producing.acked();
    producing.allow(0);
    let rows = wait::until_ok("all that was acked is read", wait::LONG, || {
        let rows = cluster.consume(TOPIC, None);
        if rows.len() >= acked { Ok(rows) } else { Err(format!("{} of {acked}", rows.len())) }
    });
    acks::assert_kept(&producing.acks()[..acked], &rows, |line| {
        input.events[line - 1].line.clone()
    });
    drop(producing);
    cluster.wait_healthy();
    cluster.finish();
}

fn names(nodes: &Value) -> Vec<String> {
    let nodes = nodes.as_array().cloned().unwrap_or_default();
    nodes.iter().filter_map(|node| node["name"].as_str().map(str::to_owned)).collect()
}
