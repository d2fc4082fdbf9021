//! [`Keeper`]: renews the locks of a worker's jobs, and sends their verdicts together.

use super::{Queue, Settled, TakenJob, Verdict, settled, settlement};
use crate::Error;
use dlog_core::ErrorCode;
use dlog_core::queue::JOBS_MAX;
use dlog_protocol::v1;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

const LOOK_EVERY: Duration = Duration::from_millis(100);

type Reply = oneshot::Sender<Result<Settled, Error>>;

/// A lock as it was last confirmed.
#[derive(Clone, Copy, Debug)]
struct Lock {
    since: Instant,
    length: Duration,
}

/// Its tasks end once the worker and all its jobs are gone.
#[derive(Debug)]
pub(super) struct Keeper {
    queue: Queue,
    /// By receipt.
    held: Mutex<BTreeMap<String, Lock>>,
    /// An order without a settlement is answered after those before it.
    orders: mpsc::UnboundedSender<(Option<v1::Settlement>, Reply)>,
}

impl Keeper {
    pub(super) fn start(queue: &Queue) -> Arc<Keeper> {
        let (orders, received) = mpsc::unbounded_channel();
        let keeper = Arc::new(Keeper { queue: queue.clone(), held: Mutex::default(), orders });
        tokio::spawn(send_all(queue.clone(), received));
        tokio::spawn(keep_renewing(Arc::downgrade(&keeper)));
        keeper
    }

    fn held(&self) -> MutexGuard<'_, BTreeMap<String, Lock>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn hold(&self, job: &TakenJob) {
        self.held().insert(job.receipt.clone(), Lock { since: Instant::now(), length: job.lock });
    }

    /// `false` also while no renewal was confirmed for a whole lock. Renewals go on then, since a
    /// lock outlasts an outage of the cluster.
    pub(super) fn holds(&self, receipt: &str) -> bool {
        self.held().get(receipt).is_some_and(|lock| lock.since.elapsed() < lock.length)
    }

    /// Sends a verdict, whether its result is awaited or not.
    pub(super) fn settle(
        &self,
        receipt: &str,
        verdict: Verdict,
    ) -> Result<impl Future<Output = Result<Settled, Error>> + use<>, Error> {
        let settlement = settlement(self.queue.name(), receipt.to_owned(), verdict)?;
        self.held().remove(receipt);
        Ok(self.order(Some(settlement)))
    }

    /// Waits until all verdicts so far are answered.
    pub(super) async fn flush(&self) {
        drop(self.order(None).await);
    }

    fn order(
        &self,
        settlement: Option<v1::Settlement>,
    ) -> impl Future<Output = Result<Settled, Error>> + use<> {
        let (reply, answer) = oneshot::channel();
        drop(self.orders.send((settlement, reply)));
        async {
            answer.await.unwrap_or_else(|_| {
                Err(Error::rejected(ErrorCode::ShuttingDown, "the runtime ends"))
            })
        }
    }

    async fn renew(&self) {
        let began = Instant::now();
        let due = Vec::from_iter(
            self.held()
                .iter()
                .filter(|(_, lock)| lock.since + lock.length / 3 <= began)
                .map(|(receipt, _)| receipt.clone()),
        );
        if due.is_empty() {
            return;
        }
        let verdict = v1::Verdict::Renew.into();
        let renewals = due.iter().map(|receipt| v1::Settlement {
            receipt: receipt.clone(),
            verdict,
            ..Default::default()
        });
        // After a failure they are still due, and a new coordinator starts their locks again.
        let Ok(answer) = self.queue.send(renewals.collect()).await else { return };
        let mut held = self.held();
        for (receipt, is_lost) in due.into_iter().zip(answer.lock_lost) {
            if is_lost {
                held.remove(&receipt);
            } else if let Some(lock) = held.get_mut(&receipt) {
                *lock = Lock { since: began, length: Duration::from_millis(answer.lock_ms.into()) };
            }
        }
    }
}

async fn keep_renewing(keeper: Weak<Keeper>) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let Some(keeper) = keeper.upgrade() else { return };
        keeper.renew().await;
    }
}

async fn send_all(
    queue: Queue,
    mut orders: mpsc::UnboundedReceiver<(Option<v1::Settlement>, Reply)>,
) {
    let mut waiting = Vec::new();
    while orders.recv_many(&mut waiting, JOBS_MAX as usize).await > 0 {
        let settlements =
            Vec::from_iter(waiting.iter().filter_map(|(settlement, _)| settlement.clone()));
        let answer = if settlements.is_empty() {
            Ok(Default::default())
        } else {
            queue.send(settlements).await
        };
        let mut results = answer.map(|answer| answer.lock_lost.into_iter());
        for (settlement, reply) in waiting.drain(..) {
            let result = match &mut results {
                Ok(results) => Ok(settled(settlement.is_some() && results.next().unwrap_or(true))),
                Err(error) => Err(error.clone()),
            };
            drop(reply.send(result));
        }
    }
}
