//! [`Destination`]: the folder or the prefix of an export, and the chain of files in it.

use anyhow::Context;
use dlog_format::cli::sql::ExportArgs;
use dlog_format::exit::ExitError;
use dlog_store::{Listed, Location, ObjectStore};
use parquet::file::FOOTER_SIZE;
use parquet::file::metadata::{FooterTail, ParquetMetaDataReader};
use std::collections::BTreeMap;

/// The key in a file's footer whose value is the offset at which the next file begins.
pub const NEXT_OFFSET: &str = "dlog.next_offset";

pub struct Destination {
    pub store: ObjectStore,
    url: String,
}

pub fn file_name(partition: u32, offset: u64) -> String {
    format!("{partition:05}-{offset:020}.parquet")
}

fn parse_name(name: &str) -> Option<(u32, u64)> {
    let (partition, offset) = name.strip_suffix(".parquet")?.split_once('-')?;
    Some((partition.parse().ok()?, offset.parse().ok()?))
        .filter(|(partition, offset)| file_name(*partition, *offset) == name)
}

impl Destination {
    /// Checks the flags, without a request.
    pub fn new(args: &ExportArgs) -> anyhow::Result<Destination> {
        let url = if args.dest.contains("://") {
            args.dest.clone()
        } else {
            format!(
                "file://{}",
                std::path::absolute(&args.dest).context("DEST is invalid")?.display()
            )
        };
        let credentials = args
            .credentials
            .parse()
            .map_err(|why| ExitError::usage(format!("--credentials: {why}")))?;
        let location = Location::new(&url, args.endpoint.as_deref(), credentials);
        // The messages name the flags of a node.
        let location = location.map_err(|why| {
            ExitError::usage(format!("can't use DEST: {}", why.replace("--tier-", "--")))
        })?;
        Ok(Destination { store: ObjectStore::open(&location)?, url })
    }

    pub fn create_folder(&self) -> anyhow::Result<()> {
        let Some(path) = self.url.strip_prefix("file://") else { return Ok(()) };
        std::fs::create_dir_all(path).with_context(|| format!("can't create the folder {path}"))
    }

    /// The last file of each partition, among the names that sort after `after`.
    pub async fn last_files(&self, after: &str) -> anyhow::Result<BTreeMap<u32, Listed>> {
        let mut files = self.store.list("", after).await?;
        files.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(files.into_iter().filter_map(|file| Some((parse_name(&file.name)?.0, file))).collect())
    }

    /// The offset at which the file after this one begins.
    pub async fn next_offset(&self, Listed { name, bytes, .. }: &Listed) -> anyhow::Result<u64> {
        let damaged = || {
            format!(
                "{name} is damaged, or not from an export\n\
                 next: remove it, and its records are exported again"
            )
        };
        let end = bytes.saturating_sub(FOOTER_SIZE as u64);
        let tail = self.store.get(name, Some(end..*bytes)).await?;
        let tail = tail
            .first_chunk()
            .and_then(|tail| FooterTail::try_new(tail).ok())
            .with_context(damaged)?;
        let footer = self
            .store
            .get(name, Some(end.saturating_sub(tail.metadata_length() as u64)..end))
            .await?;
        let next = ParquetMetaDataReader::decode_metadata(&footer).ok().and_then(|footer| {
            let pair = footer
                .file_metadata()
                .key_value_metadata()?
                .iter()
                .find(|pair| pair.key == NEXT_OFFSET)?;
            pair.value.as_ref()?.parse().ok()
        });
        next.filter(|next| parse_name(name).is_some_and(|(_, first)| first < *next))
            .with_context(damaged)
    }
}
