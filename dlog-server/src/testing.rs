//! A [`PlayedNode`] behind the real listeners for clients.

pub mod closed;

use crate::startup::listeners;
use dlog_http::settings::HttpConfig;
use dlog_node::testing::PlayedNode;
use dlog_protocol::services;
use dlog_protocol::v1::log_client::LogClient;
use std::ops::Deref;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tonic::transport::Channel;

pub(crate) struct TestNode {
    played: PlayedNode,
    /// Of each listener.
    addresses: [String; 2],
    shutdown: Option<oneshot::Sender<()>>,
    pub(crate) server: tokio::task::JoinHandle<anyhow::Result<()>>,
    _dir: tempfile::TempDir,
}

impl Deref for TestNode {
    type Target = PlayedNode;

    fn deref(&self) -> &PlayedNode {
        &self.played
    }
}

async fn listen() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.expect("loopback")
}

impl TestNode {
    /// Starts it, leading partition 0 of topic `a`.
    pub(crate) async fn start() -> TestNode {
        let dir = tempfile::tempdir().expect("a folder");
        let groups = Arc::<dlog_node_coordinator::Groups>::default();
        let played = PlayedNode::start_with(dir.path(), groups.clone());
        let listeners = [listen().await, listen().await];
        let addresses =
            listeners.each_ref().map(|socket| socket.local_addr().expect("bound").to_string());
        let listeners = listeners.map(|socket| vec![socket]).into();
        let context = &played.context;
        let (shutdown, down) = oneshot::channel();
        let stats = Arc::clone(&context.metrics().connections.client);
        let limiter =
            listeners::limiter_for_clients(context.config(), stats).expect("enough handles");
        let readiness = Arc::clone(&played.readiness);
        let auth = Arc::clone(context.auth());
        let down = async { drop(down.await) };
        let server = tokio::spawn(listeners::serve(
            listeners,
            readiness,
            groups,
            HttpConfig::default(),
            limiter,
            auth,
            down,
        ));
        TestNode { played, addresses, shutdown: Some(shutdown), server, _dir: dir }
    }

    /// Where one of its two listeners for clients listens.
    pub(crate) fn address(&self, listener: usize) -> &str {
        &self.addresses[listener]
    }

    pub(crate) async fn channel(&self) -> Channel {
        self.channel_at(0).await
    }

    pub(crate) async fn channel_at(&self, listener: usize) -> Channel {
        let address = format!("http://{}", self.address(listener));
        Channel::from_shared(address).expect("an address").connect().await.expect("it listens")
    }

    pub(crate) async fn log(&self) -> LogClient<Channel> {
        services::log_client(self.channel().await)
    }

    /// Stops as a node does.
    pub(crate) fn stop(&mut self) {
        self.played.begin_stop();
        if let Some(shutdown) = self.shutdown.take() {
            let _ = shutdown.send(());
        }
    }
}
