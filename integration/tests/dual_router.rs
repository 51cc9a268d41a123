//! Two routers that share nothing: what becomes of a connection that one of them meets in mid-flow.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{Pair, sockets, wait};
use lab::harness::{self, Case};
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::SERVER;
use lab::topology::{Side, SiteOptions, dual_router};

const TANDEM: &str = env!("CARGO_BIN_EXE_tandem");

const CASES: &[(&str, Case)] = &[
    (
        "allow_takes_a_connection_up_whatever_its_window",
        allow_takes_a_connection_up_whatever_its_window,
    ),
    ("reset_ends_it_at_once", reset_ends_it_at_once),
    (
        "block_says_nothing_and_counts",
        block_says_nothing_and_counts,
    ),
];

fn main() -> ExitCode {
    harness::main(CASES)
}

/// Both ends of a connection whose windows have grown through one router, which has died since.
fn orphaned(sandbox: &Sandbox, enforcement: &str) -> Result<(Pair, TcpStream, TcpStream)> {
    let options = SiteOptions {
        advertisement_ms: integration::ALONE_ON_THE_LAN_MS,
        ..SiteOptions::default()
    };
    let files = |side, home: &_| dual_router::files(side, home, options, enforcement);
    let (mut pair, first) = Pair::of_two_routers(sandbox, TANDEM, files)?;
    dual_router::route_back(&pair.network)?;
    let (mut client, mut server) = connect(&pair)?;
    sockets::bulk(&mut client, &mut server)?;
    ensure!(pair.ha(first.other())?.sessions == 0, "something is shared");
    pair.fail(first)?;
    pair.active(first.other())?;
    Ok((pair, client, server))
}

fn connect(pair: &Pair) -> Result<(TcpStream, TcpStream)> {
    let listener = sockets::listener(&pair.network.server, SERVER.into())?;
    let client = sockets::connect(&pair.network.client, listener.local_addr()?)?;
    Ok((client, listener.accept()?.0))
}

fn allow_takes_a_connection_up_whatever_its_window(sandbox: &Sandbox) -> Result<()> {
    let (pair, mut client, mut server) = orphaned(sandbox, "allow")?;
    sockets::bulk(&mut client, &mut server)?;
    let sessions = pair.show(Side::B, "sessions")?.to_string();
    ensure!(sessions.contains("established"), "{sessions}");
    Ok(())
}

fn reset_ends_it_at_once(sandbox: &Sandbox) -> Result<()> {
    let (pair, mut client, _server) = orphaned(sandbox, "reset")?;
    client.write_all(b"still there?")?;
    let end = client.read(&mut [0]).map_err(|error| error.kind());
    ensure!(end == Err(ErrorKind::ConnectionReset), "{end:?}");
    connect(&pair).map(drop)
}

fn block_says_nothing_and_counts(sandbox: &Sandbox) -> Result<()> {
    let (pair, mut client, _server) = orphaned(sandbox, "block")?;
    client.write_all(b"still there?")?;
    wait::until_true("retransmissions", || {
        Ok(pair.dropped(Side::B, "mid-flow-tcp")? >= 2)
    })?;
    client.set_read_timeout(Some(Duration::from_millis(100)))?;
    let end = client.read(&mut [0]).map_err(|error| error.kind());
    ensure!(end == Err(ErrorKind::WouldBlock), "{end:?}");
    connect(&pair).map(drop)
}
