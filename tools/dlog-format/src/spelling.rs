//! Finds the name that a person probably meant to type.

/// The most similar name, if the difference is small enough to be a typo.
pub fn closest<'a>(wanted: &str, names: impl IntoIterator<Item = &'a String>) -> Option<&'a str> {
    let allowed = (wanted.chars().count() / 3).clamp(1, 3);
    let near = names.into_iter().map(|name| (distance(wanted, name), name.as_str()));
    let letters = wanted.chars().count();
    near.filter(|(distance, _)| *distance <= allowed && *distance < letters)
        .min()
        .map(|(_, name)| name)
}

/// The edit distance, ignoring case. Swapping two adjacent letters counts as one edit.
fn distance(a: &str, b: &str) -> usize {
    strsim::osa_distance(&a.to_lowercase(), &b.to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_are_near_and_other_names_are_not() {
        assert_eq!(
            (distance("orders", "ordres"), distance("Orders", "order"), distance("", "ab")),
            (1, 1, 2)
        );
        let names = ["orders", "events", "e"].map(String::from);
        assert_eq!(closest("ordrs", &names), Some("orders"));
        assert_eq!(closest("event", &names), Some("events"));
        assert_eq!(closest("payments", &names), None);
        assert_eq!(closest("xyz", &names), None, "three letters, all different");
        assert_eq!(closest("f", &names), None, "one letter, and another");
    }
}
