//! The two wings: `node/` has what a running node is made of, and `tools/` what works on a cluster
//! as its client. Neither uses the other, and only `dlog-server` brings them together.

use super::arrows::dependencies;
use crate::Violation;
use crate::tree::TextFile;
use toml::Table;

const WINGS: [&str; 2] = ["node", "tools"];
/// The crates at the top. Both wings build on them, apart from the server.
const TOP: [&str; 7] = [
    "dlog-core",
    "dlog-storage",
    "dlog-replication",
    "dlog-consensus",
    "dlog-protocol",
    "dlog-client",
    SERVER,
];
const SERVER: &str = "dlog-server";
/// The only crossing: the gateway runs inside a node, within its budget of memory.
const EXCEPTION: (&str, &str) = ("dlog-http", "dlog-memory");

/// The wing and the name of the crate that has this manifest, if it is a crate of the product.
fn place(path: &str) -> Option<(Option<&str>, &str)> {
    let folder = path.strip_suffix("/Cargo.toml")?;
    match folder.split_once('/') {
        Some((wing, name)) if WINGS.contains(&wing) => Some((Some(wing), name)),
        None if folder.starts_with("dlog-") => Some((None, folder)),
        _ => None,
    }
}

/// Finds further crates at the top, and dependencies on a wing from outside it.
pub fn check(manifests: &[&TextFile]) -> Vec<Violation> {
    let places = Vec::from_iter(manifests.iter().filter_map(|manifest| place(&manifest.path)));
    let mut violations = Vec::new();
    for manifest in manifests {
        let Some((wing, name)) = place(&manifest.path) else { continue };
        let mut report =
            |message: String| violations.push(Violation::new(&manifest.path, 0, message));
        if wing.is_none() && !TOP.contains(&name) {
            report(format!("{name} belongs in node/ or in tools/"));
        }
        // Another rule reports a manifest that is no TOML.
        let Ok(table) = manifest.text.parse::<Table>() else { continue };
        for used in dependencies(&table) {
            let Some((Some(other), _)) = places.iter().find(|(_, name)| *name == used) else {
                continue;
            };
            if wing != Some(other) && name != SERVER && (name, used.as_str()) != EXCEPTION {
                report(format!("{name} must not use {used}, which is in {other}/"));
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(folder: &str, used: &str) -> usize {
        let manifest =
            |folder: &str, text: String| TextFile { path: format!("{folder}/Cargo.toml"), text };
        let others = ["dlog-core", "node/dlog-memory", "tools/dlog-format"]
            .map(|it| manifest(it, String::new()));
        let own = manifest(folder, format!("[dev-dependencies]\n{used}.workspace = true"));
        check(&Vec::from_iter(others.iter().chain([&own]))).len()
    }

    #[test]
    fn a_wing_is_used_only_by_itself_and_by_the_server() {
        assert_eq!(count("node/dlog-kafka", "dlog-memory"), 0);
        assert_eq!(count("node/dlog-kafka", "dlog-core"), 0);
        assert_eq!(count("dlog-server", "dlog-format"), 0);
        assert_eq!(count("tools/dlog-http", "dlog-memory"), 0);

        assert_eq!(count("node/dlog-kafka", "dlog-format"), 1);
        assert_eq!(count("tools/dlog-tools", "dlog-memory"), 1);
        assert_eq!(count("dlog-client", "dlog-memory"), 1);
    }

    #[test]
    fn a_new_crate_at_the_top_is_found() {
        assert_eq!(count("dlog-new", "dlog-core"), 1);
    }
}
