//! `dlog produce --transaction`: commits if every line was sent and acknowledged, and else aborts.

use super::pipeline::{Outlet, RunResult};
use anyhow::Context;
use dlog_client::encryption::Encryption;
use dlog_client::{Client, Deliveries, Error, Outcome, ProducerOptions, Record};
use dlog_client::{Transaction, TransactionOptions, TransactionalProducer};
use dlog_core::text::{self, escape};
use dlog_format::cli::args::transactional_id;
use dlog_format::cli::runtime;
use dlog_format::exit::Exit;
use dlog_format::records::ranges::Ranges;
use dlog_format::{out, units};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::time::Duration;

/// No node allows a longer timeout.
const TIMEOUT_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(clap::Args, Debug)]
pub struct TransactionArgs {
    /// Write all lines in one transaction: readers get all of them or none
    #[arg(long)]
    transaction: bool,
    /// Use this transactional id, which aborts the open transaction of its previous producer;
    /// implies --transaction [default: a random id]
    #[arg(long, value_name = "ID", value_parser = transactional_id)]
    transactional_id: Option<String>,
    /// Abort the transaction if it stays open for longer; implies --transaction [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = timeout)]
    transaction_timeout: Option<Duration>,
}

fn timeout(text: &str) -> Result<Duration, String> {
    let timeout = Some(units::duration(text)?)
        .filter(|it| (Duration::from_millis(1)..=TIMEOUT_MAX).contains(it));
    timeout.ok_or_else(|| format!("{text} is out of range: 1ms to 7d are allowed"))
}

impl TransactionArgs {
    pub fn is_wanted(&self) -> bool {
        self.transaction || self.transactional_id.is_some() || self.transaction_timeout.is_some()
    }

    /// The producer, if a transaction is wanted.
    pub async fn open(
        &self,
        client: &Client,
        options: ProducerOptions,
        encryption: Option<Encryption>,
    ) -> anyhow::Result<Option<TransactionalProducer>> {
        let mut options = TransactionOptions::default().with_producer(options);
        options.timeout = self.transaction_timeout.unwrap_or(options.timeout);
        options.encryption = encryption;
        let producer = match &self.transactional_id {
            _ if !self.is_wanted() => return Ok(None),
            Some(id) => client.transactional_producer(id, options).await,
            None => client.unnamed_transactional_producer(options).await,
        };
        producer.map(Some).context("can't begin the transaction")
    }

    /// The result of a run that ended before it had a producer.
    pub fn not_begun(&self) -> Option<Ended> {
        self.is_wanted()
            .then(|| Ended { id: self.transactional_id.clone(), state: TransactionEnd::Aborted })
    }
}

impl Outlet for Transaction<'_> {
    async fn send_some(
        &mut self,
        topic: &str,
        records: &mut VecDeque<(Option<u32>, Record)>,
    ) -> Result<Deliveries, Error> {
        Transaction::send_some(self, topic, records).await
    }

    async fn flush(&mut self) {
        // The record that failed reports the error.
        Transaction::flush(self).await.unwrap_or(());
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TransactionEnd {
    Committed,
    Aborted,
    Unknown,
}

/// What became of the transaction.
#[derive(Debug)]
pub struct Ended {
    /// `None` if the node hasn't drawn one.
    id: Option<String>,
    state: TransactionEnd,
}

/// Remembers a Ctrl-C from before the first line until the commit.
pub struct Interrupts(runtime::Interrupts);

impl Interrupts {
    pub fn listen() -> anyhow::Result<Interrupts> {
        runtime::Interrupts::listen().map(Interrupts).context("can't listen for Ctrl-C")
    }

    /// Whether there was one since the last call. Ctrl-C also ends the program that writes the
    /// input, and the end of the input may be noticed first. The timer makes the runtime look for
    /// signals.
    async fn was_interrupted(&mut self) -> bool {
        let mut was_interrupted = false;
        while tokio::time::timeout(Duration::from_millis(1), self.0.next()).await.is_ok() {
            was_interrupted = true;
        }
        was_interrupted
    }
}

/// Commits or aborts, and makes the tally of `run` say what readers get.
pub async fn end(
    id: String,
    transaction: Transaction<'_>,
    mut interrupts: Interrupts,
    (run, asked): (&mut RunResult, &Ranges),
) -> Ended {
    run.interrupted |= interrupts.was_interrupted().await;
    let state = match run.exit() {
        Exit::Done => commit(transaction, interrupts, run).await,
        _ => abort(&id, transaction, interrupts).await,
    };
    match state {
        TransactionEnd::Committed => {}
        TransactionEnd::Aborted => run.tally.reject_all(asked, run.last_sent),
        TransactionEnd::Unknown => run.tally.doubt_all(asked, run.last_sent),
    }
    Ended { id: Some(id), state }
}

async fn commit(
    transaction: Transaction<'_>,
    mut interrupts: Interrupts,
    run: &mut RunResult,
) -> TransactionEnd {
    let error = tokio::select! {
        biased;
        result = transaction.commit() => match result {
            Ok(()) => return TransactionEnd::Committed,
            Err(error) => error,
        },
        _ = interrupts.0.next() => return TransactionEnd::Unknown,
    };
    let state = if error.outcome() == Outcome::Unknown {
        TransactionEnd::Unknown
    } else {
        TransactionEnd::Aborted
    };
    run.error = Some((0, anyhow::Error::new(error).context("can't commit the transaction")));
    state
}

/// Only this process could commit the transaction, so it is aborted even if the call fails.
async fn abort(
    id: &str,
    transaction: Transaction<'_>,
    mut interrupts: Interrupts,
) -> TransactionEnd {
    let may_be_open = tokio::select! {
        biased;
        result = transaction.abort() => result.is_err_and(|error| error.is_retryable()),
        _ = interrupts.0.next() => true,
    };
    if may_be_open {
        let command = text::command("dlog transaction abort", &[id], "");
        out::note(format!(
            "the abort wasn't confirmed, so readers may wait for the transaction's timeout, or: \
             {command}"
        ));
    }
    TransactionEnd::Aborted
}

impl Ended {
    /// The exit code follows the state. `of_run` is the code that the run would have without a
    /// transaction.
    pub fn exit(&self, of_run: Exit) -> Exit {
        match (self.state, of_run) {
            (TransactionEnd::Committed, _) => Exit::Done,
            (TransactionEnd::Unknown, _) => Exit::OutcomeUnknown,
            (TransactionEnd::Aborted, Exit::Interrupted | Exit::Usage) => of_run,
            (TransactionEnd::Aborted, _) => Exit::Failed,
        }
    }

    pub fn json(&self) -> Value {
        let state = match self.state {
            TransactionEnd::Committed => "committed",
            TransactionEnd::Aborted => "aborted",
            TransactionEnd::Unknown => "unknown",
        };
        json!({"id": self.id, "state": state})
    }

    /// The lines that follow the report.
    pub fn text(&self) -> String {
        let id = self.id.as_deref().unwrap_or_default();
        let name = if id.is_empty() {
            "the transaction".to_owned()
        } else {
            format!("transaction {}", escape(id))
        };
        match self.state {
            TransactionEnd::Committed => format!("\n{name} is committed"),
            TransactionEnd::Aborted => {
                format!("\n{name} is aborted: readers get none of the lines")
            }
            TransactionEnd::Unknown => format!(
                "\n{name} may or may not be committed: readers get all lines or none; to find \
                 out:\n  {}",
                text::command("dlog transaction describe", &[id], "")
            ),
        }
    }
}
