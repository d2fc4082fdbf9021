//! Nodes on real file systems that are shut down without a flush. That loses the page cache and the
//! file system's own unwritten journal. It tears no sector, which the simulator does.

use super::{kill_all, saturated, start};
use dlog_cluster_tests::{Cluster, NodeOptions, Random, Turn, Verb, full, hosts, skip, wait};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

const CUTS: u64 = 5;
const KEYS: u64 = 7;

fn system(line: &str, paths: &[&Path]) -> String {
    let mut words = line.split(' ');
    Verb::of(words.next().expect("a program").as_ref(), "", words)
        .args(paths)
        .ok()
        .text()
        .trim()
        .to_owned()
}

struct Volume {
    image: PathBuf,
    mount: PathBuf,
}

impl Volume {
    fn new(mount: PathBuf, kind: &str) -> Volume {
        let image = mount.with_extension("image");
        std::fs::create_dir(&mount)
            .and_then(|()| std::fs::File::create(&image)?.set_len(2 << 30))
            .expect("our own");
        system(&format!("mkfs.{kind} -q"), &[&image]);
        system("mount -o loop", &[&image, &mount]);
        Volume { image, mount }
    }

    fn cut_power(&self) {
        // On any other path, this would shut down the machine's own file system.
        let device = system("findmnt --noheadings --output SOURCE --mountpoint", &[&self.mount]);
        let behind = system("losetup --noheadings --output BACK-FILE", &[device.as_ref()]);
        assert_eq!(
            Path::new(&behind),
            self.image.canonicalize().expect("it exists"),
            "it isn't the test's own mount"
        );
        system("xfs_io -x -c shutdown", &[&self.mount]);
        assert!(std::fs::write(self.mount.join("probe"), "").is_err(), "it was not shut down");
        system("umount", &[&self.mount]);
        system("mount -o loop", &[&self.image, &self.mount]);
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let _ = std::process::Command::new("umount").arg(&self.mount).status();
    }
}

/// Makes one write of a kind. Returns whether it was acknowledged.
fn write(servers: &str, kind: &str, number: u64) -> bool {
    let (flags, input) = match kind {
        "atomic" => (
            "--transaction --transactional-id id",
            String::from_iter((0..KEYS).map(|key| format!("{key}:{number}\n"))),
        ),
        "compacted" => ("", format!("{}:{number}", number % KEYS)),
        _ => (
            "",
            format!(
                "{number}:{number}{}",
                " ".repeat(if number.is_multiple_of(4) { 900_000 } else { 100 })
            ),
        ),
    };
    let line = format!("produce {kind} --key-separator : --compression none --timeout 3s {flags}");
    Verb::new(servers, line.split_whitespace()).stdin(input).run().code == Some(0)
}

#[test]
fn lose_nothing_that_was_acknowledged() {
    const TEST: &str = "recovery::power_cuts::lose_nothing_that_was_acknowledged";
    if !full() {
        return skip(TEST, "`make chaos` runs it");
    } else if !hosts::enter(TEST) {
        return;
    }
    system("ip link set lo up", &[]);
    let mut random = Random::new(TEST);
    for (kind, nodes, disks) in [("ext4", 3, 1), ("xfs", 3, 2), ("ext4", 1, 2), ("xfs", 1, 1)] {
        let turn = Turn::take("power-cuts");
        let volumes = Vec::from_iter(
            (0..nodes * disks).map(|it| Volume::new(turn.dir().join(format!("volume-{it}")), kind)),
        );
        let count = cut_under_load(form(&turn, &volumes, nodes), &volumes, &mut random);
        eprintln!(
            "{kind}, {nodes} nodes, {disks} disks each: {CUTS} power cuts, none lost of {count} \
             acknowledged writes"
        );
    }
    for kind in ["ext4", "xfs"] {
        let turn = Turn::take("power-cuts");
        let volumes = [Volume::new(turn.dir().join("volume"), kind)];
        saturated::crash(&mut form(&turn, &volumes, 1), |_| true, |_| volumes[0].cut_power());
    }
}

/// The volumes after the nodes' first ones get the journals.
fn form(turn: &Turn, volumes: &[Volume], nodes: usize) -> Cluster {
    let options = (0..nodes).map(|node| {
        let journal =
            volumes.get(nodes + node).map(|it| format!("--journal-dir={}", it.mount.display()));
        NodeOptions {
            data_dir: volumes[node].mount.clone(),
            flags: journal.into_iter().chain(["--shards=1".to_owned()]).collect(),
            ..NodeOptions::new(turn.dir(), &format!("n{}", node + 1))
        }
    });
    Cluster::form(options.collect())
}

fn cut_under_load(mut cluster: Cluster, volumes: &[Volume], random: &mut Random) -> usize {
    let acked = ["plain", "atomic", "compacted"].map(|kind| (kind, Mutex::new(BTreeSet::new())));
    acked.iter().for_each(|(kind, _)| cluster.create_topic(kind, 3, &[]));
    cluster
        .dlog(["topic", "alter", "--yes", "compacted", "--config", "cleanup.policy=compact"])
        .ok();
    let (servers, counts) =
        (&cluster.servers(), || acked.iter().map(|(_, it)| it.lock().expect("no panic").len()));
    let nodes = cluster.nodes.len();
    // All disks fail, or only those of the data, or only those of the journals.
    let failing = [volumes, &volumes[..nodes], &volumes[volumes.len() - nodes..]];
    for cut in 0..CUTS {
        let (stop, enough) =
            (&AtomicBool::new(false), counts().min().unwrap_or(0) + 10 + random.below(20));
        std::thread::scope(|scope| {
            for (kind, acked) in &acked {
                let numbers = (cut * 10_000..(cut + 1) * 10_000)
                    .take_while(|_| !stop.load(Ordering::Relaxed));
                scope.spawn(move || {
                    numbers
                        .filter(|it| write(servers, kind, *it))
                        .for_each(|it| _ = acked.lock().expect("no panic").insert(it))
                });
            }
            wait::until("all writers go on", wait::LONG, || {
                cluster.dlog(["topic", "compact", "compacted"]).run();
                counts().all(|count| count >= enough).then_some(())
            });
            kill_all(&mut cluster);
            stop.store(true, Ordering::Relaxed);
            failing[cut as usize % 3].iter().for_each(Volume::cut_power);
        });
        start(&mut cluster, &Vec::from_iter(0..nodes));
    }
    cluster.wait_healthy();
    wait::until("the last transaction ends", wait::LONG, || {
        write(servers, "atomic", u64::MAX).then_some(())
    });
    for (kind, acked) in &acked {
        let mut found = BTreeMap::<u64, u64>::new();
        cluster.consume(kind, None).iter().for_each(|row| {
            *found.entry(row.value.trim().parse().expect("a number")).or_default() += 1
        });
        assert!(
            found.values().all(|count| *count == if *kind == "atomic" { KEYS } else { 1 }),
            "{kind}: {found:?}"
        );
        for number in acked.lock().expect("no panic").iter() {
            let is_replaced = *kind == "compacted"
                && found.range(number..).any(|(later, _)| later % KEYS == number % KEYS);
            assert!(found.contains_key(number) || is_replaced, "{kind} has lost {number}");
        }
    }
    cluster.finish();
    counts().sum()
}
