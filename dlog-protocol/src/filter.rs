//! Converts a [`Selection`] to the fields of a consume request, and back.

use crate::v1::{self, ConditionTest};
use bytes::Bytes;
use dlog_core::filter::{Condition, Filter, Selection, Test};
use dlog_core::limits::FILTER_CONDITIONS_MAX;

const TESTS: [(Test, ConditionTest); 12] = [
    (Test::KeyEquals, ConditionTest::KeyEquals),
    (Test::KeyPrefix, ConditionTest::KeyPrefix),
    (Test::HeaderExists, ConditionTest::HeaderExists),
    (Test::HeaderEquals, ConditionTest::HeaderEquals),
    (Test::HeaderPrefix, ConditionTest::HeaderPrefix),
    (Test::ValueContains, ConditionTest::ValueContains),
    (Test::FieldEqual, ConditionTest::FieldEqual),
    (Test::FieldNotEqual, ConditionTest::FieldNotEqual),
    (Test::FieldLess, ConditionTest::FieldLess),
    (Test::FieldLessOrEqual, ConditionTest::FieldLessOrEqual),
    (Test::FieldGreater, ConditionTest::FieldGreater),
    (Test::FieldGreaterOrEqual, ConditionTest::FieldGreaterOrEqual),
];

impl v1::ConsumeRequest {
    /// Asks the node to apply `selection`. If a node would refuse one of its conditions, it asks
    /// for nothing, and the answers say that they aren't filtered.
    pub fn select(&mut self, selection: &Selection) {
        self.offsets_only = selection.is_offsets_only;
        if let Some(conditions) = selection.filter.conditions().iter().map(to_message).collect() {
            (self.conditions, self.omit_values) = (conditions, selection.omits_values);
        }
    }
}

fn to_message(condition: &Condition) -> Option<v1::Condition> {
    condition.check_size().ok()?;
    let (_, test) = TESTS.into_iter().find(|(test, _)| *test == condition.test())?;
    let name = condition.name().to_owned();
    let operand = Bytes::copy_from_slice(condition.operand());
    Some(v1::Condition { test: test.into(), name, operand })
}

fn from_message(message: &v1::Condition) -> Result<Condition, String> {
    let known = TESTS.into_iter().find(|(_, test)| i32::from(*test) == message.test);
    let (test, _) =
        known.ok_or_else(|| format!("the test {} of a condition is unknown", message.test))?;
    Condition::new(test, &message.name, &message.operand[..]).map_err(|error| error.to_string())
}

/// The selection that a request asks for, or the reason to refuse it.
pub(crate) fn selection(request: &v1::ConsumeRequest) -> Result<Selection, String> {
    // One more than allowed is enough to refuse them.
    let conditions = request.conditions.iter().take(FILTER_CONDITIONS_MAX + 1);
    let conditions = conditions.map(from_message).collect::<Result<Vec<_>, _>>()?;
    let mut selection = Selection::new(Filter::new(conditions).map_err(|error| error.to_string())?);
    (selection.omits_values, selection.is_offsets_only) =
        (request.omit_values, request.offsets_only);
    Ok(selection)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn received(conditions: Vec<Condition>) -> Selection {
        let mut request = v1::ConsumeRequest::default();
        request.select(&Selection::new(Filter::new(conditions).expect("few")).without_values());
        selection(&request).expect("valid")
    }

    #[test]
    fn every_condition_arrives_as_it_was_sent() {
        let texts = "key=a key^=a header.h header.h=a header.h^=a value*=a /a=1 /a!=1 /a<1 /a<=1 \
                     /a>1 /a>=\"1\"";
        let mut all = Vec::from_iter(texts.split(' ').map(|text| text.parse().expect("valid")));
        all.extend([Condition::key_equals(*b" \xff\0"), Condition::header_prefix("a^=", "")]);
        let received = received(all.clone());
        assert_eq!((received.filter.conditions(), received.omits_values), (&all[..], true));
    }

    #[test]
    fn a_selection_that_a_node_would_refuse_is_not_sent() {
        assert!(!received(vec![Condition::key_equals([7; 1024])]).is_everything());
        assert!(
            received(vec![Condition::key_prefix("a"), Condition::key_equals([7; 1025])])
                .is_everything()
        );
    }

    #[test]
    fn invalid_conditions_are_refused() {
        let one = |test, name: &str, operand: &[u8]| {
            vec![v1::Condition {
                test,
                name: name.to_owned(),
                operand: Bytes::copy_from_slice(operand),
            }]
        };
        for (conditions, reason) in [
            (one(0, "", b"a"), "unknown"),
            (one(13, "", b"a"), "unknown"),
            (one(1, "name", b"a"), "no name"),
            (one(3, "name", b"a"), "no text"),
            (one(7, "a", b"1"), "begins with /"),
            (one(7, "/a", b"\xff"), "UTF-8"),
            (one(1, "", &[7; 1025]), "1025 bytes"),
            (vec![one(1, "", b"a").remove(0); 17], "at most 16"),
        ] {
            let error = selection(&v1::ConsumeRequest { conditions, ..Default::default() })
                .expect_err(reason);
            assert!(error.contains(reason), "{error}");
        }
    }
}
