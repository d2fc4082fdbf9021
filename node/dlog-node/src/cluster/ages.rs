//! Asks the voters of each log how old its records are. Every replica does so, so that a new leader
//! knows the ages already. [`dlog_storage::log::ages`] has the rule.

use crate::cluster::report::REPORT_TIMEOUT;
use crate::state::context::NodeContext;
use dlog_consensus::Role;
use dlog_core::{LogId, NodeId, Offset};
use dlog_node_runtime::base::clock::agreement::Verdict;
use dlog_node_runtime::base::clock::wall_clock;
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_protocol::v1::{AgesResponse, LogAges, LogEnds, NodeTrouble};
use dlog_replication::quorum::majority;
use dlog_storage::log::ages::opinion;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

const ASK_EVERY: Duration = Duration::from_secs(1);
/// Health warns once retention has waited for this many rounds. A restart takes fewer.
const ROUNDS_UNTIL_WARNING: u32 = 10;
/// Idle logs are looked at in one of this many rounds, since their voters may have changed.
const ROUNDS_PER_REVIEW: u64 = 10;
/// The most ends that one round asks about, which bounds a message. Older segments come first.
const ENDS_PER_ROUND: usize = 200_000;

/// What one replica asks, and whom.
struct Question {
    handle: Arc<ReplicaHandle>,
    ends: Vec<Offset>,
    voters: Vec<NodeId>,
}

/// Runs until the node stops.
pub async fn keep_asking(context: Arc<NodeContext>) {
    let mut waited = 0;
    for round in 0..u64::MAX {
        let waiting = ask(&context, round % ROUNDS_PER_REVIEW == 0).await;
        let warning = warning(&context, &waiting);
        waited = if warning.is_some() { waited + 1 } else { 0 };
        *context.replicas.retention_waits.lock().expect("no holder panics") =
            if waited >= ROUNDS_UNTIL_WARNING { warning } else { None };
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// This node's opinions. It has none while its clock can't be trusted.
pub fn opinions(context: &NodeContext, asked: &[LogEnds]) -> AgesResponse {
    let of_log = |asked: &LogEnds| {
        let handle = context.replicas.get(LogId(asked.log))?;
        // The bound first: the segments then have all records below it.
        let bound = handle.progress().read_bound;
        let segments =
            Vec::from_iter(handle.reader()?.local_segments().iter().map(|local| local.facts));
        // The segments' times are from this node's own clock, so it needs no correction.
        let wall = wall_clock();
        context.clock_agreement.wall_clock()?;
        let ends = asked.ends.iter().map(|end| Offset(*end)).take_while(|end| *end <= bound);
        Some(LogAges {
            log: asked.log,
            ages_ms: ends.map_while(|end| opinion(&segments, end, wall)).collect(),
        })
    };
    AgesResponse { logs: asked.iter().filter_map(of_log).collect() }
}

/// One round. Returns the logs with questions that are still open.
async fn ask(context: &Arc<NodeContext>, reviews: bool) -> Vec<LogId> {
    let questions = questions(context, reviews);
    let mut by_node: BTreeMap<NodeId, Vec<LogEnds>> = BTreeMap::new();
    for question in &questions {
        let asked = LogEnds {
            log: question.handle.log.0,
            ends: question.ends.iter().map(|end| end.0).collect(),
        };
        question
            .voters
            .iter()
            .for_each(|node| by_node.entry(*node).or_default().push(asked.clone()));
    }
    let mut calls = JoinSet::new();
    for (node, asked) in by_node {
        let context = Arc::clone(context);
        calls.spawn(async move {
            if node == context.node_id() {
                opinions(&context, &asked)
            } else {
                context.peers.ages(node, asked, REPORT_TIMEOUT).await.unwrap_or_default()
            }
        });
    }
    let mut answers: BTreeMap<u64, Vec<Vec<u64>>> = BTreeMap::new();
    for answer in calls.join_all().await.into_iter().flat_map(|answer| answer.logs) {
        answers.entry(answer.log).or_default().push(answer.ages_ms);
    }
    // The ages were taken before now, so they count as too small rather than too great.
    let now = context.clock.now();
    let stays_open = |Question { handle, ends, .. }: Question| {
        let answers = answers.remove(&handle.log.0).unwrap_or_default();
        handle.change_ages(|ages| {
            for (at, end) in ends.iter().enumerate() {
                ages.answer(
                    *end,
                    answers.iter().filter_map(|ages| ages.get(at).copied()).collect(),
                    now,
                );
            }
            ages.age(ends[0], now).is_none().then_some(handle.log)
        })
    };
    questions.into_iter().filter_map(stays_open).collect()
}

fn questions(context: &NodeContext, reviews: bool) -> Vec<Question> {
    let now = context.clock.now();
    let agreed = context.clock_agreement.wall_clock();
    let mut room = ENDS_PER_ROUND;
    let question = |handle: Arc<ReplicaHandle>| {
        let progress = handle.progress();
        if progress.read_bound <= progress.log_start
            || (!reviews && handle.ages().age(progress.read_bound, now).is_some())
        {
            return None;
        }
        let voters = context.voters_of(&handle)?;
        // The clean part's end first: a pass that ends in between must make no segment look like a
        // span.
        let clean_to = handle.reader()?.compaction().to();
        let segments = handle.reader()?.segments()?;
        let mut ends = handle.change_ages(|ages| {
            let mut ends = ages.questions(
                &segments,
                progress.read_bound,
                majority(voters.len()),
                wall_clock(),
            );
            // A compacted span stores confirmed times, so there is no need to ask the others.
            for end in ends.extract_if(.., |end| *end <= clean_to) {
                let stored = agreed.and_then(|wall| opinion(&segments, end, wall));
                ages.answer(end, Vec::from_iter(stored).repeat(voters.len()), now);
            }
            ends
        });
        // Every log gets one question, so that those without an answer can't starve the others.
        ends.truncate(room.max(1));
        room = room.saturating_sub(ends.len());
        (!ends.is_empty()).then_some(Question { handle, ends, voters })
    };
    context
        .replicas
        .all()
        .into_iter()
        .filter(|handle| !handle.log.has_state())
        .filter_map(question)
        .collect()
}

/// The warning for the logs that are led here, have a limit by age, and can't apply it.
fn warning(context: &NodeContext, unconfirmed: &[LogId]) -> Option<NodeTrouble> {
    let catalogue = context.catalogue();
    let expires = |handle: &Arc<ReplicaHandle>| {
        let topic = catalogue
            .partition_of_log(handle.log)
            .and_then(|partition| catalogue.topic(partition.topic));
        let progress = handle.progress();
        let has_limit = topic.is_some_and(|topic| topic.settings.retention_ms().is_some());
        has_limit && progress.role == Role::Leader && progress.log_start < progress.high_watermark
    };
    let (handles, why, next) =
        match (context.clock_agreement.wall_clock(), context.clock_agreement.verdict()) {
            (Some(_), _) => (
                unconfirmed.iter().filter_map(|log| context.replicas.get(*log)).collect(),
                "no majority of the replicas has confirmed the records' age",
                "start the nodes that are down, and compare `date -u` on all nodes",
            ),
            (None, Verdict::Agrees) => (
                context.replicas.all(),
                "the node's clock has jumped within the last hour",
                "check the node's time service; retention goes on an hour after the last jump",
            ),
            (None, Verdict::Unknown | Verdict::Differs(_)) => (
                context.replicas.all(),
                "no majority of the nodes is known to have this node's time",
                "start the nodes that are down, and compare `date -u` on all nodes",
            ),
        };
    let waiting = Vec::from_iter(handles.into_iter().filter(expires));
    let first = context.name_of_log(waiting.first()?.log);
    let others =
        if waiting.len() > 1 { format!(" and {} more", waiting.len() - 1) } else { String::new() };
    Some(NodeTrouble {
        code: "retention_waits".into(),
        subject: context.config.name.clone(),
        detail: format!("nothing is deleted by age in {first}{others}: {why}"),
        next: next.into(),
        warning: true,
    })
}
