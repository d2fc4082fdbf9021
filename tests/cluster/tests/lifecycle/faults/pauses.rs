//! Measures for how long each client stands still under each fault, on dlog and on Kafka. Each
//! client writes ten records a second to a partition that the faulty node leads, and reads them.
//!
//! `DLOG_FAULT_KAFKA` is the script that runs a broker. Without it, dlog is measured, and must let
//! every client go on within [`CUT_OFF_PAUSE_MAX`] of a cut.

use super::fault::{Fault, Kind};
use super::offsets;
use super::program::{self, Program};
use crate::lifecycle::kafka::EARLIEST;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Hosts, Turn, hosts, wait};
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, DescribeQuorumRequest, FindCoordinatorRequest,
};
use rustix::process::Signal;
use std::io::Write;
use std::path::Path;
use std::process::{ChildStdin, Command};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

const NODES: usize = 3;
/// Each fault, and whether the faulty node is the clients' only bootstrap address.
const CASES: [(Kind, bool); 5] = [
    (Kind::Link, false),
    (Kind::Isolation, false),
    (Kind::Isolation, true),
    (Kind::Kill, false),
    (Kind::Pause, false),
];
const CUT_OFF_PAUSE_MAX: Duration = Duration::from_secs(15);
const WRITE_EVERY: Duration = Duration::from_millis(100);
/// Some effects of a fault come late, so records are written for at least this long.
const WATCHED_FOR: Duration = Duration::from_secs(15);
/// A client that hasn't caught up by then counts as stuck.
const GIVE_UP_AFTER: Duration = Duration::from_secs(75);
const KAFKA_PORT: u16 = 9092;

/// A client's writer and reader.
struct Pair {
    input: ChildStdin,
    /// When each record was read, and its number.
    read: Arc<Mutex<Vec<(Instant, u64)>>>,
    _programs: [Program; 2],
}

impl Pair {
    fn start(dir: &Path, (name, command): &(String, Vec<String>), servers: &str) -> Pair {
        let settings = ["acks=all", "compression.type=none", "enable.idempotence=true"];
        let servers = format!("bootstrap.servers={servers}");
        let words = |words: &[&str]| {
            Vec::from_iter(command.iter().cloned().chain(words.iter().map(|it| it.to_string())))
        };
        let write = words(&[&["write", name, &servers][..], &settings].concat());
        let mut writer = Program::start(&write, &dir.join(format!("{name}-writer.stderr")), |_| ());
        let read = Arc::<Mutex<Vec<_>>>::default();
        let shared = Arc::clone(&read);
        let on_line = move |line: &str| {
            let number = line.split('\t').nth(2).and_then(|value| value.parse().ok());
            shared
                .lock()
                .expect("no holder panics")
                .extend(number.map(|number| (Instant::now(), number)));
        };
        let reading = words(&["read", name, "0", "1000000", &servers]);
        let reader = Program::start(&reading, &dir.join(format!("{name}-reader.stderr")), on_line);
        Pair { input: writer.take_input(), read, _programs: [writer, reader] }
    }

    fn has_read(&self, number: u64) -> bool {
        self.read.lock().expect("no holder panics").last().is_some_and(|(_, last)| *last >= number)
    }

    /// The longest time without a record that has ended after `began`.
    fn longest_pause(&self, began: Instant) -> Duration {
        let read = self.read.lock().expect("no holder panics");
        read.windows(2)
            .filter(|two| two[1].0 > began)
            .map(|two| two[1].0 - two[0].0)
            .max()
            .unwrap_or_default()
    }
}

/// Gives each writer one more record. A writer that has ended shows as a reader that is stuck.
fn write_next(pairs: &mut [Pair], number: &mut u64) {
    let now =
        SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970").as_millis();
    *number += 1;
    pairs.iter_mut().for_each(|pair| drop(writeln!(pair.input, "{now}\tkey\t{number}")));
    std::thread::sleep(WRITE_EVERY);
}

/// Three brokers with Kafka's default timeouts. Each is also a controller, as each of dlog's nodes
/// is.
fn start_kafka(script: &str, dir: &Path, hosts: &Hosts) -> Vec<Process> {
    let voters =
        Vec::from_iter((0..NODES).map(|host| format!("{}@{}:9093", host + 1, hosts.address(host))))
            .join(",");
    let start = |host: usize| {
        let (prefix, address) = (hosts.prefix(host), hosts.address(host));
        let mut command = Command::new(&prefix[0]);
        command
            .args(&prefix[1..])
            .arg(script)
            .arg(dir.join(format!("kafka-{host}")))
            .args(["0", "0"]);
        command
            .arg(format!("node.id={}", host + 1))
            .arg(format!("controller.quorum.voters={voters}"));
        command.arg(format!(
            "listeners=PLAINTEXT://{address}:{KAFKA_PORT},CONTROLLER://{address}:9093"
        ));
        command.args([
            "broker.session.timeout.ms=9000",
            "min.insync.replicas=2",
            "offsets.topic.replication.factor=3",
        ]);
        Process::start(&mut command, &dir.join(format!("kafka-{host}.stderr")))
    };
    (0..NODES).map(start).collect()
}

/// Creates the topics at a node that doesn't lead the metadata. Returns that node, and the one that
/// does.
fn create_topics(addresses: &[String], names: &[&str]) -> (usize, usize) {
    let topic = TopicData::default().with_topic_name(text("__cluster_metadata").into());
    let quorum = DescribeQuorumRequest::default()
        .with_topics(vec![topic.with_partitions(vec![PartitionData::default()])]);
    let controller =
        wait::until("the metadata has a leader, and all nodes answer", wait::LONG, || {
            let answers = addresses
                .iter()
                .map(|address| Kafka::try_at(address, None)?.try_ask(0, &quorum).ok());
            let answers = answers.collect::<Option<Vec<_>>>()?;
            usize::try_from(answers[0].topics.first()?.partitions.first()?.leader_id.0 - 1).ok()
        });
    let order =
        Vec::from_iter((1..=NODES).map(|step| BrokerId(((controller + step) % NODES) as i32 + 1)));
    let assignment = vec![CreatableReplicaAssignment::default().with_broker_ids(order)];
    let topic = CreatableTopic::default()
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignment);
    let topics = names.iter().map(|name| topic.clone().with_name(text(name).into()));
    let request =
        CreateTopicsRequest::default().with_timeout_ms(60_000).with_topics(topics.collect());
    wait::until("the topics are created", wait::LONG, || {
        let answer = Kafka::try_at(&addresses[controller], None)?.try_ask(5, &request).ok()?;
        answer.topics.iter().all(|topic| topic.error_code == 0).then_some(())
    });
    let node = (controller + 1) % NODES;
    wait_until_served(addresses, node, names);
    (node, controller)
}

/// Some clients end if their first request finds no leader, or no coordinator.
fn wait_until_served(addresses: &[String], leader: usize, names: &[&str]) {
    let find = FindCoordinatorRequest::default().with_key(text("first"));
    wait::until("the leader and a coordinator answer", wait::LONG, || {
        let mut kafka = Kafka::try_at(&addresses[leader], None)?;
        names
            .iter()
            .try_for_each(|name| offsets::listed(&mut kafka, name, 0, EARLIEST).ok()?.map(drop))?;
        let found = kafka.try_ask(3, &find).ok().filter(|found| found.error_code == 0)?;
        let mut coordinator = Kafka::try_at(&format!("{}:{}", found.host, found.port), None)?;
        offsets::committed(&mut coordinator, "first", names[0], 0).ok()?
    });
}

/// The pause of each client; `None` if it is stuck.
fn measure(dir: &Path, hosts: &Hosts, (kind, knows_one): (Kind, bool)) -> Vec<Option<Duration>> {
    let (mut brokers, mut cluster) = (Vec::new(), None);
    let addresses: Vec<String> = if let Ok(script) = std::env::var("DLOG_FAULT_KAFKA") {
        brokers = start_kafka(&script, dir, hosts);
        (0..NODES).map(|host| format!("{}:{KAFKA_PORT}", hosts.address(host))).collect()
    } else {
        let formed = cluster
            .insert(Cluster::form((0..NODES).map(|host| hosts.node_options(dir, host)).collect()));
        formed.nodes.iter().map(|node| node.options().client_address()).collect()
    };
    let commands = program::commands();
    let (node, other) =
        create_topics(&addresses, &Vec::from_iter(commands.iter().map(|(name, _)| name.as_str())));
    let servers = if knows_one { addresses[node].clone() } else { addresses.join(",") };
    let (mut pairs, mut number) =
        (Vec::from_iter(commands.iter().map(|it| Pair::start(dir, it, &servers))), 0);
    let started = Instant::now();
    while number < 50 || !pairs.iter().all(|pair| pair.has_read(number - 3)) {
        assert!(started.elapsed() < wait::LONG, "not every client works without a fault");
        write_next(&mut pairs, &mut number);
    }

    let (fault, began) = (Fault { kind, node, other, nodes: NODES }, Instant::now());
    match (&mut cluster, kind) {
        (Some(cluster), _) => fault.begin(hosts, &mut cluster.nodes),
        (None, Kind::Kill) => brokers[node].kill(),
        (None, Kind::Pause) => brokers[node].signal(Signal::STOP),
        (None, _) => fault.cut(hosts),
    }
    let last = number + (WATCHED_FOR.as_millis() / WRITE_EVERY.as_millis()) as u64;
    while began.elapsed() < GIVE_UP_AFTER && !pairs.iter().all(|pair| pair.has_read(last)) {
        write_next(&mut pairs, &mut number);
    }
    hosts.heal();
    pairs.iter().map(|pair| pair.has_read(last).then(|| pair.longest_pause(began))).collect()
}

#[test]
#[ignore = "make faults runs it"]
fn of_each_client() {
    if !hosts::enter("lifecycle::faults::pauses::of_each_client") {
        return;
    }
    let mut turn = Turn::take("fault-pauses");
    turn.keep_if_failed();
    let (hosts, commands) = (Hosts::new(turn.dir(), NODES as u8), program::commands());
    let mut too_long = Vec::new();
    for (number, case) in CASES.into_iter().enumerate() {
        let pauses = measure(&turn.dir().join(number.to_string()), &hosts, case);
        for ((name, _), pause) in commands.iter().zip(pauses) {
            let told =
                pause.map_or(format!("over {GIVE_UP_AFTER:?}"), |pause| format!("{pause:.1?}"));
            let line = format!(
                "{:?}{}: {name} {told}",
                case.0,
                if case.1 { " of the only address" } else { "" }
            );
            eprintln!("pauses: {line}");
            if matches!(case.0, Kind::Link | Kind::Isolation)
                && pause.is_none_or(|it| it > CUT_OFF_PAUSE_MAX)
            {
                too_long.push(line);
            }
        }
    }
    assert!(too_long.is_empty() || std::env::var_os("DLOG_FAULT_KAFKA").is_some(), "{too_long:#?}");
}
