//! VRRP interoperability with tshark, keepalived and FRR.

mod other_router;

use std::net::IpAddr;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use integration::Pair;
use integration::capture::Capture;
use integration::packages::find_program;
use integration::reply::u64_field;
use integration::sockets::{
    bind_udp, check_two_way_bulk_transfer, connect_client_to_server, connect_udp, receive_datagram,
    udp_round_trip,
};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6, SERVER, SERVER_V6, WAN_ADDRESS};
use serde_json::Value;

use crate::router;
use other_router::{Keepalived, Vrrpd};

pub(crate) const CASES: &[Case] = &[
    case!(tshark_decodes_all_vrrp_arp_and_nd_frames_without_warnings),
    Case::new(
        "keepalived_accepts_tandem_as_the_active_router",
        other_router::router_stays_backup_to_tandem::<Keepalived>,
    ),
    Case::new(
        "vrrpd_accepts_tandem_as_the_active_router",
        other_router::router_stays_backup_to_tandem::<Vrrpd>,
    ),
    Case::new(
        "tandem_is_backup_to_keepalived_and_takes_over_when_it_resigns",
        other_router::router_hands_over_to_tandem::<Keepalived>,
    ),
    Case::new(
        "tandem_is_backup_to_vrrpd_and_takes_over_when_it_resigns",
        other_router::router_hands_over_to_tandem::<Vrrpd>,
    ),
    Case::new(
        "unicast_vrrp_works_with_keepalived",
        other_router::keepalived_interoperates_by_unicast,
    ),
    Case::new(
        "address_owner_preempts_keepalived",
        other_router::keepalived_yields_to_the_address_owner,
    ),
    Case::new(
        "router_using_vrrp_version_2_is_reported",
        other_router::vrrpv2_router_is_reported_by_show_ha,
    ),
    case!(interfaces_with_native_xdp_receive_through_af_xdp),
    case!(fast_path_falls_back_to_generic_xdp_when_the_driver_refuses_native),
    case!(generic_xdp_is_not_used_on_a_device_that_hides_vlan_tags),
    case!(vlan_tag_stripping_is_disabled_on_xdp_devices),
];

/// The frame types that the capture must contain for the test to be meaningful, as descriptions and tshark filters.
const REQUIRED_FRAME_TYPE_FILTERS: [(&str, &str); 7] = [
    ("VRRP over IPv4", "vrrp && ip && vrrp.version == 3"),
    ("VRRP over IPv6", "vrrp && ipv6 && vrrp.version == 3"),
    ("priority zero", "vrrp.prio == 0"),
    (
        "gratuitous ARP",
        "arp.isgratuitous && eth.src[0:5] == 00:00:5e:00:01",
    ),
    (
        "an ARP reply",
        "arp.opcode == 2 && eth.src[0:5] == 00:00:5e:00:01 && !arp.isgratuitous",
    ),
    (
        "an unsolicited NA",
        "icmpv6.type == 136 && icmpv6.nd.na.flag.s == 0",
    ),
    (
        "a solicited NA",
        "icmpv6.type == 136 && icmpv6.nd.na.flag.s == 1",
    ),
];

const CAPTURE_FILTER: &str = "ip proto 112 or ip6 proto 112 or arp or icmp6";

/// A tshark filter for malformed frames, expert warnings and errors, and bad checksums.
const TSHARK_BAD_FRAME_FILTER: &str = "_ws.malformed || _ws.expert.severity >= 0x600000 || \
    vrrp.checksum.status == 0 || ip.checksum.status == 0 || icmpv6.checksum.status == 0";

fn tshark_decodes_all_vrrp_arp_and_nd_frames_without_warnings(sandbox: &Sandbox) -> Result<()> {
    let mut pair = Pair::build(sandbox, router())?;
    let capture = Capture::start(
        &pair.network.client,
        "lan0",
        CAPTURE_FILTER,
        pair.directory(),
    )?;
    let active = pair.start_and_wait()?;
    for address in [SERVER.into(), SERVER_V6.into()] {
        let server = bind_udp(&pair.network.server, address)?;
        let client = connect_udp(&pair.network.client, server.local_addr()?)?;
        client.send(b"who has the gateway?")?;
        receive_datagram(&server)?;
    }
    pair.terminate(Member::Node(active))?;
    pair.wait_until_active(active.other())?;

    capture.wait_for(&REQUIRED_FRAME_TYPE_FILTERS)?;
    let capture = capture.stop()?;

    let complaints = capture.matching_frame_summaries(TSHARK_BAD_FRAME_FILTER)?;
    ensure!(complaints.is_empty(), "tshark complains:\n{complaints}");
    Ok(())
}

fn interfaces_with_native_xdp_receive_through_af_xdp(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router().site().xdp_redirect())?;
    let reply = pair.show(active, "interfaces")?;
    let interfaces = reply.get("interfaces").and_then(Value::as_array);
    let interfaces = interfaces.context("there are interfaces")?;
    for interface in interfaces {
        let field = |name| interface.get(name).and_then(Value::as_str);
        let has_fast_path = field("fast_path") != Some("no");
        ensure!(
            !has_fast_path || field("fast_path") == Some("xdp"),
            "{interface}"
        );
        // An unprivileged lab can use neither XDP nor `AF_XDP`.
        let expected = if has_fast_path { "af-xdp" } else { "raw" };
        ensure!(field("port") == Some(expected), "{interface}");
    }

    // Packets must pass intact, both those that bypass the kernel and those that go through it.
    for address in [SERVER.into(), SERVER_V6.into()] {
        let server = bind_udp(&pair.network.server, address)?;
        let client = connect_udp(&pair.network.client, server.local_addr()?)?;
        client.send(b"the first one")?;
        ensure!(receive_datagram(&server)?.0 == b"the first one");
    }
    let (mut client, mut server, _seen) = connect_client_to_server(&pair.network, SERVER.into())?;
    check_two_way_bulk_transfer(&mut client, &mut server)
}

/// Checks that the fast path uses generic XDP if the LAN's driver refuses native XDP. That driver accepts no native
/// redirects either, so TC forwards the replies.
fn fast_path_falls_back_to_generic_xdp_when_the_driver_refuses_native(
    sandbox: &Sandbox,
) -> Result<()> {
    const UDP_ROUND_TRIPS: u64 = 100;
    let (pair, active) = start_with_jumbo_lan(sandbox, "untagged")?;
    let shown = pair.show(active, "interfaces")?.to_string();
    // An unprivileged lab cannot load XDP programs.
    let has_program = shown.contains("af-xdp");
    ensure!(shown.contains("xdp-generic") == has_program, "{shown}");

    let ipv4 = [CLIENT, SERVER, WAN_ADDRESS].map(IpAddr::from);
    let ipv6 = [CLIENT_V6, SERVER_V6, CLIENT_V6].map(IpAddr::from);
    for [from, to, seen] in [ipv4, ipv6] {
        let client = bind_udp(&pair.network.client, from)?;
        let server = bind_udp(&pair.network.server, to)?;
        for _ in 0..UDP_ROUND_TRIPS {
            udp_round_trip(&client, &server, 500, seen)?;
        }
    }

    let reply = pair.show(active, "system utilization session-processors")?;
    let processors = reply.get("processors").and_then(Value::as_array);
    let slow: u64 = processors
        .into_iter()
        .flatten()
        .map(|it| u64_field(it, "forwarded"))
        .sum();

    ensure!((slow < UDP_ROUND_TRIPS) == has_program, "{reply}");

    let (mut client, mut server, _seen) = connect_client_to_server(&pair.network, SERVER.into())?;
    check_two_way_bulk_transfer(&mut client, &mut server)
}

fn generic_xdp_is_not_used_on_a_device_that_hides_vlan_tags(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = start_with_jumbo_lan(sandbox, "xdp")?;
    let shown = pair.show(active, "interfaces")?.to_string();
    ensure!(!shown.contains("xdp-generic"), "{shown}");
    ensure!(
        shown.contains("no native XDP") == shown.contains("af-xdp"),
        "{shown}"
    );
    Ok(())
}

fn vlan_tag_stripping_is_disabled_on_xdp_devices(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router().site().xdp_redirect())?;
    // Only XDP needs the change, and it needs root.
    let has_xdp = pair
        .show(active, "interfaces")?
        .to_string()
        .contains("af-xdp");
    let state = if has_xdp { "off" } else { "on" };
    // The HA link is not a data plane device, and keeps the kernel's default.
    for (device, state) in [("lan0", state), ("wan0", state), ("ha0", "on")] {
        let mut ethtool = Command::new(find_program("ethtool")?);
        ethtool.args(["--show-features", device]);
        let output = pair.network.node(active).host.run(|| ethtool.output())??;
        let output = String::from_utf8(output.stdout)?;
        for feature in ["rx-vlan-offload", "rx-vlan-stag-hw-parse"] {
            let line = format!("{feature}: {state}");
            ensure!(output.contains(&line), "{device} lacks '{line}':\n{output}");
        }
    }
    Ok(())
}

/// Starts a pair whose LAN devices refuse native XDP because of a jumbo MTU. Also returns the active side.
fn start_with_jumbo_lan(sandbox: &Sandbox, fast_path: &str) -> Result<(Pair, Side)> {
    let mut pair = Pair::build(sandbox, router().fast_path(fast_path))?;
    for side in Side::BOTH {
        let lan = &pair.network.node(side).lan;
        pair.network.switch.allow_jumbo_frames(lan)?;
    }
    let active = pair.start_and_wait()?;
    Ok((pair, active))
}
