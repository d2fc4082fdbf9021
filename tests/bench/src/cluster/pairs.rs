//! Runs the same loads on two sides in turn: two clients, with and without TLS, or two versions.

use super::programs::{SYNC_DELAY_MS, librdkafka, slow_syncs};
use super::{BULK, FULL, NODES, cpu_seconds, field};
use crate::Result;
use crate::samples::Samples;
use crate::scale::Scale;
use crate::scratch::Scratch;
use dlog_cluster_tests::{Cluster, NodeOptions, Verb, binary};
use dlog_core::limits::KIB;
use std::path::Path;

/// The order in which the sides run. The earlier side is faster, because the page cache reuses
/// memory; this order cancels that drift.
const TURNS: [usize; 4] = [0, 1, 1, 0];
const TURN_MS: u64 = 1000;

/// Equivalent settings for dlog's client and librdkafka.
struct Settings {
    name: &'static str,
    own: &'static str,
    window: &'static str,
    producer: &'static [&'static str],
    consumer: &'static [&'static str],
}

const SETTINGS: [Settings; 2] = [
    Settings { name: "default", own: FULL, window: "8192", producer: &[], consumer: &[] },
    Settings {
        name: "large",
        own: "--window 16384 --together 1000 --batch-bytes 4MiB",
        window: "16384",
        producer: &["batch.size=4194304", "message.max.bytes=4194304", "linger.ms=50"],
        // With a full queue, librdkafka would pause for a second.
        consumer: &[
            "max.partition.fetch.bytes=4194304",
            "queued.min.messages=1000000",
            "queued.max.messages.kbytes=1000000",
        ],
    },
];

struct Side<'a> {
    cluster: Cluster,
    scratch: &'a Scratch,
    scale: Scale,
    /// The topic that loads use.
    topic: &'static str,
}

impl<'a> Side<'a> {
    /// Warms the cluster up, so that connections, caches and journal files exist.
    fn new(cluster: Cluster, scratch: &'a Scratch, scale: Scale) -> Side<'a> {
        let mut side = Side { cluster, scratch, scale, topic: "" };
        side.use_new_topic("warm-up");
        side.produce("--window 8192").ok();
        side
    }

    fn plain(binary: &Path, folder: &str, scratch: &'a Scratch, scale: Scale) -> Side<'a> {
        let options = |name| NodeOptions {
            binary: binary.to_owned(),
            ..NodeOptions::new(&scratch.path(folder), name)
        };
        Side::new(Cluster::form(NODES.map(options).into()), scratch, scale)
    }

    /// The previous topic is kept, because deleting it would stall the next load.
    fn use_new_topic(&mut self, name: &'static str) {
        self.use_wide_topic(name, 1);
    }

    fn use_wide_topic(&mut self, name: &'static str, partitions: u32) {
        self.topic = name;
        self.cluster.create_topic(name, partitions, &["--config", "max.batch.bytes=8MiB"]);
        self.cluster.dlog(["cluster", "health", "--wait"]).ok();
    }

    fn bench(&self, command: &str) -> Verb {
        let duration = self.scale.flag(TURN_MS);
        self.cluster.dlog([
            "bench",
            command,
            "--topic",
            self.topic,
            "--duration",
            &duration,
            "-o",
            "json",
        ])
    }

    /// The load has no warm-up, so that the nodes' CPU time belongs to the counted records.
    fn produce(&self, flags: &str) -> Verb {
        self.bench("produce").args(["--warm-up", "0s"]).args(flags.split(' '))
    }

    fn measure(&mut self, name: &str, load: Verb, turns: &mut Samples) -> Result<()> {
        self.scratch.settle()?;
        let before = cpu_seconds(&mut self.cluster);
        let output = load.ok().json();
        let used = cpu_seconds(&mut self.cluster) - before;
        let records = field(&output, "records")?;
        if records == 0.0 {
            return Err(format!("the load {name} had no records: {output}").into());
        }
        turns.add(format!("{name}.cpu_s_per_gb"), used * 1e9 / (records * KIB as f64));
        for key in ["mb_per_s", "p50_ms", "p99_ms"] {
            output[key]
                .as_f64()
                .into_iter()
                .for_each(|value| turns.add(format!("{name}.{key}"), value));
        }
        Ok(())
    }
}

/// Both clients use the same nodes, and read the same batches.
pub fn kafka(scratch: &Scratch, scale: Scale, samples: &mut Samples) -> Result<()> {
    let program = librdkafka(scratch)?;
    let (mut side, mut turns) =
        (Side::plain(&binary::dlog(), "nodes", scratch, scale), Samples::default());
    let servers = format!("bootstrap.servers={}", side.cluster.servers());
    let (clients, seconds) = (["grpc", "kafka"], scale.time(TURN_MS).as_secs_f64().to_string());
    for Settings { name, own, window, producer, consumer } in SETTINGS {
        let librdkafka =
            |command| Verb::of(&program, "", [command, name, &seconds, window, &servers]);
        side.use_new_topic(name);
        for turn in TURNS {
            let load =
                if turn == 0 { side.produce(own) } else { librdkafka("produce").args(producer) };
            side.measure(&format!("{}.write.{name}", clients[turn]), load, &mut turns)?;
        }
        for turn in TURNS {
            let load = if turn == 0 {
                side.bench("consume")
            } else {
                librdkafka("consume").args(consumer)
            };
            side.measure(&format!("{}.read.{name}", clients[turn]), load, &mut turns)?;
        }
    }
    side.cluster.finish();
    samples.add_medians(turns);
    Ok(())
}

/// One producer with batches of 16 KiB, on nodes whose syncs are slow: librdkafka with five
/// requests in flight and with one, and dlog's client with the records of five.
pub fn overlap(scratch: &Scratch, scale: Scale, samples: &mut Samples) -> Result<()> {
    /// The records of 1 KiB that fit into a batch.
    const RECORDS: usize = 15;
    let program = librdkafka(scratch)?;
    let env = slow_syncs(scratch, &scratch.path(""))?;
    let options =
        |name| NodeOptions { env: env.clone(), ..NodeOptions::new(&scratch.path("nodes"), name) };
    let mut side = Side::new(Cluster::form(NODES.map(options).into()), scratch, scale);
    side.use_new_topic("overlap");
    let servers = format!("bootstrap.servers={}", side.cluster.servers());
    let (seconds, mut turns) = (scale.time(TURN_MS).as_secs_f64().to_string(), Samples::default());
    // Enough records wait in librdkafka to fill each batch. Without Nagle's algorithm, as in Java.
    let kafka = |requests: usize| {
        Verb::of(
            &program,
            "",
            ["produce", "overlap", &seconds, &(20 * RECORDS).to_string(), &servers],
        )
        .args([
            "batch.size=16384",
            "socket.nagle.disable=true",
            &format!("max.in.flight={requests}"),
        ])
    };
    for name in ["five", "one", "grpc", "grpc", "one", "five"] {
        let load = match name {
            "five" => kafka(5),
            "one" => kafka(1),
            _ => side.produce(&format!(
                "--window {} --together {RECORDS} --batch-bytes 16KiB",
                5 * RECORDS
            )),
        };
        side.measure(&format!("overlap.{name}"), load, &mut turns)?;
    }
    side.cluster.finish();
    let possible = (RECORDS * KIB) as f64 / 1e3 / SYNC_DELAY_MS;
    if turns.get("overlap.one.mb_per_s").unwrap_or_default().iter().any(|rate| *rate > possible) {
        return Err(
            "the syncs were not delayed; the part `overlap` needs a dynamically linked dlog".into(),
        );
    }
    samples.add_medians(turns);
    Ok(())
}

/// The second cluster encrypts both between its nodes and to its clients.
pub fn tls(scratch: &Scratch, scale: Scale, samples: &mut Samples) -> Result<()> {
    let plain = Side::plain(&binary::dlog(), "plain", scratch, scale);
    let tls =
        Side::new(Cluster::start_closed(&scratch.path("tls"), NODES.len(), &[]), scratch, scale);
    compare([("plain", plain), ("tls", tls)], 1, &[], samples)
}

/// Both clusters get their load from this version's client. A few percent matter here, so each
/// round has more turns.
pub fn versions(
    scratch: &Scratch,
    scale: Scale,
    other: &Path,
    samples: &mut Samples,
) -> Result<()> {
    let side = |name, binary| (name, Side::plain(binary, name, scratch, scale));
    let this = binary::dlog();
    let wide = [("some", scale.pick(64, 4)), ("thousand", scale.pick(1000, 8))];
    compare([side("other", other), side("this", &this)], scale.pick(3, 1), &wide, samples)
}

/// `wide` has further loads, each with its number of partitions.
fn compare(
    mut sides: [(&str, Side); 2],
    repeats: usize,
    wide: &[(&'static str, u32)],
    samples: &mut Samples,
) -> Result<()> {
    let mut turns = Samples::default();
    for (load, flags) in [("one", "--window 1"), ("closed", "--window 256"), ("bulk", BULK)] {
        sides.iter_mut().for_each(|(_, side)| side.use_new_topic(load));
        for turn in TURNS.repeat(repeats) {
            let (name, side) = &mut sides[turn];
            side.measure(&format!("{name}.{load}"), side.produce(flags), &mut turns)?;
        }
    }
    for turn in TURNS.repeat(repeats) {
        let (name, side) = &mut sides[turn];
        side.measure(&format!("{name}.read"), side.bench("consume"), &mut turns)?;
    }
    for (load, partitions) in wide {
        for (_, side) in &mut sides {
            side.use_wide_topic(load, *partitions);
            // This creates each log's first segment.
            side.produce(FULL).ok();
        }
        for turn in TURNS.repeat(repeats) {
            let (name, side) = &mut sides[turn];
            side.measure(&format!("{name}.{load}"), side.produce(FULL), &mut turns)?;
        }
    }
    sides.into_iter().for_each(|(_, side)| side.cluster.finish());
    samples.add_medians(turns);
    Ok(())
}
