//! [`Selection`]: which of the source's topics and groups a command is about.

use dlog_core::TopicName;
use dlog_core::limits::COORDINATOR_TOPIC;

/// The topics in which a cluster keeps its own state. A copy of them is of no use.
const BOOKKEEPING: [&str; 6] = [
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
    "__cluster_metadata",
    "__remote_log_metadata",
    COORDINATOR_TOPIC,
];

/// A name, or a prefix and `*`.
#[derive(Clone, Debug)]
pub struct Pattern(String);

impl Pattern {
    /// # Errors
    /// If it has a `*` elsewhere.
    pub fn parse(text: &str) -> Result<Pattern, String> {
        if text == ".*" || text.strip_suffix('*').unwrap_or(text).contains('*') {
            Err("write a name, or a prefix and one * at the end; it is no regular expression"
                .into())
        } else {
            Ok(Pattern(text.to_owned()))
        }
    }

    /// # Errors
    /// Also if no topic can have such a name.
    pub fn parse_topic(text: &str) -> Result<Pattern, String> {
        let pattern = Pattern::parse(text)?;
        match TopicName::new(pattern.prefix().unwrap_or(text)) {
            Err(why) if text != "*" => Err(why.to_string()),
            _ => Ok(pattern),
        }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// `None` if it is a name.
    pub fn prefix(&self) -> Option<&str> {
        self.0.strip_suffix('*')
    }

    pub fn matches(&self, name: &str) -> bool {
        self.prefix().map_or(self.0 == name, |prefix| name.starts_with(prefix))
    }
}

/// An empty list of topics or groups means all.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    pub topics: Vec<Pattern>,
    pub excluded_topics: Vec<Pattern>,
    pub groups: Vec<Pattern>,
    pub excluded_groups: Vec<Pattern>,
    pub no_groups: bool,
}

fn any_matches(patterns: &[Pattern], name: &str) -> bool {
    patterns.iter().any(|pattern| pattern.matches(name))
}

impl Selection {
    pub fn has_topic(&self, name: &str) -> bool {
        // An internal topic must be asked for as such.
        let is_internal = name.starts_with("__");
        let names = |pattern: &Pattern| {
            pattern.matches(name) && (!is_internal || pattern.0.starts_with("__"))
        };
        let is_named =
            if self.topics.is_empty() { !is_internal } else { self.topics.iter().any(names) };
        is_named && !self.excludes(name)
    }

    /// Whether a topic is left out although nobody has said so.
    pub fn passes_over(&self, name: &str) -> bool {
        !self.has_topic(name) && !self.excludes(name)
    }

    fn excludes(&self, name: &str) -> bool {
        BOOKKEEPING.contains(&name) || any_matches(&self.excluded_topics, name)
    }

    pub fn has_group(&self, name: &str) -> bool {
        let is_named = self.groups.is_empty() || any_matches(&self.groups, name);
        is_named && !self.no_groups && !any_matches(&self.excluded_groups, name)
    }

    /// # Errors
    /// If a `--topic` matches none of these names.
    pub fn check_topics<'a>(
        &self,
        names: impl Iterator<Item = &'a str> + Clone,
        what: &str,
    ) -> anyhow::Result<()> {
        match self.topics.iter().find(|pattern| !names.clone().any(|name| pattern.matches(name))) {
            Some(Pattern(pattern)) => anyhow::bail!("--topic {pattern} matches no {what}"),
            None => Ok(()),
        }
    }
}
