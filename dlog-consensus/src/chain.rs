//! [`Chain`]: keeps proposals without sequence numbers in order.

use dlog_core::Term;
use dlog_core::error::ErrorDetail;
use std::sync::{Arc, OnceLock};

/// Links the proposals for one log that a sender makes before it knows the outcome of the earlier
/// ones. Once one is refused with a retryable error, all later ones are refused too, so none
/// overtakes it. The sender begins a new chain when it has all replies. Clones share the state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Chain(Arc<ChainOutcome>);

#[derive(Debug, Default, PartialEq)]
struct ChainOutcome {
    term: OnceLock<Term>,
    refusal: OnceLock<ErrorDetail>,
}

impl Chain {
    /// The error that ended the chain.
    pub fn refusal(&self) -> Option<&ErrorDetail> {
        self.0.refusal.get()
    }

    /// Notes the refusal of a proposal. One that won't be sent again doesn't end the chain.
    pub fn note(&self, error: &ErrorDetail) {
        if error.is_retryable() {
            self.0.refusal.get_or_init(|| error.clone());
        }
    }

    /// Whether the chain began in this term. Entries of an earlier one may have been overwritten.
    pub(crate) fn is_of(&self, term: Term) -> bool {
        *self.0.term.get_or_init(|| term) == term
    }
}
