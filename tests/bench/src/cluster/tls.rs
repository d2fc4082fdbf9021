//! [`Tls`]: one set of certificates for dlog, Kafka and their clients, which all show one.

use super::NODES;
use crate::Result;
use dlog_cluster_tests::Verb;
use dlog_cluster_tests::socket::Login;
use std::fs;
use std::path::{Path, PathBuf};

#[derive(Clone)]
pub struct Tls {
    /// It has `ca.crt`, and `NAME.pem` with the key and certificate of each node and of `client`.
    pub folder: PathBuf,
    pub login: Login,
}

impl Tls {
    pub fn new(folder: &Path) -> Result<Tls> {
        // The nodes get their real addresses by flags.
        let members = Vec::from_iter(
            (1..).zip(NODES).map(|(number, node)| format!("{node}=127.0.0.1:{number}0")),
        );
        Verb::new("", ["cert", "new", "--initial-cluster", &members.join(",")]).args([folder]).ok();
        for node in NODES {
            let [key, certificate] =
                ["tls.key", "tls.crt"].map(|name| fs::read(folder.join(node).join(name)));
            fs::write(folder.join(format!("{node}.pem")), [key?, certificate?].concat())?;
        }
        let admin = fs::read_to_string(folder.join("admin.login"))?;
        let pem = |name: &str| {
            let text = admin
                .split_once(&format!("\n{name} = '''"))
                .and_then(|(_, rest)| rest.split("'''").next());
            text.ok_or_else(|| format!("the admin's login has no {name}"))
        };
        let (ca, own) = (pem("ca")?, [pem("key")?, pem("certificate")?].concat());
        fs::write(folder.join("client.pem"), &own)?;
        // The harness's sockets look for the key beside the certificate.
        let login = Login::parse(&format!("ca = {ca:?}\ncertificate = {own:?}\nkey = {own:?}"))?;
        Ok(Tls { folder: folder.to_owned(), login })
    }

    /// Kafka's settings for a node or for `client`, one in each line.
    pub fn java_settings(&self, name: &str) -> String {
        let folder = self.folder.display();
        format!(
            "ssl.keystore.type=PEM\nssl.keystore.location={folder}/{name}.pem\n\
             ssl.truststore.type=PEM\nssl.truststore.location={folder}/ca.crt\n"
        )
    }
}
