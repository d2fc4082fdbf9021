//! [`Program`]: a client of `tests/interop` in a process of its own.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};

/// Lines of its standard error that a failure shows.
const SHOWN_LINES: usize = 15;

/// It is killed when it is dropped.
pub struct Program {
    child: Child,
    stderr: PathBuf,
}

/// The name and the command of each client in `DLOG_FAULT_CLIENTS`.
pub fn commands() -> Vec<(String, Vec<String>)> {
    let lines = std::env::var("DLOG_FAULT_CLIENTS")
        .expect("scripts/test/faults.sh sets DLOG_FAULT_CLIENTS");
    let client = |line: &str| {
        let mut words = line.split('\t').map(str::to_owned);
        Some((words.next().filter(|name| !name.is_empty())?, words.collect()))
    };
    lines.lines().filter_map(client).collect()
}

impl Program {
    /// `on_line` gets each line of its standard output, on another thread.
    pub fn start(
        words: &[String],
        stderr: &Path,
        mut on_line: impl FnMut(&str) + Send + 'static,
    ) -> Program {
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let child = command.stderr(File::create(stderr).expect("a new file")).spawn();
        let mut child = child.unwrap_or_else(|error| panic!("can't start {}: {error}", words[0]));
        let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        std::thread::spawn(move || lines.map_while(Result::ok).for_each(|line| on_line(&line)));
        Program { child, stderr: stderr.to_owned() }
    }

    /// Its standard input, which ends when the result is dropped.
    pub fn take_input(&mut self) -> ChildStdin {
        self.child.stdin.take().expect("it is taken once")
    }

    pub fn has_ended(&mut self) -> bool {
        self.child.try_wait().expect("a child of this process").is_some()
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let said = std::fs::read_to_string(&self.stderr).unwrap_or_default();
            let lines = Vec::from_iter(said.lines());
            let last = lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n");
            eprintln!("--- {} (the last lines) ---\n{last}", self.stderr.display());
        }
    }
}
