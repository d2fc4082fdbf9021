//! Describes the machine and the build, without which results can't be compared.

use crate::Result;
use crate::scale::Scale;
use dlog_cluster_tests::{Verb, binary};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Lines of a list in Markdown. `folder` is on the measured disk.
pub fn describe(folder: impl AsRef<Path>, scale: Scale) -> Result<String> {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let (cpus, release, load) =
        (read("/proc/cpuinfo"), read("/proc/sys/kernel/osrelease"), read("/proc/loadavg"));
    let cpu = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let cpu = cpu.map_or(std::env::consts::ARCH, |(_, name)| name);
    let cores = std::thread::available_parallelism()?;
    let kernel = release.split(['-', '\n']).next().unwrap_or_default();
    let load = load.split(' ').next().unwrap_or_default();

    let (device, mounts) = (device(folder.as_ref())?, read("/proc/self/mountinfo"));
    let file_system = file_system(&mounts, &device).unwrap_or("an unknown file system");
    let journal =
        if file_system == "ext4" && !has_ext4_journal(&device) { " without a journal" } else { "" };
    let dlog = binary::dlog();
    // `DLOG_BIN` may name any build, so the harness's own version would not do.
    let version = Verb::of(&dlog, "", ["--version"]).ok();
    let version = version.text().trim();
    eprintln!("measuring {}; the load average is {load}", dlog.display());
    let warning = scale.pick("", "- Run with `--tiny`: the figures are meaningless\n");
    Ok(format!(
        "{warning}- Machine: {cores} cores of {cpu}, Linux {kernel}, {file_system}{journal}\n\
         - Version: {version}\n"
    ))
}

/// The device number as `MAJOR:MINOR`.
fn device(folder: &Path) -> Result<String> {
    let device = fs::metadata(folder)?.dev();
    Ok(format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device)))
}

fn file_system<'a>(mounts: &'a str, device: &str) -> Option<&'a str> {
    let line = mounts.lines().find(|line| line.split(' ').nth(2) == Some(device))?;
    line.split_once(" - ")?.1.split(' ').next()
}

/// Without a journal, ext4 syncs a growing file faster.
fn has_ext4_journal(device: &str) -> bool {
    let Ok(target) = fs::read_link(format!("/sys/dev/block/{device}")) else { return true };
    let (Some(name), Ok(journals)) = (target.file_name(), fs::read_dir("/proc/fs/jbd2")) else {
        return false;
    };
    let prefix = format!("{}-", name.to_string_lossy());
    journals.flatten().any(|journal| journal.file_name().to_string_lossy().starts_with(&prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_system_is_found_by_its_device() {
        let mounts = "22 1 0:20 / /proc rw - proc proc rw\n36 1 8:2 / / rw,noatime shared:1 - ext4 \
                      /dev/x rw\n";
        assert_eq!(file_system(mounts, "8:2"), Some("ext4"));
        assert_eq!(file_system(mounts, "8:3"), None);
    }
}
