//! Selects the topics of a backup or restore: all, or those that `--topic` names.

use anyhow::bail;
use dlog_core::TopicName;
use dlog_format::out;
use dlog_format::schemas::TOPIC;

/// The most names that a message lists. The rest are only counted.
const LISTED_MAX: usize = 10;

/// Splits `all` into the selected topics and the others.
///
/// # Errors
/// If a named topic doesn't exist in `place`.
pub fn choose(
    all: Vec<String>,
    named: &[TopicName],
    place: &str,
) -> anyhow::Result<(Vec<String>, Vec<String>)> {
    if let Some(missing) = named.iter().find(|name| !all.iter().any(|known| known == name.as_str()))
    {
        bail!("there is no topic {missing} in {place}; it has {}", list(&all));
    }
    Ok(all
        .into_iter()
        .partition(|known| named.is_empty() || named.iter().any(|name| name.as_str() == known)))
}

/// Says which topics were left out, if any were.
pub fn print_left_out(names: &[String], why: &str) {
    if !names.is_empty() {
        out::note(format!("left out, {why}: {}", list(names)));
    }
}

/// Says which topics `--topic` has left out.
pub fn print_unselected(names: &[String]) {
    print_left_out(names, "because they were not selected with --topic");
    if names.iter().any(|name| name == TOPIC) {
        out::note(format!(
            "warning: without {TOPIC}, no Avro or Protobuf can be decoded; --topic {TOPIC} adds it"
        ));
    }
}

/// A number of topics, in words.
pub fn topics(count: usize) -> String {
    if count == 1 { "1 topic".to_owned() } else { format!("{count} topics") }
}

/// Names in a sentence.
pub fn list(names: &[String]) -> String {
    match names.len() {
        0 => "none".to_owned(),
        count if count > LISTED_MAX => {
            format!("{} and {} more", names[..LISTED_MAX].join(", "), count - LISTED_MAX)
        }
        _ => names.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_choose_and_must_exist() {
        let all = || ["a", "b", "c"].map(String::from).to_vec();
        let named = |names: &[&str]| {
            names.iter().map(|name| TopicName::new(name).expect("valid")).collect::<Vec<_>>()
        };
        assert_eq!(choose(all(), &[], "it").expect("all"), (all(), vec![]));
        let (chosen, others) = choose(all(), &named(&["c", "a"]), "it").expect("two");
        assert_eq!((chosen.concat(), others.concat()), ("ac".into(), "b".into()));
        let error = choose(all(), &named(&["a", "x"]), "the cluster").expect_err("no x");
        assert_eq!(error.to_string(), "there is no topic x in the cluster; it has a, b, c");
        let many: Vec<String> = (0..12).map(|n| n.to_string()).collect();
        assert_eq!(
            (list(&[]), list(&many)),
            ("none".into(), "0, 1, 2, 3, 4, 5, 6, 7, 8, 9 and 2 more".into())
        );
    }
}
