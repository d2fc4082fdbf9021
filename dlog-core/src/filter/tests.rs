//! The text form of conditions, and examples of what they match.

use super::*;
use crate::TimestampMs;

fn holds(condition: &str, value: &str) -> bool {
    Filter::parse([condition])
        .expect(condition)
        .matches(&Record::new(TimestampMs(1), value.to_owned()))
}

#[test]
fn the_first_operator_splits_and_text_stays_as_it_is() {
    for (text, test, name, operand) in [
        ("key=a=b", Test::KeyEquals, "", "a=b"),
        (" key ^= a ", Test::KeyPrefix, "", "a "),
        ("key=", Test::KeyEquals, "", ""),
        ("header.a.b ", Test::HeaderExists, "a.b", ""),
        ("header.a b=<", Test::HeaderEquals, "a b", "<"),
        ("header.é^=é", Test::HeaderPrefix, "é", "é"),
        (r#"value*="a":"b""#, Test::ValueContains, "", r#""a":"b""#),
        ("/a/0 = x y ", Test::FieldEqual, "/a/0", "x y"),
        ("/a!b!=1", Test::FieldNotEqual, "/a!b", "1"),
        ("/<-1", Test::FieldLess, "/", "-1"),
        ("/a<=1", Test::FieldLessOrEqual, "/a", "1"),
        ("/a > \"=\"", Test::FieldGreater, "/a", "\"=\""),
        ("/a>=1", Test::FieldGreaterOrEqual, "/a", "1"),
    ] {
        let parsed: Condition = text.parse().expect(text);
        assert_eq!(
            (parsed.test(), parsed.name(), parsed.operand()),
            (test, name, operand.as_bytes())
        );
        assert_eq!(parsed.to_string().parse(), Ok(parsed));
    }
}

#[test]
fn a_mistake_is_refused_with_the_forms() {
    let deep = format!("{}=1", "/a".repeat(33));
    let mistakes = "|key|key!=a|key>a|keys=a|value=a|header.|header.=a|header.a!=b|header.a>1|origin=JFK|/a|/a=|/a==1|/a=>1|/a<>1|/a^=b|/a*=b|/a! \
                    =b|/a=\"b|/a=\"b\"c|/a~=1|/a~2=1";
    for text in mistakes.split('|').chain([&deep[..]]) {
        let error = text.parse::<Condition>().expect_err(text).to_string();
        assert!(error.contains(&format!("{text:?}")) && error.contains(FORMS), "{error}");
    }
    assert_eq!(
        Filter::parse([format!("key={}", "a".repeat(1021))]),
        Err(FilterError::TooLong(1025))
    );
    assert_eq!(Filter::parse(["key=a"; 17]), Err(FilterError::TooMany));
    Filter::parse(vec![format!("key={}", "a".repeat(1020)); 16]).expect("at both limits");
}

#[test]
fn a_field_is_compared_by_its_own_type() {
    // For each field: conditions that hold, and conditions that don't.
    for (field, good, bad) in [
        (
            "100",
            "=1e2 =100.0 =+0100 >99.9 <.1e4 !=x !=\"100\"",
            "=\"100\" <x >x !=1E+2 >100 <=\"200\"",
        ),
        ("-0.0", "=0 >=0 >-1e-400 <1e-400", "<0 !=0"),
        ("9007199254740993", ">9007199254740992", "=9007199254740992"),
        ("18446744073709551615", ">18446744073709551614 <1e999", "<=-1"),
        ("-9223372036854775808", "<-9223372036854775807", ">=-9223372036854775807"),
        ("1e999", ">1e998 <1e99999999999999999999", "=1e998"),
        ("\"100\"", "=100 =\"100\" <99 !=1e2", "=1e2 >99"),
        ("\"a\\u00e9\\n\"", "=\"aé\\n\" >aé", "=aé"),
        ("\"null\"", "=null =\"null\"", "!=null"),
        ("null", "=null !=60 !=\"null\"", "=\"null\" >60 <60 <=null"),
        ("true", "=true !=false", "=1 >false"),
        ("{}", "!=1 !={}", "={} >1 /b!=1"),
        ("[1,[2]]", "/0=1 /1/0=2 !=1", "/00=1 /+0=1 /-=1 /2!=1"),
        ("{\"b/~\":1,\"\":2,\"\\u0063\":3}", "/b~1~0=1 /=2 /c=3", "/b=1"),
        ("1,\"a\":2", "=2", "=1"),
    ] {
        let value = format!(" {{\"z\":[{{\"a\":5}}], \"a\" : {field} }}\n");
        for (conditions, expected) in [(good, true), (bad, false)] {
            for condition in conditions.split(' ') {
                assert_eq!(
                    holds(&format!("/a{condition}"), &value),
                    expected,
                    "/a{condition} of {value}"
                );
            }
        }
    }
}

#[test]
fn what_is_not_json_fails_every_comparison() {
    for value in [
        "",
        "a",
        "1",
        "\"a\"",
        "{\"a\":1",
        "{\"a\":1}x",
        "{\"a\":1,}",
        "{\"a\":1,\"b\":01}",
        "{\"b\":1}",
    ] {
        assert!(!holds("/a=1", value) && !holds("/a!=2", value), "{value}");
    }
    let deep = format!("{{\"b\":{}{},\"a\":1}}", "[".repeat(100_000), "]".repeat(100_000));
    assert!(holds("/a=1", &deep), "nesting takes no stack");
}

#[test]
fn what_python_and_windows_add_to_json_hides_no_other_field() {
    for float in ["NaN", "Infinity", "-Infinity"] {
        let value = format!("{{\"b\":{float},\"c\":[{float}],\"a\":1}}");
        assert!(holds("/a=1", &value) && holds("/b!=1", &value), "{value}");
        assert!(!holds("/b>1", &value) && !holds("/b<=1", &value), "{value}");
    }
    assert!(holds("/a=1", "\u{feff}{\"a\":1}"));
    assert!(!holds("/a=1", "{\"b\":Nan,\"a\":1}"));
}

#[test]
fn null_counts_as_empty_but_equals_nothing() {
    let nulls = Record::default().with_header("h", None);
    let holds = |text: &str| Filter::parse([text]).expect(text).matches(&nulls);
    assert!(["key^=", "header.h", "header.h^=", "value*="].into_iter().all(holds));
    assert!(!["key=", "header.h=", "header.g^=", "value*=a", "/a!=1"].into_iter().any(holds));
}

#[test]
fn an_omitted_value_leaves_its_length() {
    let selection = Selection::new(Filter::parse(["value*="]).expect("valid")).without_values();
    for value in [None, Some(Bytes::new()), Some(Bytes::from(vec![7; 1234]))] {
        let record = Record { value: value.clone(), ..Record::default() };
        assert_eq!(Selection::default().value_bytes(&record), value.as_ref().map(Bytes::len));
        let read = selection.apply(record).expect("it matches");
        assert_eq!(selection.value_bytes(&read), value.as_ref().map(Bytes::len));
    }
}

#[test]
fn an_object_behind_the_five_bytes_of_a_registry_is_json() {
    let filter = Filter::parse(["/item=tea"]).expect("valid");
    let record = |value: &'static [u8]| Record::new(crate::TimestampMs::NONE, value);
    let framed = record(b"\0\0\0\0\xc8{\"item\":\"tea\"}");
    assert!(filter.matches(&framed));
    assert!(!filter.matches(&record(b"\x01\0\0\0\xc8{\"item\":\"tea\"}")));
    assert!(!filter.matches(&record(b"\0\0\0\xc8{\"item\":\"tea\"}")));
}
