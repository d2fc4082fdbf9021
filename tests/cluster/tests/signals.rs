//! What people, terminals and supervisors send to a node: which signals end it, and how.

use dlog_cluster_tests::{Node, NodeOptions, Turn, scrape, skip, verb, wait};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal};
use std::path::Path;
use std::process::{Child, Command};

/// Whoever runs the tests may ignore SIGHUP; the node is to have it as a shell would leave it.
const DEFAULT_HANGUP: [&str; 2] = ["env", "--default-signal=HUP"];

fn behind(dir: &Path, name: &str, prefix: &[&str]) -> Node {
    let prefix = prefix.iter().map(|part| (*part).to_string()).collect();
    Node::new(NodeOptions { prefix, ..NodeOptions::new(dir, name) })
}

/// A node with a terminal of its own.
struct InTerminal {
    node: Node,
    /// Unlike an id, this never comes to mean another process.
    process: std::os::fd::OwnedFd,
}

impl InTerminal {
    /// Once it is ready; `before` is what its shell does first. `None`: no terminal can be made.
    fn start(dir: &Path, name: &str, before: &str) -> Option<InTerminal> {
        let can =
            Command::new("script").args(["--quiet", "--command", "true", "/dev/null"]).output();
        if !can.is_ok_and(|ran| ran.status.success()) {
            skip(
                "signals",
                "there is no terminal to be made: no `script` (packages bsdutils, \
                 util-linux-extra), or no /dev/pts",
            );
            return None;
        }
        let (line, pid) = (dir.join(format!("{name}.sh")), dir.join(format!("{name}.pid")));
        let text = format!("{before}\necho $$ >'{}'\nexec \"$@\"\n", pid.display());
        std::fs::write(&line, text).expect("written");
        // `script` takes one command line.
        let run = format!(
            "exec script --quiet --return --command \"sh {} $*\" /dev/null",
            line.display()
        );
        let mut node =
            behind(dir, name, &[&DEFAULT_HANGUP[..], &["sh", "-c", &run, "sh"]].concat());
        node.start();
        wait_ready(node.options());
        let pid = std::fs::read_to_string(pid).expect("written").trim().parse().expect("a number");
        let process =
            pidfd_open(Pid::from_raw(pid).expect("an id"), PidfdFlags::empty()).expect("it runs");
        Some(InTerminal { node, process })
    }

    fn signal(&self, signal: Signal) {
        pidfd_send_signal(&self.process, signal).expect("it runs");
    }
}

impl Drop for InTerminal {
    fn drop(&mut self) {
        // It outlives the terminal if that is what the test is about. Gone already is as good.
        let _ = pidfd_send_signal(&self.process, Signal::KILL);
    }
}

/// For a node whose standard error isn't there to be read.
fn wait_ready(options: &NodeOptions) {
    wait::until_ok("the node is ready", wait::LONG, || {
        let answer = scrape::get(options.ops, "/readyz", "*/*")?;
        if answer.status == 200 { Ok(()) } else { Err(answer.body) }
    });
}

/// Whether the last stop was in order: only then does a shard leave a note.
fn stopped_in_order(node: &Node) -> bool {
    node.options().data_dir.join("shard-0/clean-stop").exists()
}

fn assert_runs(node: &Node, after: &str) {
    let answer = scrape::get(node.options().ops, "/readyz", "*/*")
        .unwrap_or_else(|error| panic!("{after}: {error}"));
    assert_eq!(answer.status, 200, "{after}: {answer:?}");
}

#[test]
fn without_a_terminal_only_what_asks_for_an_end_ends_it() {
    let turn = Turn::take("signals");
    // Without a session it has no terminal, whatever the tests have.
    let mut node = behind(turn.dir(), "n1", &[&DEFAULT_HANGUP[..], &["setsid"]].concat());
    node.start();
    node.wait_ready();
    for signal in [Signal::HUP, Signal::USR1, Signal::USR2, Signal::PIPE] {
        node.process().signal(signal);
        std::thread::sleep(std::time::Duration::from_millis(100));
        assert_runs(&node, &format!("after {signal:?}"));
    }
    assert_eq!(node.terminate(), 0);
    assert!(stopped_in_order(&node));
}

#[test]
fn the_end_of_its_terminal_stops_it_in_order() {
    let turn = Turn::take("signals-terminal");
    let Some(mut ends) = InTerminal::start(turn.dir(), "n1", "") else { return };
    ends.signal(Signal::HUP);
    assert_eq!(ends.node.wait_end(), 0);
    assert!(stopped_in_order(&ends.node));

    let Some(mut stays) = InTerminal::start(turn.dir(), "n2", "trap '' HUP") else { return };
    stays.signal(Signal::HUP);
    std::thread::sleep(std::time::Duration::from_millis(100));
    assert_runs(&stays.node, "after SIGHUP, under nohup");
    stays.signal(Signal::TERM);
    assert_eq!(stays.node.wait_end(), 0);
}

/// A child that ends with the test.
struct Ended(Child);

impl Drop for Ended {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn nobody_has_to_read_what_it_says() {
    let turn = Turn::take("signals-pipe");
    // As behind `2>&1 | head -n 1`.
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let options = NodeOptions::new(turn.dir(), "n1");
    let child = verb::command("").args(options.args()).stderr(writer).spawn().expect("dlog starts");
    let mut node = Ended(child);
    wait_ready(&options);
    kill_process(Pid::from_child(&node.0), Signal::TERM).expect("it runs");
    assert_eq!(node.0.wait().expect("it ends").code(), Some(0));
}
