//! Confirmation prompts for changes that can't be undone.

use anyhow::{Context, bail};
use dlog_format::exit::{Exit, ExitError};
use std::io::{BufRead, IsTerminal};

/// Whether somebody can see a question and answer it.
pub fn has_terminal() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Fails without a terminal: a script that forgot `--yes` must neither delete anything nor hang.
/// `line` is the command with `--yes`.
///
/// # Errors
/// A usage error.
pub fn check_terminal(command: &str, line: &str) -> anyhow::Result<()> {
    if has_terminal() {
        return Ok(());
    }
    Err(ExitError::usage(format!(
        "{command} asks for confirmation; to confirm without a terminal, say --yes: {line}"
    )))
}

/// Gets the consent to a change whose harm was just printed: `--yes`, or an answer at a terminal.
///
/// # Errors
/// If there is none.
pub async fn consent(has_yes: bool, question: &str) -> anyhow::Result<()> {
    if has_yes {
        Ok(())
    } else if has_terminal() {
        agreed(question).await
    } else {
        Err(ExitError::usage(format!(
            "nothing was changed: this needs a confirmation: {question}\n\
             next: to confirm without a terminal, add --yes"
        )))
    }
}

/// Prints the warnings of a change. Returns whether there are any, so that it needs [`consent`].
pub fn warn(warnings: impl IntoIterator<Item = String>) -> bool {
    warnings.into_iter().map(dlog_format::out::note).count() > 0
}

/// Waits for the user to type the name.
///
/// # Errors
/// If the answer differs. The message says that `what` was not deleted.
pub async fn typed(name: &str, what: &str) -> anyhow::Result<()> {
    if answer().await? != name {
        bail!("{what} was not deleted: the answer did not match the name");
    }
    Ok(())
}

/// Asks a question, and waits for a yes.
///
/// # Errors
/// If the answer is another one.
pub async fn agreed(question: &str) -> anyhow::Result<()> {
    dlog_format::out::note(format!("{question} [y/N]"));
    if !matches!(answer().await?.to_lowercase().as_str(), "y" | "yes") {
        bail!("nothing was changed: the answer was not yes");
    }
    Ok(())
}

/// The error for a confirmed change that would now take something else than its question named.
pub fn outdated(now: &str) -> anyhow::Error {
    let message = format!(
        "nothing was changed: since the question, {now}\n\
         next: run the command again, or add --yes to skip the question"
    );
    ExitError { exit: Exit::Unsafe, message }.into()
}

async fn answer() -> anyhow::Result<String> {
    let answer = tokio::task::spawn_blocking(|| {
        let mut line = String::new();
        std::io::stdin().lock().read_line(&mut line).map(|_| line)
    });
    Ok(answer.await.context("can't read the answer")??.trim().to_owned())
}
