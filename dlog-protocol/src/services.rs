//! Creates the clients of every service, with the nodes' limit on message sizes.

use crate::v1;
use dlog_core::limits::GRPC_MESSAGE_BYTES_MAX;
use tonic::transport::Channel;

/// Makes a function for each service, which has the name of its client's module.
macro_rules! bounded {
    ($($module:ident::$client:ident,)+) => {
        $(
            /// A client of this service that sends and accepts messages up to
            /// [`GRPC_MESSAGE_BYTES_MAX`].
            pub fn $module(channel: Channel) -> v1::$module::$client<Channel> {
                v1::$module::$client::new(channel)
                    .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
                    .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            }
        )+
    };
}

bounded! {
    log_client::LogClient,
    admin_client::AdminClient,
    cluster_client::ClusterClient,
    groups_client::GroupsClient,
    members_client::MembersClient,
    group_members_client::GroupMembersClient,
    transactions_client::TransactionsClient,
    ids_client::IdsClient,
    kv_client::KvClient,
    copies_client::CopiesClient,
    defaults_client::DefaultsClient,
    replicas_client::ReplicasClient,
    leaders_client::LeadersClient,
    leader_peer_client::LeaderPeerClient,
    queues_client::QueuesClient,
    dead_jobs_client::DeadJobsClient,
    delayed_jobs_client::DelayedJobsClient,
    unfinished_jobs_client::UnfinishedJobsClient,
    job_peer_client::JobPeerClient,
    jobs_client::JobsClient,
    letter_peer_client::LetterPeerClient,
    queue_peer_client::QueuePeerClient,
    security_client::SecurityClient,
    peer_client::PeerClient,
    recovery_peer_client::RecoveryPeerClient,
    relay_peer_client::RelayPeerClient,
}
