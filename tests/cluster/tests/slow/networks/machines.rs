//! [`Machines`]: `db1` to `db3`, each with its own `/etc/hosts`, and with its port 9092 published
//! as an engine of containers does that.

use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Hosts, Ran, Turn, Verb, binary, hosts, verb, wait};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::path::PathBuf;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

/// What the names of the machines resolve to.
#[derive(Clone, Copy, PartialEq)]
pub enum Names {
    Ipv4,
    /// The same, but a machine's own name is 127.0.1.1 there.
    Debian,
    Ipv6,
}

pub struct Machines {
    /// By their numbers, from 1.
    pub nodes: BTreeMap<usize, Process>,
    /// What the next node runs.
    pub binary: PathBuf,
    pub hosts: Hosts,
    _published: Runtime,
    pub turn: Turn,
}

impl Machines {
    pub fn new(names: Names) -> Machines {
        let turn = Turn::take("networks");
        let (hosts, published) = (Hosts::new(turn.dir(), 3), Runtime::new().expect("a runtime"));
        if names == Names::Ipv6 {
            hosts.add_ipv6();
        }
        let names_on = |machine: usize| {
            let address = |number| match names {
                Names::Debian if number == machine => "127.0.1.1".to_owned(),
                Names::Ipv4 | Names::Debian => hosts.address(number - 1).to_owned(),
                Names::Ipv6 => format!("fd00::{number}"),
            };
            String::from_iter((1..=3).map(|number| format!("{} db{number}\n", address(number))))
                + "127.0.0.1 localhost\n"
        };
        hosts::cover(turn.dir(), "hosts", &names_on(0));
        hosts::cover(turn.dir(), "nsswitch.conf", "hosts: files\n");
        for machine in 1..=3 {
            std::fs::write(turn.dir().join(format!("hosts-{machine}")), names_on(machine))
                .expect("a small file");
            let outer = published.block_on(TcpListener::bind(format!("127.0.0.1:3277{machine}")));
            published.spawn(forward(
                outer.expect("the network is our own"),
                format!("db{machine}:9092"),
            ));
        }
        Machines {
            nodes: BTreeMap::new(),
            binary: binary::dlog(),
            hosts,
            _published: published,
            turn,
        }
    }

    /// Runs `dlog cert new certs`, and returns that folder.
    pub fn certificates(&self, members: &str) -> PathBuf {
        let certs = self.turn.dir().join("certs");
        Verb::of(&self.binary, "", ["cert", "new", "--initial-cluster", members])
            .args([&certs])
            .ok();
        certs
    }

    /// What a command line begins with to run on a machine. As in the image, a variable names its
    /// data.
    fn prefix(&self, machine: usize) -> Vec<String> {
        let enter = format!(
            "cd \"$0\" && mount --bind hosts-{machine} /etc/hosts && exec env \
             DLOG_DATA_DIR=data-{machine} \"$@\""
        );
        let inner = ["unshare", "--mount", "sh", "-c", &enter, &self.turn.dir().to_string_lossy()]
            .map(str::to_owned);
        [self.hosts.prefix(machine - 1), inner.into()].concat()
    }

    /// Starts `dlog serve`, after the end of the node that ran there.
    pub fn start(&mut self, machine: usize, flags: &str) {
        self.stop(machine);
        let mut command = verb::command_behind(&self.prefix(machine), &self.binary, "");
        let log = self.turn.dir().join(format!("n{machine}.stderr"));
        self.nodes.insert(
            machine,
            Process::start(command.arg("serve").args(flags.split_whitespace()), &log),
        );
    }

    /// Runs another command of `dlog` there.
    pub fn run(&self, machine: usize, line: &str) -> Ran {
        let prefix = self.prefix(machine);
        Verb::of(prefix[0].as_ref(), "", &prefix[1..])
            .args([&self.binary])
            .args(line.split(' '))
            .run()
    }

    pub fn wait_ready(&mut self) {
        self.nodes.iter_mut().for_each(|(number, node)| node.wait_ready(&format!("n{number}")));
    }

    pub fn stop(&mut self, machine: usize) {
        if let Some(mut node) = self.nodes.remove(&machine) {
            node.signal(Signal::TERM);
            assert!(node.wait("the node", wait::LONG).success(), "{}", node.stderr());
        }
    }

    pub fn finish(mut self) {
        for node in self.nodes.values_mut() {
            assert!(node.ended().is_none(), "{}", node.stderr());
        }
    }
}

async fn forward(outer: TcpListener, inner: String) {
    while let Ok((mut client, _)) = outer.accept().await {
        if let Ok(mut node) = TcpStream::connect(&inner).await {
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut client, &mut node).await },
            );
        }
    }
}
