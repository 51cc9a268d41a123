//! Active/active: the LAN is a redundancy group that prefers node a, and the WAN one that prefers node b.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{check_two_way_bulk_transfer, connect_client_to_server};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::site::LanOrWan;
use lab::topology::pair_witness::{SERVER, SERVER_V6};
use lab::topology::{RedundancyGroupLayout, Side};
use lab::traffic::UdpProbe;
use serde_json::{Value, json};

use crate::router;
use crate::support::{ECHO_PORT, TrafficLoad};

pub(crate) const CASES: &[Case] = &[
    case!(either_node_takes_over_the_sessions_of_both_redundancy_groups),
    case!(upload_session_moves_to_its_ingress_node_and_survives_its_failure).mark_as_slow(),
    case!(redundancy_groups_switch_over_individually_without_loss)
        .mark_as_slow()
        .run_alone(),
    case!(all_redundancy_groups_move_to_one_node_when_the_fabric_link_is_lost).mark_as_slow(),
    case!(replies_leave_through_the_peer_when_the_session_owner_has_no_link).mark_as_slow(),
    case!(replies_avoid_a_link_that_silently_drops_frames).mark_as_slow(),
    case!(redundancy_group_does_not_move_to_a_node_isolated_from_its_network).mark_as_slow(),
    case!(node_without_lan_link_releases_the_wan_group_on_fabric_loss).mark_as_slow(),
];

const LOAD_CONNECTIONS: u32 = 30;
const PREFERRED_NODES: [Side; 2] = [Side::A, Side::B];
/// Probe losses tolerated on a busy machine. A real outage would lose dozens.
const MAX_TOLERATED_PROBE_LOSSES: u64 = 5;

/// Starts a pair with each group on its preferred node, and traffic that crosses the fabric.
fn start_active_active(sandbox: &Sandbox, vrrp_interval_ms: u16) -> Result<(Pair, TrafficLoad)> {
    let spec = router()
        .vrrp_interval_ms(vrrp_interval_ms)
        .groups(RedundancyGroupLayout::PerInterface);
    let mut pair = Pair::build(sandbox, spec)?;
    pair.start_members()?;
    wait_until_redundant_and_active_on(&pair, PREFERRED_NODES)?;
    let load = TrafficLoad::start(&pair, LOAD_CONNECTIONS)?;
    pair.wait_for_replication(load.session_count())?;
    Ok((pair, load))
}

/// Waits until the node `queried` reports the LAN and WAN groups as active on the given nodes. Returns its `show ha`
/// reply.
fn wait_for_active_nodes(pair: &Pair, queried: Side, [lan, wan]: [Side; 2]) -> Result<Value> {
    let placed = wait::until("the groups to be in their places", || {
        let view = pair.show(queried, "ha")?;
        let found = ["/groups/0/active_on", "/groups/1/active_on"].map(|at| view.pointer(at));
        let wanted = [lan, wan].map(|side| json!([side.name()]));
        ensure!(found == wanted.each_ref().map(Some), "{view}");
        Ok(Some(view))
    });
    placed.with_context(|| pair.log_tail(Member::Node(queried), 20))
}

/// Waits until both nodes report the LAN and WAN groups as active on the nodes in `places`, and the verdict
/// "protected".
fn wait_until_redundant_and_active_on(pair: &Pair, places: [Side; 2]) -> Result<()> {
    for side in Side::BOTH {
        wait_for_active_nodes(pair, side, places)?;
        pair.wait_for_ha_verdict(side, "protected")?;
    }
    Ok(())
}

/// Transfers data on new IPv4 and IPv6 connections, with frames that must be fragmented on the HA links.
fn check_bulk_transfer(pair: &Pair) -> Result<()> {
    for server in [IpAddr::from(SERVER), SERVER_V6.into()] {
        let (mut client, mut server, _) = connect_client_to_server(&pair.network, server)?;
        check_two_way_bulk_transfer(&mut client, &mut server)?;
    }
    Ok(())
}

fn either_node_takes_over_the_sessions_of_both_redundancy_groups(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, mut load) = start_active_active(sandbox, 100)?;
    check_bulk_transfer(&pair)?;
    ensure!(pair.session_metric(Side::A, "fabric-packets-crossed")? > 0.0);
    for lost in [Side::B, Side::A] {
        pair.wait_for_replication(load.session_count())?;
        pair.power_off(lost)?;
        wait_for_active_nodes(&pair, lost.other(), [lost.other(); 2])?;
        load.wait_until_flowing()?;
        load.open_connections(&pair, LOAD_CONNECTIONS)?;

        pair.power_on(lost)?;
        wait_until_redundant_and_active_on(&pair, PREFERRED_NODES)?;
        load.wait_until_flowing()?;
    }
    load.stop_and_verify()
}

fn upload_session_moves_to_its_ingress_node_and_survives_its_failure(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, load) = start_active_active(sandbox, 100)?;
    let (mut client, mut server, _) = connect_client_to_server(&pair.network, SERVER.into())?;
    let mut upload = |kilobytes| {
        (0..kilobytes / 16).try_for_each(|_| {
            client.write_all(&[7; 16_000])?;
            server.read_exact(&mut [0; 16_000])
        })
    };
    upload(4_000)?;
    let taken = pair.session_metric(Side::A, "fabric-sessions-taken")?;
    ensure!(taken < 1.0, "nothing says that the WAN takes its packets");
    let track =
        format!("config authority router pair redundancy-group wan track {SERVER} weight 100\n");
    pair.commit(Side::A, &(pair.running_config(Side::A)? + &track))?
        .expect_success("is committed")?;
    wait::until_true("the session to move", || {
        upload(4_000)?;
        Ok(pair.session_metric(Side::A, "fabric-sessions-taken")? > 0.0)
    })?;
    load.stop_and_verify()?;
    let crossed = |side| pair.session_metric(side, "fabric-packets-crossed");
    let before = [crossed(Side::A)?, crossed(Side::B)?];
    upload(8_000)?;
    let [there, back] = [crossed(Side::A)? - before[0], crossed(Side::B)? - before[1]];
    ensure!(
        there < 100.0 && back > 100.0,
        "{there} cross, and {back} back"
    );
    // Node a's WAN link drops frames silently, so it must use its peer's link.
    pair.cut_link(Side::A, LanOrWan::Wan, LinkFault::SilentDrop)?;
    upload(160)?;
    pair.restore_link(Side::A, LanOrWan::Wan)?;
    wait_until_redundant_and_active_on(&pair, PREFERRED_NODES)?;
    pair.power_off(Side::A)?;
    wait_for_active_nodes(&pair, Side::B, [Side::B; 2])?;
    check_two_way_bulk_transfer(&mut client, &mut server)
}

fn redundancy_groups_switch_over_individually_without_loss(sandbox: &Sandbox) -> Result<()> {
    let (pair, load) = start_active_active(sandbox, 100)?;
    let target = SocketAddr::from((SERVER, ECHO_PORT));
    let probe = UdpProbe::start(&pair.network.client, target, Duration::from_millis(1))?;
    pair.wait_for_replication(load.session_count() + 1)?;
    let request = |side, words: &[&str]| pair.run_cli(side, &[&["request", "ha"], words].concat());

    request(Side::A, &["switchover", "--group", "wan"])?
        .expect_exit(1, &["run the command on node b"])?;
    request(Side::A, &["switchover", "--group", "dmz"])?.expect_exit(1, &["it has lan, wan"])?;
    request(Side::A, &["switchover"])?.expect_success("Node b is active for lan:")?;
    wait_until_redundant_and_active_on(&pair, [Side::B; 2])?;
    request(Side::B, &["drill"])?.expect_exit(1, &["name one of them with --group"])?;
    request(Side::B, &["switchover", "--group", "wan"])?
        .expect_success("Node a is active for wan:")?;
    wait_until_redundant_and_active_on(&pair, [Side::B, Side::A])?;
    request(Side::A, &["maintenance"])?.expect_success("Node b took over after")?;
    wait_for_active_nodes(&pair, Side::B, [Side::B; 2])?;

    load.wait_until_flowing()?;
    let report = probe.stop().overall_report();
    ensure!(
        report.sent > 0 && report.lost <= MAX_TOLERATED_PROBE_LOSSES,
        "{report:?}"
    );
    load.stop_and_verify()
}

fn all_redundancy_groups_move_to_one_node_when_the_fabric_link_is_lost(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, load) = start_active_active(sandbox, integration::VRRP_INTERVAL_WITHOUT_HA_LINK_MS)?;
    pair.network.cut_ha_links(Side::B)?;
    wait_for_active_nodes(&pair, Side::A, [Side::A; 2])?;
    load.wait_until_flowing()?;
    wait::check_repeatedly_for(Duration::from_secs(3), || {
        ensure!(
            !pair.ha_status(Side::B)?.is_active(),
            "node b has a group again"
        );
        Ok(())
    })?;

    pair.network.restore_ha_links(Side::B)?;
    wait_until_redundant_and_active_on(&pair, PREFERRED_NODES)?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

fn replies_leave_through_the_peer_when_the_session_owner_has_no_link(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, load) = start_active_active(sandbox, 100)?;
    pair.cut_link(Side::B, LanOrWan::Lan, LinkFault::CarrierLoss)?;
    pair.wait_for_ha_verdict(Side::B, "unprotected")?;
    load.wait_until_flowing()?;
    // Neither node has resolved the client's IPv6 address yet.
    check_bulk_transfer(&pair)?;
    wait_for_active_nodes(&pair, Side::B, PREFERRED_NODES)?;

    pair.restore_link(Side::B, LanOrWan::Lan)?;
    wait_until_redundant_and_active_on(&pair, PREFERRED_NODES)?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

fn replies_avoid_a_link_that_silently_drops_frames(sandbox: &Sandbox) -> Result<()> {
    let (pair, load) = start_active_active(sandbox, 100)?;
    pair.cut_link(Side::B, LanOrWan::Lan, LinkFault::SilentDrop)?;
    load.wait_until_flowing()?;
    wait_for_active_nodes(&pair, Side::B, PREFERRED_NODES)?;
    load.stop_and_verify()
}

fn redundancy_group_does_not_move_to_a_node_isolated_from_its_network(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, _load) =
        start_active_active(sandbox, integration::VRRP_INTERVAL_WITHOUT_HA_LINK_MS)?;
    pair.cut_link(Side::A, LanOrWan::Wan, LinkFault::SilentDrop)?;
    let wait_for_text = |view, words| pair.wait_for_show_text(Side::B, view, words);
    wait_for_text("ha", "interface wan (wan0) has a carrier")?;
    wait_for_text("ha explain", "forwarding stops until it recovers")?;
    pair.network.cut_ha_links(Side::B)?;
    wait_for_text("redundancy-groups", "cannot take over this group")?;
    let history = pair.show(Side::B, "redundancy-groups")?.to_string();
    ensure!(
        !history.contains("the peer has the first group"),
        "{history}"
    );
    Ok(())
}

fn node_without_lan_link_releases_the_wan_group_on_fabric_loss(sandbox: &Sandbox) -> Result<()> {
    let (pair, load) = start_active_active(sandbox, integration::VRRP_INTERVAL_WITHOUT_HA_LINK_MS)?;
    pair.cut_link(Side::B, LanOrWan::Lan, LinkFault::CarrierLoss)?;
    pair.network.cut_ha_links(Side::B)?;
    wait_for_active_nodes(&pair, Side::A, [Side::A; 2])?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}
