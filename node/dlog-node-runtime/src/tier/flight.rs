//! [`Flight`]: a result for which any number of readers wait.

use tokio::sync::watch;

/// The result of a task that goes on when its readers have gone. Otherwise a client with a short
/// timeout would start the same download again and again.
#[derive(Clone, Debug)]
pub struct Flight<T>(watch::Receiver<Option<T>>);

impl<T: Clone> Flight<T> {
    /// Returns the flight, and the task that the caller must spawn.
    pub fn of<F: Future<Output = T>>(work: F) -> (Flight<T>, impl Future<Output = ()> + use<T, F>) {
        let (sender, receiver) = watch::channel(None);
        (Flight(receiver), async move { drop(sender.send(Some(work.await))) })
    }

    /// The result, if it is there.
    pub fn result(&self) -> Option<T> {
        self.0.borrow().clone()
    }

    /// Waits for the result. `None` if the node stops.
    pub async fn wait(mut self) -> Option<T> {
        if let Some(result) = self.result() {
            return Some(result);
        }
        self.0.wait_for(Option::is_some).await.ok()?.clone()
    }
}
