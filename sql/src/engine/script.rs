//! Cuts a text into statements, without parsing them: those before a mistake still run.

use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::tokenizer::{Location, Token, Tokenizer};

pub struct Script<'a> {
    /// Without their semicolons. None is empty, or only a comment.
    pub statements: Vec<&'a str>,
    /// Whether the last statement lacks its semicolon.
    pub is_open: bool,
}

pub fn split(text: &str) -> Script<'_> {
    let mut tokens = Vec::new();
    let is_broken =
        Tokenizer::new(&GenericDialect, text).tokenize_with_location_into_buf(&mut tokens).is_err();
    let mut places = places(text);
    let mut statements = Vec::new();
    let mut start = 0;
    let mut is_open = false;
    for token in tokens {
        match token.token {
            Token::Whitespace(_) => {}
            Token::SemiColon => {
                let found = places
                    .find(|(place, at)| *place >= token.span.start && text[*at..].starts_with(';'));
                let Some((_, end)) = found else { continue };
                statements.extend(std::mem::take(&mut is_open).then(|| text[start..end].trim()));
                start = end + 1;
            }
            _ => is_open = true,
        }
    }
    is_open |= is_broken;
    statements.extend(is_open.then(|| text[start..].trim()));
    Script { statements, is_open }
}

/// The tokens of a statement, without white space and comments; none if it has an invalid one.
pub fn tokens(statement: &str) -> Vec<Token> {
    let mut tokens = Tokenizer::new(&GenericDialect, statement).tokenize().unwrap_or_default();
    tokens.retain(|token| !matches!(token, Token::Whitespace(_)));
    tokens
}

/// What follows the first occurrence of a keyword.
pub fn after<'a>(statement: &'a str, keyword: &str) -> Option<&'a str> {
    let tokens = Tokenizer::new(&GenericDialect, statement).tokenize_with_location().ok()?;
    let end = tokens
        .into_iter()
        .find(|token| token.token.to_string().eq_ignore_ascii_case(keyword))?
        .span
        .end;
    Some(places(statement).find(|(place, _)| *place >= end).map_or("", |(_, at)| &statement[at..]))
}

/// The line and column of each character, with its index.
fn places(text: &str) -> impl Iterator<Item = (Location, usize)> {
    text.char_indices().scan(Location::new(1, 1), |next, (at, c)| {
        let after = if c == '\n' {
            Location::new(next.line + 1, 1)
        } else {
            Location::new(next.line, next.column + 1)
        };
        Some((std::mem::replace(next, after), at))
    })
}

/// The tokens of a statement, for questions that need no syntax tree.
pub struct Words {
    pub tokens: Vec<Token>,
    /// Each token as it is written, in lower case.
    pub lower: Vec<String>,
}

impl Words {
    pub fn of(statement: &str) -> Words {
        let tokens = tokens(statement);
        Words {
            lower: tokens.iter().map(|token| token.to_string().to_lowercase()).collect(),
            tokens,
        }
    }

    /// Where these words first follow each other.
    pub fn find_run(&self, run: &[&str]) -> Option<usize> {
        self.lower.windows(run.len()).position(|found| found == run)
    }

    pub fn has_run(&self, run: &[&str]) -> bool {
        self.find_run(run).is_some()
    }

    pub fn has_any(&self, words: &[&str]) -> bool {
        self.lower.iter().any(|word| words.contains(&word.as_str()))
    }

    /// Whether it has this name other than as that of a function.
    pub fn has_name(&self, name: &str) -> bool {
        let is_it = |at: usize| matches!(&self.tokens[at], Token::Word(word) if word.value == name);
        (0..self.tokens.len())
            .any(|at| is_it(at) && self.tokens.get(at + 1) != Some(&Token::LParen))
    }

    /// The name that a token gives, which is in lower case unless it is quoted.
    pub fn name(&self, at: usize) -> Option<String> {
        let Token::Word(word) = self.tokens.get(at)? else { return None };
        Some(if word.quote_style.is_some() {
            word.value.clone()
        } else {
            word.value.to_lowercase()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bare_semicolon_ends_a_statement() {
        let script = split("select 'ä;', \"b;\" /* ; */;;\r\n select 2 -- ;\r\n; -- the end");
        assert_eq!(
            (script.statements, script.is_open),
            (vec!["select 'ä;', \"b;\" /* ; */", "select 2 -- ;"], false)
        );
        let script = split("select 1; 'open;");
        assert_eq!((script.statements, script.is_open), (vec!["select 1", "'open;"], true));
    }
}
