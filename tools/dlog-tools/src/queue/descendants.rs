//! [`Descendants`]: all processes of a job's command. Some leave its process group, as `timeout`
//! does.

use rustix::process::{Pid, Signal, getpid, kill_process, kill_process_group};
use std::collections::{BTreeMap, BTreeSet};

pub struct Descendants {
    group: Pid,
    /// The entries of the environment that name the job. An orphan has nothing else that does.
    marks: Vec<String>,
    /// Those that were alive at the last look.
    known: BTreeSet<i32>,
}

/// The parent and the group of a process that hasn't ended.
fn family_of(id: i32) -> Option<(i32, i32)> {
    let stat =
        String::from_utf8_lossy(&std::fs::read(format!("/proc/{id}/stat")).ok()?).into_owned();
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    fields.next().filter(|state| *state != "Z")?;
    fields.next()?.parse().ok().zip(fields.next()?.parse().ok())
}

impl Descendants {
    pub fn new(group: Pid, marks: Vec<String>) -> Descendants {
        Descendants { group, marks, known: BTreeSet::new() }
    }

    /// Only descendants of this process count. It adopts their orphans.
    pub fn are_left(&mut self) -> bool {
        let mut children = BTreeMap::<i32, Vec<(i32, i32)>>::new();
        let ids = std::fs::read_dir("/proc")
            .into_iter()
            .flatten()
            .filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
        for (id, (parent, group)) in ids.filter_map(|id| Some((id, family_of(id)?))) {
            children.entry(parent).or_default().push((id, group));
        }
        let mut found = BTreeSet::new();
        let mut parents = vec![getpid().as_raw_pid()];
        while let Some(parent) = parents.pop() {
            for (id, group) in children.remove(&parent).unwrap_or_default() {
                if found.contains(&parent)
                    || group == self.group.as_raw_pid()
                    || self.known.contains(&id)
                    || self.is_marked(id)
                {
                    found.insert(id);
                }
                parents.push(id);
            }
        }
        self.known = found;
        !self.known.is_empty()
    }

    fn is_marked(&self, id: i32) -> bool {
        let environment = std::fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
        self.marks
            .iter()
            .all(|mark| environment.split(|byte| *byte == 0).any(|entry| entry == mark.as_bytes()))
    }

    /// Each process gets the signal once.
    pub fn signal(&mut self, signal: Signal) {
        self.are_left();
        let _ = kill_process_group(self.group, signal);
        let is_outside =
            |id: &i32| family_of(*id).is_some_and(|(_, group)| group != self.group.as_raw_pid());
        for id in self.known.iter().copied().filter(is_outside).filter_map(Pid::from_raw) {
            let _ = kill_process(id, signal);
        }
    }
}
