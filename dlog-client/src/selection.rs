//! Which records a client's consumers get.

use crate::client::Client;
use dlog_core::filter::Selection;
use std::sync::Arc;

impl Client {
    /// This client with another selection for its consumers and group consumers. The default is
    /// every record, whole. Clones that were made before keep theirs.
    ///
    /// The node leaves out the other records, so they don't cross the network. Positions and
    /// committed offsets move past them. Start and end of a read refer to all records:
    /// [`Start::Last`](crate::Start::Last) gives the matches among the last records.
    ///
    /// ```no_run
    /// # use dlog_client::{Client, ConsumerOptions, Filter, Selection};
    /// # async fn read(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let late = Selection::new(Filter::parse(["/origin=JFK", "/dep_delay>60"])?);
    /// let filtering = client.clone().with_selection(late);
    /// let mut consumer = filtering.consumer(ConsumerOptions::new("flights")).await?;
    /// while let Some(found) = consumer.next().await {
    ///     println!("{:?}", found?.record.value);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn with_selection(mut self, selection: Selection) -> Client {
        self.selection = Arc::new(selection);
        self
    }

    /// Which records this client's consumers get.
    pub fn selection(&self) -> &Selection {
        &self.selection
    }
}
