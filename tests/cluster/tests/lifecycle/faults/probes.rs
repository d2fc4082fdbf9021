//! [`Probe`]: what one kind of fault has to show beside the progress of the clients.

use super::clients::login_settings;
use super::fault::{Fault, Kind};
use super::program::{self, Program};
use crate::lifecycle::life::Life;
use crate::tier;
use dlog_cluster_tests::{Input, wait};
use std::io::Write;
use std::process::ChildStdin;
use std::time::Duration;

/// The faulty node leads these two topics when a fault begins.
const SINGLE: &str = "single";
const ARCHIVE: &str = "archive";
/// A node gives its store up after ten seconds, and looks every five.
const STORE_GIVEN_UP: Duration = Duration::from_secs(15);

pub enum Probe {
    None,
    /// A producer that writes only to the isolated node, and so hears of no other.
    Producer {
        input: ChildStdin,
        _program: Program,
    },
    Uploads,
    Drain {
        node: String,
    },
}

impl Probe {
    /// Call it while the cluster is whole.
    pub fn prepare(life: &mut Life, fault: &Fault) -> Probe {
        match fault.kind {
            Kind::Isolation | Kind::Reject => {
                create_at(life, SINGLE, &[], fault);
                let (_, mut words) = program::commands().remove(0);
                let servers = format!("bootstrap.servers={}", life.cluster().servers());
                words.extend(["write", SINGLE, "acks=all", &servers].map(str::to_owned));
                words.extend(login_settings(life));
                let mut program = Program::start(&words, &life.dir.join("single.stderr"), |_| ());
                let mut input = program.take_input();
                write_one(life, &mut input, "before", wait::LONG);
                Probe::Producer { input, _program: program }
            }
            Kind::Store => {
                create_at(life, ARCHIVE, &tier::settings(), fault);
                Probe::Uploads
            }
            Kind::Drain => {
                Probe::Drain { node: format!("n{}", 1 + life.random.below(fault.nodes)) }
            }
            _ => Probe::None,
        }
    }

    /// Call it once the nodes have noticed the fault.
    pub fn run(&mut self, life: &mut Life, bound: Duration) {
        match self {
            Probe::None => {}
            Probe::Producer { input, .. } => write_one(life, input, "during", bound),
            Probe::Uploads => {
                tier::produce(life.cluster(), ARCHIVE, &Input::sample().first(1000));
                wait::until("another leader uploads", STORE_GIVEN_UP + bound, || {
                    let status = life.admin(&format!("tier status {ARCHIVE} -o json")).run();
                    (status.code == Some(0) && status.json()[0]["tiered_end"].as_u64() > Some(0))
                        .then_some(())
                });
            }
            // A drain that is approved must stop no client.
            Probe::Drain { node } => {
                let drain = life.admin(&format!("node drain {node} --timeout 60s")).run();
                life.note(format!(
                    "the drain of {node} exits with {:?}",
                    drain.expect_codes(&[0, 11]).code
                ));
            }
        }
    }

    /// Call it once the cluster is whole again.
    pub fn finish(self, life: &mut Life) {
        let undo = match self {
            Probe::None => return,
            Probe::Producer { .. } => format!("topic delete {SINGLE} --yes"),
            Probe::Uploads => format!("topic delete {ARCHIVE} --yes"),
            Probe::Drain { node } => format!("node undrain {node}"),
        };
        life.step(format!("{undo} --timeout 60s"));
    }
}

fn create_at(life: &mut Life, topic: &str, flags: &[String], fault: &Fault) {
    let nodes = (0..3).map(|step| format!("n{}", (fault.node + step) % fault.nodes + 1));
    let nodes = Vec::from_iter(nodes);
    life.step(format!("topic create {topic} --partitions 1 --replicas 3 {}", flags.join(" ")));
    life.step(format!("partition move {topic}/0 --replicas {} --wait", nodes.join(",")));
    life.cluster().wait_in_sync(topic);
    life.step(format!("partition transfer {topic}/0 --to {} --wait", nodes[0]));
}

fn write_one(life: &Life, input: &mut ChildStdin, value: &str, bound: Duration) {
    writeln!(input, "1\tkey\t{value}").expect("the producer runs");
    wait::until(&format!("the producer of one partition writes `{value}`"), bound, || {
        life.admin(&format!("consume {SINGLE} --timeout 3s"))
            .run()
            .text()
            .contains(value)
            .then_some(())
    });
}
