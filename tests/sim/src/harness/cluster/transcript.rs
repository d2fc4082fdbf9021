//! [`Transcript`]: what happens in a cluster, as lines for people.

/// The lines so far.
#[derive(Debug, Default)]
pub struct Transcript {
    /// Without this, no line is even formatted.
    pub is_on: bool,
    /// Only events are kept.
    pub quiet: bool,
    pub lines: Vec<String>,
    /// A text that somebody waits for, and whether a line had it.
    pub awaited: Option<(String, bool)>,
}

impl Transcript {
    /// Notes what somebody outside would notice.
    pub fn event(&mut self, line: impl FnOnce() -> String) {
        self.note(true, line);
    }

    /// Notes a message, a write, or a replica's progress.
    pub fn detail(&mut self, line: impl FnOnce() -> String) {
        self.note(!self.quiet, line);
    }

    /// Whether the awaited text has come.
    pub fn has_seen(&self) -> bool {
        matches!(self.awaited, Some((_, true)))
    }

    fn note(&mut self, keep: bool, line: impl FnOnce() -> String) {
        let Some(line) = self.is_on.then(line) else { return };
        if let Some((text, seen)) = &mut self.awaited {
            *seen |= line.contains(text.as_str());
        }
        if keep {
            self.lines.push(line);
        }
    }
}
