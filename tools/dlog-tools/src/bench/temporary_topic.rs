//! A topic that a benchmark creates and deletes afterwards.

use anyhow::Context;
use dlog_client::{Admin, Client, NewTopic};
use dlog_format::out;

/// The caller must call [`TemporaryTopic::delete`], even after an error.
pub struct TemporaryTopic {
    admin: Admin,
    pub name: String,
}

impl TemporaryTopic {
    /// Creates the topic with the cluster's default replication factor.
    pub async fn create(client: &Client, partitions: u32) -> anyhow::Result<TemporaryTopic> {
        let name = format!(
            "bench-{}-{:08x}",
            std::process::id(),
            dlog_format::cli::runtime::random().u32(..)
        );
        let topic =
            NewTopic { name: name.clone(), partitions, if_not_exists: true, ..NewTopic::default() };
        let admin = client.admin();
        admin.create_topic(topic).await.with_context(|| format!("can't create topic {name}"))?;
        Ok(TemporaryTopic { admin, name })
    }

    /// Deletes the topic, or reports that it is left after.
    pub async fn delete(self) {
        let name = self.name;
        if let Err(error) = self.admin.delete_topic(&name, false).await {
            out::note(format!(
                "topic {name} is left behind ({error}); delete it with: dlog topic delete {name} \
                 --yes"
            ));
        }
    }
}
