//! Keeps a coordinator from answering for a topic that was deleted while it worked. The client has
//! asked by name, and that name may mean a new topic by now.

use crate::state::context::CoordinatorContext;
use dlog_core::TopicId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_groups::{Answer, Request};
use dlog_replication::Catalogue;

/// The topics whose offsets a request stores.
pub(super) fn stored_by(request: &Request) -> Vec<TopicId> {
    match request {
        Request::Commit(commit) | Request::Stage { commit, .. } => {
            commit.positions.iter().map(|((topic, _), _)| *topic).collect()
        }
        _ => Vec::new(),
    }
}

/// The topics whose offsets an answer has.
pub(super) fn read_by(answer: &Answer) -> Vec<TopicId> {
    match answer {
        Answer::Offsets(offsets) | Answer::StableOffsets { offsets, .. } => {
            offsets.iter().map(|((topic, _), _)| *topic).collect()
        }
        _ => Vec::new(),
    }
}

/// Call it after the answer. A majority has confirmed that, and has meanwhile told of its
/// catalogues.
///
/// # Errors
/// `no_leader`, on which the client asks again, if this node is behind, or has lost one of these
/// topics since `before`.
pub(super) async fn check(
    context: &CoordinatorContext,
    before: &Catalogue,
    topics: &[TopicId],
) -> Result<(), ErrorDetail> {
    if topics.is_empty() {
        return Ok(());
    }
    let again = |text: String| ErrorDetail::unknown(ErrorCode::NoLeader, Stage::Service, text);
    context.node.until_current().await.map_err(|error| again(error.message))?;
    let now = context.node.catalogue();
    match topics
        .iter()
        .find_map(|topic| if now.topic(*topic).is_none() { before.topic(*topic) } else { None })
    {
        Some(deleted) => Err(again(format!("topic {} was deleted meanwhile", deleted.name))),
        None => Ok(()),
    }
}
