//! The regular expressions with which Kafka's members subscribe.

use dlog_core::limits::{KIB, MIB};
use regex_automata::dfa::{Automaton, StartKind, dense};
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;
use regex_automata::{Anchored, Input, MatchKind};
use std::error::Error;

const TEXT_BYTES_MAX: usize = 32 * KIB;
const AUTOMATON_BYTES_MAX: usize = 4 * MIB;

/// A DFA, so that the time for a name doesn't depend on what a client has sent.
pub(super) struct Pattern(dense::DFA<Vec<u32>>);

impl Pattern {
    pub(super) fn new(text: &str) -> Result<Pattern, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("a regular expression has at most {TEXT_BYTES_MAX} bytes"));
        }
        let limit = Some(AUTOMATON_BYTES_MAX);
        let config = dense::Config::new().start_kind(StartKind::Anchored).match_kind(MatchKind::All);
        let built = dense::Builder::new()
            .configure(config.dfa_size_limit(limit).determinize_size_limit(limit))
            // The names of topics are ASCII.
            .syntax(syntax::Config::new().unicode(false).utf8(false))
            .thompson(thompson::Config::new().utf8(false).nfa_size_limit(limit))
            .build(&unquoted(text));
        built.map(Pattern).map_err(|error| {
            let causes = std::iter::successors(Some::<&dyn Error>(&error), |&error| error.source());
            format!("the regular expression can't be used: {}", causes.last().unwrap_or(&error))
        })
    }

    /// Whether it matches the whole name.
    pub(super) fn matches(&self, name: &str) -> bool {
        let longest = self.0.try_search_fwd(&Input::new(name).anchored(Anchored::Yes));
        matches!(longest, Ok(Some(end)) if end.offset() == name.len())
    }
}

/// Replaces `\Q…\E`, which Java's `Pattern.quote` writes, by escapes.
fn unquoted(mut rest: &str) -> String {
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once(r"\Q") {
        let quoted;
        (quoted, rest) = after.split_once(r"\E").unwrap_or((after, ""));
        text.push_str(before);
        text.extend(quoted.bytes().map(|byte| format!(r"\x{byte:02x}")));
    }
    text + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names() {
        let names = ["a", "ab", "a.b", "axb", "ba", "A1"];
        let cases = [("a|ab", "a ab"), ("(^a.*?b$)", "ab a.b axb"), (r"\Qa.\E\w+", "a.b"), (r"(?i)a\d", "A1")];
        for (text, expected) in cases {
            let pattern = Pattern::new(text).expect("it is valid");
            assert_eq!(Vec::from_iter(names.into_iter().filter(|name| pattern.matches(name))).join(" "), expected);
        }
    }

    #[test]
    fn invalid_and_huge_patterns_are_refused() {
        for (text, reason) in [("a)(b", "unopened group"), ("((a{999}){999}){999}", "limit"), (".*a.{40}", "limit")] {
            let error = Pattern::new(text).err().expect("it is refused");
            assert!(error.contains(reason), "{error}");
        }
    }
}
