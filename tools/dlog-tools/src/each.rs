//! Runs a command for several names. A failure for one of them is reported, and the others are
//! still done.

use dlog_format::cli::Output;
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::show::problem;
use serde_json::Value;

/// Runs a command for each name. Exits with code 3 if any outcome is unknown, and otherwise with
/// the code of the first failure.
///
/// # Errors
/// If standard output was closed.
pub async fn each<'a, N>(
    names: &'a [N],
    mut run: impl AsyncFnMut(&'a N) -> anyhow::Result<()>,
) -> anyhow::Result<Exit> {
    let mut end = Exit::Done;
    for name in names {
        let Err(error) = run(name).await else { continue };
        if error.chain().any(|cause| cause.is::<out::Closed>()) {
            return Err(error);
        }
        let exit = problem::tell(&error);
        if end == Exit::Done || exit == Exit::OutcomeUnknown {
            end = exit;
        }
    }
    Ok(end)
}

/// Prints what was found for `names` names: as JSON a document for one name, and a list of them for
/// several.
///
/// # Errors
/// If standard output can't be written.
pub fn print<T>(
    output: Output,
    names: usize,
    found: &[T],
    json: impl Fn(&T) -> Value,
    text: impl Fn(&T) -> String,
) -> anyhow::Result<()> {
    match found {
        [one] if output.is_json() && names == 1 => out::json(&json(one)),
        [] if names == 1 => Ok(()),
        all if output.is_json() => out::json(&all.iter().map(json).collect::<Value>()),
        all => out::print(&all.iter().map(text).collect::<Vec<_>>().join("\n")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::error::{ErrorCode, ErrorDetail, Stage};

    #[tokio::test]
    async fn one_that_fails_keeps_no_other_back() {
        let mut done = Vec::new();
        let exit = each(&["a", "missing", "late", "b"], async |name: &&str| match *name {
            "missing" => anyhow::bail!("not there"),
            "late" => {
                Err(ErrorDetail::unknown(ErrorCode::Timeout, Stage::Replication, "late").into())
            }
            name => {
                done.push(name);
                Ok(())
            }
        });
        assert_eq!(exit.await.expect("told"), Exit::OutcomeUnknown);
        assert_eq!(done, ["a", "b"]);
        let closed = each(&["a"], async |_| Err(out::Closed.into()));
        assert!(closed.await.is_err());
    }
}
