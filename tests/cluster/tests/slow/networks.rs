//! Networks in which the address that a node binds is not the one that others use. In each, every
//! kind of client writes and reads. A new kind of network is one more row.

mod clients;
mod machines;
mod settings;

use clients::Clients;
use dlog_cluster_tests::hosts;
use machines::{Machines, Names};

/// `#` stands for the number of a node and of its machine, `db#`.
struct Network {
    nodes: usize,
    /// The host of each node's peer address.
    host: &'static str,
    /// `None` starts the nodes from the files of `dlog cert new`, with TLS and a login.
    flags: Option<&'static str>,
    names: Names,
    /// A first address for the clients of each listener. `localhost:3277#` leads to `db#:9092`.
    servers: &'static [&'static str],
}

const NAMES: Network =
    Network { nodes: 3, host: "db#", flags: None, names: Names::Ipv4, servers: &["db1:7411"] };
const MAPPED: Network = Network {
    flags: Some("--listen 0.0.0.0:9092 --advertise localhost:3277#"),
    servers: &["localhost:32771"],
    ..NAMES
};
const TWO_LISTENERS: Network = Network { servers: &["db1:7411", "localhost:32771"], ..NAMES };

macro_rules! networks {
    ($($name:ident: $network:expr;)*) => {$(
        #[test]
        fn $name() {
            clients::prepare();
            if hosts::enter(concat!("slow::networks::", stringify!($name))) {
                serves_all_clients(&$network);
            }
        }
    )*};
}

networks! {
    host_names_with_tls: NAMES;
    names_that_are_loopback_on_their_own_machines: Network { names: Names::Debian, ..NAMES };
    one_node_whose_name_is_loopback: Network { nodes: 1, names: Names::Debian, ..NAMES };
    names_of_ipv6_addresses_with_tls: Network { names: Names::Ipv6, ..NAMES };
    // librdkafka can't verify a certificate for an IPv6 address.
    ipv6_addresses: Network {
        host: "[fd00::#]",
        flags: Some("--listen [::]:7411 --advertise [fd00::#]:7411"),
        names: Names::Ipv6,
        servers: &["[fd00::1]:7411"],
        ..NAMES
    };
    one_mapped_port: Network { nodes: 1, ..MAPPED };
    three_mapped_ports: MAPPED;
    the_inner_listener_first: Network {
        flags: Some("--listen db#:7411,0.0.0.0:9092 --advertise db#:7411,localhost:3277#"),
        ..TWO_LISTENERS
    };
    the_outer_listener_first_in_kafkas_spelling: Network {
        flags: Some("--listen OUTER://:9092,PLAINTEXT://:7411 --advertise \
                     PLAINTEXT://db#:7411,OUTER://localhost:3277#"),
        ..TWO_LISTENERS
    };
}

fn serves_all_clients(network: &Network) {
    let mut machines = Machines::new(network.names);
    let host = network.host;
    let numbered = |text: &str, node: usize| text.replace('#', &node.to_string());
    let members = (1..=network.nodes).map(|node| numbered(&format!("n#={host}:7412"), node));
    let members = Vec::from_iter(members).join(",");
    let (flags, certs) = match network.flags {
        Some(flags) => (
            format!(
                "--name n# --insecure --peer-listen {host}:7412 --initial-cluster {members} {flags}"
            ),
            None,
        ),
        None => ("--config certs/n#/dlog.toml".to_owned(), Some(machines.certificates(&members))),
    };
    (1..=network.nodes).for_each(|node| machines.start(node, &numbered(&flags, node)));
    machines.wait_ready();
    for (number, server) in network.servers.iter().enumerate() {
        let clients = Clients { server, certs: certs.as_deref() };
        // A node can't try a port that is mapped on another machine.
        let expected =
            if network.flags == MAPPED.flags { &["address_unreachable"][..] } else { &[] };
        assert_eq!(clients.warnings_of_addresses(), expected);
        clients.write_and_read(&format!("topic-{number}"), network.nodes);
    }
    machines.finish();
}

#[test]
fn a_recovery_under_host_names() {
    if !hosts::enter("slow::networks::a_recovery_under_host_names") {
        return;
    }
    let mut machines = Machines::new(Names::Debian);
    let certs = machines.certificates("n1=db1:7412,n2=db2:7412,n3=db3:7412");
    let clients = Clients { server: "db1:7411", certs: Some(&certs) };
    (1..=3).for_each(|node| machines.start(node, &format!("--config certs/n{node}/dlog.toml")));
    machines.wait_ready();
    clients.dlog("topic create t --partitions 1").ok();
    clients.dlog("cluster health --wait").ok();
    clients.dlog("produce t --acks all").stdin("before").ok();
    let recover = "recover --data-dir data-1 --accept-loss --yes";
    machines.stop(1);
    machines.run(1, recover).expect_code(11).expect_says(&["answers"]);
    (2..=3).for_each(|node| machines.stop(node));
    machines.run(1, recover).expect_code(0);
    machines.start(1, "--config certs/n1/dlog.toml");
    machines.wait_ready();
    clients.dlog("produce t").stdin("after").ok();
    assert_eq!(clients.dlog("consume t").ok().text(), "before\nafter\n");
    machines.finish();
}
