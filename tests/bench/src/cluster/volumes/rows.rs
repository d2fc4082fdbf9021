//! The tables of the loads on disks with a budget.

use super::{DISKS, Disk, LOADS, Load, SMALL};
use crate::report::Target::{self, AtMost};
use crate::report::{Row, Table, number};

impl Load {
    pub(super) fn sample(&self, system: &str, disk: Disk) -> String {
        format!("{system}.{}.{}-{}", disk.name, self.rate, self.partitions)
    }

    fn label(&self) -> String {
        let rate = if self.rate == 0 {
            "Full speed".to_owned()
        } else {
            format!("{} MB/s", self.rate / 1000)
        };
        format!("{rate}, {} partitions", number(self.partitions.into()).trim_end_matches(".0"))
    }

    fn row(&self, system: &str, [other, label]: [&str; 2], disk: Disk, goal: Target) -> Row {
        let (figure, unit) = if self.rate == 0 { ("", "records/s") } else { (", p99", "ms") };
        Row::new(self.label() + figure, unit, self.sample(system, disk), goal)
            .against(label, self.sample(other, disk))
    }
}

pub fn published() -> Vec<Table> {
    let against_kafka = |system: &str, goal: usize| {
        let memory = Row::new(
            "Peak memory of a node",
            "MiB",
            format!("{system}.volumes.memory"),
            Target::None,
        );
        let loads =
            LOADS.iter().map(|load| load.row(system, ["kafka", "Kafka"], SMALL, load.goals[goal]));
        loads.chain([memory.against("Kafka", "kafka.volumes.memory")]).collect()
    };
    vec![
        Table {
            title: "On volumes of 30 MB/s, against Kafka, which doesn't sync",
            rows: against_kafka("dlog", 0),
        },
        Table {
            title: "With a journal disk: two such volumes against Kafka's one",
            rows: against_kafka("apart", 1),
        },
    ]
}

pub fn tables() -> Vec<Table> {
    let counted = |what: &str, unit| {
        let systems = ["dlog", "apart", "kafka", "other"];
        let row = |load: &Load, system| {
            Row::new(
                format!("{}, {system}", load.label()),
                unit,
                format!("{}.{what}", load.sample(system, SMALL)),
                Target::None,
            )
        };
        LOADS.iter().flat_map(|load| systems.map(|system| row(load, system))).collect()
    };
    let versions = DISKS.into_iter().flat_map(|disk| {
        disk.loads.iter().map(move |load| {
            let mut row = load.row("dlog", ["other", "other binary"], disk, Target::None);
            row.label = format!("On {}: {}", disk.name, row.label);
            row
        })
    });
    let strain = vec![
        Row::new("p99 at 10 MB/s while a node catches up", "ms", "strain.catching-up", AtMost(2.0))
            .against("before", "strain.calm"),
        Row::new("Its time to catch up on a minute", "s", "strain.caught-up", Target::None),
        Row::new("Peak memory after two minutes at 60 MB/s", "MiB", "strain.late", AtMost(1.1))
            .against("after 40 s", "strain.early"),
        Row::new("Changes of leaders in that time", "elections", "strain.elections", AtMost(0.0)),
    ];
    let mut tables = published();
    tables.extend([
        Table { title: "One such volume under strain", rows: strain },
        Table {
            title: "What the volumes write for a byte of records",
            rows: counted("bytes", "bytes"),
        },
        Table { title: "Their writes for a MB of records", rows: counted("writes", "writes") },
        Table { title: "Against another binary, on several disks", rows: versions.collect() },
    ]);
    tables
}
