//! Months in seconds: three nodes restart with later clocks, while clients and topics come and go.

use super::calendar::{Calendar, DAY};
use super::producers::{come_and_go, remembered};
use super::{APP_LOGIN, QUICK_EXPIRY, costs, dlog, files_below, log_start};
use dlog_cluster_tests::usage::Memory;
use dlog_cluster_tests::{Cluster, Scrape, Turn, wait};
use std::path::PathBuf;

/// Each gets one record a month, so its offsets are months. Their periods end after two of those.
const SLOW_TOPICS: [(&str, &str); 4] = [
    ("plain", "retention.ms=59d"),
    ("tiered", "remote.storage.enable=true local.retention.ms=59d retention.ms=89d"),
    ("compacted", "cleanup.policy=compact max.compaction.lag.ms=59d segment.ms=365d"),
    ("jobs", "retention.ms=59d"),
];
/// The groups, transactional ids and tokens that each month leaves behind.
const LEFT_EACH_MONTH: u64 = 4;

struct Year {
    cluster: Cluster,
    calendar: Calendar,
    store: PathBuf,
    /// The first is 0.
    month: u64,
}

impl Year {
    fn begin(turn: &Turn, shards: &str) -> Option<Year> {
        let (calendar, store) = (Calendar::new("a year")?, turn.dir().join("store"));
        std::fs::create_dir(&store).expect("our own folder");
        let flags = [
            "--shards",
            shards,
            "--tier",
            &format!("file://{}", store.display()),
            "--tier-delete-delay",
            "2s",
        ];
        let cluster = Cluster::start_closed(turn.dir(), 3, &[&flags[..], &QUICK_EXPIRY].concat());
        for (topic, settings) in SLOW_TOPICS
            .into_iter()
            .chain([("busy", "retention.ms=7d"), ("rare", "retention.ms=7d")])
        {
            cluster.create_topic(
                topic,
                1,
                &Vec::from_iter(settings.split(' ').flat_map(|it| ["--config", it])),
            );
        }
        let year = Year { cluster, calendar, store, month: 0 };
        year.run("cluster defaults --config offsets.retention.minutes=35d --yes");
        year.run("kv create table");
        year.run("queue create work --topic jobs");
        dlog(&year.cluster, "user create app --role admin")
            .args(["--save"])
            .args([turn.dir().join("certs").join(APP_LOGIN)])
            .ok();
        year.work();
        Some(year)
    }

    fn run(&self, line: &str) -> String {
        dlog(&self.cluster, line).ok().text().to_owned()
    }

    fn rows(&self, list: &str) -> u64 {
        self.run(list).lines().skip(1).count() as u64
    }

    fn live_until(&mut self, month: u64) {
        while self.month < month {
            self.cluster.wait_healthy();
            self.month += 1;
            self.calendar.restart_after(&mut self.cluster, 30 * DAY);
            self.cluster.wait_healthy();
            self.check_periods();
            self.run(&format!("topic delete month-{} --yes", self.month - 1));
            self.work();
        }
    }

    fn work(&self) {
        let (cluster, month) = (&self.cluster, self.month);
        let record = format!("{{\"key\":1,\"month\":{month}}}\n");
        for (topic, _) in SLOW_TOPICS {
            dlog(cluster, &format!("produce {topic} --key-json /key")).stdin(record.clone()).ok();
        }
        assert_eq!(self.run("consume plain --group monthly"), record);
        let job = wait::until("the job comes", wait::LONG, || {
            dlog(cluster, "queue take work").run().json_lines().pop()
        });
        assert_eq!(job["offset"], month);
        self.run(&format!("queue accept work {}", job["receipt"].as_str().expect("a receipt")));
        self.run(&format!("kv put table month {month}"));
        cluster.create_topic(&format!("month-{month}"), 4, &[]);
        for number in 0..LEFT_EACH_MONTH {
            dlog(cluster, "produce busy --transaction").stdin("x\n").ok();
            self.run(&format!("consume busy --group console-{month}-{number}"));
            self.run("token create app --expires 1d --save -");
        }
        come_and_go(cluster, "busy", 1, month as i64 * 200..(month as i64 + 1) * 200);
    }

    /// What is due goes, and nothing else does.
    fn check_periods(&self) {
        let (cluster, month) = (&self.cluster, self.month);
        let months_kept = |topic| month - log_start(cluster, topic);
        let months_after = |offset: &str| {
            let status = dlog(cluster, "tier status tiered -o json").ok().json();
            month - status[0][offset].as_u64().unwrap_or(0)
        };
        // A new leader may upload records again, so the oldest offset in a name counts, and not the
        // objects.
        let first_offset = |file: PathBuf| {
            file.file_name()?.to_str()?.strip_suffix(".dlog")?.split('-').nth(3)?.parse().ok()
        };
        let months_stored = || {
            month
                - files_below(&self.store)
                    .into_iter()
                    .filter_map(first_offset)
                    .min()
                    .unwrap_or(month)
        };
        let counts: [(&str, u64, u64, &dyn Fn() -> u64); 11] = [
            ("plain records", 1, 3, &|| months_kept("plain")),
            ("jobs", 1, 3, &|| months_kept("jobs")),
            ("tiered records", month.min(2), 4, &|| months_kept("tiered")),
            // A segment that is due must end before the next record joins it.
            ("records that await their upload", 0, 1, &|| months_after("tiered_end")),
            ("local records", 1, 3, &|| months_after("local_start")),
            ("months of objects", 0, 4, &months_stored),
            ("values of one key", 1, 2, &|| cluster.consume("compacted", None).len() as u64),
            ("producers", 0, 0, &|| {
                remembered(cluster, "busy").map_or(u64::MAX, |count| count as u64)
            }),
            ("transactional ids", 0, 0, &|| self.rows("transaction list --all")),
            ("groups and queues", LEFT_EACH_MONTH + 2, LEFT_EACH_MONTH + 2, &|| {
                self.rows("group list")
            }),
            ("tokens", LEFT_EACH_MONTH + 1, LEFT_EACH_MONTH + 1, &|| self.rows("token list")),
        ];
        for (what, least, most, count) in counts {
            let left =
                wait::until_ok(&format!("{what} expire in month {month}"), wait::LONG, || {
                    match count() {
                        left if left <= most => Ok(left),
                        left => Err(format!("{left} are left")),
                    }
                });
            assert!(left >= least, "only {left} {what} are left in month {month}");
        }
        wait::until("the last month's records expire", wait::LONG, || {
            (log_start(cluster, "busy") >= month * 200).then_some(())
        });
        assert_eq!(self.run("kv get table month").trim(), (month - 1).to_string());
        assert_eq!(
            self.run("consume tiered").lines().last(),
            self.run("consume compacted").lines().last()
        );
    }

    /// Sums over all nodes, but for the bytes.
    fn costs(&mut self) -> [(&'static str, u64); 5] {
        let bytes = costs::bytes_per_record(&mut self.cluster, 12);
        let (health, nodes) = (self.rows("cluster health --verbose") + 1, &mut self.cluster.nodes);
        [
            (
                "bytes of memory",
                nodes.iter_mut().map(|node| Memory::of(node.process().pid()).resident).sum(),
            ),
            (
                "files",
                nodes.iter().map(|node| files_below(&node.options().data_dir).len() as u64).sum(),
            ),
            (
                "lines of metrics",
                nodes.iter().map(|node| Scrape::of(node).series().count() as u64).sum(),
            ),
            ("lines of health", health),
            ("bytes for one record", bytes),
        ]
    }
}

#[test]
fn kills_do_not_stop_retention() {
    let turn = Turn::take("retention-and-kills");
    let mut cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &["--config", "retention.ms=12s"]);
    wait::until("the first record expires", 2 * wait::LONG, || {
        if Scrape::of(&cluster.nodes[0]).value("dlog_uptime_seconds") > 8.0 {
            cluster.nodes[0].kill();
            cluster.restart(0);
        }
        dlog(&cluster, "produce t").stdin("x\n").ok();
        std::thread::sleep(std::time::Duration::from_secs(1));
        (log_start(&cluster, "t") > 0).then_some(())
    });
    cluster.finish();
}

mod slow {
    use super::*;

    #[test]
    fn five_months_keep_each_period() {
        let turn = Turn::double("five-months");
        let Some(mut year) = Year::begin(&turn, "1") else { return };
        year.live_until(4);
        year.cluster.finish();
    }
}

mod long {
    use super::*;

    #[test]
    fn the_twelfth_month_costs_what_the_third_did() {
        let turn = Turn::double("a-year");
        let Some(mut year) = Year::begin(&turn, "4") else { return };
        let [third, twelfth] = [2, 11].map(|month| {
            year.live_until(month);
            year.costs()
        });
        eprintln!("the third month: {third:?}\nthe twelfth month: {twelfth:?}");
        for ((what, third), (_, twelfth)) in third.into_iter().zip(twelfth) {
            assert!(10 * twelfth <= 12 * third, "{what}");
        }
        year.cluster.finish();
    }
}
