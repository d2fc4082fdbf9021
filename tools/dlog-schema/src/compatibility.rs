//! What the three checks of compatibility share: their result, and a walk over pairs of types that
//! ends although types may contain themselves.

use crate::error::Error;
use crate::limits::{COMPARISON_LEVELS_MAX, COMPARISONS_MAX};
use std::collections::BTreeMap;

/// Why a schema can't be said to read the data of another one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    /// Names the field and the rule.
    #[error(transparent)]
    Incompatible(Error),
    /// This is no verdict.
    #[error("the schemas are too large or too deep to be compared")]
    TooComplex,
}

/// How the properties of JSON Schema are compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum JsonPolicy {
    /// An open object can't gain a property, since old data may have that name with another type.
    #[default]
    Strict,
    /// Data is taken to have only the properties that its schema describes.
    Lenient,
}

pub type Verdict = Result<(), Mismatch>;

pub fn incompatible(rule: impl Into<String>) -> Verdict {
    Err(Mismatch::Incompatible(Error::new(rule)))
}

/// The same verdict, seen from the type that has this member.
pub fn within(member: impl ToString, verdict: Verdict) -> Verdict {
    match verdict {
        Err(Mismatch::Incompatible(error)) => Err(Mismatch::Incompatible(error.within(member))),
        other => other,
    }
}

/// Whether an alternative fits.
pub fn fits(verdict: Verdict) -> Result<bool, Mismatch> {
    match verdict {
        Ok(()) => Ok(true),
        Err(Mismatch::Incompatible(_)) => Ok(false),
        Err(other) => Err(other),
    }
}

/// The pairs that were compared. One that is under way counts as compatible.
pub struct Pairs<K> {
    verdicts: BTreeMap<K, Verdict>,
    /// The compatible ones in the order of their starts. Each may rely on those before it.
    compatible: Vec<K>,
    levels: usize,
    comparisons: usize,
}

impl<K> Default for Pairs<K> {
    fn default() -> Self {
        Pairs { verdicts: BTreeMap::new(), compatible: Vec::new(), levels: 0, comparisons: 0 }
    }
}

pub trait Walk: Sized {
    type Pair: Copy + Ord;

    fn pairs(&mut self) -> &mut Pairs<Self::Pair>;

    /// Runs `compare`, unless the pair's verdict is known.
    fn once(&mut self, pair: Self::Pair, compare: impl FnOnce(&mut Self) -> Verdict) -> Verdict {
        let pairs = self.pairs();
        pairs.comparisons += 1;
        if pairs.comparisons > COMPARISONS_MAX || pairs.levels >= COMPARISON_LEVELS_MAX {
            return Err(Mismatch::TooComplex);
        }
        if let Some(known) = pairs.verdicts.get(&pair) {
            return known.clone();
        }
        let place = pairs.compatible.len();
        pairs.compatible.push(pair);
        pairs.verdicts.insert(pair, Ok(()));
        pairs.levels += 1;
        let verdict = compare(self);
        let pairs = self.pairs();
        pairs.levels -= 1;
        if verdict.is_err() {
            for relying in pairs.compatible.drain(place..) {
                pairs.verdicts.remove(&relying);
            }
            pairs.verdicts.insert(pair, verdict.clone());
        }
        verdict
    }
}
