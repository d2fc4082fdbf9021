//! Every gRPC method: its path, what its caller needs, the listeners that serve it, and its handler.
//! A method that isn't listed is not served, so a new one can't be left unprotected.

use super::calls::{Coordinators, Services};
use super::handler::{Call, Handler, WithHeader};
use super::methods::Entry::{self, ChangesLogins, KnownLogin, Login, Role};
use super::methods::Method;
use super::peer_routes::PeerRoutes;
use super::{produce, streams};
use dlog_node::api::admin::{self, defaults, deletion, leaders};
use dlog_node::api::{cluster, copy, ids, kv, offsets, security};
use dlog_node_runtime::auth::Permission;
use dlog_protocol::dead_letter::BASE_OFFSET_HEADER;
use dlog_protocol::{CUT_OFF_HEADER, FEATURE_LEVEL_HEADER, v1};
use std::sync::Arc;

const VIEWER: Entry = Role(Permission::VIEWER);
const OPERATOR: Entry = Role(Permission::OPERATOR);
const ADMIN: Entry = Role(Permission::ADMIN);

type OfClient = Call<Arc<Services>>;
type OfCoordinator = Call<Coordinators>;
type OfNode = Call<PeerRoutes>;

/// The handler that passes the caller and the request to a coordinator's method, or to a function
/// of `dlog_node::api`.
macro_rules! to {
    ($api:ident.$method:ident) => {
        Handler::unary(|call: OfCoordinator, request| async move {
            call.api.$api.$method(&call.caller, request).await
        })
    };
    ($function:path) => {
        Handler::unary(|call: OfClient, request| async move {
            $function(call.context(), &call.caller, request).await
        })
    };
}

/// The handler with this body.
macro_rules! with {
    (|$call:ident: $kind:ty, $request:tt $(: $message:ty)?| $body:expr) => {
        Handler::unary(|$call: $kind, $request $(: $message)?| async move { $body })
    };
}

/// The services of clients stand in the order in which reflection lists them.
pub(super) fn all() -> Vec<Method> {
    let parts = [log(), admin(), cluster(), groups(), others(), queues(), security(), nodes()];
    parts.into_iter().flatten().collect()
}

#[rustfmt::skip]
fn log() -> Vec<Method> {
    vec![
        Method::client("Log/Produce", Login, Handler::stream(streams::produce)),
        Method::client("Log/Consume", Login, Handler::stream(streams::consume)),
        Method::client("Log/ListOffsets", Login, to!(offsets::list)).reads(),
        Method::client("Log/ProduceOnce", Login, with!(|call: OfClient, request| {
            produce::once(&call.api.log, &call.connection, &call.caller, request).await
        })),
    ]
}

#[rustfmt::skip]
fn admin() -> Vec<Method> {
    vec![
        Method::client("Admin/CreateTopic", Login, to!(admin::create)),
        Method::client("Admin/DeleteTopic", Login, to!(admin::delete)),
        Method::client("Admin/AlterTopic", Login, to!(admin::alter)).in_migration(),
        Method::client("Admin/ChangeReplicas", Login, to!(admin::change_replicas)),
        Method::client("Admin/AddPartitions", Login, to!(admin::add_partitions)),
        Method::client("Admin/TrimPartition", Login, to!(admin::trim::trim_partition)),
        Method::client("Admin/CompactPartition", Login, to!(admin::compact_partition)),
        Method::client("Admin/ListTopics", Login, to!(admin::list_topics))
            .reads().lists_partitions(),
        Method::client("Admin/ListPartitions", Login, to!(admin::list_partitions))
            .reads().lists_partitions(),
        Method::client("Admin/TransferLeadership", OPERATOR, to!(admin::transfer)),
        Method::client("Admin/MovePartition", OPERATOR, to!(admin::relocate)),
        Method::client("Admin/ChangeNode", OPERATOR, to!(admin::change_node)).in_migration(),
        Method::client("Admin/FinishUpgrade", OPERATOR, to!(admin::finish_upgrade)).in_migration(),
        Method::client("Admin/CheckTier", OPERATOR, with!(|call: OfClient, request| {
            admin::tier::check(call.context(), request).await
        })),
        Method::client("Admin/DescribeTopic", Login,
            with!(|call: OfClient, request: v1::DescribeTopicRequest| {
                admin::describe(call.context(), &call.caller, request.topic).await
            })).reads().in_migration(),
        Method::client("Admin/DescribeTier", Login,
            with!(|call: OfClient, request: v1::DescribeTierRequest| {
                admin::tier::describe(call.context(), &call.caller, request.topic).await
            })).reads().lists_partitions(),
        Method::client("Admin/AllocateProducerId", Login,
            with!(|call: OfClient, request: v1::AllocateProducerIdRequest| {
                let count = request.count.max(1);
                let (first, count) = admin::allocate_producer_ids(call.context(), count).await?;
                Ok(v1::AllocateProducerIdResponse { first_producer_id: first.0, count })
            })),
    ]
}

#[rustfmt::skip]
fn cluster() -> Vec<Method> {
    let all = [
        Method::client("Cluster/LocalTopics", Login, to!(cluster::local::topics)).lists_partitions(),
        Method::client("Cluster/LocalPositions", Login, to!(cluster::local::positions)),
        Method::client("Cluster/Metadata", Login, with!(|call: OfClient, request| {
            let answer = call.api.metadata.answer(&call.caller, request).await?;
            Ok(WithHeader(answer, CUT_OFF_HEADER, call.context().may_be_outdated().then_some(1)))
        })).in_migration(),
        Method::client("Cluster/Health", VIEWER,
            with!(|call: OfClient, request: v1::HealthRequest| {
                Ok(cluster::health(call.context(), request.max_age_ms).await)
            })).at_once(),
        Method::client("Cluster/Status", VIEWER,
            with!(|call: OfClient, request: v1::StatusRequest| {
                Ok(cluster::status(call.context(), request.max_age_ms).await)
            })).in_migration(),
        Method::client("Cluster/ListNodes", VIEWER,
            with!(|call: OfClient, request: v1::ListNodesRequest| {
                Ok(cluster::list_nodes(call.context(), request.max_age_ms).await)
            })).in_migration(),
        Method::client("Cluster/Placement", VIEWER, with!(|call: OfClient, _: v1::PlacementRequest| {
            Ok(cluster::placement(&call.context().catalogue()))
        })).lists_partitions(),
        Method::client("Cluster/NodeStats", VIEWER, with!(|call: OfClient, request| {
            Ok(cluster::node_stats(call.context(), &request))
        })).at_once(),
        Method::client("Cluster/Diagnose", VIEWER, with!(|call: OfClient, _: v1::DiagnoseRequest| {
            Ok(call.api.diagnostics.answer(call.context()))
        })).at_once(),
    ];
    all.map(Method::reads).into()
}

#[rustfmt::skip]
fn groups() -> Vec<Method> {
    vec![
        Method::both("Groups/JoinGroup", Handler::stream(streams::join_group)),
        Method::both("Groups/CommitPositions", to!(groups.commit)),
        Method::both("Groups/CommitCopied", to!(groups.commit_copied)),
        Method::both("Groups/DescribeCopied", to!(groups.describe_copied)).reads(),
        Method::both("Groups/ListGroups", to!(groups.list)).reads(),
        Method::both("Groups/DescribeGroup", to!(groups.describe)).reads(),
        Method::both("Groups/DeleteGroup", to!(groups.delete)),
        Method::both("Members/Heartbeat", to!(groups.heartbeat)),
        Method::both("Members/FetchPositions", to!(groups.fetch_positions)).reads(),
        Method::both("GroupMembers/ListWaiting", to!(groups.list_waiting)).reads(),
        Method::both("GroupMembers/RemoveMember", to!(groups.remove_member)),
        Method::both("Transactions/Init", to!(transactions.init)),
        Method::both("Transactions/AddPositions", to!(transactions.add_positions)),
        Method::both("Transactions/End", to!(transactions.end)),
        Method::both("Transactions/List", to!(transactions.list)).reads(),
        Method::both("Transactions/Describe", to!(transactions.describe)).reads(),
        Method::both("Transactions/Abort", to!(transactions.abort)),
        Method::both("Transactions/Cut", to!(transactions.cut)),
    ]
}

#[rustfmt::skip]
fn others() -> Vec<Method> {
    vec![
        // Ids need no other node.
        Method::client("Ids/Next", KnownLogin, with!(|call: OfClient, request: v1::NextIdsRequest| {
            let ids = ids::next(call.context(), &call.caller, request.count).await?;
            Ok(v1::NextIdsResponse { ids })
        })).at_once(),
        Method::client("Kv/Get", Login, to!(kv::get)).reads(),
        Method::client("Kv/List", Login, to!(kv::list)).reads(),
        Method::client("Kv/AppendIf", Login, with!(|call: OfClient, request| {
            produce::append_if(&call.api.log, &call.caller, request).await
        })),
        Method::client("Copies/Copy", Login, to!(copy::append)),
        Method::client("Copies/NoteCopies", Login, to!(copy::notes::note)),
        Method::client("Copies/DescribeCopies", Login,
            with!(|call: OfClient, _: v1::DescribeCopiesRequest| {
                copy::notes::describe(call.context(), &call.caller).await
            })).reads(),
        Method::client("Defaults/AlterDefaults", OPERATOR, to!(defaults::alter)),
        Method::client("Defaults/DescribeDefaults", VIEWER, with!(|call: OfClient, request| {
            defaults::describe(call.context(), request).await
        })).reads(),
        Method::client("Replicas/Salvage", Login, to!(cluster::salvage::read)).reads(),
        Method::client("Replicas/DescribeDeletion", Login, to!(deletion::describe))
            .reads().in_migration(),
        Method::client("Leaders/Describe", Login, to!(leaders::describe)).reads(),
    ]
}

#[rustfmt::skip]
fn queues() -> Vec<Method> {
    vec![
        Method::both("Queues/Configure", to!(queues.configure)),
        Method::both("Queues/Describe", to!(queues.describe)).reads(),
        Method::both("Queues/Take", Handler::stream(streams::take)).not_for_nodes(),
        Method::both("Queues/Settle", to!(queues.settle)),
        Method::both("Queues/ListLocal", to!(queues.list_local)).reads(),
        Method::both("Jobs/ListJobs", to!(queues.list_jobs)).reads(),
        Method::both("Jobs/Preset", to!(queues.preset)),
        Method::both("Jobs/ChangeDeadJobs", to!(queues.change_dead_jobs)),
        Method::both("DeadJobs/Describe", to!(queues.describe_details)).reads(),
        Method::both("DeadJobs/ListLetters", to!(queues.list_letters)).reads(),
        Method::both("DeadJobs/ChangeLetters", to!(queues.change_letters)),
        Method::both("DelayedJobs/Discard", to!(queues.discard_delayed)),
        Method::both("DelayedJobs/ListReady", to!(queues.list_ready)).reads(),
        Method::both("UnfinishedJobs/Hurry", to!(queues.hurry)),
        Method::both("UnfinishedJobs/ListSoonest", to!(queues.list_soonest)).reads(),
        Method::both("UnfinishedJobs/ListFailures", to!(queues.list_failures)).reads(),
        Method::both("UnfinishedJobs/Save", to!(queues.save_jobs)),
        Method::both("UnfinishedJobs/Restore", to!(queues.restore_jobs)),
    ]
}

#[rustfmt::skip]
fn security() -> Vec<Method> {
    vec![
        Method::client("Security/ChangeAccess", ChangesLogins, to!(security::change::change)),
        Method::client("Security/WhoAmI", Login, with!(|call: OfClient, _: v1::WhoAmIRequest| {
            // The schema commands of version 0.9 refuse to work without this header.
            let level = call.context().catalogue().level();
            let own = security::who_am_i(call.context(), &call.caller);
            Ok(WithHeader(own, FEATURE_LEVEL_HEADER, Some(level.into())))
        })).reads(),
        Method::client("Security/DescribeAccess", ADMIN,
            with!(|call: OfClient, _: v1::DescribeAccessRequest| {
                Ok(security::describe_access(call.context()).await)
            })).reads(),
        Method::client("Security/Audit", ADMIN, with!(|call: OfClient, request: v1::AuditRequest| {
            Ok(security::audit(call.context(), request.user.as_deref()))
        })).reads(),
    ]
}

#[rustfmt::skip]
fn nodes() -> Vec<Method> {
    macro_rules! peer {
        (|$api:ident, $request:ident| $body:expr) => {
            with!(|call: OfNode, $request| { let $api = &call.api.node; $body })
        };
    }
    macro_rules! queue {
        (|$api:ident, $request:ident| $body:expr) => {
            with!(|call: OfCoordinator, $request| { let $api = &call.api.queues; $body })
        };
    }
    macro_rules! transaction {
        (|$api:ident, $request:ident| $body:expr) => {
            with!(|call: OfNode, $request| {
                let $api = &call.api.coordinators()?.transactions;
                $body
            })
        };
    }
    vec![
        Method::node("Peer/Bootstrap", peer!(|api, request| Ok(api.bootstrap(&request)))),
        Method::node("Peer/Join", with!(|call: OfNode, request| {
            call.api.node.join(&call.connection.transport, request).await
        })),
        Method::node("Peer/Forward", with!(|call: OfNode, request| {
            call.api.node.forward(&call.connection.transport, request).await
        })),
        Method::node("Peer/Digests", peer!(|api, request| api.digests(request).await)),
        Method::node("Peer/Unread", peer!(|api, request| api.unread(request).await)),
        Method::node("Peer/Ages", peer!(|api, request| api.ages(&request))),
        Method::node("Peer/Echo", peer!(|api, request| api.echo(request))),
        Method::node("Peer/AccessReport", peer!(|api, request| api.access_report(&request))),
        Method::node("Peer/CheckTransaction", transaction!(|api, it| api.check_transaction(it).await)),
        Method::node("Peer/WriteMarker", transaction!(|api, it| api.write_marker(it).await)),
        Method::node("Peer/CutStep", transaction!(|api, request| api.cut_step(request).await)),
        Method::node("Peer/ProbeTier", peer!(|api, request| api.probe_tier(&request).await)),
        Method::node("Peer/TierReport", peer!(|api, request| api.tier_report(request).await)),
        Method::node("Peer/NodeReport", peer!(|api, request| api.node_report(&request).await)),
        Method::node("RecoveryPeer/Probe", peer!(|api, request| api.probe_history(&request))),
        Method::node("RelayPeer/Report", peer!(|api, request| api.relay_report(request).await)),
        Method::node("LeaderPeer/Judge", peer!(|api, request| api.judge(&request))),
        Method::inner("QueuePeer/Exchange", queue!(|api, it| api.answer_exchange(&it).await)),
        Method::inner("QueuePeer/Bury", queue!(|api, it| api.answer_burial(&it).await)),
        Method::inner("QueuePeer/Locate", queue!(|api, topics| Ok(api.locate(&topics).await))),
        Method::inner("QueuePeer/Append", queue!(|api, letters| {
            let first = api.append(letters).await?;
            Ok(WithHeader(v1::AppendLettersResponse {}, BASE_OFFSET_HEADER, Some(first.0)))
        })),
        Method::inner("LetterPeer/Search", queue!(|api, it| api.answer_search(&it).await)),
        Method::inner("JobPeer/SearchTimes", queue!(|api, it| api.answer_time_search(&it).await)),
        Method::inner("JobPeer/FindStarts", queue!(|api, message| api.answer_starts(&message))),
    ]
}
