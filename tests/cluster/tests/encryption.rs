//! End-to-end encryption on the command line, and the setup that its tests share.

mod copies;
mod keys;
mod reading;
mod selecting;
mod storage;
mod writing;

use dlog_cluster_tests::{Cluster, Ran, Turn, Verb};
use std::path::PathBuf;

/// Runs command lines whose words are separated by spaces. `./` stands for the test's folder.
struct Shell {
    dir: PathBuf,
    servers: String,
}

impl Shell {
    fn new(turn: &Turn, cluster: &Cluster) -> Shell {
        Shell { dir: turn.dir().to_owned(), servers: cluster.servers() }
    }

    fn dlog(&self, line: &str) -> Verb {
        Verb::new(&self.servers, line.split(' ').map(|word| self.expand(word)))
    }

    fn expand(&self, word: &str) -> String {
        word.strip_prefix("./")
            .map_or_else(|| word.to_owned(), |name| self.dir.join(name).display().to_string())
    }

    /// The standard output of a command that succeeds.
    #[track_caller]
    fn text(&self, line: &str) -> String {
        self.dlog(line).ok().text().to_owned()
    }

    #[track_caller]
    fn fails(&self, line: &str, code: i32, says: &[&str]) -> Ran {
        self.dlog(line).run().expect_code(code).expect_says(says)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.dir.join(name), content).expect("our own folder");
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.dir.join(name)).expect("our own file")
    }

    /// Makes `NAME.key` and `NAME.pub`, and returns the public key.
    fn key(&self, name: &str) -> String {
        let public = self.text(&format!("key new ./{name}.key"));
        self.write(&format!("{name}.pub"), &public);
        public.trim_end().to_owned()
    }

    /// The word in `NAME.key`.
    fn secret(&self, name: &str) -> String {
        self.read(&format!("{name}.key")).lines().last().expect("a key").to_owned()
    }
}

#[test]
fn every_flag_of_produce_and_consume() {
    let turn = Turn::take("encryption-flags");
    let cluster = Cluster::start(&turn, 1);
    let shell = Shell::new(&turn, &cluster);
    for name in ["ada", "bob", "shop"] {
        shell.key(name);
    }
    let checks: [fn(&Shell); 11] = [
        writing::every_input_format_is_encrypted,
        writing::lz4_is_the_default,
        writing::every_listed_reader_can_read,
        writing::a_full_topic_names_the_remedies_and_leaves_no_gap,
        reading::a_reader_without_a_key_is_told_once,
        reading::a_record_that_fails_ends_the_read_or_is_skipped,
        reading::gaps_and_repeats_are_refused,
        selecting::the_nodes_select,
        selecting::a_reader_that_decrypts_selects,
        copies::sealed_records_stay_readable,
        copies::decrypted_records_become_plain,
    ];
    // Each has topics of its own, and mostly waits.
    std::thread::scope(|scope| {
        for check in checks {
            let shell = &shell;
            scope.spawn(move || check(shell));
        }
    });
    cluster.finish();
}
