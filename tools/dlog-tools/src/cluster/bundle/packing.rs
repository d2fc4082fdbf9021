//! Packs the files of a bundle.

use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use std::collections::BTreeMap;

/// A tar.gz archive that has the files in one directory, so that unpacking it scatters nothing.
pub fn tar_gz(
    dir: &str,
    time: Timestamp,
    files: &BTreeMap<String, String>,
) -> std::io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(u64::try_from(time.as_second()).unwrap_or(0));
        archive.append_data(&mut header, format!("{dir}/{name}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()
}
