//! Random filters and records, compared with a model that parses each value into a tree.

use super::*;
use crate::{Header, TimestampMs};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde_json::Value;
use std::cmp::Ordering;

/// Few names and values, so that conditions often hold. Floats represent all numbers exactly
/// enough.
const NAMES: &[&str] = &["\"a\"", "\"\\u0061\"", "\"b\"", "\"0\"", "\"a/~\""];
const STEPS: &[&str] = &["/a", "/a", "/a", "/b", "/0", "/0", "/1", "/a~1~0"];
const SCALARS: &[&str] = &[
    "0",
    "-0.0",
    "1",
    "1.0",
    "10e-1",
    "-2.5",
    "1e2",
    "true",
    "null",
    "\"1\"",
    "\"x\"",
    "\"\\u0078\"",
    "\"true\"",
    "\"\"",
];
const OPERATORS: &[&str] = &["=", "!=", "<", "<=", ">", ">="];

fn json() -> impl Strategy<Value = String> {
    let containers = |inner: BoxedStrategy<String>| {
        let member =
            (select(NAMES), inner.clone()).prop_map(|(name, value)| format!("{name} : {value}"));
        prop_oneof![
            3 => vec(member, 0..6).prop_map(|members| format!("{{{}}}", members.join(",\n"))),
            1 => vec(inner, 0..4).prop_map(|elements| format!("[ {} ]", elements.join(","))),
        ]
    };
    containers(select(SCALARS).prop_map(str::to_owned).prop_recursive(2, 8, 4, containers).boxed())
}

/// JSON, of which some has a byte changed.
fn value() -> impl Strategy<Value = Vec<u8>> {
    let damage =
        proptest::option::weighted(0.2, (any::<Index>(), select(&b"\",:{}[] x\\\n\xff"[..])));
    (json(), damage).prop_map(|(json, damage)| {
        let mut bytes = json.into_bytes();
        if let Some((at, byte)) = damage {
            *at.get_mut(&mut bytes) = byte;
        }
        bytes
    })
}

fn field() -> impl Strategy<Value = String> {
    let steps = prop_oneof![3 => vec(select(STEPS), 1), 1 => vec(select(STEPS), 2..4)];
    let literal = prop_oneof![5 => select(SCALARS), 1 => Just("x")];
    (steps, select(OPERATORS), literal)
        .prop_map(|(steps, operator, literal)| [&steps.concat(), operator, literal].concat())
}

fn field_holds(condition: &Condition, value: &[u8]) -> bool {
    let Ok(tree) = serde_json::from_slice::<Value>(value) else { return false };
    let Some(field) = tree.pointer(condition.name()) else { return false };
    let literal = str::from_utf8(condition.operand()).expect("text");
    let quoted = serde_json::from_str::<String>(literal).ok();
    let order = match field {
        Value::String(text) => Some(text.as_str().cmp(quoted.as_deref().unwrap_or(literal))),
        Value::Number(number) => {
            literal.parse().ok().and_then(|literal: f64| number.as_f64()?.partial_cmp(&literal))
        }
        _ => None,
    };
    let name = matches!(field, Value::Bool(_) | Value::Null).then(|| field.to_string());
    let is_equal = order == Some(Ordering::Equal) || name.as_deref() == Some(literal);
    match condition.test() {
        Test::FieldEqual => is_equal,
        Test::FieldNotEqual => !is_equal,
        Test::FieldLess => order == Some(Ordering::Less),
        Test::FieldGreater => order == Some(Ordering::Greater),
        Test::FieldLessOrEqual => matches!(order, Some(Ordering::Less | Ordering::Equal)),
        _ => matches!(order, Some(Ordering::Greater | Ordering::Equal)),
    }
}

fn holds(condition: &Condition, record: &Record) -> bool {
    let wanted = condition.operand();
    let or_empty = |bytes: &Option<Bytes>| bytes.clone().unwrap_or_default();
    let (value, mut named) =
        (or_empty(&record.value), record.headers.iter().filter(|h| h.key == condition.name()));
    match condition.test() {
        Test::KeyEquals => record.key.as_deref() == Some(wanted),
        Test::KeyPrefix => or_empty(&record.key).starts_with(wanted),
        Test::HeaderExists => named.count() > 0,
        Test::HeaderEquals => named.any(|header| header.value.as_deref() == Some(wanted)),
        Test::HeaderPrefix => named.any(|header| or_empty(&header.value).starts_with(wanted)),
        Test::ValueContains => (0..=value.len()).any(|at| value[at..].starts_with(wanted)),
        _ => field_holds(condition, &value),
    }
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    vec(select(&b"a\xff"[..]), 0..3)
}

fn on_bytes() -> impl Strategy<Value = Condition> {
    use Test::{HeaderEquals, HeaderExists, HeaderPrefix, KeyEquals, KeyPrefix, ValueContains};
    let parts = prop_oneof![
        (select(&[KeyEquals, KeyPrefix, ValueContains][..]), Just(""), bytes()),
        (select(&[HeaderEquals, HeaderPrefix][..]), select(&["g", "h"][..]), bytes()),
        Just((HeaderExists, "h", Vec::new())),
    ];
    parts.prop_map(|(test, name, operand)| Condition::new(test, name, operand).expect("valid"))
}

fn record() -> impl Strategy<Value = Record> {
    let field = || of(bytes().prop_map(Bytes::from));
    let header = (select(&["g", "h"][..]), field())
        .prop_map(|(key, value)| Header { key: key.to_owned(), value });
    (field(), field(), vec(header, 0..4)).prop_map(|(key, value, headers)| Record {
        key,
        value,
        headers,
        ..Record::default()
    })
}

/// Compares each condition alone, and then all that hold, together with each of the others.
fn compare(conditions: Vec<Condition>, record: &Record) {
    let matches =
        |conditions: Vec<Condition>| Filter::new(conditions).expect("few").matches(record);
    let (good, bad): (Vec<_>, Vec<_>) =
        conditions.into_iter().partition(|condition| holds(condition, record));
    for condition in &good {
        assert!(matches(vec![condition.clone()]), "{condition} holds");
    }
    assert!(matches(good.clone()), "{good:?} hold");
    for condition in bad {
        assert!(!matches(vec![condition.clone()]), "{condition} fails");
        assert!(!matches([&good[..], &[condition]].concat()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1500))]

    #[test]
    fn fields_compare_as_in_a_tree(texts in vec(field(), 16), value in value()) {
        let conditions = texts.iter().map(|text| text.parse().expect("valid")).collect();
        compare(conditions, &Record::new(TimestampMs(1), value));
    }

    #[test]
    fn keys_headers_and_values_compare_as_bytes(conditions in vec(on_bytes(), 8), record in record()) {
        compare(conditions, &record);
    }

    #[test]
    fn numbers_compare_exactly(a: i64, near in -2i128..3, far: u64, shift in 0usize..25) {
        let a = i128::from(a);
        for b in [a + near, i128::from(far), -i128::from(far)] {
            let written = format!("{b}{}.0e-{shift}", "0".repeat(shift));
            let [x, y] = [a.to_string(), written];
            let parse = |text| number::Number::parse(text).expect("a number");
            prop_assert_eq!(parse(&x).compare(parse(&y)), a.cmp(&b));
        }
    }

    #[test]
    fn what_parses_is_displayed_as_the_same_condition(text in "(key|value|header\\.|/|)[ \
         a/=<>!^*\"~0é]{0,7}") {
        if let Ok(condition) = text.parse::<Condition>() {
            prop_assert_eq!(condition.to_string().parse(), Ok(condition));
        }
    }
}
