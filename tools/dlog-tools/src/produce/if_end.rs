//! `dlog produce --if-end`: all lines are one batch, which is appended at one offset or not at all.

use super::files::FileStarts;
use super::pipeline::RunResult;
use super::reader::{Plan, Records, Source};
use super::{ProduceArgs, end};
use anyhow::ensure;
use dlog_client::{Offset, Outcome};
use dlog_core::limits::BATCH_BYTES_MAX;
use dlog_format::exit::{Exit, ExitError};
use dlog_format::schemas::Registry;
use dlog_format::show::kv::end_conflict_text;
use dlog_format::{out, units};
use serde_json::json;
use std::io::Read;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{mpsc, oneshot};

pub async fn produce(
    args: &ProduceArgs,
    (partition, expected): (u32, u64),
    input: impl Read + Send + 'static,
    registry: Option<Arc<Registry>>,
) -> anyhow::Result<Exit> {
    let prepare = async {
        let client = args.client.connect().await?;
        let encoding = args
            .encode
            .open(registry.as_ref(), (&client, args.topic.as_str()), &args.client)
            .await?;
        Ok((read(args.plan(FileStarts::default(), encoding), input).await?, client))
    };
    let (Records { sources, records }, client) = match prepare.await {
        Ok(ready) => ready,
        Err(error) => return args.nothing_sent(Some(error)),
    };
    let records = records.into_iter().map(|(_, record)| record).collect();
    let began = Instant::now();
    let mut ended = RunResult::default();
    match client.admin().append_if(args.topic.as_str(), partition, Offset(expected), records).await
    {
        Ok(Ok(first)) => {
            for (offset, Source { line, bytes }) in (first.0..).zip(sources) {
                ended.tally.acked(partition, offset, bytes);
                let _ = args.verbose.then(|| out::line(&format!("{partition} {offset} {line}")));
            }
        }
        Ok(Err(conflict)) => {
            let _ = args
                .output
                .is_json()
                .then(|| out::json(&json!({"conflict": true, "end": conflict.end.0})));
            return Err(ExitError {
                exit: Exit::ConditionFailed,
                message: end_conflict_text(conflict.end),
            }
            .into());
        }
        Err(error) if error.outcome() == Outcome::Rejected => {
            return args.nothing_sent(Some(error.into()));
        }
        Err(error) => {
            sources.iter().for_each(|source| ended.tally.unknown(source.line));
            ended.error = Some((0, error.into()));
        }
    }
    end(args, (&ended, None), began.elapsed(), ended.exit())
}

async fn read(plan: Plan, input: impl Read + Send + 'static) -> anyhow::Result<Records> {
    let (chunks, mut parsed) = mpsc::channel(1);
    std::thread::spawn(move || plan.read(input, chunks, oneshot::channel().0));
    let mut lines = Records::default();
    let mut bytes = 0;
    let max = BATCH_BYTES_MAX as u64;
    while let Some(chunk) = parsed.recv().await {
        let chunk = chunk.map_err(|bad| bad.error)?;
        // An empty record takes seven bytes of a batch.
        bytes += chunk.sources.iter().map(|source| source.bytes + 7).sum::<u64>();
        ensure!(
            bytes <= max,
            "--if-end sends one batch, and the input has more than {}",
            units::show_bytes(max)
        );
        lines.sources.extend(chunk.sources);
        lines.records.extend(chunk.records);
    }
    ensure!(!lines.records.is_empty(), ExitError::usage("--if-end needs at least one record"));
    Ok(lines)
}
