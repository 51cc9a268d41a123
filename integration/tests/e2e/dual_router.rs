//! Mid-flow connections at two routers that share no state.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::routes::Probe;
use integration::{Pair, sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::SERVER;
use lab::topology::{Side, SiteOptions, dual_router};
use nix::sys::signal::Signal;
use runtime::Clock;

use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[
    case!(allow_takes_a_connection_up_whatever_its_window),
    case!(bfd_is_quicker_than_advertisements_and_no_stall_fools_it)
        .exclusive()
        .slow(),
    case!(one_of_two_hands_over_when_it_stops_and_the_last_one_is_not_worked_on)
        .exclusive()
        .slow(),
    case!(reset_ends_it_at_once),
    case!(block_says_nothing_and_counts),
];

const TRANSITIONS: &str = "/groups/0/nodes/0/transitions";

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
    // What the kernel has sent by itself meanwhile may have been answered with the reset already.
    let end = client.write_all(b"still there?");
    let end = end.and_then(|()| client.read(&mut [0]));
    let end = end.map_err(|error| error.kind());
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

fn bfd_is_quicker_than_advertisements_and_no_stall_fools_it(sandbox: &Sandbox) -> Result<()> {
    let options = SiteOptions {
        advertisement_ms: 2_000,
        ..SiteOptions::default()
    };
    let files = |side: Side, home: &_| {
        let mut files = dual_router::files(side, home, options, "allow");
        let (name, other) = (side.name(), if side == Side::A { 3 } else { 2 });
        for subnet in ["192.0.2", "203.0.113"] {
            let track = format!(
                "config authority router edge-{name} redundancy-group pair track {subnet}.{other}"
            );
            let lines = [
                &track,
                " other-router true\n",
                &track,
                " bfd multiplier 4\n",
            ]
            .concat();
            if let Some(site) = files.last_mut() {
                site.text += &lines;
            }
        }
        files
    };
    let (mut pair, first) = Pair::of_two_routers(sandbox, TANDEM, files)?;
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
    pair.nobody_moves(first, Duration::from_secs(1))?;
    let after = pair.show(second, "redundancy-groups")?;
    ensure!(after.pointer(TRANSITIONS) == Some(&1.into()), "{after}");
    is_up(&pair)?;

    let clock = Clock::start();
    let begun = clock.now();
    pair.fail(first)?;
    pair.active(second)?;
    // Advertisements alone need five seconds at least.
    let took = clock.now() - begun;
    ensure!(took < Duration::from_secs(4), "{took:?}");
    Ok(())
}

fn one_of_two_hands_over_when_it_stops_and_the_last_one_is_not_worked_on(
    sandbox: &Sandbox,
) -> Result<()> {
    let options = SiteOptions {
        advertisement_ms: 1_000,
        ..SiteOptions::default()
    };
    let files = |side, home: &_| dual_router::files(side, home, options, "allow");
    let (mut pair, first) = Pair::of_two_routers(sandbox, TANDEM, files)?;
    dual_router::route_back(&pair.network)?;
    let probe = Probe::start(&pair, SERVER.into())?;
    // A router that has just started takes nothing for four intervals.
    pair.nobody_moves(first, Duration::from_secs(4))?;
    let since = probe.is_answered()?;
    pair.terminate(Member::Node(first))?;
    pair.active(first.other())?;
    // The skew time alone would cost six hundred.
    let lost = probe.lost(since)?;
    ensure!(lost < 300, "{lost} are lost");
    pair.tell(first.other(), &["request", "ha", "maintenance"])?
        .is(5, &["no other router has taken over"])?;
    pair.verdict(first.other(), "unprotected").map(drop)
}
