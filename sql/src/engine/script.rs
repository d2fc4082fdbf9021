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
    let is_broken = Tokenizer::new(&GenericDialect, text).tokenize_with_location_into_buf(&mut tokens).is_err();
    let mut places = text.char_indices().scan(Location::new(1, 1), |next, (at, c)| {
        let after = if c == '\n' { Location::new(next.line + 1, 1) } else { Location::new(next.line, next.column + 1) };
        Some((std::mem::replace(next, after), at))
    });
    let (mut statements, mut start, mut is_open) = (Vec::new(), 0, false);
    for token in tokens {
        match token.token {
            Token::Whitespace(_) => {}
            Token::SemiColon => {
                let found = places.find(|(place, at)| *place >= token.span.start && text[*at..].starts_with(';'));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bare_semicolon_ends_a_statement() {
        let script = split("select 'ä;', \"b;\" /* ; */;;\r\n select 2 -- ;\r\n; -- the end");
        assert_eq!((script.statements, script.is_open), (vec!["select 'ä;', \"b;\" /* ; */", "select 2 -- ;"], false));
        let script = split("select 1; 'open;");
        assert_eq!((script.statements, script.is_open), (vec!["select 1", "'open;"], true));
    }
}
