//! A proposal of a chain never overtakes an earlier one that must be sent again.

use crate::cluster::{others, three, three_at_rest};
use bytes::Bytes;
use dlog_consensus::{Acks, Chain, Input, Proposal, ReplicaOptions};
use dlog_core::error::{ErrorCode, Outcome};
use dlog_core::{Offset, ReplicaId, RequestId};
use dlog_sim::harness::cluster::{Cluster, named, proposal};

fn linked(chain: &Chain, batch: Bytes) -> Proposal {
    Proposal { chain: Some(chain.clone()), ..proposal(batch, Acks::Quorum) }
}

fn send(cluster: &mut Cluster, leader: ReplicaId, chain: &Chain, text: &str) -> RequestId {
    let request = cluster.propose_all(leader, vec![linked(chain, named(text, None))])[0];
    cluster.settle();
    request
}

#[test]
fn a_batch_that_fits_is_refused_behind_one_that_does_not() {
    let options = ReplicaOptions {
        append_bytes_max: 100,
        uncommitted_bytes_max: 400,
        ..ReplicaOptions::default()
    };
    let (mut cluster, leader) = three(41, options);
    cluster.settle();
    let chain = Chain::default();
    let mut proposals =
        Vec::from(["a", &"b".repeat(400), "c"].map(|text| linked(&chain, named(text, None))));
    proposals.push(proposal(named("of another sender", None), Acks::Quorum));
    let requests = cluster.propose_all(leader, proposals);
    cluster.settle();
    let late = send(&mut cluster, leader, &chain, "d");
    for request in [requests[1], requests[2], late] {
        let error = cluster.error(request);
        assert_eq!((error.code, error.outcome), (ErrorCode::Overloaded, Outcome::Rejected));
    }
    let again = send(&mut cluster, leader, &Chain::default(), "e");
    assert_eq!(
        [requests[0], requests[3], again].map(|request| cluster.appended(request).base_offset.0),
        [0, 1, 2]
    );
    cluster.heal_and_check();
}

#[test]
fn a_chain_ends_with_its_term_even_if_the_leader_comes_back() {
    let (mut cluster, leader) = three_at_rest(42);
    let (chain, other) = (Chain::default(), others(leader)[0]);
    let first = send(&mut cluster, leader, &chain, "a");
    cluster.appended(first);
    for (from, to) in [(leader, other), (other, leader)] {
        cluster.step(from, Input::TransferLeadership { to: Some(to) });
        cluster.run_until("the transfer", |cluster| cluster.leads(to));
        cluster.settle();
    }
    let second = send(&mut cluster, leader, &chain, "b");
    assert_eq!(
        (cluster.error(second).code, cluster.error(second).outcome),
        (ErrorCode::NotLeader, Outcome::Rejected)
    );
    let again = send(&mut cluster, leader, &Chain::default(), "c");
    assert_eq!(cluster.appended(again).base_offset, Offset(1));
    cluster.heal_and_check();
}

#[test]
fn a_lasting_refusal_does_not_end_a_chain() {
    let (mut cluster, leader) = three_at_rest(43);
    let chain = Chain::default();
    let proposals =
        [named("a", Some((1, 0, 5))), named("b", None)].map(|batch| linked(&chain, batch));
    let requests = cluster.propose_all(leader, proposals.into());
    cluster.settle();
    assert_eq!(cluster.error(requests[0]).code, ErrorCode::UnknownProducerId);
    assert_eq!(cluster.appended(requests[1]).base_offset, Offset(0));
    cluster.heal_and_check();
}
