//! What encryption costs: records a second with and without it, in alternating rounds.

use dlog_cluster_tests::acks::median;
use dlog_cluster_tests::{Cluster, Random, Turn, short_or_full, verb};
use std::io::Read;
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

const VALUE_BYTES: usize = 1024;
/// The lines of the input file. It repeats at a far greater distance than lz4 looks back.
const FILE_RECORDS: usize = 8192;

/// Lines of random bytes, which compress as little as sealed ones.
fn input() -> Vec<u8> {
    let mut bytes = Random::of_seed(1).bytes(FILE_RECORDS * (VALUE_BYTES + 1));
    bytes.iter_mut().filter(|byte| matches!(byte, b'\n' | b'\r')).for_each(|byte| *byte = 0);
    bytes.chunks_mut(VALUE_BYTES + 1).for_each(|line| line[VALUE_BYTES] = b'\n');
    bytes
}

/// Runs a command whose output is a pipe. Returns its seconds, and how many bytes it printed.
fn timed(cluster: &Cluster, dir: &Path, line: &str) -> (f64, usize) {
    let mut command = verb::command(&cluster.servers());
    command
        .args(line.split_whitespace())
        .current_dir(dir)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let (mut buffer, mut printed, began) = (vec![0; 1 << 20], 0, Instant::now());
    let mut child = command.spawn().expect("it starts");
    let mut output = child.stdout.take().expect("piped");
    while let count @ 1.. = output.read(&mut buffer).expect("a pipe") {
        printed += count;
    }
    let ended = child.wait_with_output().expect("it ends");
    assert!(ended.status.success(), "{line}: {}", String::from_utf8_lossy(&ended.stderr));
    (began.elapsed().as_secs_f64(), printed)
}

/// Records a second of producing so many copies of the input, and of reading them.
fn round(cluster: &Cluster, dir: &Path, copies: usize, is_encrypted: bool) -> [f64; 2] {
    let (encrypt, decrypt) = match is_encrypted {
        true => (
            "--encrypt-to ./ada.pub --sign-with ./shop.key",
            "--decrypt-with ./ada.key --trust ./shop.pub",
        ),
        false => ("", ""),
    };
    let records = copies * FILE_RECORDS;
    cluster.create_topic("t", 3, &[]);
    let files = "./input ".repeat(copies);
    let (producing, _) =
        timed(cluster, dir, &format!("produce t {files} --any-bytes --timeout 60s {encrypt}"));
    // A read is short, so one says little.
    let reading = median((0..3).map(|_| {
        let (seconds, printed) = timed(cluster, dir, &format!("consume t {decrypt}"));
        assert_eq!(printed, records * (VALUE_BYTES + 1));
        seconds
    }));
    cluster.ok("topic delete t --yes");
    [producing, reading].map(|seconds| records as f64 / seconds)
}

pub fn measure() {
    let turn = Turn::alone("encryption-rate");
    let cluster = Cluster::start(&turn, 3);
    let write =
        |name: String, bytes: &[u8]| std::fs::write(turn.dir().join(name), bytes).expect("a file");
    for name in ["ada", "shop"] {
        let secret = turn.dir().join(format!("{name}.key"));
        let made = cluster.dlog(["key", "new"]).args([secret]).ok();
        write(format!("{name}.pub"), made.text().as_bytes());
    }
    write("input".to_owned(), &input());
    let (rounds, copies) = short_or_full((1, 1), (5, 20));
    let rounds = Vec::from_iter((0..rounds).map(|number| {
        let mut rates = [[0.0; 2]; 2];
        // Neither side always follows the other's deletion.
        for side in [number % 2, 1 - number % 2] {
            rates[side] = round(&cluster, turn.dir(), copies, side == 1);
        }
        rates
    }));
    cluster.finish();
    for (at, what) in [(0, "producing"), (1, "reading")] {
        let [plain, encrypted] =
            [0, 1].map(|side| median(rounds.iter().map(|rates| rates[side][at])));
        let each =
            Vec::from_iter(rounds.iter().map(|[plain, encrypted]| encrypted[at] / plain[at]));
        let ratio = median(each.iter().copied());
        println!(
            "{what} 1 KiB: {plain:.0} records/s plain, {encrypted:.0} encrypted; ratio {ratio:.2} \
             of {each:.2?}"
        );
    }
}
