//! Lives in which faults last while operations and other people's clients go on, in the manner of
//! Jepsen. `scripts/test/faults.sh` brings the clients, and runs these tests.
//!
//! | variable | means |
//! |---|---|
//! | `DLOG_TEST_SEED` | even seeds run a closed cluster, and multiples of 3 have five nodes |
//! | `DLOG_FAULT_CLIENTS` | a line for each client: its name, and then its command |
//! | `DLOG_FAULT_ROUNDS` | how many faults a life has |
//! | `DLOG_FAULT_PATIENT` | if it is set, a client may stand still as long as any test waits |

mod changes;
mod clients;
mod fault;
mod followers;
mod history;
mod machines;
mod offsets;
mod pauses;
mod probes;
mod program;
mod web;
mod worker;

use super::life::Life;
use super::readers;
use crate::tier::Folder;
use clients::Clients;
use dlog_cluster_tests::{Cluster, Hosts, NodeOptions, Random, Turn, hosts, wait};
use fault::{Fault, Kind};
use history::{History, Report};
use machines::Machines;
use probes::Probe;
use program::Program;
use std::path::Path;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

/// While each log has a connected majority, no client stands still for longer.
const PROGRESS_WITHIN: Duration = Duration::from_secs(20);
/// A paused node keeps its connections, so a client first waits for its own timeout.
/// librdkafka's is the longest.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(62);
/// A client has several connections to a node, and can wait at one after another.
const TIMEOUTS_IN_A_ROW: u32 = 2;
/// Nodes have reacted to a fault after this time. It ends once every client has got on after that.
const REACTION_TIME: Duration = Duration::from_secs(8);
/// A flapping link is cut for so long, and then works for as long.
const FLAP: Duration = Duration::from_secs(6);
/// A flapping link is watched for so long that leaderships have had the time to return.
const FLAPS_FOR: Duration = Duration::from_secs(30);

/// All that runs beside the cluster.
struct Scene {
    hosts: Hosts,
    machines: Machines,
    history: History,
    clients: Clients,
    /// Each round has its own, since its node must be well.
    stream: Option<Program>,
}

fn start_cluster(dir: &Path, mut options: Vec<NodeOptions>, is_closed: bool) -> Cluster {
    for (host, node) in options.iter_mut().enumerate() {
        node.flags.retain(|flag| !is_closed || flag != "--insecure");
        node.flags.push(format!("--shards={}", 1 + host % 3));
    }
    if is_closed { Cluster::form_closed(dir, options) } else { Cluster::form(options) }
}

fn bound_under(kind: Kind) -> Duration {
    let bound =
        if std::env::var_os("DLOG_FAULT_PATIENT").is_some() { wait::LONG } else { PROGRESS_WITHIN };
    if kind == Kind::Pause { bound + CLIENT_TIMEOUT * TIMEOUTS_IN_A_ROW } else { bound }
}

/// Waits until every client has got on after `time`.
fn await_progress(history: &History, clients: &mut Clients, time: Instant, bound: Duration) {
    while !history.has_progressed_after(time) {
        clients.assert_running();
        history.assert_well(bound);
        std::thread::sleep(Duration::from_millis(100));
    }
    history.assert_well(bound);
}

/// Restores and cuts the link in turn, until the sender is dropped.
fn flap(fault: &Fault, hosts: &Hosts, end: &Receiver<()>) {
    let mut is_cut = true;
    while end.recv_timeout(FLAP) == Err(RecvTimeoutError::Timeout) {
        if is_cut {
            hosts.heal()
        } else {
            fault.cut(hosts)
        }
        is_cut = !is_cut;
    }
}

fn round(life: &mut Life, scene: &mut Scene, kind: Kind) {
    let Scene { hosts, machines, history, clients, stream } = scene;
    let mut changes = changes::Changes::prepare(life);
    let (fault, bound) = (Fault::draw(life, kind), bound_under(kind));
    let mut probe = Probe::prepare(life, &fault);
    *stream = Some(followers::stream(life, history, &fault));
    await_progress(history, clients, Instant::now(), wait::LONG + bound_under(Kind::Pause));
    history.begin_round(kind == Kind::Pause);
    history.note(format!("{fault} begins"));
    life.note(format!("({fault} begins)"));
    let began = Instant::now();
    fault.begin(hosts, life.nodes());
    machines.begin(&fault);
    std::thread::scope(|scope| {
        let (_flaps, end) = mpsc::channel();
        let (fault, hosts) = (&fault, &*hosts);
        if kind == Kind::Flapping {
            scope.spawn(move || flap(fault, hosts, &end));
        }
        changes.run(life, fault, history, bound);
        std::thread::sleep(REACTION_TIME.saturating_sub(began.elapsed()));
        probe.run(life, bound);
        let watched_until = match kind {
            Kind::Flapping => began + FLAPS_FOR,
            Kind::Drain => Instant::now() + REACTION_TIME,
            _ => Instant::now(),
        };
        await_progress(history, clients, watched_until, bound);
    });
    fault.end(hosts, life.nodes());
    machines.end(&fault, &life.store);
    history.note(format!("{fault} has ended"));
    life.note(format!("({fault} has ended)"));
    life.cluster().wait_healthy();
    probe.finish(life);
    await_progress(history, clients, Instant::now(), bound);
    eprintln!(
        "faults: {fault} for {:.0?}; the longest pause was {}",
        began.elapsed(),
        history.longest_pause()
    );
    changes.check(life);
    readers::each_replica(life);
    history.note("all replicas agree with the model".to_owned());
}

#[test]
#[ignore = "make faults runs it"]
fn of_one_seed() {
    if !hosts::enter("lifecycle::faults::of_one_seed") {
        return;
    }
    let mut turn = Turn::take("faults");
    turn.keep_if_failed();
    let (seed, dir) = (Random::seed("faults"), turn.dir());
    let nodes = if seed.is_multiple_of(3) { 5 } else { 3 };
    let hosts = Hosts::new(dir, nodes);
    let store = Folder::new(dir);
    let mut options = Vec::from_iter((0..nodes.into()).map(|host| hosts.node_options(dir, host)));
    let machines = Machines::equip(dir, &store, &mut options);
    let cluster = start_cluster(dir, options, seed.is_multiple_of(2));
    let mut life = Life::of(dir, seed, cluster, store);
    (life.doing, life.target) = ("faults", "faults");
    let history = History::new();
    let _report = Report(history.clone());
    let mut clients = Clients::start(&mut life, &history);
    let background =
        [offsets::watch(&life, &history, &clients.groups()), worker::work(&life, &history)];
    let consumers = followers::consume(&life, &history);
    await_progress(&history, &mut clients, Instant::now(), wait::LONG);
    let mut scene = Scene { hosts, machines, history: history.clone(), clients, stream: None };

    // Each kind comes once before any comes again.
    let rounds = std::env::var("DLOG_FAULT_ROUNDS")
        .map_or(Kind::ALL.len(), |it| it.parse().expect("a number"));
    for kind in
        Kind::ALL.into_iter().cycle().skip((seed % Kind::ALL.len() as u64) as usize).take(rounds)
    {
        round(&mut life, &mut scene, kind);
    }
    history.stop();
    background
        .into_iter()
        .flatten()
        .for_each(|thread| thread.join().expect("it finds nothing wrong"));
    scene.clients.finish(&life, &history);
    drop((consumers, scene.stream));
    history.assert_no_violation();
    life.end();
}
