//! The settings of a queue. They are stored and sent as texts, with the names and defaults of
//! Kafka's group settings.

mod table;

pub use table::{Setting, TABLE, Values};

use crate::{TimestampMs, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a job stays locked, in milliseconds.
pub const LOCK: &str = "share.record.lock.duration.ms";
/// How often a job is delivered at most.
pub const DELIVERIES: &str = "share.delivery.count.limit";
/// The most locked jobs of one partition.
pub const MAX_LOCKED: &str = "share.partition.max.record.locks";
/// The wait before a job's second delivery, in milliseconds.
pub const RETRY_DELAY: &str = "share.retry.delay.ms";
/// Whether each partition has one job in flight, in the order of offsets.
pub const ORDERED: &str = "share.ordered.delivery.enable";
/// The longest delay that a producer may set, in milliseconds. With 0, the queue doesn't read
/// [`DELIVER_AT`](super::DELIVER_AT).
pub const DELAY_MAX: &str = "share.delivery.delay.max.ms";
/// The same while [`DELAY_MAX`] isn't set. From level 11, a queue gets it at its creation. Unlike a
/// limit that somebody chose, it stands in the way of no other change.
pub const DELAY_MAX_DEFAULT: &str = "share.delivery.delay.max.default.ms";
/// Whether no job is handed out.
pub const PAUSED: &str = "share.delivery.pause.enable";
/// The topic that gets copies of dead jobs; empty for none.
pub const DEAD_LETTER: &str = "errors.deadletterqueue.topic.name";
/// Whether the queue remembers the jobs that it has copied there.
pub const REMEMBERS: &str = "errors.deadletterqueue.remember.enable";
/// Whether Kafka copies a dead job's key and value, or only writes headers. dlog always copies
/// them.
pub const COPIES_RECORD: &str = "errors.deadletterqueue.copy.record.enable";
/// [`COMMITTED`] or [`UNCOMMITTED`].
pub const ISOLATION: &str = "share.isolation.level";
/// Where the queue begins in a topic that is added; see [`Begin`].
pub const FROM: &str = "share.auto.offset.reset";
const RENEWS: &str = "share.renew.acknowledge.enable";
const SESSION: &str = "share.session.timeout.ms";
/// The pause between two heartbeats of Kafka's consumers, in milliseconds.
pub const HEARTBEAT: &str = "share.heartbeat.interval.ms";

/// Aborted records are no jobs, and those of open transactions not yet.
pub const COMMITTED: &str = "read_committed";
/// Every record is a job at once.
pub const UNCOMMITTED: &str = "read_uncommitted";
/// The longest wait before a job is tried again, unless its worker names another.
pub const RETRY_DELAY_MAX: Duration = Duration::from_secs(3600);

/// What dlog's own clients get in a new queue, unless they set something else.
pub fn safe() -> impl Iterator<Item = (&'static str, &'static str)> {
    TABLE.iter().filter_map(|setting| Some((setting.name, setting.safe?)))
}

/// Where a queue begins in a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begin {
    /// `earliest`
    Earliest,
    /// `latest`
    Latest,
    /// `@` and milliseconds since the Unix epoch.
    At(TimestampMs),
    /// `by_duration:` and a duration in the form of ISO 8601: so long before the topic is added.
    Before(Duration),
}

/// Checked settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// See [`LOCK`].
    pub lock: Duration,
    /// See [`DELIVERIES`].
    pub deliveries: u32,
    /// See [`MAX_LOCKED`].
    pub max_locked: u32,
    /// See [`RETRY_DELAY`].
    pub retry_delay: Duration,
    /// See [`ORDERED`].
    pub is_ordered: bool,
    /// How long the queue holds a job back for its header. An ordered queue never does.
    pub delay_max: Duration,
    /// Whether [`DELAY_MAX_DEFAULT`] is in effect. Then an ordered queue reads the header too.
    pub has_default_limit: bool,
    /// See [`PAUSED`].
    pub is_paused: bool,
    /// See [`DEAD_LETTER`].
    pub dead_letter: Option<TopicName>,
    /// See [`REMEMBERS`].
    pub remembers_dead: bool,
    /// See [`ISOLATION`].
    pub is_committed: bool,
    /// See [`FROM`].
    pub from: Begin,
    /// Whether Kafka's consumers may renew locks.
    pub renews: bool,
    /// How long one of Kafka's consumers stays a member without a heartbeat.
    pub session: Duration,
    /// The pause between its heartbeats.
    pub heartbeat: Duration,
}

/// Whether a queue has a setting of this name.
pub fn is_known(name: &str) -> bool {
    Setting::named(name).is_some()
}

/// Whether a valid value of a switch or a number turns it off.
pub fn is_off(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("false") || value.trim().parse() == Ok(0_u32)
}

/// The value of a setting of the [`TABLE`] in a queue that has these settings of its own.
pub fn value<'a>(own: &'a BTreeMap<String, String>, name: &str) -> &'a str {
    Setting::named(name).map_or("", |setting| setting.value_in(own))
}

fn check(name: &str, text: &str) -> Result<(), String> {
    let (Some(Setting { values, .. }), ..=256) = (Setting::named(name), text.len()) else {
        return Err(format!("a queue has no setting {name:.80}, or none with so long a value"));
    };
    if values.allow(text.trim()) {
        return Ok(());
    }
    Err(format!("{} ({name} is {:.80})", values.refusal(), text.trim()))
}

impl Settings {
    /// Checks the settings that are set, and takes the defaults of the others.
    ///
    /// # Errors
    /// Names the first wrong one, and what is allowed.
    pub fn parse(own: &BTreeMap<String, String>) -> Result<Settings, String> {
        own.iter().try_for_each(|(name, text)| check(name, text))?;
        let number = |name| value(own, name).parse::<u32>().expect("the table allows only numbers");
        let millis = |name| Duration::from_millis(number(name).into());
        let switch = |name| value(own, name).eq_ignore_ascii_case("true");
        let has_default_limit = !own.contains_key(DELAY_MAX) && number(DELAY_MAX_DEFAULT) > 0;
        let is_ordered = switch(ORDERED);
        let limit = if has_default_limit && !is_ordered { DELAY_MAX_DEFAULT } else { DELAY_MAX };
        let settings = Settings {
            lock: millis(LOCK),
            deliveries: number(DELIVERIES),
            max_locked: number(MAX_LOCKED),
            retry_delay: millis(RETRY_DELAY),
            is_ordered,
            is_paused: switch(PAUSED),
            delay_max: millis(limit),
            has_default_limit,
            dead_letter: value(own, DEAD_LETTER).parse().ok(),
            is_committed: value(own, ISOLATION) == COMMITTED,
            from: begin(value(own, FROM)).expect("the table allows only starts"),
            remembers_dead: switch(REMEMBERS),
            renews: switch(RENEWS),
            session: millis(SESSION),
            heartbeat: millis(HEARTBEAT),
        };
        if settings.is_ordered && !settings.delay_max.is_zero() {
            return Err(format!(
                "an ordered queue can't delay jobs, since one would hold back its partition; turn \
                 off {ORDERED} (--ordered=false) or {DELAY_MAX} (--delay-max 0s)"
            ));
        }
        // A member would be removed between two heartbeats.
        Ok(Settings { heartbeat: settings.heartbeat.min(settings.session / 3), ..settings })
    }

    /// Whether the queue reads the jobs' times, to hold them back or to let them die.
    pub fn reads_times(&self) -> bool {
        self.has_default_limit || !self.delay_max.is_zero()
    }

    /// The limit on delays that somebody has set; zero if there is none.
    pub fn chosen_limit(&self) -> Duration {
        if self.has_default_limit { Duration::ZERO } else { self.delay_max }
    }

    /// The wait after a job's failed delivery of this number. It doubles with each.
    pub fn delay_after(&self, delivery: u32) -> Duration {
        self.retry_delay
            .saturating_mul(2_u32.saturating_pow(delivery.saturating_sub(1)))
            .min(RETRY_DELAY_MAX)
    }
}

impl Begin {
    /// The value of [`FROM`] for it.
    pub fn text(self) -> String {
        match self {
            Begin::Earliest => "earliest".to_owned(),
            Begin::Latest => "latest".to_owned(),
            Begin::At(time) => format!("@{}", time.0),
            Begin::Before(time) => format!("by_duration:PT{}S", time.as_secs_f64()),
        }
    }
}

fn begin(text: &str) -> Option<Begin> {
    match text {
        "earliest" => Some(Begin::Earliest),
        "latest" => Some(Begin::Latest),
        _ if text.starts_with('@') => {
            text[1..].parse().ok().map(|millis| Begin::At(TimestampMs(millis)))
        }
        _ => iso_duration(&text.strip_prefix("by_duration:")?.to_uppercase()).map(Begin::Before),
    }
}

/// Reads `PnDTnHnMn.nS`. Each part may be missing, but not all.
fn iso_duration(text: &str) -> Option<Duration> {
    let all = text.strip_prefix('P').filter(|all| all.ends_with(['D', 'H', 'M', 'S']))?;
    let (date, time) = all.split_once('T').unwrap_or((all, ""));
    let mut seconds = 0.0;
    for (mut rest, units) in
        [(date, &[('D', 86_400.0)][..]), (time, &[('H', 3_600.0), ('M', 60.0), ('S', 1.0)])]
    {
        for (unit, length) in units {
            if let Some((number, after)) = rest.split_once(*unit) {
                seconds += length * number.parse::<f64>().ok().filter(|number| *number >= 0.0)?;
                rest = after;
            }
        }
        rest.is_empty().then_some(())?;
    }
    Duration::try_from_secs_f64(seconds).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &str, value: &str) -> Result<Settings, String> {
        Settings::parse(&[(name.to_owned(), value.to_owned())].into())
    }

    #[test]
    fn each_number_has_its_range() {
        let ranges = [
            (LOCK, 1_000, 43_200_000),
            (DELIVERIES, 2, 1_000),
            (MAX_LOCKED, 1, 10_000),
            (RETRY_DELAY, 0, 3_600_000),
            (DELAY_MAX, 0, 604_800_000),
        ];
        for (name, least, most) in ranges {
            let accepted = [least - 1, least, most, most + 1]
                .map(|value: i64| with(name, &value.to_string()).is_ok());
            assert_eq!(accepted, [false, true, true, false], "{name}");
        }
        assert!(
            with("share.lock", "1").is_err()
                && with(DEAD_LETTER, "a b").is_err()
                && with(ISOLATION, "x").is_err()
        );
    }

    #[test]
    fn the_default_limit_gives_way_to_a_choice_and_to_order() {
        for (name, value, seconds, reads_times) in [
            (LOCK, "1000", 60, true),
            (DELAY_MAX, "5000", 5, true),
            (DELAY_MAX, "0", 0, false),
            (ORDERED, "true", 0, true),
        ] {
            let own = [(DELAY_MAX_DEFAULT, "60000"), (name, value)];
            let found =
                Settings::parse(&own.map(|(name, value)| (name.into(), value.into())).into());
            let found = found.map(|it| (it.delay_max.as_secs(), it.reads_times()));
            assert_eq!(found, Ok((seconds, reads_times)), "{name}={value}");
        }
    }

    #[test]
    fn durations_are_those_of_java() {
        for (text, millis) in
            [("PT1H", 3_600_000), ("P1DT2M0.5S", 86_520_500), ("p2d", 172_800_000)]
        {
            let from = with(FROM, &format!("by_duration:{text}")).map(|settings| settings.from);
            assert_eq!(from, Ok(Begin::Before(Duration::from_millis(millis))));
        }
        for text in ["", "P", "PT", "P1H", "PT-1H", "P1M", "PT1S1H", "1h"] {
            assert!(with(FROM, &format!("by_duration:{text}")).is_err(), "{text}");
        }
    }

    #[test]
    fn the_delay_doubles_up_to_an_hour() {
        let settings = with(RETRY_DELAY, "1000").expect("it is valid");
        assert_eq!(
            [1, 2, 3, 13, 1_000].map(|delivery| settings.delay_after(delivery).as_secs()),
            [1, 2, 4, 3600, 3600]
        );
    }
}
