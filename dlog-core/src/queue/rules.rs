//! Which topics a queue can have. A node asks this of its catalogue, and `dlog apply` of the topics
//! as its file will leave them.

use super::{Settings, check_topics, outlasts_retention};
use crate::TopicName;
use std::collections::BTreeSet;
use std::time::Duration;

/// What the rules need to know of a topic.
#[derive(Clone, Copy, Debug)]
pub struct TopicFacts<'a> {
    /// Its name.
    pub name: &'a TopicName,
    /// Whether its `cleanup.policy` has `compact`.
    pub is_compacted: bool,
    /// Whether it is a mirror that isn't promoted.
    pub is_mirror: bool,
    /// Its `retention.ms`, if that deletes records.
    pub age_limit_ms: Option<u64>,
}

/// Checks that a queue's settings fit each other and the names of its topics.
///
/// # Errors
/// The first rule that is broken.
pub fn check_definition(settings: &Settings, topics: &BTreeSet<String>) -> Result<(), String> {
    check_topics(topics.len())?;
    if let Some(topic) = &settings.dead_letter
        && topics.contains(topic.as_str())
    {
        return Err(format!(
            "{topic} can't be both a topic of the queue and its dead-letter topic"
        ));
    }
    if !settings.remembers_dead && settings.dead_letter.is_none() {
        return Err("only a queue with a dead-letter topic can forget its dead jobs".to_owned());
    }
    Ok(())
}

impl TopicFacts<'_> {
    /// Checks that the topic can take dead letters.
    ///
    /// # Errors
    /// Why it can't.
    pub fn check_dead_letters(&self) -> Result<(), String> {
        let why = if self.is_compacted {
            "it is compacted, and would keep one for each key"
        } else if self.is_mirror {
            "it is a mirror"
        } else if self.name.is_reserved() {
            "it belongs to dlog"
        } else {
            return Ok(());
        };
        Err(format!("topic {} can't take dead letters: {why}", self.name))
    }

    /// Checks that the topic keeps its jobs for as long as they may wait.
    ///
    /// # Errors
    /// The retention that it needs.
    pub fn check_retention(&self, delay_max: Duration) -> Result<(), String> {
        match self.age_limit_ms {
            Some(ms) if outlasts_retention(delay_max, Duration::from_millis(ms)) => Err(format!(
                "topic {} has retention.ms={ms}, and could delete jobs while they wait; raise that \
                 to {}, or lower --delay-max to half of it",
                self.name,
                2 * delay_max.as_millis(),
            )),
            _ => Ok(()),
        }
    }
}
