//! The example `exactly_once` in two processes, of which one is killed and the other stopped.

use crate::wire;
use dlog_cluster_tests::{Cluster, Turn, wait};
use rustix::process::{Pid, Signal, kill_process};
use std::process::{Child, Command, Stdio};

#[path = "../../../../dlog-client/examples/exactly_once.rs"]
#[expect(dead_code, reason = "the example's main is not called here")]
mod example;

/// Makes the test's program a copier, and has the servers and its name.
const COPIER: &str = "DLOG_TEST_COPIER";

struct Copier(Child);

impl Copier {
    fn start(cluster: &Cluster, name: &str) -> Copier {
        let mut command = Command::new(std::env::current_exe().expect("the test's program"));
        command.args(["consumer_protocol::exactly_once", "--nocapture"]).stdout(Stdio::null());
        Copier(
            command
                .env(COPIER, format!("{} {name}", cluster.servers()))
                .spawn()
                .expect("it starts"),
        )
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).expect("it runs");
    }
}

impl Drop for Copier {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

#[test]
fn each_record_is_copied_once() {
    if let Some((servers, name)) = std::env::var(COPIER).unwrap_or_default().split_once(' ') {
        return wire::run(example::copy(servers, name)).expect("the copier goes on");
    }
    let turn = Turn::take("shared-once");
    let cluster = Cluster::start(&turn, 1);
    ["orders", "copies"].into_iter().for_each(|topic| cluster.create_topic(topic, 4, &[]));
    let read = |topic, isolation| {
        let ran = cluster.dlog(["consume", topic, "--isolation", isolation]).ok();
        let mut lines = Vec::from_iter(ran.text().lines().map(str::to_owned));
        lines.sort_unstable();
        lines
    };
    let mut numbers = 0..;
    let mut write = || {
        for partition in ["0", "1", "2", "3"] {
            let lines =
                String::from_iter(numbers.by_ref().take(500).map(|number| format!("{number}\n")));
            cluster.dlog(["produce", "orders", "-p", partition]).stdin(lines.as_str()).ok();
        }
    };
    let group = || cluster.dlog(["group", "list", "-o", "json"]).ok().json()[0].clone();
    let await_members = |count: u32| {
        let is_settled =
            |group: serde_json::Value| group["members"] == count && group["state"] == "stable";
        wait::until("the group has settled", wait::LONG, || is_settled(group()).then_some(()));
    };
    let [killed, stopped] = ["one", "two"].map(|name| Copier::start(&cluster, name));
    write();
    await_members(2);
    write();
    stopped.signal(Signal::STOP);
    drop(killed);
    let _successor = Copier::start(&cluster, "one");
    write();
    await_members(1);
    stopped.signal(Signal::CONT);
    write();
    await_members(2);
    let orders = read("orders", "committed");
    let is_done = || group()["lag"] == 0 && read("copies", "committed").len() >= orders.len();
    wait::until("all is copied", wait::LONG, || is_done().then_some(()));
    assert!(read("copies", "committed") == orders, "a record is missing or was copied twice");
    eprintln!("{} copies were aborted", read("copies", "uncommitted").len() - orders.len());
    cluster.finish();
}
