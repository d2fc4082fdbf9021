//! Nodes with a listener for each network: a client is told the addresses of the one that it came
//! to.

use dlog_cluster_tests::{Cluster, NodeOptions, Turn, Verb, wait};

#[test]
fn clients_stay_in_their_network() {
    let turn = Turn::take("listeners");
    let options = ["n1", "n2"].map(|name| {
        let mut options = NodeOptions::new(turn.dir(), name);
        options.flags = vec!["--listen".into(), format!("127.0.0.2:{}", options.client)];
        options
    });
    let cluster = Cluster::form(options.into());
    let told = |host: &str| {
        let addresses =
            cluster.nodes.iter().map(|node| format!("{host}:{}", node.options().client));
        let addresses: Vec<String> = addresses.collect();
        wait::until_ok(&format!("clients of {host} are told its addresses"), wait::LONG, || {
            let nodes = Verb::new(&addresses[0], ["node", "list", "-o", "json"]).ok().json();
            let told = nodes.as_array().into_iter().flatten().map(|node| node["address"].as_str());
            told.eq(addresses.iter().map(|address| Some(address.as_str())))
                .then_some(())
                .ok_or(nodes.to_string())
        });
    };
    ["127.0.0.1", "127.0.0.2"].into_iter().for_each(told);
    cluster.finish();
}
