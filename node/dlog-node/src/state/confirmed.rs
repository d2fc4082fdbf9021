//! [`ConfirmedCatalogue`]: what an administrative request decides by.
//!
//! Such a request may end without a command: as a dry run, or because nothing matches or has to
//! change. Group 0 then never sees it, so nothing else would notice that the node's copy is old.

use super::context::NodeContext;
use dlog_core::error::ErrorDetail;
use dlog_replication::Catalogue;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Longest wait for group 0, whatever the caller's own deadline.
pub(crate) const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// A catalogue with every change that was acknowledged before a request arrived.
#[derive(Clone, Debug)]
pub struct ConfirmedCatalogue(Arc<Catalogue>);

impl Deref for ConfirmedCatalogue {
    type Target = Catalogue;

    fn deref(&self) -> &Catalogue {
        &self.0
    }
}

impl NodeContext {
    /// Asks group 0, and waits as long as a change would. Calls with the same `arrived` share one
    /// answer.
    ///
    /// # Errors
    /// `timeout`; `unavailable` if this node is behind or cut off, so that the client asks another.
    pub async fn confirmed_catalogue(
        &self,
        arrived: Instant,
    ) -> Result<ConfirmedCatalogue, ErrorDetail> {
        let mut since = arrived;
        loop {
            self.check_reaches_metadata()?;
            match self.replicas.current_catalogue(since).await {
                Ok(catalogue) => return Ok(ConfirmedCatalogue(catalogue)),
                Err(error) if arrived.elapsed() >= COMMAND_TIMEOUT => return Err(error),
                Err(_) => since = Instant::now(),
            }
        }
    }
}
