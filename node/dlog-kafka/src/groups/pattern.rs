//! The regular expressions with which Kafka's members subscribe.

use dlog_core::limits::{KIB, MIB};
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;
use regex_automata::{Anchored, Input, MatchKind};
use std::error::Error;

const TEXT_BYTES_MAX: usize = 32 * KIB;
const AUTOMATON_BYTES_MAX: usize = 4 * MIB;
/// How often the states may fill their memory. This bounds the time, whatever a client has sent.
const REFILLS_MAX: usize = 8;

/// A lazy DFA: it builds only the states that the names lead to.
pub(super) struct Pattern(DFA, Cache);

impl Pattern {
    pub(super) fn new(text: &str) -> Result<Pattern, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("a regular expression has at most {TEXT_BYTES_MAX} bytes"));
        }
        let config = DFA::config().match_kind(MatchKind::All).cache_capacity(AUTOMATON_BYTES_MAX);
        let built = DFA::builder()
            .configure(config.minimum_cache_clear_count(Some(REFILLS_MAX)))
            // The names of topics are ASCII.
            .syntax(syntax::Config::new().unicode(false).utf8(false))
            .thompson(thompson::Config::new().utf8(false).nfa_size_limit(Some(AUTOMATON_BYTES_MAX)))
            .build(&translated(text));
        let dfa = built.map_err(|error| {
            let causes = std::iter::successors(Some::<&dyn Error>(&error), |&error| error.source());
            format!("the regular expression can't be used: {}", causes.last().unwrap_or(&error))
        })?;
        let cache = dfa.create_cache();
        Ok(Pattern(dfa, cache))
    }

    /// The names that it matches as a whole.
    pub(super) fn select<'a>(
        mut self,
        names: impl Iterator<Item = &'a str>,
    ) -> Result<Vec<&'a str>, String> {
        let mut matches = Vec::new();
        for name in names {
            let longest =
                self.0.try_search_fwd(&mut self.1, &Input::new(name).anchored(Anchored::Yes));
            let longest = longest
                .map_err(|_| "the regular expression takes too long for the names of the topics")?;
            matches.extend(longest.filter(|end| end.offset() == name.len()).map(|_| name));
        }
        Ok(matches)
    }
}

/// Rewrites what Kafka's RE2/J takes and this library doesn't: `\Q…\E`, which Java's
/// `Pattern.quote` writes, and a `-` after a class such as `\w`, which stands for itself.
fn translated(mut rest: &str) -> String {
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once('\\') {
        text.push_str(before);
        let mut after = after.chars();
        let escaped = after.next();
        rest = after.as_str();
        if escaped == Some('Q') {
            let quoted;
            (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
            text.extend(quoted.bytes().map(|byte| format!(r"\x{byte:02x}")));
            continue;
        }
        text.push('\\');
        text.extend(escaped);
        if let Some(after) = rest.strip_prefix('-')
            && escaped.is_some_and(|it| "wWdDsS".contains(it))
        {
            text.push_str(r"\-");
            rest = after;
        }
    }
    text + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names() {
        let names = ["a", "ab", "a.b", "axb", "ba", "A1"];
        let cases = [
            ("a|ab", "a ab"),
            ("(^a.*?b$)", "ab a.b axb"),
            (r"\Qa.\E\w+", "a.b"),
            (r"(?i)a\d", "A1"),
        ];
        for (text, expected) in cases {
            let pattern = Pattern::new(text).expect("it is valid");
            assert_eq!(pattern.select(names.into_iter()).expect("in time").join(" "), expected);
        }
    }

    #[test]
    fn everyday_patterns_of_kafkas_users_work() {
        let words =
            "orders payments users carts stock mails audit clicks prices returns".split(' ');
        let ten = Vec::from_iter(words.map(|word| format!("(^.*{word}.*)"))).join("|");
        let uuid = "shop-123e4567-e89b-12d3-a456-426614174000";
        let names = ["eu-1.orders", uuid, "old-returns-2", "other"];
        for (text, expected) in [
            ("^.*-[0-9a-f-]{36}", uuid),
            (&ten, "eu-1.orders old-returns-2"),
            (r"^[\w-.]+orders.*", "eu-1.orders"),
            (r"old[\w-_]+", "old-returns-2"),
        ] {
            let found = Pattern::new(text).and_then(|pattern| pattern.select(names.into_iter()));
            assert_eq!(found.expect(text).join(" "), expected);
        }
    }

    #[test]
    fn invalid_and_huge_patterns_are_refused() {
        for (text, reason) in [("a)(b", "unopened group"), ("((a{999}){999}){999}", "limit")] {
            let error = Pattern::new(text).err().expect("it is refused");
            assert!(error.contains(reason), "{error}");
        }
    }
}
