//! Compiles the published .proto files. protox parses them, so no protoc is needed on the machine.

use prost::Message;
use std::path::PathBuf;

const FILES: [&str; 22] = [
    "dlog/v1/common.proto",
    "dlog/v1/log.proto",
    "dlog/v1/admin.proto",
    "dlog/v1/cluster.proto",
    "dlog/v1/groups.proto",
    "dlog/v1/group_members.proto",
    "dlog/v1/transactions.proto",
    "dlog/v1/ids.proto",
    "dlog/v1/kv.proto",
    "dlog/v1/copies.proto",
    "dlog/v1/defaults.proto",
    "dlog/v1/replicas.proto",
    "dlog/v1/leaders.proto",
    "dlog/v1/queues.proto",
    "dlog/v1/jobs.proto",
    "dlog/v1/dead_jobs.proto",
    "dlog/v1/delayed_jobs.proto",
    "dlog/v1/unfinished_jobs.proto",
    "dlog/v1/security.proto",
    "dlog/v1/peer.proto",
    "dlog/v1/recoveries.proto",
    "dlog/v1/links.proto",
];

/// These are `non_exhaustive`. Any other message may gain fields too, so programs build it with
/// `..Default::default()`.
const EXTENSIBLE: [&str; 34] = [
    "NodeHistory",
    "QueueDetails",
    "LetterRange",
    "Death",
    "ListLettersRequest",
    "ListLettersResponse",
    "LetterChange",
    "ChangeLettersRequest",
    "ChangeLettersResponse",
    "DiscardDelayedRequest",
    "DiscardDelayedResponse",
    "DescribeLeaderRequest",
    "LeaderDescription",
    "FollowerReason",
    "JudgeRequest",
    "JudgeResponse",
    "NodeCondition",
    "PartitionDelays",
    "ListWaitingRequest",
    "ListWaitingResponse",
    "WaitingMember",
    "RemoveMemberRequest",
    "RemoveMemberResponse",
    "HurryRequest",
    "HurryResponse",
    "ListSoonestRequest",
    "ListFailuresRequest",
    "ListFailuresResponse",
    "SavedState",
    "SavedJobs",
    "SaveJobsRequest",
    "SaveJobsResponse",
    "RestoreJobsRequest",
    "RestoreJobsResponse",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(FILES, ["proto"])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("dlog_descriptor.bin"), descriptors.encode_to_vec())?;
    // `bytes(".")`: payloads stay shared buffers from the socket to the disk. `btree_map`: settings
    // in a stable order. `boxed`: nearly all messages come without a snapshot, and thousands a
    // second are moved about.
    let config = tonic_prost_build::configure()
        .bytes(".")
        .btree_map(".")
        .boxed(".dlog.v1.RaftMessage.snapshot");
    let config = EXTENSIBLE.iter().fold(config, |it, name| {
        it.type_attribute(format!(".dlog.v1.{name}"), "#[non_exhaustive]")
    });
    config
        .skip_debug([".dlog.v1.NewPassword"])
        .codec_path("crate::codec::Codec")
        .compile_fds(descriptors)?;
    Ok(())
}
