//! [`Hosts`]: a small network of its own, with a host for each node, where who hears whom can be
//! cut.
//!
//! It lives in network namespaces that only the test's own processes are in: nothing outside sees
//! an address or a rule of it, and all of it goes with those processes.

use crate::process::Process;
use crate::{skip, wait};
use std::env;
use std::ffi::OsStr;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Set for the test that runs inside.
const INSIDE: &str = "DLOG_TEST_HOSTS";
/// Of the range that is set aside for measurements of networks (RFC 2544): no network that anybody
/// uses.
const NETWORK: &str = "198.18.0";
/// The test itself and its clients.
const CLIENTS: u8 = 254;
const TOOLS: [&str; 4] = ["ip", "nft", "nsenter", "unshare"];

/// Whether this is the test as it runs with a network and mounts of its own. If not, it is run
/// again so, and has ended well when this returns; where the machine can't do that, it is skipped.
/// `test` is its whole name, as `cargo test NAME` takes it.
#[track_caller]
pub fn enter(test: &str) -> bool {
    if env::var_os(INSIDE).is_some() {
        return true;
    }
    let missing = |tool: &&&str| {
        !env::split_paths(&env::var_os("PATH").unwrap_or_default())
            .any(|dir| dir.join(tool).is_file())
    };
    let missing: Vec<&&str> = TOOLS.iter().filter(missing).collect();
    if !missing.is_empty() {
        skip(
            test,
            &format!("{missing:?} are missing (packages iproute2, nftables and util-linux)"),
        );
        return false;
    }
    if !Command::new("unshare")
        .args(["--net", "--mount", "true"])
        .output()
        .is_ok_and(|ran| ran.status.success())
    {
        skip(test, "this user may not make a network namespace; run it as root");
        return false;
    }
    let own =
        env::current_exe().unwrap_or_else(|e| panic!("can't tell where this test runs from: {e}"));
    let mut again = Command::new("unshare");
    again
        .args(["--net", "--mount", "--"])
        .arg(own)
        .args(["--exact", test, "--nocapture", "--include-ignored"])
        .env(INSIDE, "1");
    let ran = again.output().unwrap_or_else(|e| panic!("can't run {again:?}: {e}"));
    let said =
        format!("{}{}", String::from_utf8_lossy(&ran.stdout), String::from_utf8_lossy(&ran.stderr));
    assert!(
        ran.status.success() && said.contains("1 passed"),
        "{test} failed in its network:\n{said}"
    );
    eprintln!("{said}");
    false
}

/// Puts a file of the test in the place of one in `/etc`, for the test's own processes. Only
/// inside.
pub fn cover(dir: &Path, name: &str, text: &str) -> PathBuf {
    assert!(
        env::var_os(INSIDE).is_some(),
        "files are covered among mounts of their own: ask `hosts::enter` first"
    );
    let file = dir.join(name);
    std::fs::write(&file, text).expect("a small file");
    let mounted =
        Command::new("mount").arg("--bind").arg(&file).arg(Path::new("/etc").join(name)).status();
    assert!(mounted.is_ok_and(|status| status.success()), "{name} can't be covered");
    file
}

/// The hosts of a test. Their numbers begin at 0.
#[derive(Debug)]
pub struct Hosts {
    hosts: Vec<Host>,
}

/// A namespace, kept by a process that does nothing.
#[derive(Debug)]
struct Host {
    keeper: Process,
    address: String,
}

impl Hosts {
    /// So many hosts on one bridge, which all hear each other and the test. Only inside: see
    /// [`enter`].
    #[track_caller]
    pub fn new(dir: &Path, count: u8) -> Hosts {
        assert!(
            env::var_os(INSIDE).is_some(),
            "hosts are made in a network of their own: ask `hosts::enter` first"
        );
        run("ip", ["link", "set", "lo", "up"]);
        run("ip", ["link", "add", "br0", "type", "bridge"]);
        run("ip", ["addr", "add", &format!("{NETWORK}.{CLIENTS}/24"), "dev", "br0"]);
        run("ip", ["link", "set", "br0", "up"]);
        Hosts { hosts: (1..=count).map(|number| Host::new(dir, number)).collect() }
    }

    /// Gives the host with the number N the address `fd00::N+1` too.
    #[track_caller]
    pub fn add_ipv6(&self) {
        run("ip", ["addr", "add", &format!("fd00::{CLIENTS}/64"), "dev", "br0", "nodad"]);
        for (number, host) in (1..).zip(&self.hosts) {
            host.run(["ip", "addr", "add", &format!("fd00::{number}/64"), "dev", "eth0", "nodad"]);
        }
    }

    /// Where a host is reached.
    pub fn address(&self, host: usize) -> &str {
        &self.hosts[host].address
    }

    /// A node on a host, with its directory below `dir`.
    pub fn node_options(&self, dir: &Path, host: usize) -> crate::NodeOptions {
        crate::NodeOptions {
            host: self.address(host).to_owned(),
            prefix: self.prefix(host),
            flags: vec!["--insecure".to_owned()],
            ..crate::NodeOptions::new(dir, &format!("n{}", host + 1))
        }
    }

    /// What a command line begins with to run on a host; the process keeps its id.
    pub fn prefix(&self, host: usize) -> Vec<String> {
        self.hosts[host].prefix()
    }

    /// What `from` sends doesn't reach `to` any more. The other way goes on.
    #[track_caller]
    pub fn cut(&self, from: usize, to: usize) {
        self.hosts[to]
            .rules(&format!("add rule ip cuts heard ip saddr {} drop", self.hosts[from].address));
    }

    /// As [`Hosts::cut`], but a firewall answers, so that `to` looks like a host without processes.
    #[track_caller]
    pub fn reject(&self, from: usize, to: usize) {
        let from = &self.hosts[from].address;
        // The resets of the other host's firewall must pass.
        let rule = "tcp flags & rst == 0 reject with tcp reset";
        self.hosts[to].rules(&format!("add rule ip cuts heard ip saddr {from} {rule}"));
    }

    /// Packets above 1,400 bytes from `from` don't reach `to` any more, as in a tunnel with a wrong
    /// MTU.
    #[track_caller]
    pub fn narrow(&self, from: usize, to: usize) {
        let from = &self.hosts[from].address;
        self.hosts[to]
            .rules(&format!("add rule ip cuts heard ip saddr {from} meta length > 1400 drop"));
    }

    /// Everybody hears everybody again.
    #[track_caller]
    pub fn heal(&self) {
        self.hosts.iter().for_each(|host| host.rules("flush chain ip cuts heard"));
    }
}

impl Host {
    #[track_caller]
    fn new(dir: &Path, number: u8) -> Host {
        let mut command = Command::new("unshare");
        command.args(["--net", "--", "sleep", "infinity"]);
        let keeper = Process::start(&mut command, &dir.join(format!("host-{number}.stderr")));
        let of = |process: &str| fs::read_link(format!("/proc/{process}/ns/net")).ok();
        let own = of("self");
        wait::until("a host has its own network", wait::LONG, || {
            of(&keeper.pid().to_string()).filter(|net| Some(net) != own.as_ref())
        });
        let host = Host { address: format!("{NETWORK}.{number}"), keeper };
        let (outer, pid) = (format!("host{number}"), host.keeper.pid().to_string());
        run("ip", ["link", "add", &outer, "type", "veth", "peer", "name", "eth0", "netns", &pid]);
        run("ip", ["link", "set", &outer, "master", "br0", "up"]);
        host.run(["ip", "addr", "add", &format!("{}/24", host.address), "dev", "eth0"]);
        host.run(["ip", "link", "set", "eth0", "up"]);
        host.run(["ip", "link", "set", "lo", "up"]);
        host.rules(
            "add table ip cuts\nadd chain ip cuts heard { type filter hook input priority 0; }",
        );
        host
    }

    fn prefix(&self) -> Vec<String> {
        ["nsenter", &format!("--net=/proc/{}/ns/net", self.keeper.pid()), "--"]
            .map(str::to_owned)
            .to_vec()
    }

    #[track_caller]
    fn run<const N: usize>(&self, args: [&str; N]) {
        let prefix = self.prefix();
        run(&prefix[0], prefix[1..].iter().map(String::as_str).chain(args));
    }

    /// Gives nft these rules.
    #[track_caller]
    fn rules(&self, rules: &str) {
        let prefix = self.prefix();
        let mut command = Command::new(&prefix[0]);
        command.args(&prefix[1..]).args(["nft", "-f", "-"]).stdin(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|e| panic!("can't run nft: {e}"));
        writeln!(child.stdin.take().expect("piped"), "{rules}")
            .unwrap_or_else(|e| panic!("nft takes no rules: {e}"));
        let status = child.wait().unwrap_or_else(|e| panic!("can't wait for nft: {e}"));
        assert!(status.success(), "nft ended with {status} on {rules:?}");
    }
}

#[track_caller]
fn run<S: AsRef<OsStr>>(program: &str, args: impl IntoIterator<Item = S>) {
    let mut command = Command::new(program);
    command.args(args);
    let ran = command.output().unwrap_or_else(|e| panic!("can't run {command:?}: {e}"));
    assert!(ran.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&ran.stderr));
}
