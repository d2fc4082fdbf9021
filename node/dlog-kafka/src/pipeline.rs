//! [`Pipeline`]: admits the Produce requests of a connection while earlier ones wait for their
//! acks, so that they share a sync. They are admitted and answered in the order in which they came.
//!
//! It ends at the first request that can't overlap, once all earlier ones are answered. The
//! connection then handles that request alone.

use super::age::Age;
use super::framing::{self, Received};
use super::order::Order;
use super::produce::{self, Admitted};
use super::request::{Fault, Parsed, Request};
use super::{Broker, dispatch, sasl, stats};
use bytes::Bytes;
use dlog_memory::Reservation;
use kafka_protocol::messages::ApiKey;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// The most requests of a connection in flight. Idempotent producers send five; librdkafka sends a
/// request for each partition.
pub const REQUESTS_MAX: usize = 64;

/// The Produce requests of a connection whose client has logged in.
pub struct Pipeline<'a> {
    pub broker: &'a Broker,
    pub order: &'a Order,
    pub age: &'a Age,
    pub closing: &'a CancellationToken,
}

struct InFlight {
    request: Request,
    admitted: Admitted,
    memory: Reservation,
}

impl Pipeline<'_> {
    /// Handles `first` and the requests after it. Returns the first one that can't overlap.
    ///
    /// # Errors
    /// If the connection has to end. If the reason is in a later request, or the node stops, the
    /// requests in flight are answered first.
    pub async fn run(
        &self,
        stream: impl AsyncRead + AsyncWrite,
        is_closed: &mut bool,
        first: Received,
    ) -> Result<Received, Fault> {
        let (reader, writer) = tokio::io::split(stream);
        // The request whose answer is next has left the queue.
        let (queue, queued) = mpsc::channel(REQUESTS_MAX - 1);
        let admitting = async { Ok(self.admit_all(reader, queue, first).await) };
        tokio::try_join!(admitting, self.answer_all(writer, is_closed, queued))?.0
    }

    async fn admit_all(
        &self,
        mut stream: impl AsyncRead + Unpin,
        queue: mpsc::Sender<InFlight>,
        mut next: Received,
    ) -> Result<Received, Fault> {
        let context = self.broker.context();
        let ended = |_| Fault::Later("an answer has failed");
        let mut slot = queue.reserve().await.map_err(ended)?;
        while let Some(mut request) = self.overlapping(&next.bytes).await? {
            let Received { bytes, mut memory } = next;
            // They must not outlive their reservation while the connection is idle.
            drop(bytes);
            memory.resize(memory.bytes() + request.decoded_bytes()).await?;
            stats::count_request(&context.metrics().kafka, ApiKey::Produce);
            let admitted =
                produce::admit(self.broker, self.order, request.decode()?, request.version()).await;
            slot.send(InFlight { request, admitted, memory });
            slot = queue.reserve().await.map_err(ended)?;
            let length = framing::read_length(&mut stream, self.closing);
            let length =
                self.age.wait_idle(|| Some(Arc::clone(&self.broker.coordinators)), length).await?;
            let memory = context.memory().requests.reservation();
            next =
                framing::read_request(&mut stream, length, Some(&self.broker.caller), true, memory)
                    .await?;
        }
        Ok(next)
    }

    /// Parses a request if it may be admitted before the earlier ones are answered.
    async fn overlapping(&self, bytes: &Bytes) -> Result<Option<Request>, Fault> {
        // While a partition has no quorum, its requests keep their memory until their deadlines.
        // That must leave memory for other clients.
        let is_short = || self.broker.context().memory().requests.is_half_full();
        if !framing::begins_with(bytes, ApiKey::Produce)
            || self.order.is_interrupted()
            || is_short()
        {
            return Ok(None);
        }
        Ok(match Request::parse_without_blocking(bytes.clone()).await? {
            Parsed::Known(request) if !dispatch::is_heavy(self.broker, &request) => Some(request),
            _ => None,
        })
    }

    async fn answer_all(
        &self,
        mut stream: impl AsyncWrite + Unpin,
        is_closed: &mut bool,
        mut queued: mpsc::Receiver<InFlight>,
    ) -> Result<(), Fault> {
        while let Some(InFlight { request, admitted, memory: of_request }) = queued.recv().await {
            let Some(answer) = admitted.answer(self.broker, self.order).await? else { continue };
            let answer = request.answer(&answer)?;
            let mut memory = self.broker.context().memory().answers.reservation();
            memory.resize(answer.bytes()).await?;
            drop((request, of_request));
            sasl::check_still_valid(&self.broker.caller)?;
            framing::write_if_open(&mut stream, is_closed, answer, memory).await?;
        }
        Ok(())
    }
}
