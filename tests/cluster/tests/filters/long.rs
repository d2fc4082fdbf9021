//! What a filter saves. The printed times need an optimised binary.

use super::protocol::{read, request};
use super::{LATE, late};
use crate::wire;
use dlog_client::{Filter, Selection};
use dlog_cluster_tests::acks::median;
use dlog_cluster_tests::{Cluster, Input, Turn, short_or_full, skip, verb};
use dlog_protocol::gaps::records_from;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream};

fn load(cluster: &Cluster, topic: &str, input: &Input, codec: &str) {
    cluster.create_topic(topic, 1, &[]);
    cluster
        .dlog(["produce", topic, "--compression", codec, "--timeout", "60s"])
        .stdin(input.bytes())
        .ok();
}

/// Reads a topic through a relay. Returns its records, and the bytes of TCP payload in both
/// directions.
async fn on_the_wire(node: &str, topic: &str, selection: &Selection) -> (u64, u64) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let relay = async {
        let (mut client, _) = listener.accept().await.expect("the reader");
        let mut node = TcpStream::connect(node).await.expect("the node");
        tokio::io::copy_bidirectional(&mut client, &mut node).await.expect("both close")
    };
    let ((up, down), answers) = tokio::join!(relay, read(&address, request(topic, selection)));
    (
        answers.iter().map(|answer| records_from(&answer.batches, dlog_core::Offset(0))).sum(),
        up + down,
    )
}

#[test]
fn one_match_in_a_hundred_takes_few_bytes() {
    let turn = Turn::take("filters-bytes");
    let (cluster, input) = (Cluster::start(&turn, 1), Input::chosen());
    let rare = Selection::new(Filter::parse(["/carrier=FL"]).expect("valid"));
    for codec in ["none", "lz4"] {
        load(&cluster, codec, &input, codec);
        let [(all, all_bytes), (matches, bytes)] = [&Selection::default(), &rare]
            .map(|selection| wire::run(on_the_wire(&cluster.servers(), codec, selection)));
        let (share, of_bytes) =
            (100.0 * matches as f64 / all as f64, 100.0 * bytes as f64 / all_bytes as f64);
        eprintln!(
            "compression {codec}: {share:.2} % of {all} records match, and take {of_bytes:.2} % of \
             {all_bytes} bytes"
        );
        // Single matches travel uncompressed, so beside compressed batches their share is greater.
        assert!((0.8..1.3).contains(&share) && (codec != "none" || of_bytes <= 3.0));
    }
    cluster.finish();
}

#[test]
fn time_of_a_condition_on_json_beside_jq() {
    if Command::new("jq").arg("--version").output().is_err() {
        return skip("filters against jq", "jq is not installed");
    }
    let turn = Turn::alone("filters-speed");
    let (cluster, input) = (Cluster::start(&turn, 1), Input::chosen());
    load(&cluster, "flights", &input, "none");
    let expected = late(&input);
    let consume = |flags: &[&str]| {
        let mut command = verb::command(&cluster.servers());
        command
            .args(["consume", "flights"])
            .args(flags)
            .stdout(Stdio::piped())
            .spawn()
            .expect("dlog starts")
    };
    let timed = |run: &dyn Fn() -> Vec<u8>| {
        let began = Instant::now();
        let (printed, took) = (run(), began.elapsed());
        assert!(
            String::from_utf8_lossy(&printed).lines().eq(&expected),
            "both print the late flights"
        );
        took
    };
    let by_node = || consume(&LATE).wait_with_output().expect("it ends").stdout;
    let by_jq = || {
        let (mut all, mut jq) = (consume(&[]), Command::new("jq"));
        jq.args(["-c", r#"select(.origin == "JFK" and .dep_delay > 60)"#])
            .stdin(all.stdout.take().expect("piped"));
        let printed = jq.output().expect("jq runs").stdout;
        all.wait().expect("it ends");
        printed
    };
    let (node, jq): (Vec<Duration>, Vec<Duration>) =
        (0..short_or_full(1, 5)).map(|_| (timed(&by_node), timed(&by_jq))).unzip();
    let (node, jq) = (median(node), median(jq));
    let ratio = jq.div_duration_f64(node);
    eprintln!(
        "{} of {} flights: --where {node:.0?}, consume | jq {jq:.0?}: {ratio:.1} times as fast",
        expected.len(),
        input.len()
    );
    cluster.finish();
}
