//! [`Errands`]: what replicas and coordinators need from the leaders of other logs. They never
//! wait for that themselves. `api/transactions/courier.rs` takes the errands to their places.

use dlog_core::LogId;
use dlog_core::transaction::{Check, CheckId};
use dlog_groups::message::Message;
use std::sync::Mutex;
use tokio::sync::mpsc;

#[derive(Debug)]
pub enum Errand {
    /// A partition's leader holds batches until it has the answer.
    Check { log: LogId, id: CheckId, check: Check },
    /// The messages of one step of this log's coordinator.
    Messages(LogId, Vec<Message>),
    /// This node has begun to lead a coordinator's log, which may have transactions to finish.
    Leads(LogId),
}

/// The queue of one node. Its senders limit what they have in flight.
pub struct Errands {
    sender: mpsc::UnboundedSender<Errand>,
    queue: Mutex<Option<mpsc::UnboundedReceiver<Errand>>>,
}

impl Default for Errands {
    fn default() -> Errands {
        let (sender, queue) = mpsc::unbounded_channel();
        Errands { sender, queue: Mutex::new(Some(queue)) }
    }
}

impl Errands {
    pub fn send(&self, errand: Errand) {
        // An error means that the node stops.
        let _ = self.sender.send(errand);
    }

    /// Only the first call gets the queue.
    pub fn take_queue(&self) -> Option<mpsc::UnboundedReceiver<Errand>> {
        self.queue.lock().expect("no holder panics").take()
    }
}
