//! Turns samples into the section "Results" of a page.

use crate::Result;
use crate::samples::{Samples, median, quantile};
use std::io::ErrorKind;
use std::path::Path;

/// The harness writes this section of a page, and leaves the others unchanged.
const HEADING: &str = "## Results\n";
const COLUMNS: &str = "| Measurement | Median | Compared with | Ratio (range) | CPU for a record | \
                       Target |\n|---|---|---|---|---|---|\n";
/// A client may bound such a rate, so its rows also show the servers' CPU time.
const RATE_UNIT: &str = "records/s";

/// What the median ratio should reach, or the median itself in a row without a reference.
#[derive(Clone, Copy, Debug)]
pub enum Target {
    AtMost(f64),
    AtLeast(f64),
    None,
}

pub struct Table {
    pub title: &'static str,
    pub rows: Vec<Row>,
}

pub struct Row {
    pub label: String,
    pub unit: &'static str,
    sample: String,
    /// What the sample is divided by: its label, and the name of its sample.
    reference: Option<(String, String)>,
    target: Target,
}

impl Row {
    pub fn new(
        label: impl Into<String>,
        unit: &'static str,
        sample: impl Into<String>,
        target: Target,
    ) -> Row {
        Row { label: label.into(), unit, sample: sample.into(), reference: None, target }
    }

    pub fn against(self, label: impl Into<String>, sample: impl Into<String>) -> Row {
        Row { reference: Some((label.into(), sample.into())), ..self }
    }

    /// The row's own values, and those that it is compared with.
    pub fn both<'a>(&self, samples: &'a Samples) -> Option<[&'a [f64]; 2]> {
        Some([samples.get(&self.sample)?, samples.get(&self.reference.as_ref()?.1)?])
    }

    /// Returns `None` if the run didn't measure the row's samples.
    fn render(&self, samples: &Samples) -> Option<String> {
        let (values, label, unit) = (samples.get(&self.sample)?, &self.label, self.unit);
        let Some((other, reference)) = &self.reference else {
            let (value, range, verdict) =
                (number(median(values)), range(values, number), self.verdict(values));
            return Some(format!("| {label} | {value} {unit}{range} | | | | {verdict} |\n"));
        };
        let references = samples.get(reference)?;
        let ratios = ratios(values, references);
        let [value, reference] = [values, references].map(|values| number(median(values)));
        let ratio =
            format!("{:.2}{}", median(&ratios), range(&ratios, |ratio| format!("{ratio:.2}")));
        let verdict = self.verdict(&ratios);
        let cpu = self.cpu(samples).unwrap_or_default();
        Some(format!(
            "| {label} | {value} {unit} | {other}: {reference} {unit} | {ratio} |{cpu} | {verdict} \
             |\n"
        ))
    }

    /// Both sides' CPU time for a record and its ratio, if this row is a rate that has them.
    fn cpu(&self, samples: &Samples) -> Option<String> {
        if self.unit != RATE_UNIT {
            return None;
        }
        let own = samples.get(&format!("{}.cpu", self.sample))?;
        let other = samples.get(&format!("{}.cpu", self.reference.as_ref()?.1))?;
        let ratio = median(&ratios(own, other));
        Some(format!(" {} and {} µs: {ratio:.2}", number(median(own)), number(median(other))))
    }

    fn verdict(&self, values: &[f64]) -> String {
        let (is_met, sign, limit) = match self.target {
            Target::AtMost(limit) => (median(values) <= limit, '≤', limit),
            Target::AtLeast(limit) => (median(values) >= limit, '≥', limit),
            Target::None => return "no target".to_owned(),
        };
        format!("{sign} {limit}: {}", if is_met { "met" } else { "missed" })
    }
}

/// The ratio of each round. A reference that was measured once serves every round.
fn ratios(values: &[f64], references: &[f64]) -> Vec<f64> {
    values.iter().zip(references.iter().cycle()).map(|(a, b)| a / b).collect()
}

/// The lowest and the highest value in brackets, or nothing if they look the same.
fn range(values: &[f64], show: fn(f64) -> String) -> String {
    let [low, high] = [0.0, 1.0].map(|share| show(quantile(values, share)));
    if low == high { String::new() } else { format!(" ({low} to {high})") }
}

pub fn number(value: f64) -> String {
    let decimals = usize::from(value < 100.0) + usize::from(value < 1.0);
    let mut text = format!("{value:.decimals$}");
    if decimals == 0 {
        (1..text.len()).rev().skip(2).step_by(3).for_each(|at| text.insert(at, ','));
    }
    text
}

/// The tables that have any measured row, followed by `conditions`, a list in Markdown.
pub fn results(conditions: &str, tables: &[Table], samples: &Samples) -> String {
    let mut text = HEADING.to_owned();
    for Table { title, rows } in tables {
        let rows = String::from_iter(rows.iter().filter_map(|row| row.render(samples)));
        if !rows.is_empty() {
            text += &format!("\n### {title}\n\n{COLUMNS}{rows}");
        }
    }
    format!("{text}\n### Conditions\n\n{conditions}")
}

/// Removes the last column of all tables.
pub fn without_targets(results: &str) -> String {
    let shorten = |line: &str| match line.strip_suffix('|').and_then(|cells| cells.rsplit_once('|'))
    {
        Some((others, _)) => format!("{others}|\n"),
        None => format!("{line}\n"),
    };
    results.lines().map(shorten).collect()
}

/// Replaces the results in a page, which is created if it is missing.
pub fn update_page(path: &Path, results: &str) -> Result<()> {
    let page = match std::fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        read => read,
    };
    let written = page.and_then(|page| std::fs::write(path, replace_results(&page, results)));
    Ok(written.map_err(|error| format!("can't update {}: {error}", path.display()))?)
}

fn replace_results(page: &str, results: &str) -> String {
    let [before, _, after] = split_at_results(page);
    [before, results, after].concat()
}

/// The text before the section, the section, and the text after it.
fn split_at_results(page: &str) -> [&str; 3] {
    let mut headings = page.match_indices(HEADING).map(|(at, _)| at);
    let start = headings.find(|&at| at == 0 || page[..at].ends_with('\n')).unwrap_or(page.len());
    let end = page[start..].find("\n## ").map_or(page.len(), |length| start + length);
    [&page[..start], &page[start..end], &page[end..]]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster;

    #[test]
    fn a_row_judges_the_median_of_the_rounds_ratios() {
        let mut samples = Samples::default();
        [2000.0, 4000.0, 18_000.0].into_iter().for_each(|value| samples.add("a", value));
        let row = |target| Row::new("Load", "MB/s", "a", target).against("disk", "b");
        assert_eq!(row(Target::None).render(&samples), None);

        samples.add("b", 2000.0);
        for (target, verdict) in [
            (Target::AtMost(2.0), "≤ 2: met"),
            (Target::AtMost(1.9), "≤ 1.9: missed"),
            (Target::AtLeast(2.0), "≥ 2: met"),
            (Target::AtLeast(2.1), "≥ 2.1: missed"),
            (Target::None, "no target"),
        ] {
            let expected = format!(
                "| Load | 4,000 MB/s | disk: 2,000 MB/s | 2.00 (1.00 to 9.00) | | {verdict} |\n"
            );
            assert_eq!(row(target).render(&samples), Some(expected));
        }
    }

    #[test]
    fn a_rate_has_the_cpu_time_beside_it() {
        let mut samples = Samples::default();
        for (name, value) in [("a", 300.0), ("b", 200.0), ("a.cpu", 10.0), ("b.cpu", 40.0)] {
            samples.add(name, value);
        }
        let row = |unit| Row::new("Load", unit, "a", Target::None).against("Kafka", "b");
        let has_cpu = |unit| {
            row(unit).render(&samples).is_some_and(|row| row.contains("| 10.0 and 40.0 µs: 0.25 |"))
        };
        assert!(has_cpu(RATE_UNIT));
        assert!(!has_cpu("ms"));
    }

    #[test]
    fn numbers_are_rounded_and_grouped() {
        assert_eq!(
            [0.432, 72.04, 153.4, 1_216_403.0].map(number),
            ["0.43", "72.0", "153", "1,216,403"]
        );
    }

    #[test]
    fn new_results_keep_the_other_sections() {
        let page = |results: &str| {
            format!("# Page\n### Results\n\n{HEADING}\n### {results}\n\n## Method\n")
        };
        let new = format!("{HEADING}\n### New\n");
        assert_eq!(replace_results(&page("Old"), &new), page("New"));
        assert_eq!(replace_results(&replace_results("", &new), &new), new);
    }

    /// The headings, and of each row what doesn't depend on the figures.
    fn outline(results: &str) -> Vec<String> {
        let fixed = |line: &str| match Vec::from_iter(line.split('|'))[..] {
            [_, label, _, reference, _, .., _] => {
                [label, reference].map(|cell| cell.split(':').next().unwrap_or_default()).join("|")
            }
            _ => line.to_owned(),
        };
        results.lines().filter(|line| line.starts_with(['#', '|'])).map(fixed).collect()
    }

    #[test]
    fn the_page_has_only_rows_that_the_harness_has() {
        let (page, tables) = (include_str!("../../../docs/performance.md"), cluster::published());
        let mut samples = Samples::default();
        for row in tables.iter().flat_map(|table| &table.rows) {
            samples.add(&row.sample, 1.0);
            row.reference.iter().for_each(|(_, sample)| samples.add(sample, 1.0));
        }
        let known = outline(&results("", &tables, &samples));
        let published = outline(split_at_results(page)[1]);
        assert!(!published.is_empty(), "the page has no results");
        for line in published {
            assert!(known.contains(&line), "the harness doesn't write this line: {line}");
        }
    }
}
