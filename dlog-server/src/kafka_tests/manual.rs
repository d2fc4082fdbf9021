//! Generates the manual's table of requests. `DLOG_PAGE_UPDATE=1` writes it.

use dlog_kafka::apis::APIS;
use std::fmt::Write;

const PAGE: &str = "../docs/reference/kafka-requests.md";

#[test]
fn the_manual_lists_every_request_with_its_versions() {
    let page = std::fs::read_to_string(PAGE).expect("the page is there");
    let mut wanted = page.split("| Key |").next().unwrap_or_default().to_owned();
    wanted.push_str("| Key | Request | Versions | Announced from |\n|---|---|---|---|\n");
    let mut apis = Vec::from_iter(APIS);
    apis.sort_by_key(|api| api.key as i16);
    for api in apis {
        let first = *api.versions.start();
        let last = *api.versions.end();
        let versions = if first == last { first.to_string() } else { format!("{first} to {last}") };
        writeln!(
            wanted,
            "| {} | {:?} | {versions} | {} |",
            api.key as i16, api.key, api.announced_from
        )
        .expect("text");
    }
    if std::env::var_os("DLOG_PAGE_UPDATE").is_some() {
        std::fs::write(PAGE, &wanted).expect("the page can be written");
    } else {
        assert_eq!(
            page, wanted,
            "run: DLOG_PAGE_UPDATE=1 make check CRATE=dlog-server TEST=manual"
        );
    }
}
