//! How much memory a process can have, by the files of Linux. `read` gives the text of a file.

use std::path::Path;

const CGROUPS: &str = "/sys/fs/cgroup";

/// The limit of the process's cgroup, or else the machine's memory.
pub fn of_process(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    of_cgroup(&read).into_iter().chain(of_machine(&read)).min()
}

fn of_machine(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    value_of("MemTotal:", &read(Path::new("/proc/meminfo"))?)?.checked_mul(1024)
}

/// The least limit of the process's cgroups and their parents, of either version.
pub fn of_cgroup(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let mut limits = Vec::new();
    for (controllers, group) in
        groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"))
    {
        // A container may see its own group as the root.
        for dir in Path::new(group)
            .ancestors()
            .map(|group| Path::new(CGROUPS).join(controllers).join(group))
        {
            let number = |name: &str| read(&dir.join(name))?.trim().parse::<u64>().ok();
            if controllers.is_empty() {
                limits.extend([number("memory.max"), number("memory.high")]);
            } else {
                // Only this line has the limit of a parent that the container can't see, such as an
                // ECS task.
                let of_parents = read(&dir.join("memory.stat"))
                    .and_then(|it| value_of("hierarchical_memory_limit", &it));
                limits.extend([number("memory.limit_in_bytes"), of_parents]);
            }
        }
    }
    limits.into_iter().flatten().min()
}

/// The number after `name` at the start of a line.
fn value_of(name: &str, text: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let of_proc =
            [("/proc/self/cgroup", groups), ("/proc/meminfo", "MemTotal:   8 kB\nMemFree: 1 kB\n")];
        of_process(|path| {
            let found =
                of_proc.iter().chain(files).find(|(name, _)| Path::new(CGROUPS).join(name) == path);
            found.map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn the_limit_is_the_least_of_all_parents_in_either_version() {
        let files = [
            ("pod/memory.max", "900\n"),
            ("pod/node/memory.max", "max\n"),
            ("unit/memory.high", "800\n"),
            ("memory/memory.limit_in_bytes", "700\n"),
        ];
        for (groups, expected) in [
            ("0::/pod/node", 900),
            ("0::/unit", 800),
            ("0::/", 8_192),
            ("5:cpu:/pod\n4:memory:/docker/1\n0::/", 700),
        ] {
            assert_eq!(limit(groups, &files), Some(expected), "{groups}");
        }
    }

    #[test]
    fn a_container_has_the_limit_of_its_task() {
        let files = [
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            (
                "memory/memory.stat",
                "cache 1\nhierarchical_memory_limit 600\nhierarchical_memsw_limit 5\n",
            ),
        ];
        assert_eq!(limit("4:memory:/ecs/task/container", &files), Some(600));
    }
}
