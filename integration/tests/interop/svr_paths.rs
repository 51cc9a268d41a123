//! Peer paths that drop large packets silently, or lose their carrier.

use anyhow::{Result, ensure};
use integration::reply::array_field;
use integration::svr::SvrSites;
use integration::{sockets, wait};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::svr_peers::{FILE_SERVER, SvrOptions};

use crate::TANDEM_BINARY;
use crate::svr_peers::run_program_with_argument;

/// Rules for nftables that make the provider drop packets over 1,400 bytes without an ICMP error.
const MTU_BLACK_HOLE_RULES: &str = "table inet hole {\n chain through {\n  type filter hook forward priority 0\n  meta length > 1400 drop\n }\n}\n";

pub(crate) const CASES: &[Case] = &[
    case!(encrypted_tcp_survives_an_mtu_black_hole_and_a_lost_carrier),
    case!(unencrypted_tcp_survives_an_mtu_black_hole_and_a_lost_carrier).mark_as_slow(),
];

fn encrypted_tcp_survives_an_mtu_black_hole_and_a_lost_carrier(sandbox: &Sandbox) -> Result<()> {
    check_black_hole_and_carrier_loss(sandbox, true)
}

fn unencrypted_tcp_survives_an_mtu_black_hole_and_a_lost_carrier(sandbox: &Sandbox) -> Result<()> {
    check_black_hole_and_carrier_loss(sandbox, false)
}

fn check_black_hole_and_carrier_loss(sandbox: &Sandbox, encrypted: bool) -> Result<()> {
    // BFD would need half an hour to find the failure.
    let options = SvrOptions {
        bfd_interval_ms: 600_000,
        encrypted,
        ..SvrOptions::default()
    };
    let sites = SvrSites::start(sandbox, TANDEM_BINARY, options, |provider| {
        run_program_with_argument(provider, "nft", MTU_BLACK_HOLE_RULES)
    })?;
    wait::until_true("the MTU of all paths", || {
        let at_branch = sites.branch.show(sites.active_branch_node, "peers")?;
        // The standby sends no probes, and knows the MTU only by replication.
        let standby = sites.active_branch_node.other();
        let at_standby = sites.branch.show(standby, "peers")?;
        for peers in [at_branch, at_standby, sites.hub.observer().show("peers")?] {
            let mut mtus = array_field(&peers, "paths").iter().map(|it| it.get("mtu"));
            ensure!(mtus.all(|it| it.is_some_and(|it| it == 1_400)), "{peers}");
        }
        Ok(true)
    })?;
    let (mut client_end, mut server_end) = sites.connect(FILE_SERVER.into())?;
    sockets::check_two_way_bulk_transfer(&mut client_end, &mut server_end)?;

    // Only the hub loses its carrier, and must tell the branch.
    sites
        .hub
        .first_svr_path_link
        .cut(&sites.branch.network.server)?;
    sites.wait_for_path_states(["down", "down", "up"])?;
    sockets::check_two_way_bulk_transfer(&mut client_end, &mut server_end)
}
