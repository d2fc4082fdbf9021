//! [`Throttling`]: holds a produce stream back while its user is over its quota, and says so.

use super::receiving::{self, Answers, Next};
use crate::grpc::messages::Messages;
use dlog_node::api::NodeContext;
use dlog_node_runtime::auth::{Caller, Direction};
use dlog_protocol::v1::ProduceResponse;
use futures_util::FutureExt;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tonic::Status;

const NOTICE_EVERY: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct Throttling {
    /// What the stream's first request has said of notices; `None` before it.
    accepts_notices: Option<bool>,
    noticed_at: Option<Instant>,
}

impl Throttling {
    /// As [`receiving::next`], once the quota allows it.
    pub async fn next(
        &mut self,
        context: &NodeContext,
        caller: &Caller,
        requests: &mut Messages,
        answers: &Answers,
    ) -> Result<Option<Next>, Status> {
        // A request that isn't read yet takes none of the node's memory. Only the first one is read
        // before its wait, since it says whether the client understands notices.
        if self.accepts_notices.is_some() {
            self.wait(caller, answers).await;
            return receiving::next(context, requests, answers).await;
        }
        let Some(first) = receiving::next(context, requests, answers).await? else {
            return Ok(None);
        };
        self.accepts_notices = Some(first.request.accepts_throttled);
        self.wait(caller, answers).await;
        Ok(Some(first))
    }

    async fn wait(&mut self, caller: &Caller, answers: &Answers) {
        let mut allowed = std::pin::pin!(caller.throttle(Direction::Produce, 0));
        if allowed.as_mut().now_or_never().is_some() {
            return;
        }
        self.notice(answers);
        while timeout(NOTICE_EVERY, &mut allowed).await.is_err() {
            self.notice(answers);
        }
    }

    fn notice(&mut self, answers: &Answers) {
        let is_due = self.noticed_at.is_none_or(|at| at.elapsed() >= NOTICE_EVERY);
        if self.accepts_notices == Some(true) && is_due {
            self.noticed_at = Some(Instant::now());
            // A client that doesn't read its answers misses no notice.
            let _ = answers.try_send(Ok(ProduceResponse { throttled: true, ..Default::default() }));
        }
    }
}
