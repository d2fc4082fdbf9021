//! [`Worker`]: a stream of jobs whose locks are renewed until they are settled.

use super::keeper::Keeper;
use super::{Queue, Settled, TakenJob, Verdict, as_reason, check_count};
use crate::Error;
use dlog_core::ErrorCode;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinHandle;
use tokio_stream::Stream;

/// The argument of [`Queue::worker`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WorkerOptions {
    /// The most jobs that are locked for the worker at once: 1 to 1,000, and 1 by default.
    pub jobs: u32,
    /// Whether the worker takes no other jobs while it has a last delivery, as by default.
    pub isolates: bool,
}

impl Default for WorkerOptions {
    fn default() -> WorkerOptions {
        WorkerOptions { jobs: 1, isolates: true }
    }
}

impl WorkerOptions {
    /// These options with another number of [`jobs`](WorkerOptions::jobs).
    #[must_use]
    pub fn with_jobs(self, jobs: u32) -> WorkerOptions {
        WorkerOptions { jobs, ..self }
    }

    /// These options for a program that no job can crash: a slow last delivery holds up no others.
    #[must_use]
    pub fn without_isolation(self) -> WorkerOptions {
        WorkerOptions { isolates: false, ..self }
    }
}

/// An endless stream of a queue's jobs. It takes them only while it is asked for one, and renews
/// their locks at a third of their time. Those that it has taken and not returned are given back
/// when it ends.
///
/// While it has a job's last delivery, it takes no others: a job that kills the program shall not
/// use up their deliveries too. [`WorkerOptions::without_isolation`] turns that off.
#[derive(Debug)]
pub struct Worker {
    supply: Supply,
    ready: VecDeque<Job>,
    fetching: Option<JoinHandle<Result<Vec<Job>, Error>>>,
    /// Dropping it ends a fetch that waits.
    open: watch::Sender<()>,
}

#[derive(Clone, Debug)]
struct Supply {
    queue: Queue,
    keeper: Arc<Keeper>,
    /// A permit for each job.
    places: Arc<Semaphore>,
    /// Held by a fetch, and then by a last delivery.
    turn: Arc<Semaphore>,
    isolates: bool,
}

/// A locked job of a [`Worker`]. It dereferences to its [`TakenJob`]. Dropping it releases it.
///
/// A verdict is sent even if its future is dropped after the first poll.
#[derive(Debug)]
pub struct Job {
    taken: TakenJob,
    keeper: Arc<Keeper>,
    /// What becomes of it if it is dropped.
    otherwise: Option<Verdict>,
    _permits: (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>),
}

impl Queue {
    /// Creates a worker. It must be called on a tokio runtime, and sends nothing before it is asked
    /// for a job.
    ///
    /// # Errors
    /// `invalid_argument` if an option is out of range.
    pub fn worker(&self, options: WorkerOptions) -> Result<Worker, Error> {
        check_count(options.jobs)?;
        let supply = Supply {
            queue: self.clone(),
            keeper: Keeper::start(self),
            places: Arc::new(Semaphore::new(options.jobs as usize)),
            turn: Arc::new(Semaphore::new(1)),
            isolates: options.isolates,
        };
        Ok(Worker { supply, ready: VecDeque::new(), fetching: None, open: watch::Sender::new(()) })
    }
}

impl Worker {
    /// The next job. It waits as long as there is none, or as many are unsettled as the options
    /// allow. It is safe to cancel, and never returns `None`.
    ///
    /// # Errors
    /// Those of [`Queue::take`]. The worker can go on after one.
    pub async fn next(&mut self) -> Option<Result<Job, Error>> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Ends the worker, and waits until the jobs that it never returned are given back, and dropped
    /// ones are released. Call it before the program exits; otherwise they wait until their locks
    /// end.
    pub async fn close(self) {
        let Worker { supply, ready, fetching, open } = self;
        drop((ready, open));
        if let Some(fetching) = fetching {
            drop(fetching.await);
        }
        supply.keeper.flush().await;
    }
}

impl Stream for Worker {
    type Item = Result<Job, Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            // A job may have lost its lock while the program didn't ask for it.
            if let Some(mut job) =
                std::iter::from_fn(|| this.ready.pop_front()).find(|job| !job.is_lost())
            {
                job.otherwise = Some(Verdict::Release);
                return Poll::Ready(Some(Ok(job)));
            }
            let fetch = || tokio::spawn(this.supply.clone().fetch(this.open.subscribe()));
            let fetched = ready!(Pin::new(this.fetching.get_or_insert_with(fetch)).poll(context));
            this.fetching = None;
            match fetched.unwrap_or_else(|_| {
                Err(Error::rejected(ErrorCode::ShuttingDown, "the runtime ends"))
            }) {
                Ok(jobs) => this.ready = jobs.into(),
                Err(error) => return Poll::Ready(Some(Err(error))),
            }
        }
    }
}

impl Supply {
    /// Takes as many jobs as there are free places. Only its waits end with the worker, so that no
    /// job stays locked unseen.
    async fn fetch(self, mut open: watch::Receiver<()>) -> Result<Vec<Job>, Error> {
        let room = async {
            Arc::clone(&self.turn)
                .acquire_owned()
                .await
                .ok()
                .zip(Arc::clone(&self.places).acquire_owned().await.ok())
        };
        let Some((turn, mut places)) = unless_closed(&mut open, room).await.flatten() else {
            return Ok(Vec::new());
        };
        let mut waits = None;
        let taken = loop {
            if let Ok(more) = Arc::clone(&self.places)
                .try_acquire_many_owned(self.places.available_permits() as u32)
            {
                places.merge(more);
            }
            let taken = self.queue.take_now(places.num_permits() as u32).await?;
            let news = async {
                if waits.is_none() {
                    waits = Some(self.queue.leaders.line.lock().await);
                }
                if let Some(waits) = &mut waits {
                    self.queue.news(waits).await;
                }
            };
            if !taken.is_empty() || unless_closed(&mut open, news).await.is_none() {
                break taken;
            }
        };
        let mut turn = Some(turn);
        let jobs = taken.into_iter().filter_map(|taken| {
            let permits = (places.split(1)?, turn.take_if(|_| self.isolates && taken.is_last));
            self.keeper.hold(&taken);
            Some(Job {
                taken,
                keeper: Arc::clone(&self.keeper),
                otherwise: Some(Verdict::GiveBack),
                _permits: permits,
            })
        });
        Ok(jobs.collect())
    }
}

async fn unless_closed<T>(
    open: &mut watch::Receiver<()>,
    wait: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        _ = open.changed() => None,
        done = wait => Some(done),
    }
}

impl Job {
    /// Finishes the job. With [`Settled::Ok`], it never comes again.
    ///
    /// # Errors
    /// Those of [`Queue::settle`]. The job may then come again.
    pub async fn accept(self) -> Result<Settled, Error> {
        self.settle(Verdict::Accept).await
    }

    /// Lets the job come again after the queue's retry delay, unless this was its last delivery.
    ///
    /// # Errors
    /// As [`Job::accept`].
    pub async fn release(self) -> Result<Settled, Error> {
        self.settle(Verdict::Release).await
    }

    /// As [`Job::release`], with another delay, of up to 7 days.
    ///
    /// # Errors
    /// As [`Job::accept`].
    pub async fn release_after(self, delay: Duration) -> Result<Settled, Error> {
        self.settle(Verdict::ReleaseAfter(delay)).await
    }

    /// Declares the job dead. Its dead letter has the first 256 bytes of the reason.
    ///
    /// # Errors
    /// As [`Job::accept`].
    pub async fn reject(self, reason: &str) -> Result<Settled, Error> {
        self.settle(Verdict::Reject(as_reason(reason))).await
    }

    /// Applies any verdict. The worker then no longer renews the lock.
    ///
    /// # Errors
    /// As [`Job::accept`].
    pub async fn settle(mut self, verdict: Verdict) -> Result<Settled, Error> {
        let answer = self.keeper.settle(&self.taken.receipt, verdict)?;
        self.otherwise = None;
        answer.await
    }

    /// Whether a renewal has found that the lock has ended, or none was confirmed for a whole lock.
    /// Another worker may have the job.
    pub fn is_lost(&self) -> bool {
        !self.keeper.holds(&self.taken.receipt)
    }
}

impl std::ops::Deref for Job {
    type Target = TakenJob;

    fn deref(&self) -> &TakenJob {
        &self.taken
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if let Some(verdict) = self.otherwise.take() {
            drop(self.keeper.settle(&self.taken.receipt, verdict));
        }
    }
}
