//! `show …`: the state of nodes, their logs and the messages on their way, as lines.

use super::stage::Stage;
use crate::harness::cluster::{Node, words};
use dlog_consensus::Status;

impl Stage {
    /// `show status [1]`, `show log [1]`, `show members [1]`, `show wire`.
    pub(super) fn show(&self, what: &str, nodes: &[&str]) -> Result<Vec<String>, String> {
        if what == "wire" {
            let held = self
                .held
                .iter()
                .map(|(name, message)| format!("{} (held as {name})", words::message(message)));
            return Ok(held
                .chain(self.cluster.network.iter().map(|message| words::message(message)))
                .collect());
        }
        let named = nodes.iter().map(|word| self.node(word)).collect::<Result<Vec<_>, _>>()?;
        let mut lines = Vec::new();
        for node in
            self.cluster.nodes.values().filter(|node| named.is_empty() || named.contains(&node.id))
        {
            if node.shard.is_none() {
                lines.push(format!("{} is down", node.id.node().0));
            }
            let Some(machine) = node.machine() else { continue };
            let text = match what {
                "status" => self.status_of(node, &machine.status()),
                "log" => log_of(node),
                "members" => format!("has {}", words::members(machine.membership())),
                _ => {
                    return Err(
                        "`show status`, `show log`, `show members` or `show wire`".to_owned()
                    );
                }
            };
            lines.push(format!("{} {text}", words::replica(node.id)));
        }
        Ok(lines)
    }

    fn status_of(&self, node: &Node, status: &Status) -> String {
        let marks =
            [(node.paused, ", paused"), (self.cluster.stuck.contains(&node.id), ", slow disk")];
        let marks: String = marks.iter().filter(|(on, _)| *on).map(|(_, text)| *text).collect();
        format!(
            "{}: last {}, durable {}, commit {}, high watermark {}, readable to {}{marks}",
            words::role(&status.progress),
            status.last.0,
            status.persisted.0,
            status.progress.commit.0,
            status.progress.high_watermark.0,
            status.progress.read_bound.0,
        )
    }
}

/// What stands in the segments of a node, also what isn't committed.
fn log_of(node: &Node) -> String {
    let Some((start, frames)) = node.segments() else { return "has no segments".to_owned() };
    frames.iter().fold(format!("after {start}:"), |text, frame| text + " " + &words::frame(frame))
}
