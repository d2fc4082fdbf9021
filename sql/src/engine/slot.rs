//! [`Slot`]: a statement's place among those that run.

use datafusion::arrow::array::RecordBatch;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// How long a statement keeps its place while its client takes no rows.
const PATIENCE: Duration = Duration::from_millis(200);

pub struct Slot {
    all: Arc<Semaphore>,
    held: Mutex<Option<OwnedSemaphorePermit>>,
    /// Work that doesn't yield can notice by this that it is cancelled.
    pub wanted: Weak<()>,
}

impl Slot {
    pub fn new(all: &Arc<Semaphore>, wanted: Weak<()>) -> Arc<Slot> {
        Arc::new(Slot { all: Arc::clone(all), held: Mutex::default(), wanted })
    }

    pub async fn take(&self) {
        self.hold(Arc::clone(&self.all).acquire_owned().await.ok());
    }

    fn hold(&self, permit: Option<OwnedSemaphorePermit>) {
        *self.held.lock().expect("no holder panics") = permit;
    }

    /// Sends a batch to the client, and lets other statements run while that waits. Returns whether
    /// it is still there.
    pub async fn send(&self, client: &mpsc::Sender<RecordBatch>, batch: RecordBatch) -> bool {
        let Err(mpsc::error::SendTimeoutError::Timeout(batch)) =
            client.send_timeout(batch, PATIENCE).await
        else {
            return !client.is_closed();
        };
        self.hold(None);
        let is_there = client.send(batch).await.is_ok();
        self.take().await;
        is_there
    }
}
