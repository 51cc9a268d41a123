//! Traffic continues over the fabric when each node has lost a different link.

use std::net::IpAddr;

use anyhow::Result;
use integration::sockets::{check_two_way_bulk_transfer, connect_client_to_server};
use integration::wait;
use lab::harness::{Case, case};
use lab::host::NetChange;
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER, SERVER_V6};

use crate::router;
use crate::support::under_load;

pub(crate) const CASES: &[Case] = &[case!(
    active_node_forwards_over_the_fabric_when_only_its_peer_has_the_link
)];

const LOAD_CONNECTIONS: u32 = 50;

fn active_node_forwards_over_the_fabric_when_only_its_peer_has_the_link(
    sandbox: &Sandbox,
) -> Result<()> {
    under_load(router(), LOAD_CONNECTIONS).run(sandbox, |pair, active, mut load| {
        let standby = active.other();
        let [lan, wan] = [
            (standby, pair.network.node(standby).lan.clone()),
            (active, pair.network.node(active).wan.clone()),
        ];
        for (side, port) in [&lan, &wan] {
            pair.network.cut(*side, port, LinkFault::CarrierLoss)?;
        }

        // One node is active and uses its peer's link over the fabric.
        wait::until_true("a link to be lent", || {
            let shown = |side| Ok(pair.show(side, "interfaces")?.to_string());
            let [a, b]: [Result<String>; 2] = Side::BOTH.map(shown);
            let (a, b) = (a?, b?);
            let agrees = |active: &str, other: &str| {
                active.contains("by the other node") && other.contains("vrrp-standby, lent")
            };
            Ok(agrees(&a, &b) || agrees(&b, &a))
        })?;
        load.wait_until_flowing()?;
        // Test new connections, and frames that must be fragmented on the HA links.
        load.open_connections(pair, LOAD_CONNECTIONS)?;
        for side in Side::BOTH {
            let narrow = ["ha0", "ha1"].map(|device| NetChange::Mtu(device, 1_280));
            pair.network.node(side).host.apply(&narrow)?;
        }
        for server in [IpAddr::from(SERVER), SERVER_V6.into()] {
            let (mut client, mut server, _) = connect_client_to_server(&pair.network, server)?;
            check_two_way_bulk_transfer(&mut client, &mut server)?;
        }

        for (side, port) in [&wan, &lan] {
            pair.network.restore(*side, port)?;
        }
        pair.wait_until_ready()?;
        wait::until_true("both nodes to use their own links", || {
            let [a, b]: [Result<String>; 2] =
                Side::BOTH.map(|side| Ok(pair.show(side, "interfaces")?.to_string()));
            let is_own = |shown: String| !shown.contains("lent") && !shown.contains("other node");
            Ok(is_own(a?) && is_own(b?))
        })?;
        load.wait_until_flowing()?;
        load.stop_and_verify()
    })
}
