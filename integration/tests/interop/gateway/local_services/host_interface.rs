//! A host interface, through which the node's Linux is a client of the router.

use anyhow::{Result, ensure};
use integration::sockets::{check_two_way_bulk_transfer, connect_tcp, listen_tcp};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::CLIENT;

use super::{run_on_host, start_pair_with_hooks, wait_for_output};
use crate::dhcp::programs::{start_dnsmasq, wait_for_dns_answer};

const POLICY: &str = "config authority
    tenant linux name linux
    service office address 192.0.2.0/24
    service office access-policy linux permission allow
    router pair service-route office service-name office
    router pair service-route office use-learned-routes true
    router pair dns server 203.0.113.10
exit
";

const INTERFACE: &str = "config authority router pair node NODE device-interface linux
    type host
    interface-name host0
    network-interface linux tenant linux
    network-interface linux dns-forwarder true
    network-interface linux address 198.19.0.1 prefix-length 30
    network-interface linux address 198.19.0.1 gateway 198.19.0.2
exit
";

pub(super) fn host_interface_connects_linux_to_the_router_while_the_node_runs(
    sandbox: &Sandbox,
) -> Result<()> {
    let interfaces = ["a", "b"].map(|it| INTERFACE.replace("NODE", it)).concat();
    let (mut pair, active) = start_pair_with_hooks(sandbox, "", &[POLICY, &interfaces].concat())?;
    let zone = "--address=/www.example/203.0.113.80";
    let _resolver = start_dnsmasq(&pair.network.server, pair.directory(), zone)?;
    let node = Member::Node(active);
    let linux = pair.host(node);
    wait_for_output(linux, "ip -br address show host0", "198.19.0.2/30")?;
    wait_for_dns_answer(linux, [198, 19, 0, 1], "www.example", "203.0.113.80")?;

    run_on_host(linux, &format!("ip route add {CLIENT} via 198.19.0.1"))?;
    let listener = listen_tcp(&pair.network.client, CLIENT.into())?;
    let mut near = connect_tcp(linux, listener.local_addr()?)?;
    let (mut far, from) = listener.accept()?;
    ensure!(from.ip().to_string() == "198.19.0.2", "{from}");
    check_two_way_bulk_transfer(&mut near, &mut far)?;
    pair.wait_for_replication(1)?;

    let clash = ["a", "b"].map(|it| {
        format!("config authority router pair node {it} device-interface linux interface-name ha0")
    });
    let refusal = pair.run_cli(active, &["shell", &clash[0], &clash[1], "commit"])?;
    ensure!(
        refusal.exit_code != Some(0) && refusal.text.contains("already exists"),
        "{refusal:?}"
    );

    pair.wait_for_ha_verdict(active, "protected")?;
    pair.terminate(node)?;
    let links = run_on_host(pair.host(node), "ip -br link")?;
    ensure!(!links.contains("host0"), "{links}");
    Ok(())
}
