//! VRRP interoperability with tshark, keepalived and FRR.

mod other_router;

use std::net::IpAddr;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use integration::capture::Capture;
use integration::packages::program;
use integration::sockets::{bulk, receive, tcp_pair, there_and_back, udp, udp_to};
use integration::{Files, Pair};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6, SERVER, SERVER_V6, WAN_ADDRESS};
use other_router::{Keepalived, Vrrpd};
use serde_json::Value;

use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[
    case!(tshark_reads_every_frame_without_a_complaint),
    Case::new(
        "keepalived_accepts_us_as_the_active_router",
        other_router::accepts_us::<Keepalived>,
    ),
    Case::new(
        "vrrpd_accepts_us_as_the_active_router",
        other_router::accepts_us::<Vrrpd>,
    ),
    Case::new(
        "we_stand_by_for_keepalived_and_follow_when_it_resigns",
        other_router::is_followed::<Keepalived>,
    ),
    Case::new(
        "we_stand_by_for_vrrpd_and_follow_when_it_resigns",
        other_router::is_followed::<Vrrpd>,
    ),
    Case::new(
        "keepalived_and_we_hear_each_other_without_multicast",
        other_router::is_heard_by_unicast,
    ),
    Case::new(
        "an_owner_takes_its_addresses_from_keepalived",
        other_router::gives_way_to_an_owner,
    ),
    Case::new(
        "a_router_that_speaks_the_older_version_is_named",
        other_router::is_named_for_its_older_version,
    ),
    case!(where_the_program_is_first_packets_are_taken_at_the_driver),
    case!(where_a_driver_refuses_the_program_it_runs_behind_it),
    case!(generic_xdp_keeps_off_a_device_that_hides_vlan_tags),
    case!(ethtool_says_that_tags_of_both_kinds_stay_in_the_frames),
];

/// Everything that the cases show must be in the capture, as tshark's filters: a capture without it
/// would prove nothing.
const SHOWN: [(&str, &str); 7] = [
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

const CAPTURED: &str = "ip proto 112 or ip6 proto 112 or arp or icmp6";

/// Warnings and errors of tshark's experts, wrong checksums among them.
const COMPLAINTS: &str = "_ws.malformed || _ws.expert.severity >= 0x600000 || \
    vrrp.checksum.status == 0 || ip.checksum.status == 0 || icmpv6.checksum.status == 0";

fn tshark_reads_every_frame_without_a_complaint(sandbox: &Sandbox) -> Result<()> {
    let mut pair = Pair::prepare(sandbox, TANDEM, Files::default())?;
    let capture = Capture::start(&pair.network.client, "lan0", CAPTURED, pair.directory())?;
    for member in Member::ALL {
        pair.start(member)?;
    }
    let active = pair.ready()?;
    for address in [SERVER.into(), SERVER_V6.into()] {
        let server = udp(&pair.network.server, address)?;
        let client = udp_to(&pair.network.client, server.local_addr()?)?;
        client.send(b"who has the gateway?")?;
        receive(&server)?;
    }
    pair.terminate(Member::Node(active))?;
    pair.active(active.other())?;

    capture.wait_for(&SHOWN)?;
    let capture = capture.stop()?;

    let complaints = capture.read(COMPLAINTS)?;
    ensure!(complaints.is_empty(), "tshark complains:\n{complaints}");
    Ok(())
}

fn where_the_program_is_first_packets_are_taken_at_the_driver(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = with_xdp_links(sandbox)?;
    let reply = pair.show(active, "interfaces")?;
    let interfaces = reply.get("interfaces").and_then(Value::as_array);
    let interfaces = interfaces.context("there are interfaces")?;
    for interface in interfaces {
        let says = |name| interface.get(name).and_then(Value::as_str);
        let is_there = says("fast_path") != Some("no");
        ensure!(!is_there || says("fast_path") == Some("xdp"), "{interface}");
        // A user's laboratory has no right to either.
        let expected = if is_there { "af-xdp" } else { "raw" };
        ensure!(says("port") == Some(expected), "{interface}");
    }

    // What the kernel never saw passes with every byte in its place, and what it has to say something about as well.
    for address in [SERVER.into(), SERVER_V6.into()] {
        let server = udp(&pair.network.server, address)?;
        let client = udp_to(&pair.network.client, server.local_addr()?)?;
        client.send(b"the first one")?;
        ensure!(receive(&server)?.0 == b"the first one");
    }
    let (mut client, mut server, _seen) = tcp_pair(&pair.network, SERVER.into())?;
    bulk(&mut client, &mut server)
}

/// The LAN's driver refuses. It takes no native redirects either, so TC forwards the replies.
fn where_a_driver_refuses_the_program_it_runs_behind_it(sandbox: &Sandbox) -> Result<()> {
    const EXCHANGES: u64 = 100;
    let (pair, active) = with_jumbo_lan(sandbox, "untagged")?;
    let shown = pair.show(active, "interfaces")?.to_string();
    // A user's laboratory has no right to a program.
    let has_program = shown.contains("af-xdp");
    ensure!(shown.contains("xdp-generic") == has_program, "{shown}");

    let ipv4 = [CLIENT, SERVER, WAN_ADDRESS].map(IpAddr::from);
    let ipv6 = [CLIENT_V6, SERVER_V6, CLIENT_V6].map(IpAddr::from);
    for [from, to, seen] in [ipv4, ipv6] {
        let client = udp(&pair.network.client, from)?;
        let server = udp(&pair.network.server, to)?;
        for _ in 0..EXCHANGES {
            there_and_back(&client, &server, 500, seen)?;
        }
    }

    let reply = pair.show(active, "system utilization session-processors")?;
    let processors = reply.get("processors").and_then(Value::as_array);
    let slow: u64 = processors
        .into_iter()
        .flatten()
        .map(|it| count(it, "forwarded"))
        .sum();

    ensure!((slow < EXCHANGES) == has_program, "{reply}");

    let (mut client, mut server, _seen) = tcp_pair(&pair.network, SERVER.into())?;
    bulk(&mut client, &mut server)
}

fn generic_xdp_keeps_off_a_device_that_hides_vlan_tags(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = with_jumbo_lan(sandbox, "xdp")?;
    let shown = pair.show(active, "interfaces")?.to_string();
    ensure!(!shown.contains("xdp-generic"), "{shown}");
    ensure!(
        shown.contains("no native XDP") == shown.contains("af-xdp"),
        "{shown}"
    );
    Ok(())
}

fn ethtool_says_that_tags_of_both_kinds_stay_in_the_frames(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = with_xdp_links(sandbox)?;
    // Only XDP needs the change, and it needs root.
    let has_xdp = pair
        .show(active, "interfaces")?
        .to_string()
        .contains("af-xdp");
    let state = if has_xdp { "off" } else { "on" };
    // The HA link is not the data plane's, and is as the kernel has made it.
    for (device, state) in [("lan0", state), ("wan0", state), ("ha0", "on")] {
        let mut ethtool = Command::new(program("ethtool")?);
        ethtool.args(["--show-features", device]);
        let said = pair.network.node(active).host.run(|| ethtool.output())??;
        let said = String::from_utf8(said.stdout)?;
        for feature in ["rx-vlan-offload", "rx-vlan-stag-hw-parse"] {
            let line = format!("{feature}: {state}");
            ensure!(said.contains(&line), "{device} lacks '{line}':\n{said}");
        }
    }
    Ok(())
}

/// A pair on links for which `auto` chooses XDP, and its active node.
fn with_xdp_links(sandbox: &Sandbox) -> Result<(Pair, Side)> {
    let mut pair = Pair::prepare(sandbox, TANDEM, Files::default())?;
    pair.network.take_redirected()?;
    for member in Member::ALL {
        pair.start(member)?;
    }
    let active = pair.ready()?;
    Ok((pair, active))
}

/// A pair whose drivers on the LAN take no program, and its active node.
fn with_jumbo_lan(sandbox: &Sandbox, fast_path: &str) -> Result<(Pair, Side)> {
    let edit = |name: &str, text: &str| {
        if name == "node.toml" && !text.contains("node = \"witness\"") {
            format!("fast-path = \"{fast_path}\"\n{text}")
        } else {
            text.to_owned()
        }
    };
    let files = Files {
        edit: &edit,
        ..Files::default()
    };
    let mut pair = Pair::prepare(sandbox, TANDEM, files)?;
    for side in Side::BOTH {
        let lan = &pair.network.node(side).lan;
        pair.network.switch.allow_jumbo_frames(lan)?;
    }
    for member in Member::ALL {
        pair.start(member)?;
    }
    let active = pair.ready()?;
    Ok((pair, active))
}

fn count(object: &Value, name: &str) -> u64 {
    object.get(name).and_then(Value::as_u64).unwrap_or(0)
}
