//! The wire: versions of TLS, other CAs, wrong folders, and handshakes that never end.

use super::{Secured, new_ca};
use dlog_cluster_tests::{Scrape, Turn, Verb, wait};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

#[test]
fn strangers_and_wrong_folders_are_told_what_is_wrong() {
    let turn = Turn::take("tls-strangers");
    let mut secured = Secured::closed(&turn, 1);
    new_ca(&turn.dir().join("other"), 1);
    secured
        .dlog("topic list --timeout 2s --login ./other/admin.login")
        .run()
        .expect_code(1)
        .expect_says(&["another CA signed"]);
    for line in ["topic list", "cluster health --wait"] {
        secured
            .dlog(line)
            .env("DLOG_LOGIN", "")
            .run()
            .expect_code(1)
            .expect_says(&["this cluster requires authentication", "--login"]);
    }
    assert!(Scrape::of(&secured.cluster.nodes[0]).sum("dlog_logins_total", "refused") >= 2.0);

    let serve = |certs: &str| {
        secured.dlog(&format!("serve --name x --data-dir ./x --certs {certs}")).run().expect_code(2)
    };
    serve("./certs/n1").expect_says(&["is for n1, and this node is x"]);
    serve("./certs").expect_says(&["tls.crt"]);

    // No flag opens a closed cluster.
    secured.cluster.nodes[0].kill();
    let mut options = secured.cluster.nodes[0].options().clone();
    let certs = std::mem::take(&mut options.flags);
    for flag in ["--insecure=false", "--insecure"] {
        Verb::new("", options.args())
            .args([flag])
            .run()
            .expect_code(2)
            .expect_says(&["closed cluster", "--certs"]);
    }
    options.flags = [certs, vec!["--insecure".to_owned()]].concat();
    secured.cluster.nodes[0] = dlog_cluster_tests::Node::new(options);
    secured.cluster.restart(0);
    secured.dlog("topic list").env("DLOG_LOGIN", "").run().expect_code(1);
    secured.finish();
}

/// Connects to a port with OpenSSL and one version of TLS. Returns its output.
fn openssl(address: &str, version: &str) -> Option<String> {
    let ran =
        Command::new("openssl").args(["s_client", "-connect", address, version]).output().ok()?;
    Some(String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned())
}

#[test]
fn old_versions_of_tls_are_refused_and_the_silent_hinder_nobody() {
    let turn = Turn::take("tls-versions");
    let secured = Secured::closed(&turn, 1);
    let options = secured.cluster.nodes[0].options();
    let (clients, peers) = (options.client_address(), format!("{}:{}", options.host, options.peer));
    let goes = |address: &str, version: &str| {
        openssl(address, version).map(|said| !said.contains("Cipher is (NONE)"))
    };
    match goes(&clients, "-tls1_3") {
        None => dlog_cluster_tests::skip("versions of TLS", "there is no openssl"),
        Some(goes_on) => {
            assert!(goes_on && goes(&clients, "-tls1_2") == Some(true));
            assert!(
                goes(&clients, "-tls1_1") == Some(false) && goes(&peers, "-tls1_2") == Some(false)
            );
            assert!(goes(&peers, "-tls1_3") == Some(true));
        }
    }
    // Clients that send only the beginning of a handshake.
    let half: Vec<TcpStream> = (0..1000)
        .map(|_| {
            let mut stream = TcpStream::connect(&clients).expect("the kernel takes it");
            let _ = stream.write_all(&[0x16, 3, 1, 2, 0, 1]);
            stream
        })
        .collect();
    secured.dlog("topic create t").ok();
    drop(half);
    let mut noise = TcpStream::connect(&clients).expect("the kernel takes it");
    noise.write_all(&[0x16; 4096]).expect("sent");
    noise.set_read_timeout(Some(Duration::from_secs(10))).expect("set");
    wait::until("the noise is cut off", Duration::from_secs(20), || {
        matches!(noise.read(&mut [0; 512]), Ok(0) | Err(_)).then_some(())
    });
    secured.finish();
}
