//! BFD with FRR's bfdd: session setup, timer negotiation and shutdown.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::{Result, ensure};
use integration::frr::Frr;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::NetChange;
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::site::LanOrWan;
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER, SERVER_V6, ip_prefix};
use serde_json::Value;

use crate::router;

pub(crate) const CASES: &[Case] = &[case!(bfd_sessions_with_frr_come_up_over_ipv4_and_ipv6)];

/// A remote host behind the gateway, simulated by the gateway's host.
const REMOTE_HOST: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 7);
const REMOTE_HOST_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 9, 0, 0, 0, 0, 7);
/// The number of BFD sessions: two nodes, each with the gateway and the remote host, over IPv4 and IPv6.
const BFD_SESSION_COUNT: usize = 8;

/// The endpoints of each BFD session: a node's own WAN address and the tracked address.
fn bfd_session_endpoints() -> Result<[(IpAddr, IpAddr); BFD_SESSION_COUNT]> {
    Ok([
        (Side::A.wan_address().into(), SERVER.into()),
        (Side::B.wan_address().into(), SERVER.into()),
        ("2001:db8:2::2".parse()?, SERVER_V6.into()),
        ("2001:db8:2::3".parse()?, SERVER_V6.into()),
        (Side::A.wan_address().into(), REMOTE_HOST.into()),
        (Side::B.wan_address().into(), REMOTE_HOST.into()),
        ("2001:db8:2::2".parse()?, REMOTE_HOST_V6.into()),
        ("2001:db8:2::3".parse()?, REMOTE_HOST_V6.into()),
    ])
}

fn bfd_sessions_with_frr_come_up_over_ipv4_and_ipv6(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let server = &pair.network.server;
    server.apply(&[
        NetChange::Up("lo"),
        NetChange::Address("lo", ip_prefix(REMOTE_HOST, 32)),
    ])?;
    server.add_address("lo", ip_prefix(REMOTE_HOST_V6, 128))?;
    // With BFD configured, tracking must not depend on ping.
    server.set_sysctl("ipv4.icmp_echo_ignore_all", "1")?;
    let gateway = Frr::start(server, pair.directory(), "bfdd", &bfdd_config()?)?;
    let text = pair.running_config(active)? + &bfd_tracking_config();
    pair.commit(active, &text)?
        .expect_exit(0, &["is committed"])?;

    wait_for_all_bfd_sessions(&gateway, "all sessions to be up at their pace", |peer| {
        let timers = ["remote-transmit-interval", "remote-receive-interval"];
        peer.get("status") == Some(&"up".into())
            && timers
                .iter()
                .all(|name| peer.get(name) == Some(&250.into()))
    })?;
    for side in Side::BOTH {
        wait::until_true("our sessions to be up", || {
            let reply = pair.show(side, "redundancy-groups")?;
            let tracked = reply.pointer("/groups/0/tracked").and_then(Value::as_array);
            let is_up = |one: &Value| {
                one.pointer("/bfd/state") == Some(&"up".into())
                    && one.pointer("/bfd/detection_time_us") == Some(&750_000.into())
            };
            Ok(tracked.is_some_and(|tracked| {
                tracked.len() == BFD_SESSION_COUNT / 2 && tracked.iter().all(is_up)
            }))
        })?;
    }

    // The standby must be eligible for a switchover.
    let order = ["request", "ha", "switchover", "--dry-run"];
    // With these short timers, a busy machine may have caused a failover already.
    let active = wait::until("the role to be free to move", || {
        let is_free = |side: &Side| {
            pair.run_cli(*side, &order)
                .is_ok_and(|output| output.exit_code == Some(0))
        };
        Ok(Side::BOTH.into_iter().find(is_free))
    })?;

    // A link silently drops frames: both ends detect it, and the role moves.
    pair.cut_link(active, LanOrWan::Wan, LinkFault::SilentDrop)?;
    pair.wait_until_active(active.other())?;
    pair.restore_link(active, LanOrWan::Wan)?;
    wait_for_all_bfd_sessions(&gateway, "all sessions to be up again", |peer| {
        peer.get("status") == Some(&"up".into())
    })?;
    pair.wait_until_ready()?;

    // A clean shutdown is signalled as administratively down, not as a failure.
    let left = node_ipv4_and_ipv6_addresses(active.other())?;
    pair.terminate(Member::Node(active.other()))?;
    wait_for_all_bfd_sessions(&gateway, "the node that stops to have said so", |peer| {
        let address = peer.get("peer").and_then(Value::as_str).unwrap_or_default();
        let has_left = left.iter().any(|left| left.to_string() == address);
        !has_left || peer.get("remote-diagnostic") == Some(&"administratively down".into())
    })
}

/// The configuration that tracks the gateway and the remote host by BFD.
fn bfd_tracking_config() -> String {
    let mut text = String::new();
    let track = "config authority router pair redundancy-group pair track";
    let _infallible = writeln!(text, "{track} {REMOTE_HOST} gateway-ip {SERVER}");
    let _infallible = writeln!(text, "{track} {REMOTE_HOST_V6} gateway-ip {SERVER_V6}");
    for address in [
        IpAddr::from(SERVER),
        SERVER_V6.into(),
        REMOTE_HOST.into(),
        REMOTE_HOST_V6.into(),
    ] {
        let bfd = format!("{track} {address} bfd");
        for (leaf, value) in [
            ("desired-tx-interval", 250),
            ("required-min-rx-interval", 250),
        ] {
            let _infallible = writeln!(text, "{bfd} {leaf} {value}");
        }
    }
    text
}

fn node_ipv4_and_ipv6_addresses(side: Side) -> Result<[IpAddr; 2]> {
    let [(a4, _), (b4, _), (a6, _), (b6, _), ..] = bfd_session_endpoints()?;
    Ok(match side {
        Side::A => [a4, a6],
        Side::B => [b4, b6],
    })
}

/// Waits until `predicate` holds for every session of bfdd.
fn wait_for_all_bfd_sessions(
    gateway: &Frr,
    what: &str,
    predicate: impl Fn(&Value) -> bool,
) -> Result<()> {
    wait::until(what, || {
        let peers = gateway.show("bfd peers")?;
        ensure!(
            peers.len() == BFD_SESSION_COUNT && peers.iter().all(&predicate),
            "{peers:#?}"
        );
        Ok(Some(()))
    })
}

fn bfdd_config() -> Result<String> {
    let mut text = "bfd\n".to_owned();
    for (node, own) in bfd_session_endpoints()? {
        let (before, behind) = if own == REMOTE_HOST || own == REMOTE_HOST_V6 {
            ("multihop", "")
        } else {
            ("", "interface wan0")
        };
        let _infallible = write!(
            text,
            " peer {node} {before} local-address {own} {behind}\n  receive-interval 250\n  transmit-interval 250\n  \
             no shutdown\n !\n"
        );
    }
    Ok(text + "!\n")
}
