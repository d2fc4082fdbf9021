//! [`Losses`]: the jobs that a queue forgets when it is deleted.

use super::Kind;
use dlog_client::Client;
use dlog_client::v1::JobState;
use dlog_format::queue_losses::Unfinished;
use dlog_jobs::Known;
use std::fmt;

/// A consumer group has none.
pub struct Losses {
    unfinished: Option<Unfinished>,
    dead: u64,
}

impl Losses {
    /// Those in these topics, or in all if there are none.
    pub async fn of(
        client: &Client,
        (kind, group): (Kind, &str),
        topics: &[String],
    ) -> anyhow::Result<Losses> {
        let named = Vec::from_iter(topics.iter().map(String::as_str));
        let unfinished = kind.check(&client.admin(), group, (&named, None)).await?;
        if kind != Kind::Queue {
            return Ok(Losses { unfinished, dead: 0 });
        }
        let known = match Known::find(&client.admin(), group, JobState::Dead, u64::MAX).await {
            Err(error) if !error.is_retryable() => Known::default(),
            known => known?,
        };
        let dead = known
            .ranges()
            .chain(&known.counted)
            .filter(|it| topics.is_empty() || topics.contains(&it.topic));
        Ok(Losses { unfinished, dead: dead.map(|it| it.end - it.first).sum() })
    }

    pub fn exceed(&self, named: &Losses) -> bool {
        let unfinished = |losses: &Losses| losses.unfinished.as_ref().map_or(0, |it| it.count);
        self.dead > named.dead || unfinished(self) > unfinished(named)
    }
}

/// The end of a sentence on the deleted offsets.
impl fmt::Display for Losses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(unfinished) = &self.unfinished {
            write!(f, ", and {unfinished}")?;
        }
        if self.dead > 0 {
            write!(f, ", and {} dead jobs", self.dead)?;
        }
        Ok(())
    }
}
