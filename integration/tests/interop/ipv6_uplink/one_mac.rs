//! The single MAC address that the provider sees.

use anyhow::{Result, ensure};
use integration::sockets::check_two_way_bulk_transfer;
use lab::cluster::Member;
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::Side;

use super::rig::{REMOTE_HOST, Rig, provider_with};
use crate::dhcp::programs::start_dnsmasq;
use crate::gateway::run_on_host;
use crate::providers::ipv6::UplinkAddressing;

pub(super) fn provider_sees_one_mac_address_while_both_ports_are_checked(
    sandbox: &Sandbox,
) -> Result<()> {
    let provider = provider_with(UplinkAddressing::Slaac);
    let mut rig = Rig::prepare(sandbox, "WAN dhcp v4", provider)?;
    let range = "--port=0 --dhcp-range=203.0.113.50,203.0.113.50,1h";
    let _ipv4_provider = start_dnsmasq(&rig.pair.network.server, rig.pair.directory(), range)?;
    for node in Side::BOTH.map(|it| rig.pair.host(Member::Node(it))) {
        node.set_sysctl("ipv6.conf.wan0.disable_ipv6", "1")?;
    }
    let [a, b] = Side::BOTH.map(|it| rig.pair.network.node(it).wan.name());
    let rules = format!(
        "nft add table bridge modem; add chain bridge modem out {{ type filter hook forward priority 0; }}; \
         add rule bridge modem out iifname {{ {a}, {b} }} oifname != {{ {a}, {b} }} \
         ether saddr != 00:00:5e:00:01:14 counter drop"
    );
    run_on_host(rig.pair.network.switch.host(), &rules)?;
    rig.start()?;
    rig.pair.wait_for_ha_verdict(rig.pair.active, "protected")?;
    let (mut client, mut server) = rig.connect(REMOTE_HOST)?;
    let (first, second) = (rig.pair.active, rig.pair.active.other());
    rig.pair
        .run_cli(first, &["request", "ha", "switchover"])?
        .expect_success("")?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;

    // The port of the standby fails first, and then that of the active node.
    for dead in [first, second] {
        rig.pair.wait_for_ha_verdict(second, "protected")?;
        let network = &rig.pair.network;
        network.cut(dead, &network.node(dead).wan, LinkFault::SilentDrop)?;
        let finding = format!("node {}: interface wan (wan0) has a carrier", dead.name());
        rig.pair.wait_for_show_text(dead, "ha", &finding)?;
        check_two_way_bulk_transfer(&mut client, &mut server)?;
        network.restore(dead, &network.node(dead).wan)?;
    }
    rig.pair.wait_for_ha_verdict(first, "protected")?;
    rig.pair.active = first;
    rig.pair.fail_active(Fault::PowerCut)?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    let counted = run_on_host(
        rig.pair.network.switch.host(),
        "nft list table bridge modem",
    )?;
    ensure!(counted.contains("counter packets 0 "), "{counted}");
    Ok(())
}
