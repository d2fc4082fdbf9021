//! A task polls all branches of a `select!` whenever one of them is woken. On a connection that
//! happens for each message, while the other branches wait for something rare.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

/// Polls `future` only after it was woken itself.
pub async fn when_woken<F: Future>(future: F) -> F::Output {
    let mut only = FuturesUnordered::new();
    only.push(future);
    only.next().await.expect("it has one future")
}
