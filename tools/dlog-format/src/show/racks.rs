//! What the loss of each rack would stop, and what would prevent that.

use super::table;
use crate::racks::{Layout, Logs, Missing, RackLoss};
use dlog_client::Error;
use dlog_core::racks::Addition;
use dlog_core::text::escape;
use serde::Serialize;
use std::collections::BTreeSet;
use utoipa::ToSchema;

/// The most topics that a sentence names.
const NAMED_MAX: usize = 3;

/// Both lists are empty if no node has a rack
#[derive(Serialize, ToSchema)]
#[schema(as = Racks)]
pub struct RacksJson {
    #[schema(inline)]
    pub racks: Vec<RackJson>,
    /// What is missing for everything to survive the loss of any rack
    pub advice: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub struct RackJson {
    rack: String,
    nodes: Vec<String>,
    /// What its loss would stop, in words
    stops: String,
    /// Null while the metadata group has no leader, which names its voters
    #[schema(required)]
    stops_metadata: Option<bool>,
    stops_coordinators: usize,
    stops_partitions: usize,
    /// The topics of those partitions
    topics: Vec<String>,
}

impl RacksJson {
    pub fn new(layout: &Layout) -> RacksJson {
        let rack = |RackLoss { rack, nodes, stopped }| RackJson {
            rack,
            nodes,
            stops: match (in_words(&stopped), layout.knows_voters()) {
                (words, true) => words.unwrap_or_else(|| "nothing".to_owned()),
                (Some(words), false) => format!("{words}; unknown for the metadata group"),
                (None, false) => "unknown for the metadata group".to_owned(),
            },
            stops_metadata: layout.knows_voters().then_some(stopped.metadata),
            stops_coordinators: stopped.coordinators,
            stops_partitions: stopped.partitions,
            topics: stopped.topics.into_iter().collect(),
        };
        RacksJson {
            racks: layout.losses().into_iter().map(rack).collect(),
            advice: advice(&layout.missing()),
        }
    }

    /// A table, and the advice below it. It begins with an empty line, unless it is empty.
    pub fn text(&self) -> String {
        if self.racks.is_empty() {
            return String::new();
        }
        let row = |one: &RackJson| {
            vec![escape(&one.rack).into_owned(), one.nodes.join(","), one.stops.clone()]
        };
        let rows = Vec::from_iter(self.racks.iter().map(row));
        let mut text = format!("\n{}", table::render(&["RACK", "NODES", "ITS LOSS STOPS"], &rows));
        text.extend(self.advice.iter().map(|line| format!("next: {}\n", escape(line))));
        text
    }
}

/// `None` if there are no logs.
pub fn in_words(logs: &Logs) -> Option<String> {
    let mut parts = Vec::new();
    if logs.metadata {
        parts.push("the metadata group".to_owned());
    }
    if logs.coordinators > 0 {
        parts.push(counted(logs.coordinators, "coordinator"));
    }
    if logs.partitions > 0 {
        parts.push(format!("{} ({})", counted(logs.partitions, "partition"), named(&logs.topics)));
    }
    let last = parts.pop()?;
    Some(if parts.is_empty() { last } else { format!("{} and {last}", parts.join(", ")) })
}

/// The warning that a change deserves. A layout that is unknown deserves one too, but refuses no
/// change.
pub fn warning(
    layout: &Result<Layout, Error>,
    of_change: impl FnOnce(&Layout) -> Option<String>,
) -> Option<String> {
    match layout {
        Ok(layout) => of_change(layout),
        Err(error) => Some(format!(
            "it is unknown whether everything still survives the loss of a rack: {error}"
        )),
    }
}

/// The warning before a node is drained, if it is due.
pub fn warning_of_drain(layout: &Layout, node: &str) -> Option<String> {
    let logs = in_words(&layout.exposed_while_stopped(node))?;
    Some(format!("while {node} is stopped, the loss of another rack would stop {logs}"))
}

/// The warning before a node leaves for good, if it is due.
pub fn warning_of_leaving(layout: &Layout, node: &str) -> Option<String> {
    let logs = in_words(&layout.exposed_without(node))?;
    Some(format!(
        "without {node}, the loss of one rack would stop {logs}; `dlog placement` then says what \
         to add"
    ))
}

fn advice(missing: &Missing) -> Vec<String> {
    let mut advice = Vec::new();
    if !missing.nodes.is_empty() {
        advice.push(format!("to survive the loss of any rack, add {}", additions(&missing.nodes)));
    }
    if !missing.replicas.is_empty() {
        advice.push(format!(
            "give {} three or five replicas: dlog topic alter TOPIC --replicas 3",
            named(&missing.replicas)
        ));
    }
    if missing.moves {
        advice.push(
            "a better placement is possible; dlog cluster health says whether it comes by itself"
                .to_owned(),
        );
    }
    advice
}

fn additions(all: &[Addition]) -> String {
    let mut new_rack = "a new rack";
    let mut parts = Vec::new();
    for Addition { rack, nodes } in all {
        let place = match rack {
            Some(rack) => format!("rack {rack}"),
            None => std::mem::replace(&mut new_rack, "another new rack").to_owned(),
        };
        parts.push(format!("{} in {place}", counted(*nodes, "node")));
    }
    parts.join(" and ")
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn named(topics: &BTreeSet<String>) -> String {
    let first = Vec::from_iter(topics.iter().take(NAMED_MAX).map(String::as_str)).join(", ");
    if topics.len() > NAMED_MAX {
        format!("{first} and {} more", topics.len() - NAMED_MAX)
    } else {
        first
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::v1::{
        Node, NodeStatus, PartitionDescription, PartitionMove, TopicDescription,
    };

    /// A node for each letter. Those with a capital letter vote.
    fn nodes(letters: &str) -> Vec<NodeStatus> {
        let node = |(id, letter): (u32, char)| NodeStatus {
            node: Some(Node {
                id,
                name: format!("n{id}"),
                rack: letter.to_lowercase().to_string(),
                ..Node::default()
            }),
            role: if letter.is_uppercase() { "voter" } else { "learner" }.to_owned(),
            ..NodeStatus::default()
        };
        (1..).zip(letters.chars()).map(node).collect()
    }

    fn names(digits: &str) -> Vec<String> {
        digits.chars().map(|digit| format!("n{digit}")).collect()
    }

    fn topic(name: &str, digits: &str) -> TopicDescription {
        let partitions = vec![PartitionDescription {
            replicas: names(digits),
            ..PartitionDescription::default()
        }];
        TopicDescription { name: name.to_owned(), partitions, ..TopicDescription::default() }
    }

    fn stops(layout: &Layout) -> Vec<String> {
        RacksJson::new(layout).racks.into_iter().map(|rack| rack.stops).collect()
    }

    #[test]
    fn too_few_racks_say_what_stops_and_what_to_add() {
        let layout = Layout::new(
            &nodes("AAB"),
            &[topic("t", "123"), topic("one", "3"), topic("__coordinator", "123")],
        );
        assert_eq!(
            stops(&layout),
            ["the metadata group, 1 coordinator and 1 partition (t)", "1 partition (one)"]
        );
        let advice = RacksJson::new(&layout).advice;
        assert!(advice.len() == 2 && advice[0].ends_with("add 1 node in a new rack"), "{advice:?}");
        assert!(advice[1].starts_with("give one three or five replicas"));
        assert_eq!(RacksJson::new(&Layout::default()).text(), "");
    }

    #[test]
    fn neither_a_running_move_nor_unknown_voters_look_safe() {
        let mut moving = topic("t", "134");
        moving.partitions[0].moving =
            Some(PartitionMove { voters: names("123"), ..PartitionMove::default() });
        let layout = Layout::new(&nodes("AaBC"), &[moving]);
        assert_eq!(stops(&layout), ["1 partition (t)", "nothing", "nothing"]);
        assert_eq!(layout.missing(), Missing { moves: true, ..Missing::default() });
        assert_eq!(stops(&Layout::new(&nodes("a"), &[])), ["unknown for the metadata group"]);
    }

    #[test]
    fn only_a_change_that_loses_protection_warns() {
        let layout = Layout::new(&nodes("AaBC"), &[topic("t", "234")]);
        let drain = warning_of_drain(&layout, "n2").expect("its partition has two replicas left");
        assert!(drain.ends_with("would stop 1 partition (t)"), "{drain}");
        assert_eq!(warning_of_leaving(&layout, "n2"), None, "n1 takes its replica");
        assert!(
            warning_of_leaving(&layout, "n4")
                .is_some_and(|text| text.contains("group and 1 partition (t)"))
        );
        assert_eq!(
            warning_of_leaving(&Layout::new(&nodes("AABb"), &[]), "n4"),
            None,
            "there was none to lose"
        );
    }
}
