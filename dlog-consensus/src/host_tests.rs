//! Three hosts with one replica each, where every write is durable and every message there at once.

use crate::host::HostOutputs;
use crate::{
    Acks, Host, Input, Membership, MessageKind, Output, PeerMessage, Proposal, ReplicaOptions,
};
use dlog_core::batch::BatchBuilder;
use dlog_core::write::{Create, LogPoint};
use dlog_core::{
    Codec, LogId, LogIndex, MonotonicTime, NodeId, Record, ReplicaId, RequestId, Term,
};
use std::collections::BTreeMap;
use std::time::Duration;

fn replica_id(number: usize) -> ReplicaId {
    ReplicaId::new(NodeId(number as u32 + 1), 7)
}

struct Hosts {
    hosts: Vec<Host>,
    now: MonotonicTime,
    sent: Vec<PeerMessage>,
    /// No tick is held back, and every message is stepped.
    plain: bool,
    /// Those that are cut off.
    cut: Vec<usize>,
}

impl Hosts {
    fn new(options: &ReplicaOptions) -> Hosts {
        let now = MonotonicTime(1);
        let mut hosts = Hosts {
            hosts: (0..3).map(Host::new).collect(),
            now,
            sent: Vec::new(),
            plain: false,
            cut: Vec::new(),
        };
        let membership = Membership::of_voters((0..3).map(replica_id)).encode();
        for number in 0..3 {
            let mut out = Vec::new();
            let create = Create {
                intent: LogIndex(1),
                membership: membership.clone(),
                start: LogPoint::default(),
            };
            let host = &mut hosts.hosts[number];
            host.create(now, options.clone(), replica_id(number), LogId(9), create, &mut out)
                .expect("valid");
            hosts.carry_out(out);
        }
        hosts
    }

    fn step(&mut self, number: usize, input: Input) {
        let mut out = Vec::new();
        self.hosts[number].step(self.now, replica_id(number), input, &mut out);
        self.carry_out(out);
    }

    fn carry_out(&mut self, out: HostOutputs) {
        for (replica, output) in out {
            match output {
                Output::Write { id, .. } => {
                    self.step(replica.node().0 as usize - 1, Input::Persisted { write: id });
                }
                Output::Send { message } => self.deliver(message),
                _ => {}
            }
        }
    }

    fn deliver(&mut self, message: PeerMessage) {
        self.sent.push(message.clone());
        let [from, to] = [message.from, message.to].map(|replica| replica.node().0 as usize - 1);
        if self.cut.contains(&from) || self.cut.contains(&to) {
            return;
        }
        let mut out = Vec::new();
        match self.plain {
            true => _ = self.hosts[to].step(self.now, message.to, Input::Peer(message), &mut out),
            false => _ = self.hosts[to].receive(self.now, message, &mut out),
        }
        self.carry_out(out);
    }

    fn tick(&mut self) {
        self.now = self.now.plus(Duration::from_millis(50));
        for number in 0..3 {
            let mut out = Vec::new();
            match self.plain {
                true => {
                    _ = self.hosts[number].step(self.now, replica_id(number), Input::Tick, &mut out)
                }
                false => self.hosts[number].tick_all(self.now, &mut out),
            }
            self.carry_out(out);
        }
    }

    fn commits(&self) -> Vec<LogIndex> {
        let commit = |(number, host): (usize, &Host)| {
            host.get(replica_id(number)).expect("here").progress().commit
        };
        self.hosts.iter().enumerate().map(commit).collect()
    }

    fn append(&mut self) {
        self.step(0, proposal());
    }
}

fn proposal() -> Input {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(&Record::default()).expect("fits");
    let proposal = Proposal {
        request: RequestId(1),
        batch: batch.build().expect("a batch"),
        append_time: None,
        any_first_sequence: false,
        keys: None,
        guard: None,
        after: None,
        chain: None,
        transaction: None,
        bound: crate::SizeLimit::default(),
        acks: Acks::Quorum,
    };
    Input::ProposeAll(vec![proposal])
}

#[test]
fn an_idle_leader_without_followers_is_hardly_ticked_and_still_commits() {
    let mut hosts = Hosts::new(&ReplicaOptions::of_node());
    let mut alone = Host::new(0);
    let membership = Membership::of_voters([replica_id(0)]).encode();
    let create = Create { intent: LogIndex(1), membership, start: LogPoint::default() };
    let mut out = Vec::new();
    alone
        .create(hosts.now, ReplicaOptions::of_node(), replica_id(0), LogId(9), create, &mut out)
        .expect("valid");
    hosts.hosts[0] = alone;
    hosts.cut = vec![0];
    hosts.carry_out(out);
    (0..100).for_each(|_| hosts.tick());
    let mut deadlines = std::collections::BTreeSet::new();
    for _ in 0..1000 {
        hosts.tick();
        deadlines.insert(hosts.hosts[0].replicas[&replica_id(0)].deadline);
    }
    assert!(deadlines.len() <= 7, "{deadlines:?}");
    let before = hosts.commits()[0];
    hosts.append();
    assert_eq!(hosts.commits()[0].0, before.0 + 1);
}

/// A record costs an append and an answer for each follower; the next one tells them that it is
/// committed, or a notice.
#[test]
fn followers_learn_the_commit_with_the_next_append_or_a_notice() {
    let wait = Duration::from_millis(1);
    let mut hosts =
        Hosts::new(&ReplicaOptions { commit_notice_after: wait, ..ReplicaOptions::default() });
    hosts.step(0, Input::Campaign);
    hosts.append();
    hosts.sent.clear();
    hosts.now = hosts.now.plus(wait / 2);
    hosts.append();
    let [leader, follower, _] = hosts.commits()[..] else { unreachable!("three hosts") };
    assert_eq!(leader, follower.next(), "they know of the one before");
    assert_eq!(hosts.sent.len(), 4, "{:?}", hosts.sent);
    assert_eq!(
        hosts.hosts[0].commit_notice_due(),
        Some(hosts.now.plus(wait)),
        "counted from the newest"
    );
    for (later, told) in [(wait / 2, false), (wait / 2, true)] {
        hosts.now = hosts.now.plus(later);
        let mut out = Vec::new();
        hosts.hosts[0].send_commit_notices(hosts.now, &mut out);
        hosts.carry_out(out);
        assert_eq!(hosts.commits() == [leader; 3], told);
    }
    assert_eq!(hosts.hosts[0].commit_notice_due(), None);
    assert_eq!(hosts.sent.len(), 6, "a notice gets no answer: {:?}", hosts.sent);
}

/// The answer to a notice would also have stood for an earlier one that was lost.
#[test]
fn a_leader_learns_the_end_of_a_follower_whose_answer_was_lost_before_a_notice() {
    let wait = Duration::from_millis(1);
    let mut hosts =
        Hosts::new(&ReplicaOptions { commit_notice_after: wait, ..ReplicaOptions::default() });
    hosts.step(0, Input::Campaign);
    hosts.append();
    hosts.cut = vec![2];
    hosts.append();
    let append = hosts
        .sent
        .iter()
        .rfind(|message| message.to == replica_id(2))
        .expect("it was sent")
        .clone();
    hosts.step(2, Input::Peer(append));
    hosts.cut.clear();
    hosts.step(0, Input::SendCommitNotice);
    let commit = hosts.commits()[0];
    assert_eq!(hosts.commits(), [commit; 3]);
    let matched =
        |hosts: &Hosts| hosts.hosts[0].get(replica_id(0)).expect("here").status().peers[2].matched;
    assert_eq!(matched(&hosts).next(), commit);
    (0..ReplicaOptions::default().heartbeat_ticks).for_each(|_| hosts.tick());
    assert_eq!(matched(&hosts), commit);
}

#[test]
fn without_a_wait_followers_learn_the_commit_at_once() {
    let mut hosts = Hosts::new(&ReplicaOptions::default());
    hosts.step(0, Input::Campaign);
    hosts.append();
    assert_eq!(hosts.hosts[0].commit_notice_due(), None);
    let commits = hosts.commits();
    assert!(commits[0] > LogIndex(1) && commits.iter().all(|commit| *commit == commits[0]));
}

/// What replicas at rest are spared must not be seen: the same messages at the same ticks, while
/// all is well, while one is cut off, and when the leader has no majority any more.
#[test]
fn at_rest_the_same_is_said_as_if_every_tick_were_stepped() {
    for heartbeat_ticks in [1, 2, 3, 4] {
        let options = ReplicaOptions { heartbeat_ticks, ..ReplicaOptions::default() };
        let mut both = [false, true].map(|plain| Hosts { plain, ..Hosts::new(&options) });
        for hosts in &mut both {
            hosts.step(0, Input::Campaign);
            hosts.append();
        }
        let (mut beats, mut told) = (0, [(); 3].map(|()| BTreeMap::new()));
        for tick in 0..250 {
            let said = both.each_mut().map(|hosts| {
                hosts.cut = match tick {
                    50..75 => vec![1],
                    100..130 => vec![1, 2],
                    _ => Vec::new(),
                };
                if tick == 160 {
                    hosts.step(0, Input::Unreachable { peer: replica_id(1) });
                }
                hosts.tick();
                std::mem::take(&mut hosts.sent)
            });
            assert_eq!(said[0], said[1], "tick {tick}, a heartbeat every {heartbeat_ticks}");
            beats += said[0].len();
            for (host, told) in both[0].hosts.iter_mut().zip(&mut told).filter(|_| tick % 7 == 0) {
                host.collect_statuses(told);
                let now = host.replicas().map(|replica| (replica.id(), replica.status())).collect();
                assert_eq!(*told, now, "tick {tick}: what is told of those at rest");
            }
        }
        assert!(beats > 100, "{beats} messages in all");
    }
}

/// Else every short break between two nodes would make their partitions at rest costly until the
/// next record.
#[test]
fn a_follower_at_rest_is_heard_without_a_step_after_a_broken_connection() {
    let mut hosts = Hosts { plain: true, ..Hosts::new(&ReplicaOptions::default()) };
    hosts.step(0, Input::Campaign);
    let (from, to) = (replica_id(1), replica_id(0));
    for is_broken in [false, true] {
        if is_broken {
            hosts.step(0, Input::Unreachable { peer: from });
        }
        for _ in 0..ReplicaOptions::default().heartbeat_ticks {
            hosts.tick();
        }
        let replica = &mut hosts.hosts[0].replicas.get_mut(&to).expect("here").replica;
        let status = replica.status();
        let parties = (status.log, from, to);
        let answer = PeerMessage::blank(
            MessageKind::HeartbeatResponse,
            parties,
            status.term,
            LogIndex::ZERO,
        );
        assert!(replica.receive_quiescent_answer(&answer, 0), "the connection broke: {is_broken}");
    }
}

/// Logs that are created after a topic was deleted have a first term above 0.
#[test]
fn a_leader_sends_entries_before_its_own_sync_whatever_its_first_term() {
    for first_term in [Term::ZERO, Term(70)] {
        let (mut hosts, mut out) =
            (Hosts::new(&ReplicaOptions { first_term, ..ReplicaOptions::default() }), Vec::new());
        hosts.step(0, Input::Campaign);
        hosts.hosts[0].step(hosts.now, replica_id(0), proposal(), &mut out);
        let sent = out.iter().filter(
            |(_, it)| matches!(it, Output::Send { message } if !message.entries.is_empty()),
        );
        assert_eq!(sent.count(), 2, "first term {first_term}");
    }
}
