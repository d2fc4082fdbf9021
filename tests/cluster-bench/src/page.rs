//! The page: what was found, as Markdown.

use crate::Measures;
use dlog_storage_bench::figure::{Figure, table};
use dlog_storage_bench::program;

const HEAD: &str = "\
# Cluster benchmarks

What `make bench` printed on one machine: three nodes, three data directories, one disk, and the client beside them on the same cores.
Records of 1 KiB unless a row says otherwise, three replicas, `acks=quorum`: every ack is synced on two nodes. Each ratio is made of
one round; the median of the rounds is judged, with the range behind it. So a ratio may be
compared between machines; the figures beside it belong to this machine alone. Other logs are measured once, between the rounds.
Every second round has the events alone. NATS acks without a sync unless the row says otherwise.

The bare writers of an event's row write and sync during the same seconds as the acks. So the ratio shows what dlog adds, and their
own figure shows what the event costs the disk. [performance.md](../performance.md) explains the bars that are missed.
";

/// The whole page.
pub fn page(figures: &[Figure], rounds: &[Measures], peers: bool, file_system: &str) -> String {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let (kernel, profile) = (program::kernel(), program::profile());
    let processors = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let named = processors.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let processor = named.map_or(std::env::consts::ARCH, |(_, name)| name);
    let mut page = format!(
        "{HEAD}\n{cores} cores of {processor}, Linux {kernel}, {file_system}, dlog {}, profile {profile}, {} rounds.\n\n",
        env!("CARGO_PKG_VERSION"),
        rounds.len()
    );
    if !peers {
        page.push_str("Other logs were not measured (`--peers`): their rows are left out.\n\n");
    }
    page.push_str(&table(figures, "beside it, medians"));
    page
}
