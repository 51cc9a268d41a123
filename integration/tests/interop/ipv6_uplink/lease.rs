//! Cases for the lease: failures of nodes and of the provider, and bad packets.

use std::net::SocketAddrV6;

use anyhow::{Context as _, Result, ensure};
use integration::capture::Capture;
use integration::sockets::{check_two_way_bulk_transfer, frame_sender};
use integration::wait;
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use types::MacAddr;
use wire::dhcpv6::{CLIENT_PORT, SERVER_PORT};
use wire::ndp::{ALL_NODES, HostAddresses};

use super::rig::{PREFIX, REMOTE_HOST, Rig, STATIC_IPV4, base_config_with, provider_with};
use crate::dhcp::programs::start_dnsmasq;
use crate::gateway::run_on_host;
use crate::providers::ipv6::{Ipv6ProviderOptions, UplinkAddressing};

/// Waits until Kea answers a message of the type `request`, after its first `skipped` grants.
fn wait_for_grant(rig: &Rig, skipped: usize, request: &str) -> Result<()> {
    wait::until_true(request, || {
        Ok(rig
            .provider
            .grants()?
            .iter()
            .skip(skipped)
            .any(|it| it.request == request))
    })
}

pub(super) fn prefix_survives_a_failover_a_lost_quorum_and_a_cold_start(
    sandbox: &Sandbox,
) -> Result<()> {
    let options = Ipv6ProviderOptions {
        renewal_s: 2,
        ..provider_with(UplinkAddressing::Slaac)
    };
    let mut rig = Rig::prepare(sandbox, "WAN dhcp v4", options.clone())?;
    let range = "--port=0 --dhcp-range=203.0.113.50,203.0.113.50,1h";
    let _ipv4_provider = start_dnsmasq(&rig.pair.network.server, rig.pair.directory(), range)?;
    rig.start()?;
    let address = rig.wait_for_address("wan", options.link)?;
    let (mut client, mut server) = rig.connect(REMOTE_HOST)?;

    let before = rig.provider.grants()?.len();
    rig.pair.fail_active(Fault::PowerCut)?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    wait_for_grant(&rig, before, "REBIND")?;

    rig.pair.kill(Member::Witness)?;
    wait_for_grant(&rig, rig.provider.grants()?.len(), "RENEW")?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;

    let active = rig.pair.active;
    rig.pair.kill(Member::Node(active))?;
    rig.provider.stop_dhcp();
    rig.pair
        .network
        .restore_all_node_links(rig.pair.active.other())?;
    rig.start().context("a cold start without the server")?;
    rig.provider.start_dhcp(&rig.pair.network.server)?;
    let before = rig.provider.grants()?.len();
    wait_for_grant(&rig, before, "RENEW")?;

    ensure!(rig.wait_for_address("wan", options.link)? == address);
    let mut grants = rig.provider.grants()?;
    grants.dedup_by_key(|it| (it.prefix, it.duid.clone(), it.link_local));
    ensure!(
        grants.len() == 1,
        "the provider saw several clients: {grants:?}"
    );
    Ok(())
}

pub(super) fn failover_announces_the_physical_mac_address(sandbox: &Sandbox) -> Result<()> {
    let lines = [STATIC_IPV4, "DEVICE wan vrrp use-physical-address true"].concat();
    let mut rig = Rig::prepare(sandbox, &lines, provider_with(UplinkAddressing::Slaac))?;
    rig.start()?;
    let (mut client, mut server) = rig.connect(REMOTE_HOST)?;
    let capture = Capture::start(
        &rig.pair.network.server,
        "wan0",
        "ip6",
        rig.pair.directory(),
    )?;
    rig.pair.fail_active(Fault::PowerCut)?;
    let (link_local, mac) = (
        rig.provider.wait_for_delegation()?.link_local,
        rig.pair.active.mac(2),
    );
    let announcement = format!(
        "ipv6.dst == ff02::1 && icmpv6.nd.na.target_address == {link_local} && eth.src == {mac}"
    );
    capture.wait_for(&[
        ("the announcement", &announcement),
        ("the Rebind", "dhcpv6.msgtype == 6"),
    ])?;
    let unwanted = capture
        .stop()?
        .matching_frame_summaries("vrrp || _ws.malformed")?;
    ensure!(unwanted.is_empty(), "{unwanted}");
    check_two_way_bulk_transfer(&mut client, &mut server)
}

/// Sends two truncated replies, an advertisement with a wrong checksum, and a reply to no request.
fn send_bad_packets(rig: &Rig) -> Result<()> {
    let (mac, all_nodes) = (
        MacAddr([2, 0, 0, 0, 9, 9]),
        MacAddr::multicast_v6(ALL_NODES),
    );
    let (ip, client) = (
        mac.link_local(),
        rig.provider.wait_for_delegation()?.link_local,
    );
    let from = (mac, SocketAddrV6::new(ip, SERVER_PORT, 0, 0));
    let to = (all_nodes, SocketAddrV6::new(client, CLIENT_PORT, 0, 0));
    let (mut sender, mut frame) = (frame_sender(&rig.pair.network.server, "wan0")?, Vec::new());
    for payload in [&[7][..], &[7, 0, 0, 0, 0, 25, 0, 99], &[7, 0, 0, 0]] {
        wire::build::udp_v6(&mut frame, from, to, payload).context("the reply is too long")?;
        sender.send_to(&frame, None).transpose()?;
    }
    wire::build::unsolicited_na(&mut frame, HostAddresses { mac, ip });
    let icmp_type = frame.get_mut(wire::ethernet::HEADER_LEN + wire::ipv6::HEADER_LEN);
    *icmp_type.context("the frame is truncated")? = 134;
    sender.send_to(&frame, None).transpose()?;
    Ok(())
}

pub(super) fn bad_packets_are_counted_and_removal_releases_the_prefix(
    sandbox: &Sandbox,
) -> Result<()> {
    let options = Ipv6ProviderOptions {
        mtu: Some(1_400),
        ..provider_with(UplinkAddressing::Dhcp)
    };
    let mut rig = Rig::prepare(sandbox, STATIC_IPV4, options)?;
    rig.start()?;
    for text in ["2001:db8:2::1000/128", r#""mtu":1400"#] {
        rig.wait_for_uplink_text(rig.pair.active.other(), text)?;
    }
    let count = |reason| rig.pair.drop_count(rig.pair.active, reason);
    let unexpected = count("ipv6-client-unexpected")?;
    send_bad_packets(&rig)?;
    wait::until_true("four drops", || {
        Ok(count("ipv6-client-malformed")? == 3 && count("ipv6-client-unexpected")? > unexpected)
    })?;
    let _ipv6_connection = rig.connect(REMOTE_HOST)?;

    let (mut client, mut server) = rig.connect(SERVER)?;
    rig.pair
        .commit(rig.pair.active, &base_config_with(STATIC_IPV4))?
        .expect_exit(0, &[])?;
    wait::until_true("the provider to remove its route", || {
        Ok(run_on_host(
            &rig.pair.network.server,
            &format!("ip -6 route show {PREFIX}"),
        )?
        .is_empty())
    })?;
    check_two_way_bulk_transfer(&mut client, &mut server)
}

pub(super) fn provider_faults_are_reported_and_cause_no_role_change(
    sandbox: &Sandbox,
) -> Result<()> {
    let options = Ipv6ProviderOptions {
        renewal_s: 2,
        lifetime_s: 8,
        ..provider_with(UplinkAddressing::Slaac)
    };
    let mut rig = Rig::prepare(sandbox, STATIC_IPV4, options)?;
    rig.start()?;
    let epoch = rig.pair.ha_status(rig.pair.active)?.epoch;
    let wait_for_fault = |rig: &Rig, text| {
        for side in Side::BOTH {
            rig.wait_for_uplink_text(side, text)?;
            rig.pair.wait_for_ha_verdict(side, "degraded")?;
        }
        rig.pair.wait_for_alarm(rig.pair.active, "ipv6-uplink-down")
    };
    rig.provider.withdraw_router()?;
    wait_for_fault(&rig, "advertises no IPv6 router")?;
    rig.provider.start_advertising(&rig.pair.network.server)?;
    rig.wait_for_untranslated_traffic()?;
    rig.pair.wait_for_ha_verdict(rig.pair.active, "protected")?;

    rig.provider.stop_dhcp();
    wait_for_fault(&rig, "server does not answer")?;
    rig.provider
        .change_prefix(&rig.pair.network.server, "2001:db8:1::/80".parse()?)?;
    wait_for_fault(&rig, "must be a /32 to /64")?;
    rig.provider
        .change_prefix(&rig.pair.network.server, PREFIX)?;
    rig.pair
        .run_cli(rig.pair.active, &["request", "uplink", "reconnect", "wan"])?
        .expect_exit(0, &[])?;
    rig.wait_for_untranslated_traffic()?;
    rig.pair.wait_for_ha_verdict(rig.pair.active, "protected")?;
    ensure!(
        rig.pair.ha_status(rig.pair.active)?.epoch == epoch,
        "the role has changed"
    );
    Ok(())
}
