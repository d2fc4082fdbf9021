//! [`Node`]: one `dlog serve` process.

use crate::process::Process;
use crate::stalls::Stalls;
use crate::{binary, ports, usage, verb, wait};
use rustix::process::Signal;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

/// A graceful stop hands leaderships over and finishes what is in flight.
const STOP_BOUND: Duration = Duration::from_secs(60);

/// How a node is started.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// Which `dlog` it runs.
    pub binary: PathBuf,
    /// Its name.
    pub name: String,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// The address that it listens on.
    pub host: String,
    /// The port for clients.
    pub client: u16,
    /// The port for other nodes.
    pub peer: u16,
    /// The port of a relay through which other nodes reach it.
    pub relay: Option<u16>,
    /// The port for HTTP.
    pub ops: u16,
    /// `--initial-cluster`, if it has one.
    pub initial_cluster: Option<String>,
    /// More flags.
    pub flags: Vec<String>,
    /// What its command line begins with, before `dlog`: a program that becomes it.
    pub prefix: Vec<String>,
    /// More of its environment.
    pub env: Vec<(String, String)>,
}

impl NodeOptions {
    /// A node with free ports and a data directory below `dir`.
    pub fn new(dir: &Path, name: &str) -> NodeOptions {
        NodeOptions {
            binary: binary::dlog(),
            name: name.to_string(),
            data_dir: dir.join(name),
            host: "127.0.0.1".to_string(),
            client: ports::free(),
            peer: ports::free(),
            relay: None,
            ops: ports::free(),
            initial_cluster: None,
            flags: Vec::new(),
            prefix: Vec::new(),
            env: Vec::new(),
        }
    }

    /// The arguments of `dlog`.
    pub fn args(&self) -> Vec<String> {
        let mut args: Vec<String> = vec!["serve".into(), "--name".into(), self.name.clone()];
        args.extend(["--data-dir".into(), self.data_dir.display().to_string()]);
        for (flag, port) in
            [("--listen", self.client), ("--peer-listen", self.peer), ("--ops-listen", self.ops)]
        {
            args.extend([flag.to_string(), format!("{}:{port}", self.host)]);
        }
        if let Some(list) = &self.initial_cluster {
            args.extend(["--initial-cluster".to_string(), list.clone()]);
        }
        if self.relay.is_some() {
            args.extend(["--peer-advertise".to_string(), self.peer_address()]);
        }
        args.extend(self.flags.iter().cloned());
        args
    }

    /// Where clients reach it.
    pub fn client_address(&self) -> String {
        format!("{}:{}", self.host, self.client)
    }

    /// Where other nodes reach it.
    pub fn peer_address(&self) -> String {
        format!("{}:{}", self.host, self.relay.unwrap_or(self.peer))
    }
}

/// A node that runs, or ran.
#[derive(Debug)]
pub struct Node {
    options: NodeOptions,
    stderr: PathBuf,
    process: Option<Process>,
    paused: bool,
    stalls: Option<Stalls>,
}

impl Node {
    /// A node that doesn't run yet; its standard error goes to a file beside its data directory.
    pub fn new(options: NodeOptions) -> Node {
        let mut stderr = options.data_dir.clone().into_os_string();
        stderr.push(".stderr");
        Node { options, stderr: stderr.into(), process: None, paused: false, stalls: None }
    }

    /// How it is started.
    pub fn options(&self) -> &NodeOptions {
        &self.options
    }

    /// How its next start is made.
    #[track_caller]
    pub fn options_mut(&mut self) -> &mut NodeOptions {
        assert!(self.process.is_none(), "{} still runs", self.name());
        &mut self.options
    }

    /// Has its next start run another `dlog`.
    pub fn set_binary(&mut self, binary: &Path) {
        self.options.binary = binary.to_path_buf();
    }

    /// Has its next start use these flags in place of [`NodeOptions::flags`].
    pub fn set_flags(&mut self, flags: &[&str]) {
        self.options.flags = flags.iter().map(|flag| (*flag).to_string()).collect();
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.options.name
    }

    /// Starts the process, and doesn't wait.
    #[track_caller]
    pub fn start(&mut self) {
        assert!(self.process.is_none(), "{} runs already", self.name());
        let mut command = verb::command_behind(&self.options.prefix, &self.options.binary, "");
        command
            .args(self.options.args())
            .env("RUST_BACKTRACE", "1")
            .envs(self.options.env.iter().cloned());
        self.process = Some(Process::start(&mut command, &self.stderr));
        self.paused = false;
        self.stalls = Stalls::of(self.process().pid());
    }

    /// The running process.
    #[track_caller]
    pub fn process(&mut self) -> &mut Process {
        let name = &self.options.name;
        self.process.as_mut().unwrap_or_else(|| panic!("{name} doesn't run"))
    }

    /// Whether the process was started and not ended by this test.
    pub fn is_started(&self) -> bool {
        self.process.is_some()
    }

    /// Waits for the line `ready`.
    #[track_caller]
    pub fn wait_ready(&mut self) {
        let name = self.name().to_string();
        self.process().wait_ready(&name);
    }

    /// `kill -9`.
    #[track_caller]
    pub fn kill(&mut self) {
        self.process().kill();
        self.process = None;
    }

    /// SIGTERM; returns the exit code.
    #[track_caller]
    pub fn terminate(&mut self) -> i32 {
        self.process().signal(Signal::TERM);
        self.wait_end()
    }

    /// Waits until the process has ended by itself; returns the exit code.
    #[track_caller]
    pub fn wait_end(&mut self) -> i32 {
        let status = self.wait_status();
        status.code().unwrap_or_else(|| {
            panic!("{} ended by {status}; it said:\n{}", self.name(), self.stderr())
        })
    }

    /// Waits until the process has ended by itself, or by a signal of its own.
    #[track_caller]
    pub fn wait_status(&mut self) -> ExitStatus {
        let name = self.name().to_string();
        let process = self.process();
        let status = wait::until_ok(&format!("{name} ends"), STOP_BOUND, || {
            process.ended().ok_or_else(|| format!("it said:\n{}", process.stderr()))
        });
        self.process = None;
        status
    }

    /// `kill -STOP`.
    #[track_caller]
    pub fn pause(&mut self) {
        // The end of a stall would resume the node.
        self.stalls = None;
        self.process().signal(Signal::STOP);
        // On a busy machine its threads stop one by one, and a request that comes meanwhile is
        // still served.
        let (name, pid) = (self.name().to_owned(), self.process().pid());
        wait::until(&format!("every thread of {name} stands still"), wait::LONG, || {
            usage::all_stopped(pid).then_some(())
        });
        self.paused = true;
    }

    /// `kill -CONT`.
    #[track_caller]
    pub fn resume(&mut self) {
        self.process().signal(Signal::CONT);
        self.paused = false;
        self.stalls = Stalls::of(self.process().pid());
    }

    /// Standard error of all its starts.
    pub fn stderr(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.stderr).unwrap_or_default()).into_owned()
    }

    /// Whether it is stopped by SIGSTOP.
    pub fn is_paused(&self) -> bool {
        self.paused
    }
}
