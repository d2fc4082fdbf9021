//! The port for nodes of a closed cluster: who is refused, who joins, and who is shut out.

use super::{Secured, new_ca, runtime, with_certs};
use dlog_cluster_tests::{Node, NodeOptions, Scrape, Turn, wait};
use dlog_protocol::tls::{self, TlsClient};
use dlog_protocol::wire::Wire;
use dlog_protocol::{peer_stream, services, v1};

/// What the port says to a stream, a command and a join in the name of n2.
pub(super) async fn poses_as_n2(
    address: &str,
    tls: Option<&TlsClient>,
    name_in_hello: &str,
) -> [String; 3] {
    let stream = async {
        let wire = match tls {
            Some(tls) => tls.connect(address).await?,
            None => Wire::Plain(tokio::net::TcpStream::connect(address).await?),
        };
        let (mut notices, mut bundles) = peer_stream::begin(wire).await?;
        let hello = v1::Hello { name: name_in_hello.into(), node_id: 2, ..Default::default() };
        bundles.send(&v1::PeerBundle { hello: Some(hello), ..Default::default() }).await?;
        notices.next::<v1::PeerNotice>().await
    };
    let endpoint =
        tonic::transport::Channel::from_shared(format!("http://{address}")).expect("an address");
    let mut peer = services::peer_client(tls::connect_lazy(&endpoint, tls));
    [
        format!("{:?}", stream.await),
        format!(
            "{:?}",
            peer.forward(v1::ForwardRequest { from_node: 2, ..Default::default() }).await
        ),
        format!(
            "{:?}",
            peer.join(v1::JoinRequest { name: "n2".into(), ..Default::default() }).await
        ),
    ]
}

fn only_n2_is_n2(secured: &Secured, turn: &Turn) {
    new_ca(&turn.dir().join("other"), 2);
    secured.dlog("cert node ./certs wild --host *.node.dlog.internal").ok();
    let read = |name: &str| std::fs::read(secured.path(name)).expect(name);
    let showing = |certificate: &str, key: &str| {
        Some(
            TlsClient::new(&read("certs/ca.crt"), Some((&read(certificate), &read(key))))
                .expect("a pair"),
        )
    };
    let node = |dir: &str| showing(&format!("{dir}/tls.crt"), &format!("{dir}/tls.key"));
    let target = &secured.cluster.nodes[2];
    let (address, runtime) = (format!("127.0.0.1:{}", target.options().peer), runtime());
    for (tls, name_in_hello, told) in [
        (None, "n2", "needs --certs"),
        (TlsClient::new(&read("certs/ca.crt"), None).ok(), "n2", "needs --certs"),
        (showing("certs/admin.login", "certs/admin.login"), "n2", "that of one node"),
        (node("certs/wild"), "n2", "that of one node"),
        (node("certs/n1"), "n2", "says otherwise"),
        (node("certs/n1"), "n1", "says otherwise"),
    ] {
        for said in runtime.block_on(poses_as_n2(&address, tls.as_ref(), name_in_hello)) {
            assert!(said.contains(told), "expected {told:?}: {said}");
        }
    }
    let failed = || Scrape::of(target).sum("dlog_tls_handshakes_total", "failed");
    let before = failed();
    let said = runtime.block_on(poses_as_n2(&address, node("other/n2").as_ref(), "n2"));
    assert!(
        said.iter().all(|said| said.starts_with("Err") && !said.contains("cluster"))
            && failed() > before,
        "{said:?}"
    );
    // A node's certificate is no login for clients.
    let refused = runtime.block_on(async {
        let endpoint = tonic::transport::Channel::from_shared(format!(
            "http://{}",
            target.options().client_address()
        ));
        let channel = tls::connect_lazy(&endpoint.expect("an address"), node("certs/n1").as_ref());
        services::cluster_client(channel).metadata(v1::MetadataRequest::default()).await
    });
    assert_eq!(refused.expect_err("no login").code(), tonic::Code::Unauthenticated);
}

#[test]
fn only_nodes_get_in_and_a_revoked_one_is_out() {
    let turn = Turn::take("closed-peers");
    let mut secured = Secured::closed(&turn, 3);
    secured.cluster.create_topic("t", 1, &[]);
    secured.user("shop", "--write t");
    only_n2_is_n2(&secured, &turn);

    secured.dlog("cert revoke ./certs/n1/tls.crt --timeout 60s").ok();
    let others =
        format!("-s {} --timeout 60s", secured.cluster.nodes[1].options().client_address());
    secured.dlog(&format!("topic create after --replicas 2 {others}")).ok();
    secured.dlog(&format!("produce t {others}")).stdin("unseen\n").ok();
    let end_on_n1 = |secured: &Secured| {
        Scrape::of(&secured.cluster.nodes[0]).sum("dlog_partition_high_watermark", "topic=\"t\"")
    };
    assert!(
        secured
            .dlog(&format!("cluster health {others}"))
            .run()
            .expect_code(10)
            .text()
            .contains("node_down n1")
    );
    assert_eq!(end_on_n1(&secured), 0.0, "a revoked node gets no record");
    secured.dlog("cert node ./certs n1").ok();
    wait::until("n1 is back with its new certificate", wait::LONG, || {
        (end_on_n1(&secured) == 1.0).then_some(())
    });

    secured.dlog("cert node ./certs n4=127.0.0.1:40").ok();
    let joining = NodeOptions {
        flags: vec!["--join".into(), secured.cluster.peers()],
        ..NodeOptions::new(turn.dir(), "n4")
    };
    secured.cluster.nodes.push(Node::new(with_certs(turn.dir(), joining)));
    secured.cluster.restart(3);
    let n4 = secured.cluster.nodes[3].options().client_address();
    secured.dlog(&format!("topic describe t -s {n4} --login ./shop.login")).ok();
    assert!(secured.dlog("audit").ok().text().contains("admit node n4"));
    secured.finish();
}
