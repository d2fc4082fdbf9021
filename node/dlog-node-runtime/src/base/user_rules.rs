//! [`UserRules`]: which user a client certificate names, with the rules of Kafka's
//! `ssl.principal.mapping.rules`.

use anyhow::{Context, bail, ensure};
use dlog_protocol::tls::certificates::Fields;
use regex_automata::nfa::thompson;
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::util::syntax;

/// The first rule that applies gives the name.
#[derive(Clone, Debug)]
pub struct UserRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    /// The CN, if the subject has exactly one.
    CommonName,
    /// The URI among the alternative names, such as a SPIFFE id, if there is exactly one.
    Uri,
    /// The whole subject.
    Subject,
    Replace {
        pattern: Box<PikeVM>,
        replacement: String,
        case: Option<char>,
    },
}

impl Default for UserRules {
    fn default() -> UserRules {
        UserRules(vec![Rule::CommonName, Rule::Uri, Rule::Subject])
    }
}

impl UserRules {
    /// # Errors
    /// What is wrong with the first bad rule.
    pub fn parse(text: &str) -> anyhow::Result<UserRules> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        loop {
            let (rule, after) = match rest.strip_prefix("RULE:") {
                Some(parts) => Rule::parse(parts)?,
                None => {
                    let (word, after) = rest.split_at(rest.find(',').unwrap_or(rest.len()));
                    match word.trim() {
                        "CN" => (Rule::CommonName, after),
                        "URI" => (Rule::Uri, after),
                        "DEFAULT" => (Rule::Subject, after),
                        other => bail!(
                            "{other:?} is no rule: write CN, URI, DEFAULT or \
                             RULE:PATTERN/REPLACEMENT/"
                        ),
                    }
                }
            };
            rules.push(rule);
            match after.trim_start() {
                "" => return Ok(UserRules(rules)),
                after => {
                    rest = after
                        .strip_prefix(',')
                        .context("a rule ends with /, /L or /U, and a comma")?
                        .trim_start()
                }
            }
        }
    }

    /// `None` if no rule applies.
    pub fn user(&self, certificate: &Fields) -> Option<String> {
        self.0.iter().find_map(|rule| rule.apply(certificate)).filter(|name| !name.is_empty())
    }
}

/// Splits a text at its first slash that no backslash escapes.
fn split_part(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let ends = |sign: char| {
        let ends = sign == '/' && !is_escaped;
        is_escaped = sign == '\\' && !is_escaped;
        ends
    };
    text.split_once(ends)
}

impl Rule {
    /// Parses `PATTERN/REPLACEMENT/`, and returns the text behind it.
    fn parse(text: &str) -> anyhow::Result<(Rule, &str)> {
        let parts = split_part(text).and_then(|(pattern, rest)| Some((pattern, split_part(rest)?)));
        let (pattern, (replacement, rest)) =
            parts.context("write a rule as RULE:PATTERN/REPLACEMENT/")?;
        // As in Java, classes such as \w have only ASCII characters.
        let mut builder = PikeVM::builder();
        builder.syntax(syntax::Config::new().unicode(false).utf8(false));
        builder.thompson(thompson::Config::new().utf8(false));
        let compiled = builder
            .build(&format!("^(?:{pattern})$"))
            .with_context(|| format!("the pattern {pattern}"))?;
        let groups = compiled.get_nfa().group_info().all_group_len();
        let is_known = expand(replacement, |number| (number < groups).then_some("")).is_some();
        ensure!(is_known, "the replacement {replacement} has a $ that isn't the number of a group");
        let case = rest.chars().next().filter(|sign| ['L', 'U'].contains(sign));
        let rule = Rule::Replace {
            pattern: Box::new(compiled),
            replacement: replacement.to_owned(),
            case,
        };
        Ok((rule, &rest[usize::from(case.is_some())..]))
    }

    fn apply(&self, certificate: &Fields) -> Option<String> {
        let subject = &certificate.subject;
        match self {
            Rule::CommonName => certificate.common_name.clone(),
            Rule::Uri => {
                let mut uris = certificate.names.iter().filter(|name| name.contains("://"));
                let first = uris.next();
                let is_the_only_one = uris.next().is_none();
                if is_the_only_one { first.cloned() } else { None }
            }
            Rule::Subject => Some(subject.clone()),
            Rule::Replace { pattern, replacement, case } => {
                let mut found = pattern.create_captures();
                pattern.captures(&mut pattern.create_cache(), subject.as_str(), &mut found);
                found.pattern()?;
                let name = expand(replacement, |number| {
                    found.get_group(number).map_or(Some(""), |at| subject.get(at.range()))
                })?;
                Some(match case {
                    Some('L') => name.to_lowercase(),
                    Some(_) => name.to_uppercase(),
                    None => name,
                })
            }
        }
    }
}

/// Replaces `$1` to `$9` and `$0`, and takes a character behind a backslash as itself.
fn expand<'a>(replacement: &str, group: impl Fn(usize) -> Option<&'a str>) -> Option<String> {
    let mut name = String::new();
    let mut signs = replacement.chars();
    while let Some(sign) = signs.next() {
        match sign {
            '\\' => name.push(signs.next()?),
            '$' => name.push_str(group(signs.next()?.to_digit(10)? as usize)?),
            _ => name.push(sign),
        }
    }
    Some(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::Timestamp;

    fn user(rules: &UserRules, subject: &str, names: &[&str]) -> Option<String> {
        let mut common_names = subject.split(',').filter_map(|part| part.strip_prefix("CN="));
        rules.user(&Fields {
            from: Timestamp::MIN,
            until: Timestamp::MAX,
            names: names.iter().map(ToString::to_string).collect(),
            subject: subject.into(),
            common_name: common_names
                .next()
                .filter(|_| common_names.next().is_none())
                .map(String::from),
            issuer: String::new(),
            is_ca: false,
        })
    }

    #[test]
    fn by_default_a_single_cn_comes_first() {
        let rules = UserRules::default();
        let spiffe = "spiffe://example.org/shop";
        assert_eq!(user(&rules, "OU=test,CN=shop", &[spiffe]).as_deref(), Some("shop"));
        assert_eq!(user(&rules, "O=SPIRE", &["shop.example.org", spiffe]).as_deref(), Some(spiffe));
        assert_eq!(user(&rules, "CN=shop,CN=Users", &[]).as_deref(), Some("CN=shop,CN=Users"));
        assert_eq!(user(&rules, "", &[]), None);
    }

    #[test]
    fn rules_read_as_in_kafka() {
        let text =
            r"RULE:^CN=(.*?),OU=Services.*$/$1/, RULE:CN=(\w+),OU=(.*)/$2\/$1_x/L,RULE:O=(.*)/$1/U";
        let rules = UserRules::parse(text).expect("valid");
        for (subject, name) in [
            ("CN=Zoë,OU=Services,O=x", Some("Zoë")),
            ("CN=Shop,OU=Test", Some("test/shop_x")),
            ("O=x", Some("X")),
            ("L=Rome,O=x", None),
        ] {
            assert_eq!(user(&rules, subject, &[]).as_deref(), name);
        }
        for bad in ["", "default", "RULE:a/b", "RULE:(/b/", "RULE:a/$1/", "RULE:a/b/X", "CN,"] {
            assert!(UserRules::parse(bad).is_err(), "{bad}");
        }
    }
}
