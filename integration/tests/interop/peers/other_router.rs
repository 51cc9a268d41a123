//! A third-party router shares our virtual routers, in both families and both roles.

mod keepalived;
mod vrrpd;

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Files, Pair, wait};
use lab::cluster::Member;
use lab::host::{Change, Host};
use lab::link::{Cut, Plug};
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::net;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use super::{TANDEM, count};
use keepalived::Speech;

pub(crate) use keepalived::Keepalived;
pub(crate) use vrrpd::Vrrpd;

/// Twenty advertisements of either side, which would replace a router that it does not hear after three.
const A_WHILE: Duration = Duration::from_secs(2);
/// The last part of the other router's own addresses; the nodes have 2 and 3.
const OTHER: u8 = 4;
/// The virtual router's link-local address.
const LINK_LOCAL: &str = "fe80::5e00:20a";

/// Another implementation of VRRP.
pub(crate) trait Router: Sized {
    /// Starts it with advertisements every 100 ms.
    fn start(pair: &Pair, priority: u8) -> Result<Self>;
    /// Fails unless all its virtual routers are in `state`: Master or Backup, as both say.
    fn is(&self, state: &str) -> Result<()>;
    fn process(&self) -> &Process;

    fn becomes(&self, state: &str) -> Result<()> {
        wait::until(&format!("the other router to be {state}"), || {
            self.is(state).map(Some)
        })
    }
}

pub(crate) fn accepts_us<R: Router>(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    pair.kill(Member::Node(active.other()))?;
    let other = R::start(&pair, 50)?;
    stands_by(&other, &mut pair, active)
}

pub(crate) fn is_followed<R: Router>(sandbox: &Sandbox) -> Result<()> {
    let mut pair = Pair::prepare(sandbox, TANDEM, Files::default())?;
    let other = R::start(&pair, 200)?;
    leads_and_resigns(&other, &mut pair).map(drop)
}

pub(crate) fn is_heard_by_unicast(sandbox: &Sandbox) -> Result<()> {
    let edit = |name: &str, text: &str| {
        let mut text = text.to_owned();
        for (node, half) in [("a", 3), ("b", 2)]
            .into_iter()
            .filter(|_| name == "site.conf")
        {
            for peer in [own(half), own(OTHER)].concat() {
                let vrrp =
                    format!("config authority router pair node {node} device-interface lan vrrp");
                let _infallible = writeln!(text, "{vrrp} unicast-peer {peer}");
            }
        }
        text
    };
    let mut pair = Pair::prepare(
        sandbox,
        TANDEM,
        Files {
            edit: &edit,
            ..Files::default()
        },
    )?;
    let better = Keepalived::speaking(Speech::Unicast, &pair, 200)?;
    let active = leads_and_resigns(&better, &mut pair)?;
    drop(better);

    let standby = active.other();
    pair.network
        .cut(standby, &pair.network.node(standby).lan, Cut::Deaf)?;
    // The standby counts those that are for the other peer, as long as they come in broadcast frames.
    let are_broadcast = |expected: bool| {
        let [four, six] = on_the_lan(&pair, standby, "adverts_invalid")?;
        hears(&pair, standby)?;
        let [more_four, more_six] = on_the_lan(&pair, standby, "adverts_invalid")?;
        Ok([more_four > four, more_six > six] == [expected; 2])
    };
    wait::until_true("the peer to be missed", || are_broadcast(true))?;
    // Another machine, with the same addresses.
    let worse = Keepalived::speaking(Speech::Unicast, &pair, 50)?;
    wait::until_true("it to be found", || are_broadcast(false))?;
    pair.kill(Member::Node(standby))?;
    stands_by(&worse, &mut pair, active)
}

/// Without preempt in its configuration.
pub(crate) fn gives_way_to_an_owner(sandbox: &Sandbox) -> Result<()> {
    let mut pair = Pair::prepare(sandbox, TANDEM, Files::default())?;
    let home = pair.home(Member::Node(Side::A));
    let [bootstrap, _] = lab::topology::single::files(&home, "raw", "auto", 1);
    std::fs::write(home.join(bootstrap.name), bootstrap.text)?;
    std::fs::write(
        home.join("site.conf"),
        include_str!("other_router/owner.conf"),
    )?;
    let other = Keepalived::start(&pair, 254)?;
    other.becomes("Master")?;
    pair.start(Member::Node(Side::A))?;
    pair.active(Side::A)?;
    stands_by(&other, &mut pair, Side::A)
}

/// keepalived's default is version 2: whoever migrates meets it.
pub(crate) fn is_named_for_its_older_version(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let other = Keepalived::speaking(Speech::VersionTwo, &pair, 50)?;
    // It hears nobody whom it understands.
    other.becomes("Master")?;
    for side in Side::BOTH {
        wait::until_true("the other router to be named", || {
            let reply = pair.show(side, "ha")?.to_string();
            Ok(reply.contains("192.0.2.4 speaks VRRPv2 for virtual router 10"))
        })?;
    }
    ensure!(pair.ha(active)?.is_active(), "we gave way");
    Ok(())
}

/// `other` says nothing for as long as the only node lives.
fn stands_by(other: &impl Router, pair: &mut Pair, active: Side) -> Result<()> {
    other.becomes("Backup")?;
    // Its last advertisement may not have been counted yet.
    wait::throughout(A_WHILE / 4, || other.is("Backup"))?;
    let heard = on_the_lan(pair, active, "adverts_received")?;
    wait::throughout(A_WHILE, || {
        ensure!(pair.ha(active)?.is_active(), "we gave way");
        ensure!(
            on_the_lan(pair, active, "adverts_received")? == heard,
            "it took over"
        );
        other.is("Backup")
    })?;
    has_no_complaints(other)?;
    // That it listened shows when we fall silent.
    pair.kill(Member::Node(active))?;
    other.becomes("Master")
}

/// Starts the pair beside `other`, which is better; gives the node that follows it.
fn leads_and_resigns(other: &impl Router, pair: &mut Pair) -> Result<Side> {
    other.becomes("Master")?;
    for member in Member::ALL {
        pair.start(member)?;
    }
    for side in Side::BOTH {
        hears(pair, side)?;
    }
    wait::throughout(A_WHILE, || {
        for side in Side::BOTH {
            ensure!(!pair.ha(side)?.is_active(), "{} took over", side.name());
            ensure!(on_the_lan(pair, side, "adverts_invalid")? == [0, 0]);
        }
        Ok(())
    })?;
    has_no_complaints(other)?;

    kill(
        Pid::from_raw(i32::try_from(other.process().id())?),
        Signal::SIGTERM,
    )?;
    let active = pair.ready()?;
    let view = pair.active(active)?;
    let cause = &view
        .failovers
        .last()
        .context("no failover is recorded")?
        .cause;
    ensure!(cause == "the active router resigned", "{cause}");
    Ok(active)
}

/// Waits for more advertisements of both families at a node.
fn hears(pair: &Pair, side: Side) -> Result<()> {
    let heard = || on_the_lan(pair, side, "adverts_received");
    let before = wait::until("the virtual routers", || heard().map(Some))?;
    wait::until_true("advertisements", || {
        Ok(heard()?
            .iter()
            .zip(before)
            .all(|(now, before)| *now > before + 5))
    })
}

/// A counter of both virtual routers there.
fn on_the_lan(pair: &Pair, side: Side, counter: &str) -> Result<[u64; 2]> {
    let reply = pair.show(side, "vrrp")?;
    let routers = reply.get("virtual_routers").and_then(Value::as_array);
    let lan = routers
        .into_iter()
        .flatten()
        .filter(|router| router.get("interface") == Some(&"lan".into()));
    let counts: Vec<_> = lan.map(|router| count(router, counter)).collect();
    counts.try_into().ok().with_context(|| reply.to_string())
}

fn has_no_complaints(other: &impl Router) -> Result<()> {
    let log = other.process().last_words(1_000);
    for word in [
        "nvalid", "mismatch", "ncorrect", "bogus", "checksum", "gnoring", "wrong",
    ] {
        ensure!(!log.contains(word), "the other router complains:\n{log}");
    }
    Ok(())
}

/// A router's own addresses on the LAN.
fn own(last: u8) -> [IpAddr; 2] {
    [
        Ipv4Addr::new(192, 0, 2, last).into(),
        Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, last.into()).into(),
    ]
}

/// The other router's machine.
fn plug_in(pair: &Pair, name: &str) -> Result<Host> {
    let host = Host::new(name)?;
    pair.network
        .switch
        .connect(&host, Plug::new("lan", "lan0"))?;
    let [v4, v6] = own(OTHER);
    host.apply(&[
        Change::Address("lan0", net(v4, 24)),
        Change::Address("lan0", net(v6, 64)),
    ])?;
    Ok(host)
}
