//! Certificates and the CA are replaced while nodes and programs run.

use super::{Secured, new_ca};
use dlog_cluster_tests::{Scrape, Turn, short_or_full, skip, wait};
use serde_json::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

const NODES: [&str; 3] = ["n1", "n2", "n3"];

fn shown(secured: &Secured, of: &str) -> Value {
    secured.dlog(&format!("cert show {of} -o json")).ok().json()["certificates"][0].clone()
}

/// Waits until each node serves the certificate in its folder, and says its end in the metric.
fn wait_served(secured: &Secured) {
    for node in &secured.cluster.nodes {
        let wanted = shown(secured, &format!("./certs/{}/tls.crt", node.name()));
        wait::until("the new certificate is served", wait::LONG, || {
            (shown(secured, &node.options().client_address()) == wanted).then_some(())
        });
        assert_eq!(
            Some(1000.0 * Scrape::of(node).value("dlog_certificate_expires_timestamp_seconds")),
            wanted["until"].as_f64()
        );
    }
}

/// Lets all nodes trust these CAs, and waits until they do.
fn trust(secured: &Secured, cas: &str) {
    let loads = || {
        Vec::from_iter(
            secured
                .cluster
                .nodes
                .iter()
                .map(|node| node.stderr().matches("loaded new certificates").count()),
        )
    };
    let before = loads();
    NODES.iter().for_each(|node| {
        fs::write(secured.path(&format!("certs/{node}/ca.crt")), cas).expect("our own folder")
    });
    wait::until("all nodes have read ca.crt", wait::LONG, || {
        loads().iter().zip(&before).all(|(now, before)| now > before).then_some(())
    });
}

#[test]
fn programs_notice_neither_new_certificates_nor_a_new_ca() {
    let turn = Turn::take("renewal");
    let mut secured = Secured::closed(&turn, 3);
    secured.cluster.create_topic("t", 3, &[]);
    new_ca(&turn.dir().join("next"), 3);
    let [old, next] = ["certs", "next"]
        .map(|dir| fs::read_to_string(turn.dir().join(dir).join("ca.crt")).expect("a CA"));
    // A login trusts what ca.crt has when the admin's login is made.
    fs::write(secured.path("certs/ca.crt"), format!("{old}{next}")).expect("our own folder");
    secured.dlog("cert admin ./certs admin").ok();
    secured.user("shop", "--read t --write t");
    let count = short_or_full(1000, 30_000);
    let mut producer = secured.producing("shop", "t", count);
    let reading = secured
        .dlog(&format!("consume t --follow --count {count} --login ./shop.login"))
        .bound(10 * wait::LONG);
    let consumer = std::thread::spawn(|| reading.ok());

    NODES.iter().for_each(|node| drop(secured.dlog(&format!("cert node ./certs {node}")).ok()));
    wait_served(&secured);
    producer.wait_acked(count / 5);
    trust(&secured, &format!("{old}{next}"));
    producer.wait_acked(2 * count / 5);
    for file in NODES.iter().flat_map(|node| [format!("{node}/tls.crt"), format!("{node}/tls.key")])
    {
        fs::copy(secured.path(&format!("next/{file}")), secured.path(&format!("certs/{file}")))
            .expect("our own folder");
    }
    wait_served(&secured);
    let following = secured.dlog("consume t --follow").bound(10 * wait::LONG);
    let streams = || {
        secured
            .cluster
            .nodes
            .iter()
            .map(|node| Scrape::of(node).value("dlog_consume_streams"))
            .sum::<f64>()
    };
    let old_admin = std::thread::spawn(|| following.run());
    wait::until("both consumers follow", wait::LONG, || (streams() >= 6.0).then_some(()));
    producer.wait_acked(3 * count / 5);
    trust(&secured, &next);
    old_admin.join().expect("it ends").expect_code(1).expect_says(&["no longer trusts"]);

    producer.allow(count);
    producer.finish(10 * wait::LONG).assert_all_acked(count);
    assert_eq!(consumer.join().expect("no error").text().lines().count(), count);
    secured.cluster.login = Some(secured.path("next/admin.login").into());
    secured.cluster.wait_healthy();
    secured.finish();
}

#[test]
fn a_bad_folder_leaves_the_old_certificates_in_use() {
    let turn = Turn::take("bad-folder");
    let secured = Secured::closed(&turn, 1);
    let health_says = |code, part: &str| {
        wait::until_ok(part, wait::LONG, || {
            let ran = secured.dlog("cluster health --verbose").run().expect_codes(&[0, 10]);
            if ran.code == Some(code) && ran.text().contains(part) {
                Ok(())
            } else {
                Err(ran.to_string())
            }
        });
    };
    let file = |name: &str| secured.path(&format!("certs/{name}"));
    let copy = |from: &str, to: &str| fs::copy(file(from), file(to)).expect("our own folder");
    secured.dlog("cert node ./certs n2").ok();
    copy("n1/tls.crt", "own.crt");
    copy("n1/tls.key", "own.key");
    copy("n2/tls.key", "n1/tls.key");
    health_says(10, "the certificate and its key");
    copy("n2/tls.crt", "n1/tls.crt");
    health_says(10, "it is for n2");
    fs::set_permissions(file("n1/tls.key"), fs::Permissions::from_mode(0o644))
        .expect("our own file");
    health_says(10, "chmod 640");
    fs::remove_file(file("n1/tls.key")).expect("our own file");
    health_says(10, "can't read");
    copy("own.key", "n1/tls.key");
    let openssl = |line: &str| {
        Command::new("openssl")
            .args(line.split(' '))
            .current_dir(file(""))
            .status()
            .is_ok_and(|status| status.success())
    };
    if !openssl("x509 -x509toreq -in own.crt -signkey own.key -copy_extensions copy -out own.csr") {
        return skip("dates of certificates", "openssl 3 is missing");
    }
    for (days, code, says) in [
        ("0", 10, "check the clock"),
        ("2", 0, "HEALTHY"),
        ("20", 0, "WARNING certificate_expires"),
    ] {
        assert!(openssl(&format!(
            "x509 -req -in own.csr -copy_extensions copy -CA ca.crt -CAkey ca.key -set_serial 5 \
             -out n1/tls.crt -days {days}"
        )));
        health_says(code, says);
    }
    wait_served(&secured);
    // The node's own certificate has a year, but its issuer has only two days.
    assert!(openssl(
        "req -x509 -key n2/tls.key -subj /CN=between -CA ca.crt -CAkey ca.key -out between.crt \
         -days 2"
    ));
    assert!(openssl(
        "x509 -req -in own.csr -copy_extensions copy -CA between.crt -CAkey n2/tls.key -out \
         leaf.crt -days 365"
    ));
    let chain = ["leaf.crt", "between.crt"].map(|name| fs::read(file(name)).expect("just made"));
    fs::write(file("n1/tls.crt"), chain.concat()).expect("our own file");
    health_says(10, "\"CN=between\" in its tls.crt expires");
    let metric =
        Scrape::of(&secured.cluster.nodes[0]).value("dlog_certificate_expires_timestamp_seconds");
    assert_eq!(Some(1000.0 * metric), shown(&secured, "./certs/between.crt")["until"].as_f64());
    copy("own.crt", "n1/tls.crt");
    assert!(openssl("req -x509 -key n2/tls.key -subj /CN=users -out n1/users-ca.crt -days 2"));
    health_says(0, "\"CN=users\" in its users-ca.crt expires");
    secured.finish();
}
