//! Keeps a `RUST_LOG` working after a module has moved to another crate.

/// The path of each such module in version 0.6, and its crate.
const MOVED: [(&str, &str); 2] =
    [("dlog_server::kafka", "dlog_kafka"), ("dlog_server::net", "dlog_net")];

/// Repeats for each moved module the directives that matched its old path.
pub(super) fn with_moved_modules(filter: &str) -> String {
    // Of two directives for one target the later one counts, so the more specific ones come later.
    let mut inherited = Vec::new();
    let mut renamed = Vec::new();
    for directive in filter.split(',') {
        for (old, new) in MOVED {
            if let Some(rest) = directive.strip_prefix(old) {
                renamed.push(format!("{new}{rest}"));
            } else if directive.split('=').next() == Some("dlog_server") {
                inherited.push(directive.replacen("dlog_server", new, 1));
            }
        }
    }
    [inherited, renamed, vec![filter.to_owned()]].concat().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing_subscriber::EnvFilter;

    #[test]
    fn old_paths_set_the_level_of_the_moved_modules() {
        for (filter, wanted) in [
            ("info,dlog_server::kafka=debug", vec!["dlog_kafka=debug"]),
            ("dlog_server::kafka::fetch=trace", vec!["dlog_kafka::fetch=trace"]),
            ("dlog_server=debug", vec!["dlog_kafka=debug"]),
            ("dlog_server::kafka=warn,dlog_server=debug", vec!["dlog_kafka=warn"]),
            ("dlog_kafka=warn,dlog_server=debug", vec!["dlog_kafka=warn"]),
            ("info,dlog_server::grpc=debug", vec![]),
        ] {
            let effective = EnvFilter::new(with_moved_modules(filter)).to_string();
            let of_kafka =
                Vec::from_iter(effective.split(',').filter(|it| it.starts_with("dlog_kafka")));
            assert_eq!(of_kafka, wanted, "{filter}");
        }
    }
}
