//! The format of the files that RocksDB writes.
//!
//! RocksDB's defaults follow its version and the codecs that it was compiled with. After a
//! rollback, the release before must read every file, so a change here needs a new feature level.

use rocksdb::{BlockBasedOptions, ChecksumType, DBCompressionType, Options};

const FORMAT_VERSION: i32 = 7;

/// The options that every writable database begins with.
pub(super) fn pinned_options(mut blocks: BlockBasedOptions) -> Options {
    blocks.set_format_version(FORMAT_VERSION);
    blocks.set_checksum_type(ChecksumType::XXH3);
    let mut options = Options::default();
    options.set_block_based_table_factory(&blocks);
    options.set_compression_type(DBCompressionType::None);
    options.set_wal_compression_type(DBCompressionType::None);
    options
}

#[cfg(test)]
mod tests {
    use crate::state_store::key_index::KeyIndex;
    use crate::state_store::rocks::StateDatabase;
    use dlog_core::ClusterId;
    use std::fs;
    use std::path::Path;

    /// These lines are in the `OPTIONS` files of version 0.6.0.
    const RELEASED: [&str; 5] = [
        "format_version=7",
        "checksum=kXXH3",
        "compression=kNoCompression",
        "bottommost_compression=kDisableCompressionOption",
        "wal_compression=kNoCompression",
    ];

    fn assert_has_released_format(folder: &Path) {
        let mut files = fs::read_dir(folder).expect("a folder").flatten();
        let file = files
            .find(|file| file.file_name().to_string_lossy().starts_with("OPTIONS-"))
            .expect("options");
        let options = fs::read_to_string(file.path()).expect("text");
        for wanted in RELEASED {
            assert!(options.lines().any(|line| line.trim() == wanted), "no {wanted} in {options}");
        }
    }

    #[test]
    fn states_are_written_as_released() {
        let dir = tempfile::tempdir().expect("a folder");
        drop(StateDatabase::open(dir.path()).expect("opened"));
        assert_has_released_format(dir.path());
    }

    #[test]
    fn the_key_index_is_written_as_released() {
        let dir = tempfile::tempdir().expect("a folder");
        drop(KeyIndex::open(dir.path(), ClusterId([7; 16]), 128).expect("opened"));
        assert_has_released_format(dir.path());
    }
}
