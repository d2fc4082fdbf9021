//! `dlog cluster finish-upgrade`: the new version stays, and older ones are refused from then on.

use anyhow::Context;
use dlog_client::v1::FinishUpgradeResponse;
use dlog_format::cli::{ClientArgs, Output};
use dlog_format::exit::Exit;
use dlog_format::out;
use serde_json::json;

#[derive(clap::Args, Debug)]
pub struct FinishUpgradeArgs {
    /// Show what would be done, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

pub async fn finish_upgrade(args: FinishUpgradeArgs) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    let answer =
        client.admin().finish_upgrade(args.dry_run).await.context("can't finish the upgrade")?;
    if args.output.is_json() {
        out::json(&json!({
            "level_before": answer.before,
            "level": answer.level,
            "versions": answer.versions,
            "changed": answer.level > answer.before && !args.dry_run,
            "compacted_topics": answer.compacted_topics,
            "users_without_certificate": answer.users_without_certificate,
        }))?;
        return Ok(Exit::Done);
    }
    if args.dry_run {
        out::line(&summary(&answer, true))?;
        out::note("nothing was changed");
    } else {
        out::note(summary(&answer, false));
    }
    Ok(Exit::Done)
}

fn summary(answer: &FinishUpgradeResponse, dry_run: bool) -> String {
    let FinishUpgradeResponse {
        before,
        level,
        versions,
        compacted_topics,
        users_without_certificate,
    } = answer;
    let versions = versions.join(" and ");
    let mut text = match (level > before, dry_run) {
        (false, _) => {
            format!(
                "there is no upgrade to finish: the nodes run dlog {versions}, and the cluster is \
                 at feature level {level}"
            )
        }
        (true, true) => format!(
            "every node runs dlog {versions}: the cluster would go from feature level {before} to \
             {level}, and a downgrade would no longer be possible"
        ),
        (true, false) => format!(
            "the upgrade is finished: every node runs dlog {versions}, the cluster is at feature \
             level {level}, and a downgrade is no longer possible"
        ),
    };
    if !compacted_topics.is_empty() {
        let begins = if dry_run { "compaction would then begin" } else { "compaction begins now" };
        let topics = compacted_topics.join(", ");
        text += &format!(
            "\n{begins}, and permanently deletes all but the newest record of each key in: {topics}"
        );
    }
    if !users_without_certificate.is_empty() {
        let users = users_without_certificate.join(", ");
        text += &format!(
            "\nat level {level}, certificates of the users' CA don't log in as these users, who \
             have a role and another login: {}\nto allow that: dlog user grant USER --certificate",
            dlog_core::text::escape(&users)
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_says_what_changed_or_that_nothing_did() {
        let answer = |before, level| FinishUpgradeResponse {
            before,
            level,
            ..FinishUpgradeResponse::default()
        };
        assert!(summary(&answer(2, 3), true).contains("would go from feature level 2 to 3"));
        assert!(summary(&answer(2, 3), false).contains("is finished"));
        assert!(summary(&answer(3, 3), false).contains("no upgrade to finish"));
        assert!(!summary(&answer(3, 4), true).contains("compaction"));
        let compacting = FinishUpgradeResponse {
            compacted_topics: vec!["a".into(), "b".into()],
            ..answer(3, 4)
        };
        assert!(summary(&compacting, true).ends_with("the newest record of each key in: a, b"));
    }
}
