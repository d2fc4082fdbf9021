//! Many viewers, many partitions, and highly compressed batches. Times are printed and not
//! asserted: they mean something only with an optimised binary (`make bench SUITE=http`).

use crate::http::ask::{EVENTS, Http, follow, json_of, numbers};
use dlog_client::{Client, ClientOptions, Codec, Record, TimestampMs};
use dlog_cluster_tests::usage::Memory;
use dlog_cluster_tests::{Cluster, Node, NodeOptions, Turn, full, short_or_full, wait};
use dlog_core::batch::{BatchHeader, stamp_producer};
use dlog_core::limits::MIB;
use dlog_core::{BatchBuilder, ProducerSequence};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use sha2::{Digest, Sha256};
use std::thread;
use std::time::{Duration, Instant};

/// What the console's overview asks for.
const OVERVIEW: [&str; 5] =
    ["health", "nodes", "recent", "moves", "topics?limit=8&sort=size&recent=true"];
const TABS: u32 = 1000;

/// Lets each tab refresh its overview every five seconds. Returns the sorted times of `/health`.
fn view(nodes: &[Node], rounds: u32) -> Vec<Duration> {
    let (begun, every) = (Instant::now(), Duration::from_secs(5));
    let tab = |number: u32| {
        let (mut connection, mut times) = (None, Vec::new());
        for round in 0..rounds {
            thread::sleep((every * round + every * number / TABS).saturating_sub(begun.elapsed()));
            let http =
                connection.get_or_insert_with(|| Http::to(&nodes[number as usize % nodes.len()]));
            for path in OVERVIEW {
                let asked_at = Instant::now();
                assert_eq!(
                    http.ask(&format!("GET /v1/{path}"), "Accept-Encoding: gzip\r\n", "").status,
                    200
                );
                times.extend((path == "health").then(|| asked_at.elapsed()));
            }
        }
        (connection, times)
    };
    let tabs: Vec<_> = thread::scope(|scope| {
        let tabs: Vec<_> = (0..TABS).map(|number| scope.spawn(move || tab(number))).collect();
        tabs.into_iter().map(|tab| tab.join().expect("it is served")).collect()
    });
    let mut times: Vec<Duration> = tabs.into_iter().flat_map(|(_, times)| times).collect();
    times.sort_unstable();
    times
}

#[test]
fn a_thousand_tabs_cost_one_look_and_followers_are_bounded() {
    let turn = Turn::alone("http-tabs");
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
        .expect("the hard limit is allowed");
    let env = vec![("RUST_LOG".to_owned(), "info,dlog_node::cluster::snapshots=debug".to_owned())];
    let options = |name| NodeOptions { env: env.clone(), ..NodeOptions::new(turn.dir(), name) };
    let cluster = Cluster::form(["n1", "n2", "n3"].map(options).into());
    let node = &cluster.nodes[0];
    cluster.create_topic("t", 3, &[]);
    let produce = |beside: &str| {
        if full() {
            let figures = cluster
                .dlog("bench produce --rate 1000 --duration 18s -o json".split(' '))
                .ok()
                .json();
            println!("producing beside {beside}: {figures}");
        }
    };
    produce("no tab");
    let begun = Instant::now();
    let times = thread::scope(|scope| {
        scope.spawn(|| produce("1,000 tabs"));
        view(&cluster.nodes, short_or_full(1, 4))
    });
    let (looks, took) =
        (node.stderr().matches("gathered a shared look").count() as u64, begun.elapsed());
    println!(
        "{looks} looks in {took:.1?}; /health p50 {:.1?}, p99 {:.1?}",
        times[times.len() / 2],
        times[times.len() * 99 / 100]
    );
    // Each change of the catalogue costs one more.
    assert!((1..=took.as_secs() / 2 + 5).contains(&looks), "{looks} in {took:?}");

    let followers: Vec<Http> = (0..256).map(|_| follow(node, "")).collect();
    assert_eq!(
        Http::to(node).ask("GET /v1/topics/t/records", EVENTS, "").header("retry-after"),
        Some("1")
    );
    json_of(node, "POST /v1/topics/t/records?raw", "7", 200);
    for mut events in followers {
        assert_eq!(std::iter::repeat_with(|| numbers(&events.event().1)).flatten().next(), Some(7));
    }
    cluster.finish();
}

/// A batch of 130 KiB with 255 records of 256 KiB, without a valid checksum. No builder makes one.
fn packed_tightly() -> Vec<u8> {
    let varint = |number: usize| {
        let mut bytes: Vec<u8> = (0..4)
            .map(|at| (number * 2) >> (7 * at))
            .take_while(|rest| *rest > 0)
            .map(|rest| rest as u8 | 128)
            .collect();
        let last = bytes.pop().unwrap_or(0);
        [bytes, vec![last & 127]].concat()
    };
    let (mut builder, mut records, mut packed) =
        (BatchBuilder::new(Codec::None), Vec::new(), Vec::new());
    for number in 0..255 {
        builder.push(&Record::new(TimestampMs(4_000_000_000_000), "")).expect("small");
        // Without some noise, it would unpack to more than dlog allows for its size.
        let mut value: Vec<u8> = (0..20)
            .flat_map(|part| Sha256::digest([number as u8, part]))
            .map(|byte| byte & 127)
            .collect();
        value.resize(MIB / 4, b'x');
        let record =
            [vec![0, 0], varint(number), vec![1], varint(value.len()), value, vec![0]].concat();
        records.extend([varint(record.len()), record].concat());
    }
    Codec::Zstd.compress(&records, &mut packed).expect("memory");
    let mut header = BatchHeader::decode(&builder.build().expect("a batch")).expect("a header");
    header.attributes.codec = Codec::Zstd;
    header.batch_length = (header.encode().len() - 12 + packed.len()).try_into().expect("small");
    [&header.encode()[..], &packed].concat()
}

#[test]
fn batches_that_unpack_to_much_take_bounded_memory() {
    let turn = Turn::alone("http-unpack");
    let mut cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let ((clients, each), batch) = (short_or_full((16, 1), (100, 10)), packed_tightly());
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let admin =
            Client::connect(ClientOptions::new([cluster.servers()])).await.expect("a node").admin();
        let id = admin.allocate_producer_ids(1).await.expect("an id").0;
        for number in 0..clients * each {
            let batch = stamp_producer(
                &batch,
                ProducerSequence { id, epoch: 0, base_sequence: number * 255 },
            );
            admin.append_batch("t", 0, batch).await.expect("appended");
        }
    });
    let pid = cluster.nodes[0].process().pid();
    let (before, node) = (Memory::of(pid).resident, &cluster.nodes[0]);
    let read = |number: i32| {
        // Every tenth page is as large as a page can be.
        let count = if number % 10 == 0 { 100 } else { 1 };
        let reply = wait::until("the node has room", Duration::from_secs(300), || {
            let reply = Http::to(node).ask(
                &format!("GET /v1/topics/t/records?count={count}&from={}", number * 255),
                "",
                "",
            );
            (reply.status != 503).then_some(reply)
        });
        assert!(
            reply.status == 200 && (MIB / 4..9 * MIB).contains(&reply.body.len()),
            "{}",
            reply.json(200)
        );
    };
    thread::scope(|scope| {
        for client in 0..clients {
            scope.spawn(move || (client * each..(client + 1) * each).for_each(read));
        }
    });
    let grown = (Memory::of(pid).peak - before) as usize / MIB;
    println!("{} batches, {clients} clients: memory grew by {grown} MiB", clients * each);
    assert!(grown < 400, "{grown} MiB");
    cluster.finish();
}

#[test]
fn the_first_look_at_many_partitions_is_one_page() {
    let turn = Turn::alone("http-many");
    let cluster = Cluster::start(&turn, 3);
    let (node, count) = (&cluster.nodes[0], short_or_full(210, 10_000));
    let replicas = std::env::var("DLOG_TEST_REPLICAS").unwrap_or_else(|_| "1".to_owned());
    let topic = format!(r#"{{"name":"t","partitions":{count},"replicas":{replicas}}}"#);
    // Creating so many may take longer than a request waits.
    assert!([201, 504].contains(&Http::to(node).ask("POST /v1/topics", "", &topic).status));
    wait::until_ok("all have leaders", Duration::from_secs(600), || {
        let reply = Http::to(node).ask("GET /v1/health", "", "");
        let health = reply.json(reply.status);
        let is_ready = health["healthy"] == true && health["partitions"]["total"] == count;
        is_ready.then_some(()).ok_or(health["partitions"].to_string())
    });
    for (name, paths) in
        [("overview", &OVERVIEW[..]), ("topics", &["topics?limit=200&recent=true"])]
            .repeat(short_or_full(0, 3))
    {
        // By then all caches have expired.
        thread::sleep(Duration::from_secs(4));
        let begun = Instant::now();
        thread::scope(|scope| {
            for path in paths {
                scope.spawn(move || json_of(node, &format!("GET /v1/{path}"), "", 200));
            }
        });
        println!(
            "{count} partitions with {replicas} replicas, first look at {name}: {:.0?}",
            begun.elapsed()
        );
    }
    let page = Http::to(node).ask("GET /v1/topics/t/partitions?limit=200", "", "");
    assert_eq!(
        (page.json(200).as_array().map(Vec::len), page.header("x-total-count")),
        (Some(200), Some(&*count.to_string()))
    );
    assert!(
        json_of(node, "GET /v1/topics/t/records?newest=1", "", 400)
            .to_string()
            .contains("partition=0-99")
    );
    json_of(node, "GET /v1/topics/t/records?newest=1&partition=100-199", "", 200);
    follow_more_than_are_watched(node);
    cluster.assert_no_panic();
}

/// A node has consumers for 2,000 partitions. The streams beyond that get their records too.
fn follow_more_than_are_watched(node: &Node) {
    let open = |last: u32| {
        let mut events = Http::to(node);
        events.send(&format!("GET /v1/topics/t/records?partition=0-{last}"), EVENTS, "");
        assert_eq!(events.head().status, 200);
        events
    };
    let mut streams = Vec::from_iter((200..210).map(open));
    for number in [1, 2] {
        json_of(node, "POST /v1/topics/t/records?raw&partition=0", &number.to_string(), 200);
        for events in &mut streams {
            assert_eq!(
                std::iter::repeat_with(|| numbers(&events.event().1)).flatten().next(),
                Some(number)
            );
        }
    }
}
