//! A build that was given a useless profile must fail, and not be a plain build.

use dlog_cluster_tests::{binary, repository};
use std::process::Command;

const MAGIC: &[u8] = b"\xfflprofi\x81";

#[test]
fn a_useless_profile_is_refused_before_anything_is_compiled() {
    let folder = binary::build_dir().join("useless-profiles");
    std::fs::create_dir_all(&folder).expect("the build's folder");
    let no_counts = [MAGIC, &[0; 600]].concat();
    for (name, content, error) in [
        ("missing", None, "there is no profile"),
        ("empty", Some(&b""[..]), "is not a merged profile"),
        ("raw", Some(b"\x81rforpl\xff"), "is not a merged profile"),
        ("no-counts", Some(&no_counts), "has no counts for dlog"),
    ] {
        let profile = folder.join(format!("{name}.profdata"));
        if let Some(content) = content {
            std::fs::write(&profile, content).expect("our own folder");
        }
        let output = Command::new(repository().join("scripts/build/dist.sh"))
            .env("CARGO", "false")
            .arg("--with")
            .arg(&profile)
            .output()
            .expect("the script starts");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains(error), "{name}: {said}");
    }
}
