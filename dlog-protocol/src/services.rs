//! Creates the clients and servers of every service, with the same limit on message sizes on both
//! sides.

use crate::v1;
use dlog_core::limits::GRPC_MESSAGE_BYTES_MAX;
use tonic::transport::Channel;

/// Makes, for each service, one function for its client and one for its server.
macro_rules! bounded {
    ($($client:ident, $server:ident: $module_client:ident::$client_type:ident, $module_server:ident::$server_type:ident, $trait:ident;)+) => {
        $(
            /// A client of this service that sends and accepts messages up to
            /// [`GRPC_MESSAGE_BYTES_MAX`].
            pub fn $client(channel: Channel) -> v1::$module_client::$client_type<Channel> {
                v1::$module_client::$client_type::new(channel)
                    .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
                    .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            }

            /// A server of this service that sends and accepts messages up to
            /// [`GRPC_MESSAGE_BYTES_MAX`].
            pub fn $server<T: v1::$module_server::$trait>(service: T) -> v1::$module_server::$server_type<T> {
                v1::$module_server::$server_type::new(service)
                    .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
                    .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            }
        )+
    };
}

bounded! {
    log_client, log_server: log_client::LogClient, log_server::LogServer, Log;
    admin_client, admin_server: admin_client::AdminClient, admin_server::AdminServer, Admin;
    cluster_client, cluster_server: cluster_client::ClusterClient, cluster_server::ClusterServer, Cluster;
    groups_client, groups_server: groups_client::GroupsClient, groups_server::GroupsServer, Groups;
    members_client, members_server: members_client::MembersClient, members_server::MembersServer, Members;
    group_members_client, group_members_server: group_members_client::GroupMembersClient, group_members_server::GroupMembersServer, GroupMembers;
    transactions_client, transactions_server: transactions_client::TransactionsClient, transactions_server::TransactionsServer, Transactions;
    ids_client, ids_server: ids_client::IdsClient, ids_server::IdsServer, Ids;
    kv_client, kv_server: kv_client::KvClient, kv_server::KvServer, Kv;
    copies_client, copies_server: copies_client::CopiesClient, copies_server::CopiesServer, Copies;
    defaults_client, defaults_server: defaults_client::DefaultsClient, defaults_server::DefaultsServer, Defaults;
    replicas_client, replicas_server: replicas_client::ReplicasClient, replicas_server::ReplicasServer, Replicas;
    leaders_client, leaders_server: leaders_client::LeadersClient, leaders_server::LeadersServer, Leaders;
    leader_peer_client, leader_peer_server:
        leader_peer_client::LeaderPeerClient, leader_peer_server::LeaderPeerServer, LeaderPeer;
    queues_client, queues_server: queues_client::QueuesClient, queues_server::QueuesServer, Queues;
    dead_jobs_client, dead_jobs_server: dead_jobs_client::DeadJobsClient, dead_jobs_server::DeadJobsServer, DeadJobs;
    delayed_jobs_client, delayed_jobs_server:
        delayed_jobs_client::DelayedJobsClient, delayed_jobs_server::DelayedJobsServer, DelayedJobs;
    unfinished_jobs_client, unfinished_jobs_server:
        unfinished_jobs_client::UnfinishedJobsClient,
        unfinished_jobs_server::UnfinishedJobsServer, UnfinishedJobs;
    job_peer_client, job_peer_server:
        job_peer_client::JobPeerClient, job_peer_server::JobPeerServer, JobPeer;
    jobs_client, jobs_server: jobs_client::JobsClient, jobs_server::JobsServer, Jobs;
    letter_peer_client, letter_peer_server: letter_peer_client::LetterPeerClient, letter_peer_server::LetterPeerServer, LetterPeer;
    queue_peer_client, queue_peer_server: queue_peer_client::QueuePeerClient, queue_peer_server::QueuePeerServer, QueuePeer;
    security_client, security_server: security_client::SecurityClient, security_server::SecurityServer, Security;
    peer_client, peer_server: peer_client::PeerClient, peer_server::PeerServer, Peer;
    recovery_peer_client, recovery_peer_server: recovery_peer_client::RecoveryPeerClient, recovery_peer_server::RecoveryPeerServer, RecoveryPeer;
    relay_peer_client, relay_peer_server: relay_peer_client::RelayPeerClient, relay_peer_server::RelayPeerServer, RelayPeer;
}
