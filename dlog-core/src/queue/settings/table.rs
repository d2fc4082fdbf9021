//! All settings of a queue. The flags, the keys of `dlog apply`, the fields in JSON and the
//! reference follow from this table.

use super::*;
use std::ops::RangeInclusive;

/// One setting of a queue.
#[derive(Clone, Debug)]
pub struct Setting {
    /// Its name in the cluster and in Kafka's protocol.
    pub name: &'static str,
    /// What it may be.
    pub values: Values,
    /// Kafka's default, as it is stored.
    pub default: &'static str,
    /// What dlog's own clients get in a new queue instead.
    pub safe: Option<&'static str>,
    /// Its key in files. Without one, it has no flag and no field in JSON either.
    pub key: Option<&'static str>,
    /// What it does, if it has a key.
    pub help: &'static str,
    /// Why it has no effect; `None` if it has one.
    pub ignored: Option<&'static str>,
    /// Whether Kafka has it too.
    pub is_of_kafka: bool,
}

/// The values of a setting. The text of a number is its refusal, with `{}` for the range.
#[derive(Clone, Debug)]
pub enum Values {
    /// A length of time in milliseconds.
    Millis(RangeInclusive<u32>, &'static str),
    /// A number of things.
    Count(RangeInclusive<u32>, &'static str),
    /// Any number of Java's `int`.
    Interval,
    /// `true` or `false`.
    Switch,
    /// The name of a topic, or nothing.
    Topic,
    /// [`COMMITTED`] or [`UNCOMMITTED`].
    Isolation,
    /// See [`Begin`].
    Begin,
}

const HOUR: u32 = 3_600_000;
const DELAY: Values = Values::Millis(0..=7 * 24 * HOUR, "the longest delay is {}");
const AT_ONCE: &str = "dlog assigns partitions at once";

/// Those with a key come first, in the order in which they are shown.
pub static TABLE: [Setting; 18] = [
    new(LOCK, Values::Millis(1_000..=12 * HOUR, "a lock lasts {}"), "30000")
        .key("lock", "How long a job stays locked without a renewal"),
    new(DELIVERIES, Values::Count(2..=1_000, "a job has {} deliveries"), "5")
        .key("deliveries", "After so many deliveries without an accept, a job is dead"),
    new(MAX_LOCKED, Values::Count(1..=10_000, "{} jobs of a partition can be locked"), "2000")
        .key("max_locked", "The most locked jobs of one partition"),
    new(RETRY_DELAY, Values::Millis(0..=HOUR, "the retry delay is {}"), "0")
        .key("retry_delay", "The wait before a job's second delivery, which then doubles")
        .safe("1000")
        .only_in_dlog(),
    new(DEAD_LETTER, Values::Topic, "")
        .key("dead_letter", "The topic that gets copies of dead jobs. An empty name is none"),
    new(REMEMBERS, Values::Switch, "true")
        .key(
            "remember_dead",
            "With false, the queue forgets the jobs that it has copied there: for letters that \
             your own program handles",
        )
        .only_in_dlog(),
    new(ISOLATION, Values::Isolation, UNCOMMITTED)
        .key("isolation", "With uncommitted, records of open and aborted transactions are jobs too")
        .safe(COMMITTED),
    new(ORDERED, Values::Switch, "false")
        .key(
            "ordered",
            "Deliver each partition's jobs one at a time, in order; a job that waits for its retry \
             holds back the later ones",
        )
        .only_in_dlog(),
    new(DELAY_MAX, DELAY, "0")
        .key(
            "delay_max",
            "The longest delay that a producer may set with the header dlog.deliver.at; a job \
             that asks for more is dead. With 0 the header is ignored. An ordered queue has 0",
        )
        .only_in_dlog(),
    new(PAUSED, Values::Switch, "false")
        .key("paused", "Hand out no jobs; workers can still settle those that they have")
        .only_in_dlog(),
    new(FROM, Values::Begin, "latest").safe("earliest"),
    new(DELAY_MAX_DEFAULT, DELAY, "0").only_in_dlog(),
    new(COPIES_RECORD, Values::Switch, "false")
        .ignored("a dead letter always has the job's record, since a retry may need it"),
    new(RENEWS, Values::Switch, "true"),
    new(SESSION, Values::Millis(1_000..=HOUR / 2, "a session lasts {}"), "45000"),
    new(HEARTBEAT, Values::Millis(100..=HOUR / 6, "heartbeats are {} apart"), "5000"),
    new("share.assignment.interval.ms", Values::Interval, "1000").ignored(AT_ONCE),
    new("share.assignor.offload.enable", Values::Switch, "true").ignored(AT_ONCE),
];

const fn new(name: &'static str, values: Values, default: &'static str) -> Setting {
    Setting {
        name,
        values,
        default,
        safe: None,
        key: None,
        help: "",
        ignored: None,
        is_of_kafka: true,
    }
}

impl Setting {
    const fn key(self, key: &'static str, help: &'static str) -> Setting {
        Setting { key: Some(key), help, ..self }
    }

    const fn safe(self, value: &'static str) -> Setting {
        Setting { safe: Some(value), ..self }
    }

    const fn ignored(self, why: &'static str) -> Setting {
        Setting { ignored: Some(why), ..self }
    }

    const fn only_in_dlog(self) -> Setting {
        Setting { is_of_kafka: false, ..self }
    }

    /// The setting of this name.
    pub fn named(name: &str) -> Option<&'static Setting> {
        TABLE.iter().find(|setting| setting.name == name)
    }

    /// Its value in a queue that has these settings of its own.
    pub fn value_in<'a>(&self, own: &'a BTreeMap<String, String>) -> &'a str {
        own.get(self.name).map_or(self.default, |text| text.trim())
    }

    /// Its value in a queue that one of dlog's own clients has just created.
    pub fn first_value(&self) -> &'static str {
        self.safe.unwrap_or(self.default)
    }
}

impl Values {
    /// The range of a number, such as `1s to 12h`.
    pub fn range(&self) -> Option<String> {
        match self {
            Values::Millis(range, _) => {
                Some(format!("{} to {}", show_millis(*range.start()), show_millis(*range.end())))
            }
            Values::Count(range, _) => Some(format!("{} to {}", range.start(), range.end())),
            _ => None,
        }
    }

    pub(super) fn allow(&self, text: &str) -> bool {
        match self {
            Values::Millis(range, _) | Values::Count(range, _) => {
                text.parse().is_ok_and(|number| range.contains(&number))
            }
            Values::Interval => text.parse::<i32>().is_ok(),
            Values::Switch => text.to_lowercase().parse::<bool>().is_ok(),
            Values::Topic => text.is_empty() || text.parse::<TopicName>().is_ok(),
            Values::Isolation => [UNCOMMITTED, COMMITTED].contains(&text),
            Values::Begin => begin(text).is_some(),
        }
    }

    /// Says what is allowed.
    pub(super) fn refusal(&self) -> String {
        let text = match self {
            Values::Millis(_, text) | Values::Count(_, text) => text,
            Values::Interval => "an interval is a number",
            Values::Switch => "a switch is true or false",
            Values::Topic => "dead letters need the name of a topic, or none",
            Values::Isolation => "the isolation is read_committed or read_uncommitted",
            Values::Begin => {
                "a queue begins at earliest, latest, @MILLISECONDS or by_duration:PT1H"
            }
        };
        text.replace("{}", &self.range().unwrap_or_default())
    }
}

/// A length of time in the largest unit that it is a multiple of.
fn show_millis(millis: u32) -> String {
    let units = [(24 * HOUR, "d"), (HOUR, "h"), (60_000, "m"), (1_000, "s"), (1, "ms")];
    let largest = units.into_iter().find(|(unit, _)| millis > 0 && millis.is_multiple_of(*unit));
    largest.map_or_else(|| "0".to_owned(), |(unit, name)| format!("{}{name}", millis / unit))
}
