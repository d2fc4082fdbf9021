//! [`Selection`]: how a script names messages on their way.

use crate::harness::Bundle;
use dlog_consensus::{MessageKind, PeerMessage};

/// Which of the messages on their way are meant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    from: Option<u32>,
    to: Option<u32>,
    kinds: Vec<MessageKind>,
    count: Option<usize>,
}

impl Selection {
    /// Reads `all`, `1->2`, `1->` or `->2`, then kinds of messages and how many of them.
    ///
    /// # Errors
    /// The word that isn't understood.
    pub fn parse(words: &[&str]) -> Result<Selection, String> {
        let mut selection = Selection::default();
        let (link, rest) =
            words.split_first().ok_or("which messages? `all`, `1->2`, `1->` or `->2`")?;
        if *link != "all" {
            let node = |text: &str| match text {
                "" => Ok(None),
                text => text.parse().map(Some).map_err(|_| format!("`{text}` is no node")),
            };
            let (from, to) = link
                .split_once("->")
                .ok_or_else(|| format!("`{link}` is no link, such as 1->2"))?;
            (selection.from, selection.to) = (node(from)?, node(to)?);
        }
        for word in rest {
            match (word.parse(), MessageKind::ALL.iter().find(|kind| format!("{kind:?}") == *word))
            {
                (Ok(count), _) => selection.count = Some(count),
                (_, Some(kind)) => selection.kinds.push(*kind),
                _ => return Err(format!("`{word}` is neither a kind of message nor a number")),
            }
        }
        Ok(selection)
    }

    /// Takes out the messages that are meant.
    ///
    /// # Errors
    /// If there is none.
    pub fn take(&self, network: &mut Vec<Bundle>) -> Result<Vec<Bundle>, String> {
        let meant = network.extract_if(.., |message| self.matches(message));
        let taken: Vec<Bundle> = meant.take(self.count.unwrap_or(usize::MAX)).collect();
        if taken.is_empty() { Err("no such message is on its way".to_owned()) } else { Ok(taken) }
    }

    fn matches(&self, message: &PeerMessage) -> bool {
        self.from.is_none_or(|node| message.from.node().0 == node)
            && self.to.is_none_or(|node| message.to.node().0 == node)
            && (self.kinds.is_empty() || self.kinds.contains(&message.kind))
    }
}
