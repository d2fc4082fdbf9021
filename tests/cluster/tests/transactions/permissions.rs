//! Who may use, see and abort transactional ids in a closed cluster. `dlog-server` tests the
//! permissions of each gRPC method.

use super::{Writer, committed};
use crate::security::Secured;
use dlog_cluster_tests::Turn;
use serde_json::json;

#[test]
fn users_have_their_own_ids_and_operators_abort_any() {
    let turn = Turn::take("transactions-permissions");
    let secured = Secured::closed(&turn, 1);
    for topic in ["t", "hidden"] {
        secured.cluster.create_topic(topic, 1, &[]);
    }
    secured.user("shop", "--write t");
    secured.user("viewer", "--role viewer");
    secured.user("operator", "--role operator");
    let run = |user: &str, line: &str| {
        secured.dlog(&format!("{line} --login ./{user}.login")).stdin("a\n").run()
    };

    let report = run("shop", "produce t --transaction -o json").expect_code(0).json();
    assert!(
        report["transaction"]["id"].as_str().is_some_and(|id| id.starts_with("shop.dlog-")),
        "{report}"
    );
    run("shop", "produce hidden --transaction")
        .expect_code(1)
        .expect_says(&["may not write to topic hidden"]);
    let advice = "dlog user grant shop --transactional-id load";
    run("shop", "produce t --transactional-id load").expect_code(1).expect_says(&[advice]);
    secured.dlog("user grant shop --transactional-id load*").ok();
    run("shop", "produce t --transactional-id load").expect_code(0);

    let [mut shared, mut foreign] =
        ["load-2", "foreign"].map(|id| Writer::new(&secured.cluster, id));
    let _open = (shared.open("hidden", 0, &["x"]), foreign.open("t", 0, &["y"]));
    let listed = run("shop", "transaction list -o json").expect_code(0).json();
    assert_eq!(
        (&listed[0]["id"], &listed[0]["partitions"], &listed[1]),
        (&json!("load-2"), &json!([]), &json!(null))
    );
    run("shop", "transaction describe foreign").expect_code(1).expect_says(&["permission_denied"]);
    run("viewer", "transaction describe foreign").expect_code(0);
    run("viewer", "transaction abort foreign --yes")
        .expect_code(1)
        .expect_says(&["permission_denied"]);
    run("operator", "transaction abort foreign --yes").expect_code(0);
    run("shop", "transaction abort load-2 --yes").expect_code(0);

    secured.dlog("user revoke shop --transactional-id load*").ok();
    run("shop", "produce t --transactional-id load").expect_code(1).expect_says(&[advice]);
    assert_eq!(committed(&secured.cluster, "t"), "a a");
    secured.finish();
}
