//! Traffic continues over the fabric when each node has lost a different link.

use std::net::IpAddr;

use anyhow::Result;
use integration::sockets::{bulk, tcp_pair};
use integration::{Files, Pair, wait};
use lab::harness::{Case, case};
use lab::host::Change;
use lab::link::Cut;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER, SERVER_V6};

use crate::TANDEM;
use crate::support::Load;

pub(crate) const CASES: &[Case] = &[case!(
    the_active_node_uses_the_link_that_only_the_other_one_has
)];

const CONNECTIONS: u32 = 50;

fn the_active_node_uses_the_link_that_only_the_other_one_has(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let mut load = Load::start(&pair, CONNECTIONS)?;
    pair.copied(load.sessions())?;
    let standby = active.other();
    let [lan, wan] = [
        (standby, pair.network.node(standby).lan.clone()),
        (active, pair.network.node(active).wan.clone()),
    ];
    for (side, port) in [&lan, &wan] {
        pair.network.cut(*side, port, Cut::Carrier)?;
    }

    // One of them has the role, and the other one's link.
    wait::until_true("a link to be lent", || {
        let shown = |side| Ok(pair.show(side, "interfaces")?.to_string());
        let [a, b]: [Result<String>; 2] = Side::BOTH.map(shown);
        let (a, b) = (a?, b?);
        let agrees = |active: &str, other: &str| {
            active.contains("by the other node") && other.contains("vrrp-standby, lent")
        };
        Ok(agrees(&a, &b) || agrees(&b, &a))
    })?;
    load.everything_goes_on()?;
    // New connections, and frames that the HA links carry in pieces only.
    load.open(&pair, CONNECTIONS)?;
    for side in Side::BOTH {
        let narrow = ["ha0", "ha1"].map(|device| Change::Mtu(device, 1_280));
        pair.network.node(side).host.apply(&narrow)?;
    }
    for server in [IpAddr::from(SERVER), SERVER_V6.into()] {
        let (mut client, mut server, _) = tcp_pair(&pair.network, server)?;
        bulk(&mut client, &mut server)?;
    }

    for (side, port) in [&wan, &lan] {
        pair.network.restore(*side, port)?;
    }
    pair.ready()?;
    wait::until_true("both nodes to use their own links", || {
        let [a, b]: [Result<String>; 2] =
            Side::BOTH.map(|side| Ok(pair.show(side, "interfaces")?.to_string()));
        let is_own = |shown: String| !shown.contains("lent") && !shown.contains("other node");
        Ok(is_own(a?) && is_own(b?))
    })?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}
