//! [`Devices`]: loop devices with a budget of bytes and operations, as a cloud's volumes have.

use crate::Result;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

const OPERATIONS_PER_SECOND: u64 = 3000;
const RULES: &str = "/sys/fs/cgroup/blkio/blkio.throttle.write_bps_device";

/// A script keeps them until its input ends, so they also go if this process is killed.
pub struct Devices {
    keeper: Child,
    folders: Vec<PathBuf>,
}

impl Devices {
    /// Warns if they are not.
    pub fn are_possible() -> bool {
        let opened = std::fs::File::options().write(true).open(RULES);
        opened
            .inspect_err(|_| {
                eprintln!("warning: this part is left out; it needs root and cgroup v1's blkio")
            })
            .is_ok()
    }

    /// The paths must be absolute.
    pub fn mount(images: &Path, folders: Vec<PathBuf>, mb_per_second: u64) -> Result<Devices> {
        let mut command = Command::new("bash");
        command.args(["-c", include_str!("devices.sh"), "devices.sh"]).arg(images);
        command
            .args([mb_per_second * 1_000_000, OPERATIONS_PER_SECOND].map(|limit| limit.to_string()))
            .args(&folders);
        let keeper =
            command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut devices = Devices { keeper, folders };
        let said =
            BufReader::new(devices.keeper.stdout.take().expect("it is piped")).lines().next();
        said.ok_or("the loop devices can't be set up")??;
        Ok(devices)
    }

    /// Empties the page cache into them, and returns the bytes and the writes that all have had.
    pub fn written(&self) -> Result<[f64; 2]> {
        let mut sums = [0.0; 2];
        for folder in &self.folders {
            rustix::fs::syncfs(std::fs::File::open(folder)?)?;
            let device = folder.metadata()?.dev();
            let path = format!(
                "/sys/dev/block/{}:{}/stat",
                rustix::fs::major(device),
                rustix::fs::minor(device)
            );
            let fields = Vec::from_iter(
                std::fs::read_to_string(path)?.split_whitespace().flat_map(str::parse::<f64>),
            );
            let [_, _, _, _, writes, _, sectors, ..] = fields[..] else {
                return Err("a device has no counters".into());
            };
            sums = [sums[0] + 512.0 * sectors, sums[1] + writes];
        }
        Ok(sums)
    }
}

impl Drop for Devices {
    fn drop(&mut self) {
        // This closes its input.
        _ = self.keeper.wait();
    }
}
