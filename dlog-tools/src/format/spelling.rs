//! Finds the name that a person probably meant to type.

/// The name that differs in the fewest letters, if that is few enough to be a slip.
pub fn closest<'a>(wanted: &str, names: impl IntoIterator<Item = &'a String>) -> Option<&'a str> {
    let allowed = (wanted.chars().count() / 3).clamp(1, 3);
    let near = names.into_iter().map(|name| (distance(wanted, name), name.as_str()));
    let letters = wanted.chars().count();
    near.filter(|(distance, _)| *distance <= allowed && *distance < letters).min().map(|(_, name)| name)
}

/// How many letters must be put in, left out, changed or swapped with their neighbour; case doesn't
/// count.
fn distance(a: &str, b: &str) -> usize {
    let [a, b] = [a, b].map(|text| text.to_lowercase().chars().collect::<Vec<char>>());
    let mut rows = vec![vec![0; b.len() + 1]; a.len() + 1];
    for i in 0..=a.len() {
        for j in 0..=b.len() {
            if i == 0 || j == 0 {
                rows[i][j] = i + j;
                continue;
            }
            let change = rows[i - 1][j - 1] + usize::from(a[i - 1] != b[j - 1]);
            let mut best = change.min(rows[i - 1][j] + 1).min(rows[i][j - 1] + 1);
            if i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1] {
                best = best.min(rows[i - 2][j - 2] + 1);
            }
            rows[i][j] = best;
        }
    }
    rows[a.len()][b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slips_are_near_and_other_names_are_not() {
        assert_eq!((distance("orders", "ordres"), distance("Orders", "order"), distance("", "ab")), (1, 1, 2));
        let names = ["orders", "events", "e"].map(String::from);
        assert_eq!(closest("ordrs", &names), Some("orders"));
        assert_eq!(closest("event", &names), Some("events"));
        assert_eq!(closest("payments", &names), None);
        assert_eq!(closest("xyz", &names), None, "three letters, all different");
        assert_eq!(closest("f", &names), None, "one letter, and another");
    }
}
