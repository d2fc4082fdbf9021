//! Finds where a survivor's records can be read again behind damage.

use super::origin::Origin;
use dlog_client::{Error, ErrorCode};
use std::ops::Range;
use std::time::Duration;

/// Offsets that can't be read, and why.
pub struct Damage {
    pub offsets: Range<u64>,
    pub cause: String,
}

/// The damage at which a read has failed. `None` if the error may pass, as that of a busy store
/// does: a backup file is append-only, so no later run could add what this one skips.
pub async fn at(
    origin: &Origin,
    offset: u64,
    error: &anyhow::Error,
) -> anyhow::Result<Option<Damage>> {
    let (Some(held), Some(error)) = (&origin.held, error.downcast_ref::<Error>()) else {
        return Ok(None);
    };
    let now = held.survivor.replica(origin.replicas.id, origin.replicas.partition).await?;
    let in_store = now.tier_damage.filter(|damage| (damage.from..damage.to).contains(&offset));
    Ok(match &in_store {
        Some(damage) if offset < now.local_start => Some(Damage {
            offsets: offset..damage.to.min(now.local_start),
            cause: damage.description.clone(),
        }),
        _ if in_store.is_some() || error.code() == ErrorCode::CorruptData => Some(Damage {
            offsets: offset..first_readable(origin, offset).await,
            cause: error.to_string(),
        }),
        _ => None,
    })
}

/// The disk doesn't know how far its damage goes, so this tries later offsets.
async fn first_readable(origin: &Origin, damaged: u64) -> u64 {
    let end = origin.end();
    let is_readable =
        async |offset| origin.read(offset, end).patient(Duration::ZERO).next().await.is_ok();
    let mut bad = damaged;
    let mut good = damaged + 1;
    while good < end && !is_readable(good).await {
        (bad, good) = (good, end.min(2 * good - damaged));
    }
    while bad + 1 < good {
        let middle = bad.midpoint(good);
        *(if is_readable(middle).await { &mut good } else { &mut bad }) = middle;
    }
    good
}
