//! Mid-flow connections at two routers that share no state.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::routes::RouteProbe;
use integration::{Pair, sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::{Fault, SiteSpec};
use lab::topology::pair_witness::SERVER;
use lab::topology::{Side, dual_router};
use nix::sys::signal::Signal;
use runtime::Clock;

use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(transport_state_enforcement_allow_accepts_a_mid_flow_connection_with_large_windows),
    case!(bfd_fails_over_faster_than_vrrp_and_tolerates_a_local_stall)
        .run_alone()
        .mark_as_slow(),
    case!(stopping_router_hands_over_and_last_router_refuses_maintenance)
        .run_alone()
        .mark_as_slow(),
    case!(transport_state_enforcement_reset_resets_a_mid_flow_connection),
    case!(transport_state_enforcement_block_drops_and_counts_mid_flow_segments),
];

const ROLE_TRANSITIONS_JSON_POINTER: &str = "/groups/0/nodes/0/transitions";

/// Opens a connection and grows its TCP windows through one router, then fails that router. Returns the pair and both
/// ends.
fn connection_after_failover(
    sandbox: &Sandbox,
    enforcement: &str,
) -> Result<(Pair, TcpStream, TcpStream)> {
    let router = router().vrrp_interval_ms(integration::VRRP_INTERVAL_WITHOUT_HA_LINK_MS);
    let (mut pair, first) = Pair::launch(sandbox, dual_router::site(&router, enforcement))?;
    let (mut client, mut server) = open_tcp_connection(&pair)?;
    sockets::check_two_way_bulk_transfer(&mut client, &mut server)?;
    ensure!(
        pair.ha_status(first.other())?.installed_session_count == 0,
        "something is shared"
    );
    pair.fail_over(first, Fault::PowerCut)?;
    Ok((pair, client, server))
}

fn open_tcp_connection(pair: &Pair) -> Result<(TcpStream, TcpStream)> {
    let listener = sockets::listen_tcp(&pair.network.server, SERVER.into())?;
    let client = sockets::connect_tcp(&pair.network.client, listener.local_addr()?)?;
    Ok((client, listener.accept()?.0))
}

fn transport_state_enforcement_allow_accepts_a_mid_flow_connection_with_large_windows(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, mut client, mut server) = connection_after_failover(sandbox, "allow")?;
    sockets::check_two_way_bulk_transfer(&mut client, &mut server)?;
    let sessions = pair.show(Side::B, "sessions")?.to_string();
    ensure!(sessions.contains("established"), "{sessions}");
    Ok(())
}

fn transport_state_enforcement_reset_resets_a_mid_flow_connection(sandbox: &Sandbox) -> Result<()> {
    let (pair, mut client, _server) = connection_after_failover(sandbox, "reset")?;
    // The write may already fail, if a segment that the kernel sent earlier triggered the reset.
    let end = client.write_all(b"still there?");
    let end = end.and_then(|()| client.read(&mut [0]));
    let end = end.map_err(|error| error.kind());
    ensure!(end == Err(ErrorKind::ConnectionReset), "{end:?}");
    open_tcp_connection(&pair).map(drop)
}

fn transport_state_enforcement_block_drops_and_counts_mid_flow_segments(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, mut client, _server) = connection_after_failover(sandbox, "block")?;
    client.write_all(b"still there?")?;
    wait::until_true("retransmissions", || {
        Ok(pair.drop_count(Side::B, "mid-flow-tcp")? >= 2)
    })?;
    client.set_read_timeout(Some(Duration::from_millis(100)))?;
    let end = client.read(&mut [0]).map_err(|error| error.kind());
    ensure!(end == Err(ErrorKind::WouldBlock), "{end:?}");
    open_tcp_connection(&pair).map(drop)
}

fn bfd_fails_over_faster_than_vrrp_and_tolerates_a_local_stall(sandbox: &Sandbox) -> Result<()> {
    let site = SiteSpec::dual_router(|side| {
        let (name, other) = (side.name(), if side == Side::A { 3 } else { 2 });
        let tracks = ["192.0.2", "203.0.113"].map(|subnet| {
            let track = format!("router edge-{name} redundancy-group pair track {subnet}.{other}");
            format!("{track} other-router true\n{track} bfd multiplier 4\n")
        });
        dual_router::router(router().vrrp_interval_ms(2_000), side, "allow")
            .settings(&tracks.concat())
    });
    let (mut pair, first) = Pair::launch(sandbox, site)?;
    let second = first.other();
    let is_up = |pair: &Pair| {
        wait::until_true("both sessions of BFD", || {
            let groups = pair.show(second, "redundancy-groups")?;
            let states =
                [0, 1].map(|place| groups.pointer(&format!("/groups/0/tracked/{place}/state")));
            let timers = groups
                .to_string()
                .matches("\"detection_time_us\":400000")
                .count();
            Ok(timers == 2 && states == [Some(&"reached".into()); 2])
        })
    };
    is_up(&pair)?;
    pair.signal(Member::Node(second), Signal::SIGSTOP)?;
    std::thread::sleep(Duration::from_secs(1));
    pair.signal(Member::Node(second), Signal::SIGCONT)?;
    pair.expect_no_failover(first, Duration::from_secs(1))?;
    let after = pair.show(second, "redundancy-groups")?;
    ensure!(
        after.pointer(ROLE_TRANSITIONS_JSON_POINTER) == Some(&1.into()),
        "{after}"
    );
    is_up(&pair)?;

    let clock = Clock::start();
    let started = clock.now();
    pair.fail_over(first, Fault::PowerCut)?;
    // Advertisements alone need five seconds at least.
    let took = clock.now() - started;
    ensure!(took < Duration::from_secs(4), "{took:?}");
    Ok(())
}

fn stopping_router_hands_over_and_last_router_refuses_maintenance(sandbox: &Sandbox) -> Result<()> {
    let site = dual_router::site(&router().vrrp_interval_ms(1_000), "allow");
    let (mut pair, first) = Pair::launch(sandbox, site)?;
    let probe = RouteProbe::start(&pair, SERVER.into())?;
    // A router that has just started does not take over for four advertisement intervals.
    pair.expect_no_failover(first, Duration::from_secs(4))?;
    let since = probe.wait_for_reply()?;
    pair.terminate(Member::Node(first))?;
    pair.wait_until_active(first.other())?;
    // Waiting for the skew time alone would lose 600 probes.
    let lost = probe.probes_lost_until_next_reply(since)?;
    ensure!(lost < 300, "{lost} are lost");
    pair.run_cli(first.other(), &["request", "ha", "maintenance"])?
        .expect_exit(5, &["no other router has taken over"])?;
    pair.wait_for_ha_verdict(first.other(), "unprotected")
        .map(drop)
}
