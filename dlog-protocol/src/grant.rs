//! Converts between grants and their messages.

use crate::v1;
use dlog_core::grant::Grant;

/// Unknown operations and resources become `Unspecified`, which the cluster rejects.
impl From<&v1::Grant> for Grant {
    fn from(message: &v1::Grant) -> Grant {
        let operation = message.operation.try_into();
        let resource = message.resource.try_into();
        Grant::new(
            &message.user,
            operation.unwrap_or_default(),
            resource.unwrap_or_default(),
            &message.pattern,
        )
    }
}

impl From<Grant> for v1::Grant {
    fn from(grant: Grant) -> v1::Grant {
        v1::Grant {
            pattern: grant.pattern(),
            user: grant.user,
            operation: grant.operation,
            resource: grant.resource,
        }
    }
}
