//! Clients of consumer groups at work: of each group one commits offsets, and one fetches them,
//! each of whomever it takes for the group's coordinator.

use super::{Event, Phase, World};
use crate::clients::groups::{GroupClient, Question, oldest};
use crate::clients::{Answer, Asker};
use crate::node::{Inbound, number_of};
use crate::options::Shape;
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use dlog_core::LogId;
use dlog_groups::Answer as Told;

/// Now and then a client has nothing to say for so long: others lead by then.
const LONG_THINK_MS: u64 = 3_000;
/// So long a reader waits at least for an answer.
const PATIENCE: u64 = 300 * MILLISECOND;

impl World {
    /// There are coordinators: their clients begin.
    pub(crate) fn make_groups(&mut self) {
        if !self.groups.is_empty() {
            return;
        }
        for number in 0..self.options.groups {
            for commits in [true, false] {
                let client = self.groups.len();
                self.groups.push(GroupClient::new(number, commits));
                self.schedule
                    .after(self.client_random.u64(0..20) * MILLISECOND, Event::Group { client });
            }
        }
        match self.options.shape {
            Shape::Members => self.make_members(),
            Shape::Queues => self.make_workers(),
            _ => {}
        }
    }

    /// A client may ask something new.
    pub(crate) fn on_group(&mut self, client: usize) {
        if !matches!(self.phase, Phase::Safety | Phase::Core | Phase::Healed) {
            return;
        }
        // On a slow network, a queue's workers need most of the coordinator's time to finish.
        let yields = self.options.shape == Shape::Queues && self.phase != Phase::Safety;
        let most = if self.client_random.u8(0..16) == 0 || yields { LONG_THINK_MS } else { 60 };
        let think = self.client_random.u64(0..=most) * MILLISECOND;
        self.schedule.after(think, Event::Group { client });
        let now = self.schedule.now();
        if self.client_random.u8(0..4) == 0 {
            // It asks for the coordinator.
            let (log, known) = (self.groups[client].log, self.groups[client].node);
            self.groups[client].node = self.leader_said(log).unwrap_or(known);
        }
        let one = &mut self.groups[client];
        match one.question {
            None => one.question = Some(Question { since: now, at: -1 }),
            // Who only reads may ask another one at any time.
            Some(question) if !one.commits && now > question.since + PATIENCE => {}
            Some(_) => return,
        }
        self.ask_group(client);
    }

    /// The pause after a failed attempt is over. Its answer may have come after all, and the next
    /// commit may be under way: a second one could overtake it.
    pub(crate) fn on_resend_group(&mut self, client: usize, attempt: u64) {
        if self.groups[client].attempts == attempt {
            self.ask_group(client);
        }
    }

    /// Sends a client's question, for the first time or again: it has read on since. No commit
    /// is given up before a coordinator has taken it: the next one could overtake it.
    fn ask_group(&mut self, client: usize) {
        let one = &mut self.groups[client];
        let at = if one.commits {
            one.next_offset()
        } else {
            self.checkers.committed_offsets.seen(&one.group)
        };
        if one.commits {
            self.checkers.committed_offsets.sent(&one.group, at);
        }
        let Some(question) = &mut one.question else { return };
        question.at = at;
        one.attempts += 1;
        let (log, mut node, asker) =
            (one.log, one.node, Asker::Group { client, attempt: one.attempts });
        if !one.commits {
            one.fetches.insert(one.attempts, at);
            if self.options.shape == Shape::Groups && self.client_random.u8(0..4) == 0 {
                // As a client with old metadata does, it may reach a leader that was deposed.
                node = self.client_random.choice(self.directory.nodes_of(log)).unwrap_or(node);
            }
        }
        let request = one.request(&mut self.client_random, at);
        self.ask(node, Inbound::Group { log, asker, request });
    }

    pub(crate) fn on_group_answer(
        &mut self,
        client: usize,
        attempt: u64,
        answer: Answer,
    ) -> Result<(), Failure> {
        let one = &mut self.groups[client];
        let (log, question) = (one.log, one.question.filter(|_| one.attempts == attempt));
        // An answer that comes too late for the client must be right all the same.
        if let (Some(least), Answer::OfGroup(Ok(Told::Offsets(offsets)))) =
            (one.fetches.remove(&attempt), &answer)
        {
            let read = self.checkers.committed_offsets.read(&one.group, least, oldest(offsets));
            read.map_err(|what| Failure::correctness(what).about(log))?;
        }
        let Some(Question { since, at }) = question else { return Ok(()) };
        match answer {
            Answer::OfGroup(Ok(Told::Committed(results))) if results.iter().all(Result::is_ok) => {
                self.checkers.committed_offsets.acked(&one.group, at);
                self.counts.offset_commits += 1;
            }
            Answer::OfGroup(Ok(Told::Offsets(_))) => self.counts.offset_fetches += 1,
            Answer::OfGroup(other) => {
                return Err(
                    Failure::correctness(format!("{} was told {other:?}", one.group)).about(log)
                );
            }
            answer => {
                let hint = match answer {
                    Answer::Refused(error) => error.leader.map(number_of),
                    _ => None,
                };
                let node = hint.or_else(|| self.leader_said(log));
                let node = node.or_else(|| self.client_random.choice(self.directory.nodes_of(log)));
                self.groups[client].node = node.unwrap_or_default();
                let pause = self.client_random.u64(5..100) * MILLISECOND;
                self.schedule.after(pause, Event::ResendGroup { client, attempt });
                return Ok(());
            }
        }
        one.question = None;
        if since >= self.phase_since {
            self.fresh.insert(log);
        }
        Ok(())
    }

    /// Whether a log has clients.
    pub(crate) fn is_used(&self, log: LogId) -> bool {
        let has_group = self.groups.iter().any(|client| client.log == log);
        !log.has_state() || has_group || self.transactions.logs.contains(&log)
    }
}
