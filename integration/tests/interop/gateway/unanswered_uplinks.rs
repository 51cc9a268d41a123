//! A provider whose gateway answers but leads nowhere, without any probe.

use std::io::{ErrorKind, Read as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::sockets::{check_two_way_bulk_transfer, connect_client_to_server, connect_tcp};
use integration::{Pair, wait};
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::Side;
use lab::topology::pair_witness::WAN_ADDRESS;

use super::run_on_host;
use super::uplinks::{DEFAULT_ROUTES_CONFIG, REMOTE_HOST, start_two_uplink_pair};

pub(crate) const CASES: &[Case] = &[
    case!(unanswered_uplink_is_left_across_a_takeover_and_returns_by_itself),
    case!(host_that_dials_dead_addresses_moves_nothing),
];

const SERVER: (Ipv4Addr, u16) = (REMOTE_HOST, 8443);
const SECOND_WAN_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);

fn listen(provider: &Host) -> Result<TcpListener> {
    let listener = provider.run(|| TcpListener::bind(SERVER))??;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

fn dial(pair: &Pair, target: SocketAddr, timeout_ms: u64) -> Result<Option<TcpStream>> {
    let timeout = Duration::from_millis(timeout_ms);
    Ok(pair
        .network
        .client
        .run(|| TcpStream::connect_timeout(&target, timeout))?
        .ok())
}

/// Dials some dead addresses, and then the server. Returns the public address that one of `listeners` saw.
fn public_address(pair: &Pair, listeners: &[TcpListener]) -> Result<Option<Ipv4Addr>> {
    dial_dead_addresses(pair)?;
    let is_connected = dial(pair, SERVER.into(), 400)?.is_some();
    std::thread::sleep(Duration::from_millis(50));
    let accepted = listeners
        .iter()
        .flat_map(|it| std::iter::from_fn(|| it.accept().ok()));
    Ok(match accepted.last() {
        Some((_, SocketAddr::V4(source))) if is_connected => Some(*source.ip()),
        Some(_) | None => None,
    })
}

fn dial_dead_addresses(pair: &Pair) -> Result<()> {
    (100..105).try_for_each(|it| dial(pair, ([198, 19, 0, it], 443).into(), 10).map(drop))
}

fn wait_for_public_address(pair: &Pair, listeners: &[TcpListener], wanted: Ipv4Addr) -> Result<()> {
    wait::until_true(&format!("sessions to leave as {wanted}"), || {
        Ok(public_address(pair, listeners)? == Some(wanted))
    })
}

fn names_the_uplink(pair: &Pair, side: Side) -> Result<bool> {
    let status = pair.show(side, "ha")?.to_string();
    Ok(status.contains("IPv4 sessions on uplink wan get no answer"))
}

fn unanswered_uplink_is_left_across_a_takeover_and_returns_by_itself(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active, second) = start_two_uplink_pair(sandbox, DEFAULT_ROUTES_CONFIG)?;
    let listeners = [listen(&pair.network.server)?, listen(&second)?];
    wait_for_public_address(&pair, &listeners, WAN_ADDRESS)?;
    let (mut idle, _server, _) = connect_client_to_server(&pair.network, REMOTE_HOST.into())?;

    run_on_host(&pair.network.server, "ip address del 198.19.0.1/32 dev lo")?;
    let failed_at = wait::monotonic_now();
    wait::until_true("the first uplink to be left", || {
        Ok(
            public_address(&pair, &listeners)? == Some(SECOND_WAN_ADDRESS)
                && pair
                    .show(active, "fib")?
                    .to_string()
                    .contains("198.51.100.10"),
        )
    })?;
    println!(
        "left after {:?}",
        wait::monotonic_now().saturating_sub(failed_at)
    );
    let read = idle.read(&mut [0]).map_err(|error| error.kind());
    ensure!(read == Err(ErrorKind::ConnectionReset), "{read:?}");
    pair.wait_for_ha_verdict(active, "degraded")?;
    let standby = active.other();
    wait::until_true("the standby to avoid the uplink too", || {
        Ok(names_the_uplink(&pair, active)?
            && pair
                .show(standby, "fib")?
                .to_string()
                .contains("198.51.100.10"))
    })?;

    let listener = integration::sockets::listen_tcp(&second, REMOTE_HOST.into())?;
    let mut client = connect_tcp(&pair.network.client, listener.local_addr()?)?;
    let (mut server, _) = listener.accept()?;
    server.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    pair.fail_over(active, Fault::PowerCut)?;
    // A trial of the dead uplink costs a connection one retransmission.
    wait::check_repeatedly_for(Duration::from_secs(7), || {
        ensure!(
            dial(&pair, SERVER.into(), 4_000)?.is_some(),
            "no connection"
        );
        while listeners.iter().any(|it| it.accept().is_ok()) {}
        Ok(())
    })?;
    ensure!(names_the_uplink(&pair, standby)?);

    run_on_host(&pair.network.server, "ip address add 198.19.0.1/32 dev lo")?;
    wait_for_public_address(&pair, &listeners, WAN_ADDRESS)?;
    wait::until_true("the fault to clear", || {
        Ok(!names_the_uplink(&pair, standby)?)
    })?;
    check_two_way_bulk_transfer(&mut client, &mut server)
}

fn host_that_dials_dead_addresses_moves_nothing(sandbox: &Sandbox) -> Result<()> {
    let (pair, active, second) = start_two_uplink_pair(sandbox, DEFAULT_ROUTES_CONFIG)?;
    let listeners = [listen(&pair.network.server)?, listen(&second)?];
    let (mut client, mut server, _) = connect_client_to_server(&pair.network, REMOTE_HOST.into())?;
    wait::check_repeatedly_for(Duration::from_secs(7), || {
        ensure!(!names_the_uplink(&pair, active)?);
        dial_dead_addresses(&pair)
    })?;
    let source = wait::until("a connection", || public_address(&pair, &listeners))?;
    ensure!(source == WAN_ADDRESS, "{source}");
    check_two_way_bulk_transfer(&mut client, &mut server)
}
