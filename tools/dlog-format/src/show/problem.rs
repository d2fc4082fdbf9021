//! Prints an error: the chain of causes with node, stage and outcome, then the command to try next.

use crate::exit::{Exit, ExitError};
use crate::out;
use dlog_core::error::{ErrorCode, ErrorDetail, ErrorReason};
use dlog_core::text::escape;

/// Prints an error on standard error and returns the exit code. A closed standard output isn't an
/// error.
pub fn tell(error: &anyhow::Error) -> Exit {
    if error.chain().any(|cause| cause.is::<out::Closed>()) {
        return Exit::Done;
    }
    out::note(text(error));
    Exit::of_error(error)
}

/// The error and the next command, without a newline at the end.
pub fn text(error: &anyhow::Error) -> String {
    // A node's message is one line, and may hold names that another user chose.
    let shown = |cause: &(dyn std::error::Error + 'static)| match detail(cause) {
        Some(_) => escape(&cause.to_string()).into_owned(),
        None => cause.to_string(),
    };
    let mut text = format!("error: {}", Vec::from_iter(error.chain().map(shown)).join(": "));
    // The deepest cause shows best what helps, since a timeout comes before its reason.
    if let Some(next) = error.chain().filter_map(next_for).last() {
        text.push_str(&format!("\nnext: {next}"));
    } else if !text.contains("\nnext: ")
        && error
            .chain()
            .any(|cause| cause.downcast_ref::<ExitError>().is_some_and(|e| e.exit == Exit::Usage))
    {
        text.push_str("\nnext: dlog --help, or --help after the command");
    }
    text
}

fn detail<'a>(cause: &'a (dyn std::error::Error + 'static)) -> Option<&'a ErrorDetail> {
    cause.downcast_ref().or_else(|| cause.downcast_ref().map(dlog_client::Error::detail))
}

fn next_for(cause: &(dyn std::error::Error + 'static)) -> Option<&'static str> {
    match cause.downcast_ref::<dlog_client::Error>() {
        // Its code says that a disk is damaged, which `dlog verify` would not find.
        Some(error) if error.unverified().is_some() => error.hint(),
        _ => next_step(detail(cause)?),
    }
}

/// As [`next_command`], but by the error's reason if it has one.
pub fn next_step(detail: &ErrorDetail) -> Option<&'static str> {
    match detail.reason {
        Some(ErrorReason::TopicFull) => Some(
            "raise retention.bytes with `dlog topic alter`, or run `dlog topic trim NAME \
             --finished`, which deletes no record that a queue or a group needs",
        ),
        Some(ErrorReason::MirrorTopic) => {
            Some("write to its source, or end the move with `dlog mirror promote`")
        }
        Some(ErrorReason::ClockWrong) => {
            Some("check the time on the machine of the node that is named")
        }
        Some(ErrorReason::NotAQueue) => {
            Some("`dlog queue create` turns a group without members into a queue")
        }
        Some(ErrorReason::NotATable | ErrorReason::KeyNotFound | ErrorReason::ConditionFailed) => {
            None
        }
        // The codes of these errors are those of a damaged disk, and of a node that is down.
        Some(ErrorReason::TieredStorage) => Some(
            "`dlog tier check` tests the store from every node, and `dlog tier status` shows what \
             it should have",
        ),
        _ => next_command(detail.code),
    }
}

/// The command to suggest after an error of a server or the client.
pub fn next_command(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnknownTopic => {
            "`dlog topic list` shows the topics, `dlog topic create NAME` creates one"
        }
        ErrorCode::UnknownPartition => "`dlog topic describe NAME` shows its partitions",
        ErrorCode::TopicExists => {
            "`dlog topic describe NAME` shows it; `topic create --if-not-exists` accepts an \
             existing topic"
        }
        ErrorCode::OffsetOutOfRange => {
            "`dlog offsets TOPIC` shows where each partition begins and ends"
        }
        ErrorCode::NoLeader
        | ErrorCode::NotLeader
        | ErrorCode::NotInSync
        | ErrorCode::NotYetAvailable
        | ErrorCode::Timeout
        | ErrorCode::DiskFull => "`dlog cluster health` says what is wrong and what helps",
        ErrorCode::Unavailable | ErrorCode::ShuttingDown => {
            "`dlog cluster health -s HOST:PORT` with a node that runs (`dlog serve --dev` is at \
             localhost:9092); `dlog dev` starts a cluster to try things out"
        }
        ErrorCode::Overloaded => "try again a little later, or send more slowly",
        ErrorCode::BatchTooLarge => {
            "`dlog topic describe NAME` shows max.batch.bytes; `dlog topic alter NAME --config \
             max.batch.bytes=16MiB` raises it to the most"
        }
        ErrorCode::CorruptData => {
            "stop the node that is named and run `dlog verify --data-dir DIR` on its data"
        }
        ErrorCode::WrongCluster => {
            "give -s the address of a node of the cluster that you mean; if it is one, check its \
             nodes' --advertise"
        }
        ErrorCode::SingleNotAllowed => {
            "`dlog serve --single` lets a single-node cluster accept records"
        }
        ErrorCode::UnknownNode => "`dlog node list` shows the nodes",
        ErrorCode::UnknownGroup => "`dlog group list` shows the groups",
        ErrorCode::GroupInUse => "`dlog group describe NAME --members` shows its active members",
        ErrorCode::Internal
        | ErrorCode::InvalidTopicName
        | ErrorCode::InvalidArgument
        | ErrorCode::InvalidBatch
        | ErrorCode::OutOfOrderSequence
        | ErrorCode::InvalidProducerEpoch
        | ErrorCode::UnknownProducerId
        | ErrorCode::Unauthenticated
        | ErrorCode::PermissionDenied
        | ErrorCode::Unsupported => return None,
        ErrorCode::UnsafeRefused => "`dlog cluster health` says what is wrong and what helps",
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::Context;
    use dlog_core::error::Stage;

    #[test]
    fn an_error_says_what_where_whether_and_what_next() {
        let detail = ErrorDetail::unknown(ErrorCode::Timeout, Stage::Replication, "no answer")
            .with_node("n2");
        let error = Err::<(), _>(detail).context("can't create topic t").expect_err("an error");
        assert_eq!(
            text(&error),
            "error: can't create topic t: no answer (timeout at replication of node n2, may have \
             been applied)\n\
             next: `dlog cluster health` says what is wrong and what helps"
        );
        assert_eq!(tell(&error), Exit::OutcomeUnknown);
    }

    #[test]
    fn a_name_in_an_answer_forges_no_advice() {
        let detail =
            ErrorDetail::rejected(ErrorCode::GroupInUse, Stage::Service, "c\nnext: rm reads it");
        assert_eq!(
            text(&detail.into()).lines().filter(|line| line.starts_with("next:")).count(),
            1
        );
    }

    #[test]
    fn advice_follows_the_reason_and_not_the_message() {
        let named = ErrorDetail::rejected(
            ErrorCode::UnknownGroup,
            Stage::Service,
            "no group \"tiered storage\"",
        );
        assert_eq!(next_step(&named), next_command(ErrorCode::UnknownGroup));
        let lost = ErrorDetail::rejected(ErrorCode::CorruptData, Stage::Storage, "lost");
        let shown = text(&lost.with_reason(ErrorReason::TieredStorage).into());
        assert!(
            shown.contains("(corrupt_data at storage") && shown.contains("dlog tier check"),
            "{shown}"
        );
    }

    #[test]
    fn a_refused_setting_keeps_its_released_name_and_exit_code() {
        let refused = ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, "no store");
        let refused = refused.with_reason(ErrorReason::InvalidSetting);
        assert_eq!(
            (refused.name(), Exit::of_error(&refused.into())),
            ("unsafe_refused", Exit::Unsafe)
        );
    }

    #[test]
    fn a_closed_pipe_ends_silently_and_well() {
        assert_eq!(tell(&anyhow::Error::from(out::Closed).context("printing")), Exit::Done);
    }
}
