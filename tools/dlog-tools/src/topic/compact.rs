//! `dlog topic compact`: requests a compaction pass, and waits for it.

use crate::waiting::{self, Remaining};
use anyhow::Context;
use dlog_client::v1::{CompactPartitionResponse, Compaction, PartitionDescription};
use dlog_client::{Admin, Error, ErrorCode, HeldBack, OffsetsQuery};
use dlog_core::{TopicName, text};
use dlog_format::cli::args::allow_long_wait;
use dlog_format::cli::{ClientArgs, Output, runtime, similar};
use dlog_format::exit::Exit;
use dlog_format::show::compaction;
use dlog_format::{out, units};
use std::collections::BTreeMap;

#[derive(clap::Args, Debug)]
#[command(mut_arg("timeout", allow_long_wait))]
pub struct CompactArgs {
    /// Name of the topic; its cleanup.policy must be compact or compact,delete
    name: TopicName,
    /// Compact only this partition; can be repeated [default: all partitions]
    #[arg(short, long, value_name = "N")]
    partition: Vec<u32>,
    /// Wait until the passes have ended, for at most --timeout (10m by default)
    #[arg(long)]
    wait: bool,
    /// Check the request and show how far the partitions are compacted, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

pub fn compact(args: CompactArgs) -> anyhow::Result<Exit> {
    let look = format!("`{}`", text::command("dlog topic describe", &[args.name.as_str()], ""));
    runtime::run_change(&look, async {
        let admin = args.client.connect().await?.admin();
        let name = args.name.as_str();
        let cannot = || format!("can't compact topic {name}");
        let asked = admin.compact(name, &args.partition, args.dry_run).await;
        let asked = similar::explain(&admin, name, asked).await.with_context(cannot)?;
        let states = asked
            .iter()
            .map(|(number, answer)| (*number, answer.compaction.clone().unwrap_or_default()));
        let mut passes = Passes { states: states.collect(), pending: asked };
        let note = match (args.dry_run, args.wait) {
            (true, _) => "nothing was changed".to_owned(),
            (false, false) => {
                format!("requested compaction of topic {name}; {look} shows its progress")
            }
            (false, true) => {
                let mut failure = None;
                let took =
                    waiting::wait(&args.client, async || match passes.check(&admin, name).await {
                        Err(error)
                            if error.code() == ErrorCode::Timeout || error.is_retryable() =>
                        {
                            Err(error.to_string())
                        }
                        Err(error) => {
                            passes.pending.clear();
                            failure = Some(error);
                            Ok(None)
                        }
                        Ok(remaining) => Ok(remaining),
                    });
                let took = took.await?;
                failure.map_or(Ok(()), Err).with_context(cannot)?;
                format!(
                    "compacted topic {name} in {}; disk space is released within 20s",
                    units::show_duration(took)
                )
            }
        };
        if args.output.is_json() {
            out::json(&compaction::json(&passes.states))?;
        } else {
            out::print(&compaction::text(&passes.states))?;
        }
        out::note(note);
        Ok(Exit::Done)
    })
}

/// The requested passes, by partition.
struct Passes {
    /// The leaders' answers for the passes that haven't ended.
    pending: BTreeMap<u32, CompactPartitionResponse>,
    states: BTreeMap<u32, Compaction>,
}

impl Passes {
    /// Looks at the partitions, and repeats the requests that were lost.
    async fn check(&mut self, admin: &Admin, name: &str) -> Result<Option<Remaining>, Error> {
        if self.pending.is_empty() {
            return Ok(None);
        }
        let lost = self.note(admin.describe_topic(name).await?.partitions);
        if !lost.is_empty() {
            self.pending.extend(admin.compact(name, &lost, false).await?);
        }
        let Some(mut remaining) = self.remaining() else { return Ok(None) };
        let partitions = Vec::from_iter(self.pending.keys().copied());
        let mut open = HeldBack::default();
        for marks in admin.offsets(name, &partitions, OffsetsQuery::default()).await? {
            open.note(&marks, self.pending.get(&marks.partition).map(|asked| asked.high_watermark));
        }
        if !open.is_empty() {
            remaining.summary += &format!("; {}", open.warning(name));
        }
        Ok(Some(remaining))
    }

    /// Returns the partitions whose request must be repeated.
    fn note(&mut self, partitions: Vec<PartitionDescription>) -> Vec<u32> {
        let mut lost = Vec::new();
        // Only a leader knows whether a pass runs.
        for now in partitions.into_iter().filter(|now| now.leader.is_some()) {
            let Some(asked) = self.pending.get(&now.partition) else { continue };
            // If the policy has changed, the repeated request fails and says so.
            let Some(state) = now.compaction else {
                lost.push(now.partition);
                continue;
            };
            if now.term != asked.term {
                lost.push(now.partition);
                continue;
            }
            // Under load, the next pass may begin before the next look.
            if !state.running || state.to > asked.high_watermark {
                self.pending.remove(&now.partition);
            }
            self.states.insert(now.partition, state);
        }
        lost
    }

    fn remaining(&self) -> Option<Remaining> {
        let pending = || self.states.iter().filter(|(number, _)| self.pending.contains_key(number));
        let mut summary =
            format!("{} of {} partitions are left", self.pending.len(), self.states.len());
        if let Some((number, reason)) =
            pending().find_map(|(number, state)| Some((number, state.stalled.as_ref()?)))
        {
            summary += &format!("; partition {number} is stalled: {reason}");
        }
        let bytes = pending().map(|(_, state)| state.dirty_bytes).sum();
        (!self.pending.is_empty()).then_some(Remaining { bytes, summary })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a pass that was requested in term 5 up to offset 100 is pending, and whether it is
    /// lost.
    fn seen(leader: Option<&str>, term: u64, compaction: Option<(u64, bool)>) -> (bool, bool) {
        let asked = CompactPartitionResponse { compaction: None, term: 5, high_watermark: 100 };
        let mut passes =
            Passes { pending: [(0, asked)].into(), states: [(0, Compaction::default())].into() };
        let compaction =
            compaction.map(|(to, running)| Compaction { to, running, ..Compaction::default() });
        let now = PartitionDescription {
            leader: leader.map(str::to_owned),
            term,
            compaction,
            ..Default::default()
        };
        let lost = passes.note(vec![now]);
        (passes.remaining().is_some(), lost == [0])
    }

    #[test]
    fn only_the_leader_that_was_asked_can_say_that_a_pass_has_ended() {
        assert_eq!(seen(Some("n1"), 5, Some((100, true))), (true, false));
        assert_eq!(
            seen(Some("n1"), 5, Some((40, false))),
            (false, false),
            "the minimum lag held the rest back"
        );
        assert_eq!(seen(Some("n1"), 5, Some((101, true))), (false, false), "that is a later pass");
        assert_eq!(seen(None, 5, Some((0, false))), (true, false));
        assert_eq!(seen(Some("n2"), 6, Some((0, false))), (true, true));
        assert_eq!(seen(Some("n1"), 5, None), (true, true));
    }
}
