//! The commands of a script: their words, and what each does.

use super::selection::Selection;
use super::stage::Stage;
use crate::harness::Cluster;
use crate::harness::cluster::{named, proposal, replica, words};
use bytes::Bytes;
use dlog_consensus::{Acks, Input, Membership, MessageKind};
use dlog_core::{LogId, LogIndex, NodeId, Offset, ReplicaId, Term};
use dlog_storage::LoseUnsynced;
use std::time::Duration;

/// Ticks in which any replica with a working disk asks for votes: two of the longest timeouts.
const TIMEOUT_TICKS: u32 = 40;
/// The answer to words that make no command.
const UNKNOWN: &str = "no command has these words; the README of the scenarios lists them all";

/// Runs one command.
///
/// # Errors
/// Why it could not be carried out, or which check doesn't hold.
pub fn run(stage: &mut Stage, command: &str) -> Result<(), String> {
    let words: Vec<&str> = command.split_whitespace().collect();
    match words.as_slice() {
        ["quiet", rest @ ..] => {
            stage.cluster.transcript.quiet = true;
            let done = run_words(stage, rest);
            stage.cluster.transcript.quiet = false;
            done
        }
        words => run_words(stage, words),
    }
}

fn run_words(stage: &mut Stage, words: &[&str]) -> Result<(), String> {
    match *words {
        ["option", ref rest @ ..] => set_option(stage, rest)?,
        ["cluster", ref rest @ ..] => make_cluster(stage, rest)?,
        ["create", id] => stage.cluster.create(replica_of(id)?),
        ["delete", id] => stage.cluster.delete(replica_of(id)?),
        ["intend", version, ref members @ ..] => {
            stage.intend(LogIndex(number(version)?), members_of(members)?)?
        }
        ["until", ref text @ ..] => stage.run_until(&text.join(" "))?,
        ["tick", ref nodes @ .., times] if times.starts_with('x') => {
            tick(stage, nodes, number(&times[1..])?)?
        }
        ["tick", ref nodes @ ..] => tick(stage, nodes, 1)?,
        ["timeout", node] => time_out(stage, node, &[])?,
        ["timeout", node, "past", ref past @ ..] => time_out(stage, node, past)?,
        ["run", ticks] => {
            for _ in 0..number(ticks)? {
                stage.cluster.tick_all();
                stage.cluster.settle();
            }
        }
        ["stabilize"] => stage.cluster.settle(),
        ["deliver" | "drop" | "duplicate" | "hold" | "release", ..] => on_messages(stage, words)?,
        ["cut" | "heal" | "isolate", ..] => on_links(&mut stage.cluster, words)?,
        ["power-cut", node, "after", calls] => {
            let node = stage.cluster.node_mut(stage.node(node)?);
            node.disk.cut_power_after(number(calls)?);
            node.tampered = true;
        }
        ["propose", id, ref rest @ ..] => propose(stage, stage.running(id)?, rest)?,
        ["command", id, value, "of", term] => {
            let (command, term) =
                (Bytes::copy_from_slice(value.as_bytes()), Some(Term(number(term)?)));
            stage.sent.insert(value.to_owned());
            stage.cluster.ask(stage.running(id)?, value, |request| Input::ProposeCommand {
                request,
                command,
                term,
            });
        }
        ["read", id, "as", name] => {
            stage.sent.insert(name.to_owned());
            stage.cluster.ask(stage.running(id)?, name, |request| Input::ReadIndex { request });
        }
        ["log-start", id, to] => {
            _ = stage.cluster.move_log_start(stage.running(id)?, Offset(number(to)?))
        }
        ["campaign", id] => stage.cluster.step(stage.running(id)?, Input::Campaign),
        ["transfer", id] => {
            stage.cluster.step(stage.running(id)?, Input::TransferLeadership { to: None })
        }
        ["transfer", id, "to", to] => {
            stage
                .cluster
                .step(stage.running(id)?, Input::TransferLeadership { to: Some(replica_of(to)?) });
        }
        ["unreachable", id, "to", peer] => {
            stage.cluster.step(stage.running(id)?, Input::Unreachable { peer: replica_of(peer)? });
        }
        ["show", what, ref nodes @ ..] => {
            stage.show(what, nodes)?.into_iter().for_each(|line| stage.say(line))
        }
        ["check", ref rest @ ..] => stage.check(rest)?,
        [verb, ref nodes @ ..] if !nodes.is_empty() => {
            nodes.iter().try_for_each(|node| on_node(stage, verb, node))?
        }
        _ => return Err(UNKNOWN.to_owned()),
    }
    Ok(())
}

/// A command that takes a list of nodes, for one of them.
fn on_node(stage: &mut Stage, verb: &str, node: &str) -> Result<(), String> {
    match verb {
        "node" if stage.node(node).is_ok() => return Err(format!("there is a node {node}")),
        "node" => stage.cluster.boot(replica_of(node)?, |_| {}),
        "start" => stage.cluster.boot(stage.down(node)?, |_| {}),
        "kill" => stage.cluster.kill(stage.node(node)?, LoseUnsynced::Nothing),
        "crash" => stage.cluster.kill(stage.node(node)?, LoseUnsynced::All),
        "pause" => stage.cluster.node_mut(stage.awake(node)?).paused = true,
        "resume" => stage.cluster.node_mut(stage.node(node)?).paused = false,
        "tell" => stage.tell(node)?,
        "sync" => stage.cluster.flush(stage.awake(node)?),
        "commit" => stage.cluster.commit(stage.awake(node)?, usize::MAX),
        "checkpoint" => {
            let id = stage.awake(node)?;
            stage.cluster.flush(id);
            stage.cluster.checkpoint(id);
            stage.cluster.flush(id);
        }
        "seal" => stage.cluster.seal(stage.awake(node)?),
        "fetch" => stage.cluster.read(stage.awake(node)?),
        "slow" => _ = stage.cluster.stuck.insert(stage.node(node)?),
        "fast" => _ = stage.cluster.stuck.remove(&stage.node(node)?),
        "decay" => stage.decay(node)?,
        "copy" => stage.copy(node)?,
        "restore" => stage.restore(node)?,
        "wipe" => stage.wipe(node)?,
        _ => return Err(UNKNOWN.to_owned()),
    }
    Ok(())
}

/// A node.
pub(super) fn node_of(word: &str) -> Result<u32, String> {
    word.parse().map_err(|_| format!("`{word}` is no node"))
}

/// A replica: its node, and its number there if that isn't the first.
pub(super) fn replica_of(word: &str) -> Result<ReplicaId, String> {
    let (node, number) = word.split_once('.').unwrap_or((word, "1"));
    let number = number.parse().map_err(|_| format!("`{word}` is no replica"))?;
    Ok(ReplicaId::new(NodeId(node_of(node)?), number))
}

pub(super) fn number(word: &str) -> Result<u64, String> {
    word.parse().map_err(|_| format!("`{word}` is no number"))
}

fn set_option(stage: &mut Stage, words: &[&str]) -> Result<(), String> {
    match words {
        ["segment-bytes", bytes] => stage.cluster.setup.store.log.segment_bytes = number(bytes)?,
        ["stuck-disk", millis] => {
            stage.cluster.setup.replica.stuck_disk = Duration::from_millis(number(millis)?)
        }
        ["append-bytes", bytes] => {
            stage.cluster.setup.replica.append_bytes_max = number(bytes)? as usize
        }
        ["log", "state"] => stage.cluster.setup.log = LogId::FIRST_STATE,
        _ => {
            return Err(
                "options are segment-bytes, append-bytes, stuck-disk (milliseconds) and log state"
                    .to_owned(),
            );
        }
    }
    Ok(())
}

/// `cluster voters 1 2 3 [learners 4] [not durable]`.
fn make_cluster(stage: &mut Stage, words: &[&str]) -> Result<(), String> {
    let durable = !words.ends_with(&["not", "durable"]);
    let words = if durable { words } else { &words[..words.len() - 2] };
    let (membership, cluster) = (members_of(words)?, &mut stage.cluster);
    if !cluster.nodes.is_empty() {
        return Err("there is a cluster already".to_owned());
    }
    membership.validate().map_err(|error| error.to_string())?;
    cluster.form(membership);
    if durable {
        cluster.ids().into_iter().for_each(|id| cluster.flush(id));
    }
    let state = if durable { "created, durably" } else { "created, not yet durable" };
    cluster.transcript.lines =
        vec![format!("{} are up, replicas {state}", words::replicas(&cluster.ids()))];
    Ok(())
}

/// `voters 1 2 3 [learners 4]`.
pub(super) fn members_of(words: &[&str]) -> Result<Membership, String> {
    let mut membership = Membership::default();
    let mut list = None;
    for word in words {
        match (*word, list) {
            ("voters" | "learners", _) => list = Some(*word),
            (replica, Some("voters")) => drop(membership.voters.insert(replica_of(replica)?)),
            (replica, Some(_)) => drop(membership.learners.insert(replica_of(replica)?)),
            (word, None) => return Err(format!("`{word}` is neither voters nor learners")),
        }
    }
    Ok(membership)
}

fn tick(stage: &mut Stage, nodes: &[&str], times: u64) -> Result<(), String> {
    let ids = nodes.iter().map(|node| stage.awake(node)).collect::<Result<Vec<_>, _>>()?;
    (0..times).for_each(|_| stage.cluster.tick_on(&ids));
    Ok(())
}

/// Ticks until the node asks for votes. Those that it is to get them from have heard of no leader
/// for as long.
fn time_out(stage: &mut Stage, node: &str, past: &[&str]) -> Result<(), String> {
    let id = stage.awake(node)?;
    let asks = |cluster: &Cluster| {
        let asks = [MessageKind::RequestVote, MessageKind::RequestPreVote];
        cluster
            .network
            .iter()
            .filter(|message| message.from == id && asks.contains(&message.kind))
            .count()
    };
    let before = asks(&stage.cluster);
    tick(stage, past, stage.cluster.setup.replica.election_ticks.into())?;
    for ticks in 1..=TIMEOUT_TICKS {
        stage.cluster.tick_on(&[id]);
        if asks(&stage.cluster) > before {
            stage.cluster.transcript.detail(|| format!("{node} waited {ticks} ticks"));
            return Ok(());
        }
    }
    let writes = !stage.cluster.node(id).jobs.is_empty();
    let hint = if writes { ": its timer stands still until its writes are synced" } else { "" };
    Err(format!("{node} asks nobody in {TIMEOUT_TICKS} ticks{hint}"))
}

/// `deliver …`, `drop …`, `duplicate …`, `hold NAME …`, `release NAME`.
fn on_messages(stage: &mut Stage, command: &[&str]) -> Result<(), String> {
    let cluster = &mut stage.cluster;
    match command {
        ["deliver", which @ ..] => {
            for message in Selection::parse(which)?.take(&mut cluster.network)? {
                if cluster.is_paused(message.to) {
                    cluster.network.push(message);
                } else {
                    cluster.transcript.detail(|| format!("arrives: {}", words::message(&message)));
                    cluster.arrive(message);
                }
            }
        }
        ["drop", which @ ..] => {
            for message in Selection::parse(which)?.take(&mut cluster.network)? {
                cluster.transcript.detail(|| format!("lost: {}", words::message(&message)));
            }
        }
        ["duplicate", which @ ..] => {
            let twice = Selection::parse(which)?.take(&mut cluster.network.clone())?;
            cluster
                .transcript
                .detail(|| format!("{} messages are on their way twice", twice.len()));
            cluster.network.extend(twice);
        }
        ["hold", name, which @ ..] => {
            for message in Selection::parse(which)?.take(&mut cluster.network)? {
                cluster.transcript.detail(|| format!("held: {}", words::message(&message)));
                stage.held.push(((*name).to_owned(), message));
            }
        }
        ["release", name] => {
            let held: Vec<_> =
                stage.held.extract_if(.., |held| held.0 == *name).map(|held| held.1).collect();
            cluster.transcript.detail(|| format!("{} messages are on their way again", held.len()));
            cluster.network.splice(..0, held);
        }
        _ => return Err(UNKNOWN.to_owned()),
    }
    Ok(())
}

/// `cut 1 2`, `cut 1->2`, `isolate 1`, `heal [1 2]`. What is on a link when it is cut is lost.
fn on_links(cluster: &mut Cluster, command: &[&str]) -> Result<(), String> {
    let both = |a, b| [(a, b), (b, a)];
    match command {
        ["cut", link] => {
            let (from, to) =
                link.split_once("->").ok_or("`cut 1->2`, or `cut 1 2` for both ways")?;
            cluster.blocked.insert((replica_of(from)?, replica_of(to)?));
        }
        ["cut", a, b] => cluster.blocked.extend(both(replica_of(a)?, replica_of(b)?)),
        ["isolate", nodes @ ..] => {
            for node in nodes {
                let id = replica_of(node)?;
                cluster
                    .blocked
                    .extend(cluster.nodes.keys().flat_map(|other| both(id, replica(other.0))));
            }
        }
        ["heal"] => cluster.blocked.clear(),
        ["heal", a, b] => {
            let links = both(replica_of(a)?, replica_of(b)?);
            cluster.blocked.retain(|link| !links.contains(link));
        }
        _ => return Err(UNKNOWN.to_owned()),
    }
    let network = std::mem::take(&mut cluster.network);
    cluster.network = network
        .into_iter()
        .filter(|message| !cluster.is_blocked(message.from, message.to))
        .collect();
    Ok(())
}

/// `propose 1 a b [acks=leader] [producer=7 sequence=0]`: one request for each value, all at once.
fn propose(stage: &mut Stage, id: ReplicaId, words: &[&str]) -> Result<(), String> {
    let (mut acks, mut producer, mut sequence, mut values) = (Acks::Quorum, None, 0, Vec::new());
    for word in words {
        match word.split_once('=') {
            Some(("acks", "quorum")) => acks = Acks::Quorum,
            Some(("acks", "leader")) => acks = Acks::Leader,
            Some(("acks", "all")) => acks = Acks::All,
            Some(("producer", id)) => producer = Some(number(id)? as i64),
            Some(("sequence", number)) => {
                sequence =
                    number.parse().map_err(|_| format!("`{number}` is no sequence number"))?;
            }
            Some((key, _)) => return Err(format!("`{key}` is no property of a request")),
            None => values.push((*word).to_owned()),
        }
    }
    if values.is_empty() {
        return Err("which value?".to_owned());
    }
    let batches = values
        .iter()
        .zip(sequence..)
        .map(|(value, at)| named(value, producer.map(|id| (id, 0, at))));
    stage.cluster.propose_all(id, batches.map(|batch| proposal(batch, acks)).collect());
    stage.sent.extend(values);
    Ok(())
}
