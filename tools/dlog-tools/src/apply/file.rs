//! Reads TOML so that every error names its line. No error quotes the line, which may hold a
//! password.

use anyhow::Context;
use dlog_core::text::escape;
use dlog_format::exit::ExitError;
use dlog_format::spelling;
use dlog_protocol::files::{decode, read_list};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;
use std::rc::Rc;
use toml::de::{DeTable, DeValue};

/// Returns the file's name for messages, and its text.
pub fn read(path: &Path) -> anyhow::Result<(String, String)> {
    let (name, read) = if path == Path::new("-") {
        ("standard input".to_owned(), read_list(std::io::stdin()))
    } else {
        (path.display().to_string(), std::fs::File::open(path).and_then(read_list))
    };
    match decode(&read.with_context(|| format!("can't read {name}"))?) {
        Ok(text) if !text.contains('\0') => Ok((name, text.into_owned())),
        _ => Err(ExitError::usage(format!("{name} isn't UTF-8 text; save it with that encoding"))),
    }
}

#[derive(Clone, Copy)]
pub struct Source<'a> {
    pub name: &'a str,
    pub text: &'a str,
}

/// Where the lines of a [`Source`] end.
struct Lines<'a> {
    name: &'a str,
    ends: Vec<usize>,
}

/// A key with its value, or with one item of its list.
#[derive(Clone)]
pub struct Entry<'a> {
    pub key: String,
    value: &'a DeValue<'a>,
    lines: Rc<Lines<'a>>,
    /// Its first byte in the text.
    start: usize,
}

/// A table whose keys are all known.
pub struct Fields<'a> {
    known: &'static [&'static str],
    entries: BTreeMap<String, Entry<'a>>,
}

impl<'a> Source<'a> {
    pub fn parse(self) -> anyhow::Result<DeTable<'a>> {
        let document = DeTable::parse(self.text).map_err(|error| {
            let line = self.lines().at(error.span().map_or(0, |span| span.start));
            let mut why = error.message().to_owned();
            // It looks like a space, but TOML allows it only inside strings.
            if self.text.lines().nth(line - 1).is_some_and(|text| text.contains('\u{a0}')) {
                why += "; replace the line's no-break space with a normal space";
            }
            ExitError::usage(format!("{}, line {line}: this isn't valid TOML: {why}", self.name))
        })?;
        Ok(document.into_inner())
    }

    fn lines(self) -> Lines<'a> {
        Lines { name: self.name, ends: self.text.match_indices('\n').map(|(at, _)| at).collect() }
    }

    pub fn fields(
        self,
        table: &'a DeTable<'a>,
        known: &'static [&'static str],
    ) -> anyhow::Result<Fields<'a>> {
        Fields::new(entries(&Rc::new(self.lines()), table), known, None)
    }
}

impl Lines<'_> {
    fn at(&self, byte: usize) -> usize {
        1 + self.ends.partition_point(|end| *end < byte)
    }
}

/// The entries of a table, in the order of the file.
fn entries<'a>(lines: &Rc<Lines<'a>>, table: &'a DeTable<'a>) -> Vec<Entry<'a>> {
    let mut entries = Vec::new();
    for (key, value) in table {
        entries.push(Entry {
            key: key.get_ref().to_string(),
            value: value.get_ref(),
            lines: Rc::clone(lines),
            start: key.span().start,
        });
    }
    entries.sort_by_key(|entry| entry.start);
    entries
}

impl<'a> Entry<'a> {
    /// The file and the line.
    pub fn place(&self) -> String {
        format!("{}, line {}", self.lines.name, self.lines.at(self.start))
    }

    pub fn error(&self, why: impl Display) -> anyhow::Error {
        ExitError::usage(format!("{}: {}", self.place(), escape(&why.to_string())))
    }

    fn table(&self) -> anyhow::Result<Vec<Entry<'a>>> {
        match self.value {
            DeValue::Table(table) => Ok(entries(&self.lines, table)),
            _ => Err(self.error(format!("{} must be a table of keys and values", self.key))),
        }
    }

    pub fn fields(&self, known: &'static [&'static str]) -> anyhow::Result<Fields<'a>> {
        Fields::new(self.table()?, known, Some(&self.key))
    }

    /// The values below this entry. TOML reads `retention.ms` without quotes as a table with the
    /// key `ms`.
    pub fn flattened(self) -> Vec<Entry<'a>> {
        match self.value {
            DeValue::Table(table) if !table.is_empty() => {
                let inner = entries(&self.lines, table).into_iter();
                inner
                    .flat_map(|entry| {
                        Entry { key: format!("{}.{}", self.key, entry.key), ..entry }.flattened()
                    })
                    .collect()
            }
            _ => vec![self],
        }
    }

    /// The items of a list. A single value is a list of one.
    pub fn items(&self) -> Vec<Entry<'a>> {
        let DeValue::Array(list) = self.value else { return vec![self.clone()] };
        list.iter()
            .map(|item| Entry { value: item.get_ref(), start: item.span().start, ..self.clone() })
            .collect()
    }

    /// The value as it would be written after a flag.
    pub fn text(&self) -> anyhow::Result<String> {
        match self.value {
            DeValue::String(text) => Ok(text.to_string()),
            DeValue::Integer(number) => {
                match i64::from_str_radix(number.as_str(), number.radix()) {
                    Ok(number) => Ok(number.to_string()),
                    Err(_) => Err(self.error(format!("{} is too large", self.key))),
                }
            }
            DeValue::Float(number) => Ok(number.as_str().to_owned()),
            DeValue::Boolean(switch) => Ok(switch.to_string()),
            DeValue::Datetime(time) => Ok(time.to_string()),
            DeValue::Array(_) | DeValue::Table(_) => {
                Err(self.error(format!("{} must be a single value", self.key)))
            }
        }
    }

    fn parse<T, E: Display>(&self, parser: impl Fn(&str) -> Result<T, E>) -> anyhow::Result<T> {
        parser(&self.text()?).map_err(|why| self.error(format!("{}: {why}", self.key)))
    }
}

impl<'a> Fields<'a> {
    /// `owner` is the table's own key.
    fn new(
        all: Vec<Entry<'a>>,
        known: &'static [&'static str],
        owner: Option<&str>,
    ) -> anyhow::Result<Fields<'a>> {
        let mut entries = BTreeMap::new();
        for entry in all {
            // A flag has a hyphen where its key has an underscore.
            let key = entry.key.replace('-', "_");
            if !known.contains(&key.as_str()) {
                return Err(entry.error(format!(
                    "there is no key {}; {}",
                    entry.key,
                    advice(&entry, known, owner)
                )));
            }
            if entries.contains_key(&key) {
                return Err(entry.error(format!("{key} is given twice")));
            }
            entries.insert(key, entry);
        }
        Ok(Fields { known, entries })
    }

    pub fn entry(&self, key: &str) -> Option<&Entry<'a>> {
        assert!(self.known.contains(&key), "{key} is missing from the known keys");
        self.entries.get(key)
    }

    pub fn value<T, E: Display>(
        &self,
        key: &str,
        parser: impl Fn(&str) -> Result<T, E>,
    ) -> anyhow::Result<Option<T>> {
        self.entry(key).map(|entry| entry.parse(parser)).transpose()
    }

    pub fn text(&self, key: &str) -> anyhow::Result<Option<String>> {
        self.entry(key).map(Entry::text).transpose()
    }

    pub fn list<T, E: Display>(
        &self,
        key: &str,
        parser: impl Fn(&str) -> Result<T, E>,
    ) -> anyhow::Result<Vec<T>> {
        self.entry(key).into_iter().flat_map(Entry::items).map(|item| item.parse(&parser)).collect()
    }

    pub fn table(&self, key: &str) -> anyhow::Result<Vec<Entry<'a>>> {
        self.entry(key).map_or(Ok(Vec::new()), Entry::table)
    }
}

fn advice(unknown: &Entry<'_>, known: &[&str], owner: Option<&str>) -> String {
    let known = Vec::from_iter(known.iter().map(ToString::to_string));
    if let Some(meant) = spelling::closest(&unknown.key, &known) {
        return format!("did you mean {meant}?");
    }
    let keys = format!("the keys here are {}", known.join(", "));
    match (owner, unknown.value) {
        (Some(owner), DeValue::Table(_)) => {
            format!("{keys}; a name with dots needs quotes: \"{owner}.{}\"", unknown.key)
        }
        _ => keys,
    }
}

/// A parser of whole numbers in a range.
pub fn number(range: std::ops::RangeInclusive<u32>) -> impl Fn(&str) -> Result<u32, String> {
    move |text| match text.parse() {
        Ok(number) if range.contains(&number) => Ok(number),
        _ => {
            Err(format!("{text:?} is not a whole number from {} to {}", range.start(), range.end()))
        }
    }
}
