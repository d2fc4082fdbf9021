//! [`Clients`]: runs librdkafka or Kafka's Java tools once, and returns their figures.

use super::loads::Client;
use crate::Result;
use crate::cluster::brokers::Brokers;
use crate::cluster::programs;
use crate::scale::Scale;
use crate::scratch::Scratch;
use dlog_cluster_tests::{Verb, usage};
use dlog_core::limits::KIB;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Without Nagle's algorithm, as in Java.
const PRODUCER: &str = "acks=all socket.nagle.disable=true warm.up=0.3";
/// With a full queue, librdkafka would pause for a second. It would also let a partition that is
/// read to its end hold up the others.
const CONSUMER: &str =
    "queued.min.messages=10000000 queued.max.messages.kbytes=2000000 fetch.wait.max.ms=10";

pub struct Clients {
    librdkafka: PathBuf,
    /// The value for Java's tool, which would otherwise spend its time on random numbers.
    value: PathBuf,
    scale: Scale,
}

/// One run of a client.
pub struct Run<'a> {
    pub client: Client,
    pub topic: &'a str,
    pub settings: &'a str,
    /// Java's tools run for a number of records instead.
    pub ms: u64,
}

impl Clients {
    pub fn new(scratch: &Scratch, scale: Scale) -> Result<Clients> {
        let value = scratch.path("value");
        let mut random = fastrand::Rng::with_seed(1);
        std::fs::write(&value, String::from_iter((0..KIB).map(|_| random.alphanumeric())))?;
        Ok(Clients { librdkafka: programs::librdkafka(scratch)?, value, scale })
    }

    /// The output has the fields that `librdkafka.c` prints, as far as the client has them.
    pub fn run(&self, brokers: &mut Brokers, run: &Run) -> Result<Value> {
        let (servers, time) = (brokers.servers(), self.scale.time(run.ms));
        let librdkafka = |command: &str, time: Duration, window: u32, settings: &str| {
            let (topic, seconds, own) = (run.topic, time.as_secs_f64(), run.settings);
            let line = format!(
                "{command} {topic} {seconds} {window} bootstrap.servers={servers} {settings} {own}"
            );
            Verb::of(&self.librdkafka, "", line.split(' ')).ok().json()
        };
        Ok(match run.client {
            Client::Producers { count, window } => {
                librdkafka("produce", time, window, &format!("{PRODUCER} producers={count}"))
            }
            Client::Consumer => librdkafka("consume", time, 0, CONSUMER),
            Client::Failover => {
                // librdkafka has timers of one second, so the kill may come at any point of their
                // period.
                let now = std::time::UNIX_EPOCH.elapsed()?;
                let after = Duration::from_millis((1500 + now.subsec_micros() % 1000).into());
                brokers.kill_leader_during(run.topic, after, || {
                    librdkafka("produce", after, 1, PRODUCER)
                })
            }
            Client::JavaProducer | Client::JavaConsumer => self.java(&servers, run)?,
        })
    }

    fn java(&self, servers: &str, run: &Run) -> Result<Value> {
        let records = self.scale.pick(400_000, 1000);
        let java = Verb::of(Path::new("java"), "", programs::java_arguments()?);
        let tool = if run.client.reads() {
            java.args(
                format!("org.apache.kafka.tools.ConsumerPerformance --num-records {records}")
                    .split(' '),
            )
        } else {
            let flags =
                format!("--num-records {records} --warmup-records {} --throughput -1", records / 2);
            let tool = java.args(["org.apache.kafka.tools.ProducerPerformance", "--payload-file"]);
            tool.args([&self.value]).args(flags.split(' '))
        };
        let tool =
            tool.args(["--bootstrap-server", servers, "--topic", run.topic, "--command-property"]);
        let (began, cpu) = (Instant::now(), usage::children_cpu_time());
        let ran = tool.args(run.settings.split(' ')).ok();
        let cores = (usage::children_cpu_time() - cpu).div_duration_f64(began.elapsed());
        let rate = records_per_second(ran.text())
            .ok_or_else(|| format!("Kafka's tool printed no rate: {ran}"))?;
        Ok(json!({
            "records_per_s": rate,
            "mb_per_s": rate * KIB as f64 / 1e6,
            "client_cores": cores,
        }))
    }
}

/// The producer's rate after its warm-up, or the consumer's after it has joined its group.
fn records_per_second(output: &str) -> Option<f64> {
    output.lines().last()?.split(" records/sec").next()?.rsplit(' ').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_taken_from_the_last_line_of_either_tool() {
        let producer = "9 records sent, 4.5 records/sec (0.1 MB/sec)\n5 steady state records sent, \
                        7.5 records/sec (0.2";
        assert_eq!(records_per_second(producer), Some(7.5));
        assert_eq!(
            records_per_second("fetch.MB.sec, fetch.nMsg.sec\n1.5, 1536.25\n"),
            Some(1536.25)
        );
        assert_eq!(records_per_second("usage: producer-performance"), None);
    }
}
