//! `check …`: what must have come of a scenario, whatever its script expects to be printed.

use super::commands::{members_of, number, replica_of};
use super::stage::Stage;
use crate::harness::cluster::words;
use dlog_consensus::{Reply, Role};
use dlog_core::{ErrorDetail, Frame, FrameKind, LogIndex, Offset, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// A replica's committed frames, as a reader of it would see them.
struct Seen {
    replica: ReplicaId,
    start: LogIndex,
    log_start: Offset,
    frames: Vec<Frame>,
}

impl Stage {
    /// Runs a check.
    pub(super) fn check(&mut self, words: &[&str]) -> Result<(), String> {
        match words {
            ["leader", node] => self.check_leader(replica_of(node)?),
            ["no", "leader"] => self.check_no_leader(),
            ["term", term] => {
                self.check_term(term.parse().map_err(|_| format!("`{term}` is no term"))?)
            }
            ["equal", nodes @ ..] => self.check_equal(nodes),
            ["acked", "everywhere"] => self.check_acked_present(&[]),
            ["acked", "on", nodes @ ..] => self.check_acked_present(nodes),
            ["acked", values @ ..] => self.check_acked(values, true),
            ["unacked", values @ ..] => self.check_acked(values, false),
            ["refused", value, code] => self.check_refused(value, code),
            ["nowhere", values @ ..] => self.check_nowhere(values),
            ["read", read, "ends", end] => self.check_read(read, Some(end)),
            ["read", read, "unanswered"] => self.check_read(read, None),
            ["keeps", node, "after", index] => self.check_start(self.running(node)?, index),
            ["members", members @ ..] => self.check_members(&members_of(members)?),
            ["confirmed", version] => self.check_confirmed(number(version)?, true),
            ["unconfirmed", version] => self.check_confirmed(number(version)?, false),
            ["down", node] => self.down(node).map(drop),
            ["knows", node, "nothing", "of", other] => self.check_unheard(node, other),
            _ => Err(format!("there is no check `{}`", words.join(" "))),
        }?;
        self.say("ok");
        Ok(())
    }

    /// It leads, it alone of those that are up, and all others that are up follow it.
    fn check_leader(&self, wanted: ReplicaId) -> Result<(), String> {
        let mut term = None;
        for machine in self.cluster.machines() {
            let (id, role) = (machine.id(), machine.progress());
            if (role.role == Role::Leader) != (id == wanted) || role.leader != Some(wanted) {
                return Err(format!("{} {}", words::replica(id), words::role(&role)));
            }
            if *term.get_or_insert(role.term) != role.term {
                return Err(format!("{} is in term {}", words::replica(id), role.term.0));
            }
        }
        if term.is_some() { Ok(()) } else { Err("nobody is up".to_owned()) }
    }

    fn check_no_leader(&self) -> Result<(), String> {
        self.cluster
            .leader()
            .map_or(Ok(()), |leader| Err(format!("{} leads", words::replica(leader))))
    }

    fn check_term(&self, term: u64) -> Result<(), String> {
        match self.cluster.machines().find(|machine| machine.progress().term.0 != term) {
            Some(other) => Err(format!(
                "{} is in term {}",
                words::replica(other.id()),
                other.progress().term.0
            )),
            None => Ok(()),
        }
    }

    /// What readers of these nodes see (all that are up, if none is named).
    fn seen(&self, nodes: &[&str]) -> Result<Vec<Seen>, String> {
        let named =
            nodes.iter().map(|node| self.awake(node)).collect::<Result<BTreeSet<_>, _>>()?;
        let mut all = Vec::new();
        for machine in self
            .cluster
            .machines()
            .filter(|machine| named.is_empty() || named.contains(&machine.id()))
        {
            let (replica, status) = (machine.id(), machine.status());
            let (start, last) = (status.local_start, status.progress.commit.min(status.written));
            let (_, mut frames) = self.cluster.node(replica).segments().unwrap_or_default();
            frames.retain(|frame| start < frame.index && frame.index <= last);
            all.push(Seen { replica, start, log_start: status.progress.log_start, frames });
        }
        if all.is_empty() { Err("nobody is up".to_owned()) } else { Ok(all) }
    }

    /// Byte by byte the same, and none further than the others.
    fn check_equal(&self, nodes: &[&str]) -> Result<(), String> {
        let seen = self.seen(nodes)?;
        let last = |seen: &Seen| seen.frames.last().map_or(seen.start, |frame| frame.index);
        let mut known: BTreeMap<LogIndex, (&Frame, ReplicaId)> = BTreeMap::new();
        for one in &seen {
            if last(one) != last(&seen[0]) {
                let (a, b) = (words::replica(seen[0].replica), words::replica(one.replica));
                return Err(format!(
                    "{a} has committed up to {}, {b} up to {}",
                    last(&seen[0]),
                    last(one)
                ));
            }
            for frame in &one.frames {
                let (other, whose) = known.entry(frame.index).or_insert((frame, one.replica));
                if *other != frame {
                    let (a, b) = (words::replica(*whose), words::replica(one.replica));
                    return Err(format!("{a} and {b} differ at {}", frame.index));
                }
            }
        }
        Ok(())
    }

    /// Every acked value stands where its ack said, once, unless retention has dropped it.
    fn check_acked_present(&self, nodes: &[&str]) -> Result<(), String> {
        let seen = self.seen(nodes)?;
        let acked = self.cluster.answers.iter().filter_map(|answer| match answer.result {
            Ok(Reply::Appended(at)) => Some((at.base_offset, &answer.asked.name)),
            _ => None,
        });
        let acked: Vec<_> = acked.collect();
        if acked.is_empty() {
            return Err("nothing was acked: there is nothing to check".to_owned());
        }
        for one in &seen {
            let who = words::replica(one.replica);
            let records = one.frames.iter().filter(|frame| frame.kind == FrameKind::Records);
            let here: BTreeMap<Offset, String> = records
                .map(|frame| (frame.base_offset, words::content(frame.kind, &frame.payload)))
                .collect();
            for (offset, value) in acked.iter().filter(|(offset, _)| *offset >= one.log_start) {
                match here.get(offset) {
                    Some(found) if found == *value => {}
                    Some(found) => {
                        return Err(format!(
                            "{who} has {found} at {offset}, where {value} was acked"
                        ));
                    }
                    None => return Err(format!("{who} doesn't have {value}, acked at {offset}")),
                }
            }
            let mut once = BTreeSet::new();
            for value in here.values() {
                if !once.insert(value) {
                    return Err(format!("{who} has {value} twice"));
                }
            }
        }
        Ok(())
    }

    /// The answers to the requests with this name.
    fn answers(&self, name: &str) -> Result<Vec<&Result<Reply, ErrorDetail>>, String> {
        self.sent.get(name).ok_or_else(|| format!("{name} was never sent"))?;
        Ok(self
            .cluster
            .answers
            .iter()
            .filter(|answer| answer.asked.name == name)
            .map(|answer| &answer.result)
            .collect())
    }

    fn check_acked(&self, values: &[&str], wanted: bool) -> Result<(), String> {
        for value in values {
            let answers = self.answers(value)?;
            if answers.iter().any(|result| result.is_ok()) != wanted {
                return Err(format!("{value}: {answers:?}"));
            }
        }
        Ok(())
    }

    fn check_refused(&self, name: &str, code: &str) -> Result<(), String> {
        let answers = self.answers(name)?;
        let refused = answers
            .iter()
            .any(|result| result.as_ref().is_err_and(|error| error.code.name() == code));
        if refused { Ok(()) } else { Err(format!("{name}: {answers:?}")) }
    }

    /// No replica that is up has committed it.
    fn check_nowhere(&self, values: &[&str]) -> Result<(), String> {
        for one in self.seen(&[])? {
            for frame in &one.frames {
                let found = words::content(frame.kind, &frame.payload);
                if values.contains(&found.as_str()) {
                    return Err(format!(
                        "{} has {found} as entry {}",
                        words::replica(one.replica),
                        frame.index
                    ));
                }
            }
        }
        Ok(())
    }

    fn check_read(&self, read: &str, end: Option<&str>) -> Result<(), String> {
        let answers = self.answers(read)?;
        let told = match answers.last() {
            Some(Ok(Reply::ReadIndex { high_watermark, .. })) => Some(high_watermark.0),
            _ => None,
        };
        if told == end.map(number).transpose()? {
            Ok(())
        } else {
            Err(format!("{read}: {answers:?}"))
        }
    }

    fn check_start(&self, replica: ReplicaId, index: &str) -> Result<(), String> {
        let start = self.cluster.machine(replica).status().local_start;
        if start.0 == number(index)? {
            Ok(())
        } else {
            Err(format!("it keeps its log after {start}"))
        }
    }

    /// A node hasn't admitted the other's present boot.
    fn check_unheard(&self, node: &str, other: &str) -> Result<(), String> {
        let claim =
            self.cluster.claim(self.node(other)?).ok_or_else(|| format!("{other} is down"))?;
        let shard = self.cluster.node(self.awake(node)?).shard.as_ref();
        let admitted = shard.is_some_and(|shard| shard.peer_check.has_admitted(&claim));
        if admitted {
            Err(format!("{node} has admitted boot {} of {other}", claim.boot.number))
        } else {
            Ok(())
        }
    }
}
