//! Settings that keep clients out are reported, and the advice helps.

use super::{Clients, Machines, Names, clients};
use dlog_cluster_tests::{Verb, binary, hosts, skip, wait};

const MEMBERS: &str = "n1=db1:7412,n2=db2:7412,n3=db3:7412";

#[track_caller]
fn await_warnings(clients: &Clients, wanted: &[&str]) {
    wait::until_ok(&format!("health warns of {wanted:?}"), wait::LONG, || {
        let found = clients.warnings_of_addresses();
        if found == wanted { Ok(()) } else { Err(format!("{found:?}")) }
    });
}

#[track_caller]
fn await_log(machines: &Machines, machine: usize, text: &str) {
    wait::until_ok(text, wait::LONG, || {
        let said = machines.nodes[&machine].stderr();
        if said.contains(text) { Ok(()) } else { Err(said) }
    });
}

#[test]
fn a_lone_node_is_ready_only_once_it_takes_records() {
    if !hosts::enter("slow::networks::settings::a_lone_node_is_ready_only_once_it_takes_records") {
        return;
    }
    let (mut machines, clients) =
        (Machines::new(Names::Ipv4), Clients { server: "db1:9092", certs: None });
    let alone = "--name n1 --listen :9092 --advertise db1:9092 --peer-listen db1:7412 --ops-listen \
                 db1:7413 --insecure";
    let readyz = || {
        Verb::of(
            "curl".as_ref(),
            "",
            ["-s", "--fail-with-body", "--noproxy", "*", "db1:7413/readyz"],
        )
        .run()
    };
    let second = "--name n2 --listen db2:9092 --peer-listen db2:7412 --join db1:7412 --insecure";
    for (machine, advised) in [(1, &*format!("{alone} --single")), (2, second)] {
        machines.start(1, alone);
        await_log(&machines, 1, "--single");
        assert!(clients.dlog("cluster health").run().expect_code(10).text().contains("--single"));
        assert!(readyz().expect_code(22).text().contains("--single"));
        assert!(!machines.nodes[&1].stderr().lines().any(|line| line == "ready"));

        machines.start(machine, advised);
        machines.wait_ready();
        await_warnings(&clients, &[]);
        readyz().expect_code(0);
        clients.dlog("topic create t --if-not-exists").ok();
        clients.dlog("produce t").stdin("taken\n").ok();
    }
    machines.finish();
}

#[test]
fn listeners_that_do_not_fit_together_are_reported() {
    if !hosts::enter("slow::networks::settings::listeners_that_do_not_fit_together_are_reported") {
        return;
    }
    let (mut machines, clients) =
        (Machines::new(Names::Ipv4), Clients { server: "db1:7411", certs: None });
    let flags = |n: usize, more: &str| {
        let own = format!("--name n{n} --peer-listen db{n}:7412 --ops-listen db{n}:7413");
        format!("{own} --insecure --initial-cluster n1=db1:7412,n2=http://db2:7412 {more}")
    };
    machines.start(1, &flags(1, "--listen :7411,:9092 --advertise db1:7411,localhost:9092"));
    machines.start(
        3,
        "--name n3 --peer-listen db3:7412 --insecure --initial-cluster n1=db1:7411,n3=db3:7412",
    );
    await_log(&machines, 3, "n1: this is a port for clients");
    machines.stop(3);
    for (second, warnings) in [
        ("--listen :7411 --advertise db2:7411", &["listeners_differ"][..]),
        ("--listen :7411,:9092 --advertise db2:7411,localhost:9092", &["address_ambiguous"]),
        ("--listen :9092,:7411 --advertise db2:9092,db2:7411", &["listeners_differ"]),
        ("--listen :7411,:9092 --advertise db2:7412,localhost:32772", &["address_ambiguous"]),
        ("--listen :7411,:9092 --advertise localhost:7411,localhost:32772", &["listeners_differ"]),
        ("--listen :7411,:9092 --advertise db2:7413,localhost:32772", &["address_ambiguous"]),
        ("--listen :7411,:9092 --advertise db2:1,localhost:32772", &["address_unreachable"]),
        ("--listen :7411,:9092 --advertise db2:7411,localhost:32772", &[]),
    ] {
        machines.start(2, &flags(2, second));
        machines.wait_ready();
        await_warnings(&clients, warnings);
    }
    // Only the clients' machine can tell that nothing maps this port.
    let outer = Clients { server: "localhost:32772", certs: None };
    outer
        .dlog("cluster health --wait")
        .ok()
        .expect_says(&["can't connect to n1 at localhost:9092"]);
    machines.start(2, "--name n2");
    await_log(&machines, 2, "which n1 at db1:7412 can't reach");
    machines.finish();
}

#[test]
fn files_of_the_last_release_serve_kafkas_clients_after_the_upgrade() {
    let test = "files_of_the_last_release_serve_kafkas_clients_after_the_upgrade";
    let old = match binary::released() {
        Ok(old) => old,
        Err(why) => return skip("an upgrade under host names", &why),
    };
    clients::prepare();
    if !hosts::enter(&format!("slow::networks::settings::{test}")) {
        return;
    }
    let mut machines = Machines::new(Names::Ipv4);
    machines.binary = old.clone();
    let certs = machines.certificates(MEMBERS);
    let clients = Clients { server: "db1:7411", certs: Some(&certs) };
    let config = |node: usize| format!("--config certs/n{node}/dlog.toml");
    (1..=3).for_each(|node| machines.start(node, &config(node)));
    machines.wait_ready();
    for (node, binary) in [(1, binary::dlog()), (1, old), (1, binary::dlog()), (2, binary::dlog())]
    {
        machines.binary = binary;
        machines.start(node, &config(node));
        machines.wait_ready();
        await_warnings(&clients, &[]);
    }
    let address = machines.hosts.address(2).to_owned();
    machines.start(3, &format!("{} --advertise {address}:7411", config(3)));
    machines.wait_ready();
    await_warnings(&clients, &["certificate_lacks_host"]);
    Verb::new("", ["cert", "node"]).args([&certs]).args(["n3", "--host", &address]).ok();
    await_warnings(&clients, &[]);
    clients.write_and_read("upgraded", 3);
    machines.finish();
}
