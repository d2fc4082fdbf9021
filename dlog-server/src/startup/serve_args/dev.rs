//! The defaults of `dlog serve --dev`. Every other setting overrides them.

use super::ServeArgs;
use super::network::{OPS_LISTEN, PEER_LISTEN};
use anyhow::ensure;
use dlog_format::cli::local_node::DEV_LISTEN;
use std::net::TcpListener;

impl ServeArgs {
    pub(super) fn is_dev(&self) -> bool {
        self.dev == Some(true)
    }

    pub(super) fn add_dev_defaults(&mut self) -> anyhow::Result<()> {
        for (flag, is_given) in [
            ("--certs", self.certs.is_some()),
            ("--join", self.join.is_some()),
            ("--initial-cluster", self.initial_cluster.is_some()),
        ] {
            ensure!(
                !is_given,
                "--dev runs one node, with no logins but those of --dev-users, so it can't have \
                 {flag}: leave one of them out"
            );
        }
        let replicas = self.topic_defaults.as_ref().and_then(|defaults| defaults.replicas);
        ensure!(
            replicas <= Some(1),
            "--dev runs one node, so --topic-defaults can't ask for more than one replica"
        );
        self.name.get_or_insert_with(|| "n1".into());
        self.data_dir.get_or_insert_with(|| "dlog-data".into());
        self.cluster_name.get_or_insert_with(|| "dev".into());
        let listen = self.dev_listen.as_deref().unwrap_or(DEV_LISTEN);
        self.listen.get_or_insert_with(|| vec![listen.to_owned()]);
        self.peer_listen = self.peer_listen.take().or_else(|| other_than_taken(PEER_LISTEN));
        self.ops_listen = self.ops_listen.take().or_else(|| other_than_taken(OPS_LISTEN));
        self.shards.get_or_insert(1);
        self.insecure.get_or_insert(self.dev_users.is_none());
        for switch in [&mut self.single, &mut self.auto_create_topics] {
            switch.get_or_insert(true);
        }
        Ok(())
    }
}

/// A free address if `usual` is taken, so that a second broker needs only another `--listen`.
fn other_than_taken(usual: &str) -> Option<String> {
    TcpListener::bind(usual).err()?;
    Some(TcpListener::bind("127.0.0.1:0").ok()?.local_addr().ok()?.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_listens_on_loopback_unless_the_image_says_otherwise() {
        for (of_image, listen) in [(None, "127.0.0.1:9092"), (Some("0.0.0.0:9092"), "0.0.0.0:9092")]
        {
            let mut args = ServeArgs { dev_listen: of_image.map(Into::into), ..Default::default() };
            args.add_dev_defaults().expect("valid");
            assert_eq!(args.listen, Some(vec![listen.to_owned()]));
        }
    }

    #[test]
    fn only_a_taken_address_is_replaced() {
        let other = TcpListener::bind("127.0.0.1:0").expect("a port");
        let taken = other.local_addr().expect("an address").to_string();
        assert!(other_than_taken(&taken).is_some_and(|free| free != taken));
        assert_eq!(other_than_taken("127.0.0.1:0"), None);
    }
}
