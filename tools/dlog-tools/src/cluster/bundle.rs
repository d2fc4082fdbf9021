//! `dlog cluster bundle`: one archive for a bug report.

mod collecting;
mod packing;

use crate::new_file::NewFile;
use anyhow::{Context, ensure};
use collecting::{Bundle, Missing};
use dlog_format::cli::{ClientArgs, Output};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;
use jiff::Timestamp;
use serde_json::json;
use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};

#[derive(clap::Args, Debug)]
pub struct BundleArgs {
    /// Archive to create (tar.gz), a directory to create it in, or - for standard output [default:
    /// dlog-bundle-TIME.tar.gz]
    file: Option<PathBuf>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

pub async fn bundle(args: BundleArgs) -> anyhow::Result<Exit> {
    let now = Timestamp::now();
    let name = format!("dlog-bundle-{}", now.strftime("%Y%m%dT%H%M%SZ"));
    let path = destination(&args, &name)?;
    let bundle = Bundle::collect(&args.client.connect().await?, args.client.timeout(), now).await?;
    let archive = packing::tar_gz(&name, now, &bundle.files).context("can't pack the archive")?;
    match &path {
        Some(path) => NewFile::write(path, &archive, true)?.keep()?,
        None => {
            let mut stdout = std::io::stdout().lock();
            out::check(stdout.write_all(&archive).and_then(|()| stdout.flush()))?;
        }
    }
    for Missing { what, why } in &bundle.missing {
        out::note(format!("warning: missing from the bundle: {what}: {why}"));
    }
    let Some(path) = path.map(|path| path.display().to_string()) else { return Ok(Exit::Done) };
    if args.output.is_json() {
        out::json(&json!({
            "file": path,
            "files": Vec::from_iter(bundle.files.keys()),
            "missing": bundle.missing,
        }))?;
    } else {
        out::line(&path)?;
        out::note("it has names and addresses, but no records and no secrets");
    }
    Ok(Exit::Done)
}

/// The file to create; `None` for standard output.
fn destination(args: &BundleArgs, name: &str) -> anyhow::Result<Option<PathBuf>> {
    let default = PathBuf::from(format!("{name}.tar.gz"));
    let path = match &args.file {
        Some(file) if file == Path::new("-") => {
            if args.output.is_json() || std::io::stdout().is_terminal() {
                let message = "- writes the archive itself to standard output: redirect that, and \
                               omit --output json";
                return Err(ExitError::usage(message));
            }
            return Ok(None);
        }
        Some(dir) if dir.is_dir() => dir.join(default),
        Some(file) => file.clone(),
        None => default,
    };
    ensure!(
        path.symlink_metadata().is_err(),
        "{} already exists; name another file",
        path.display()
    );
    Ok(Some(path))
}
