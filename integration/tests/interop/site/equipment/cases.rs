//! The cases with ports that block, switches that return or filter frames, a full card and a hung disk.

use std::io::{self, Write as _};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::sockets;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use nix::sys::socket::{setsockopt, sockopt};

use crate::gateway::run_on_host;
use crate::site::broadband::cases::expect_first_session;
use crate::site::faults::{Fault, LinkFault, NodeFault, ProviderFault};
use crate::site::layout::{
    BACKUP_WAN_DEVICE, HA_DEVICE, INTERNET_HOST, LAN_DEVICE, SiteLayout, SiteSpec, WAN_DEVICE,
};
use crate::site::properties::MAX_OUTAGE;
use crate::site::run::{STEP_TIMEOUT, SiteRun};
use crate::site::scripted::{await_fault_report, expect_same_active_node};
use crate::site::status::NodeStatus;

/// Longer than a node without answers keeps its stored PPPoE session.
const PPPOE_GIVE_UP_TIME: Duration = Duration::from_secs(10);
/// Longer than a takeover, or the pause between two attempts to dial.
const PORT_OPENING_INTERVAL: Duration = Duration::from_secs(5);
/// Keeps an upload's queue far below the limit of the qdisc.
const UPLOAD_WINDOW_BYTES: usize = 64 << 10;

pub(crate) fn standby_that_boots_behind_blocked_ports_leaves_the_role(
    sandbox: &Sandbox,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Setup), |run| {
        let active = run.await_ha_status_protected()?;
        let fault = Fault::Node(active.other(), NodeFault::BootBehindBlockedPorts);
        run.inject(fault)?;
        run.check_invariants_until("the standby to take the role", STEP_TIMEOUT, |run| {
            (count_active_nodes(run) == 2).then_some(())
        })?;
        run.repair(fault)?;
        expect_never_displaced(run, active)
    })
}

/// Each kind of link is the first one to forward in one round.
pub(crate) fn broadband_site_keeps_its_session_whichever_port_forwards_first(
    sandbox: &Sandbox,
) -> Result<()> {
    let site = SiteSpec::new(SiteLayout::Broadband).with_witness();
    SiteRun::build_and_run(sandbox, site, |run| {
        let active = run.await_ha_status_protected()?;
        for order in [
            [WAN_DEVICE, BACKUP_WAN_DEVICE, LAN_DEVICE, HA_DEVICE],
            [LAN_DEVICE, WAN_DEVICE, HA_DEVICE, BACKUP_WAN_DEVICE],
            [HA_DEVICE, BACKUP_WAN_DEVICE, LAN_DEVICE, WAN_DEVICE],
        ] {
            let on_standby = |fault| Fault::Node(active.other(), fault);
            let blocked =
                order.map(|it| on_standby(NodeFault::Link(it, LinkFault::DropsAllFrames)));
            let power_cut = on_standby(NodeFault::PowerCut);
            run.inject(power_cut)?;
            blocked.into_iter().try_for_each(|it| run.inject(it))?;
            run.repair(power_cut)?;
            run.check_invariants_until("the standby to take the role", STEP_TIMEOUT, |run| {
                (count_active_nodes(run) == 2).then_some(())
            })?;
            run.check_invariants_for(PPPOE_GIVE_UP_TIME)?;
            for fault in blocked {
                run.repair(fault)?;
                run.check_invariants_for(PORT_OPENING_INTERVAL)?;
                ensure!(
                    count_active_nodes(run) < 2,
                    "both are active after {fault:?}"
                );
            }
            expect_never_displaced(run, active)?;
            expect_first_session(run)?;
        }
        run.kill_active_and_expect_no_loss(active, NodeFault::PowerCut)?;
        expect_first_session(run)
    })
}

fn count_active_nodes(run: &SiteRun<'_>) -> usize {
    let statuses = run.latest_node_statuses().into_iter();
    statuses.filter(NodeStatus::is_active).count()
}

/// Waits for the recovery, and fails if `active` has ever stepped down. A short change would escape the status polls.
fn expect_never_displaced(run: &mut SiteRun<'_>, active: Side) -> Result<()> {
    ensure!(run.await_recovery()? == active, "the role has moved");
    let log = std::fs::read_to_string(run.cluster.node(active)?.instance.log_path())?;
    ensure!(log.contains("to=active"), "the log has no takeover");
    ensure!(
        !log.contains("from=active"),
        "the serving node stepped down"
    );
    Ok(())
}

pub(crate) fn site_is_protected_behind_a_switch_that_returns_frames(
    sandbox: &Sandbox,
) -> Result<()> {
    expect_protection_despite(
        sandbox,
        SiteLayout::Extended,
        NodeFault::SwitchReturnsFrames,
    )
}

pub(crate) fn broadband_site_is_protected_with_source_pruning(sandbox: &Sandbox) -> Result<()> {
    expect_protection_despite(sandbox, SiteLayout::Broadband, NodeFault::SourcePruning)
}

/// With `fault` on both nodes, the pair must stay protected after a switchover, and survive a power cut.
fn expect_protection_despite(
    sandbox: &Sandbox,
    layout: SiteLayout,
    fault: NodeFault,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(layout), |run| {
        for side in Side::BOTH {
            run.inject(Fault::Node(side, fault))?;
        }
        run.switch_over()?;
        run.check_invariants_for(MAX_OUTAGE)?;
        let active = run.await_recovery()?;
        run.kill_active_and_expect_no_loss(active, NodeFault::PowerCut)
            .map(drop)
    })
}

/// Only the active node sends from the virtual MAC addresses, so only its filter can be found.
pub(crate) fn source_mac_filter_is_reported(sandbox: &Sandbox) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Setup), |run| {
        let first = Fault::Node(Side::A, NodeFault::SourceMacFilter);
        let filters = [first, first.on_other_node()];
        filters.into_iter().try_for_each(|it| run.inject(it))?;
        await_fault_report(run, first)?;
        run.check_invariants_for(MAX_OUTAGE)?;
        // The role need not move to the node whose filter is removed first.
        filters
            .into_iter()
            .try_for_each(|it| run.cluster.repair(it))?;
        run.await_working_services()?;
        run.await_recovery().map(drop)
    })
}

/// The cards also pad short frames, from the start of the cluster.
pub(crate) fn services_work_while_an_upload_fills_the_card(sandbox: &Sandbox) -> Result<()> {
    let site = SiteSpec {
        has_real_cards: true,
        ..SiteSpec::new(SiteLayout::Extended)
    };
    SiteRun::build_and_run(sandbox, site, |run| {
        let upload = start_upload(run)?;
        expect_same_active_node(run, |run, active| {
            run.check_invariants_for(MAX_OUTAGE)?;
            let command = format!("tc -s qdisc show dev {WAN_DEVICE} root");
            let queue = run_on_host(run.cluster.node(active)?.host()?, &command)?;
            if queue.contains("requeues 0)") && queue.contains("backlog 0b") {
                println!("skipped: a full card needs a TAP driver with IFF_BACKPRESSURE");
            }
            run.await_working_services()
        })?;
        let active = run.await_ha_status_protected()?;
        run.kill_active_and_expect_no_loss(active, NodeFault::PowerCut)?;
        Ok(upload.shutdown(Shutdown::Both)?)
    })
}

pub(crate) fn broadband_site_works_with_padded_frames(sandbox: &Sandbox) -> Result<()> {
    let site = SiteSpec {
        has_real_cards: true,
        ..SiteSpec::new(SiteLayout::Broadband)
    };
    SiteRun::build_and_run(sandbox, site, |run| {
        let active = run.switch_over()?;
        run.kill_active_and_expect_no_loss(active, NodeFault::PowerCut)?;
        expect_first_session(run)
    })
}

/// Sends from a LAN host to the Internet as fast as the path allows, until the returned connection is shut down.
fn start_upload(run: &SiteRun<'_>) -> Result<TcpStream> {
    let topology = &run.cluster.topology;
    let listener = sockets::listen_tcp(&topology.internet, INTERNET_HOST.into())?;
    setsockopt(&listener, sockopt::RcvBuf, &UPLOAD_WINDOW_BYTES)?;
    let client = sockets::connect_tcp(&topology.first_lan()?.static_host, listener.local_addr()?)?;
    let (mut sender, mut server) = (client.try_clone()?, listener.accept()?.0);
    sender.set_write_timeout(None)?;
    server.set_read_timeout(None)?;
    std::thread::spawn(move || io::copy(&mut server, &mut io::sink()));
    std::thread::spawn(move || while sender.write_all(&[0; 1 << 14]).is_ok() {});
    Ok(client)
}

pub(crate) fn hung_disk_on_the_active_node_stops_no_service(sandbox: &Sandbox) -> Result<()> {
    SiteRun::build_and_run(
        sandbox,
        SiteSpec::new(SiteLayout::Setup).with_hanging_disks(),
        |run| {
            let fault = Fault::Node(run.await_ha_status_protected()?, NodeFault::DiskHung);
            run.inject(fault)?;
            await_fault_report(run, fault)?;
            run.await_working_services()?;
            run.repair(fault)?;
            run.await_recovery().map(drop)
        },
    )
}

/// A node whose disk has hung takes over, and then follows its providers without a quorum.
pub(crate) fn broadband_site_works_on_a_node_with_a_hung_disk(sandbox: &Sandbox) -> Result<()> {
    let site = SiteSpec::new(SiteLayout::Broadband).with_hanging_disks();
    SiteRun::build_and_run(sandbox, site, |run| {
        let faults = take_over_with_hung_disk(run)?;
        for change in [ProviderFault::NewPrefix, ProviderFault::NewAddress] {
            run.inject(Fault::Provider(WAN_DEVICE, change))?;
        }
        run.await_working_services()?;
        faults.into_iter().try_for_each(|it| run.repair(it))?;
        run.await_ha_status_protected().map(drop)
    })
}

/// Covers tunnels, address sets and the peer, for longer than an actor may stall unreported.
pub(crate) fn extended_site_works_while_both_disks_are_hung(sandbox: &Sandbox) -> Result<()> {
    let site = SiteSpec::new(SiteLayout::Extended).with_witness();
    SiteRun::build_and_run(sandbox, site.with_hanging_disks(), |run| {
        let first = Fault::Node(run.await_ha_status_protected()?, NodeFault::DiskHung);
        let disks = [first, first.on_other_node()];
        disks.into_iter().try_for_each(|it| run.inject(it))?;
        run.check_invariants_for(MAX_OUTAGE * 3)?;
        await_fault_report(run, first)?;
        let statuses = run.latest_node_statuses();
        let active = statuses
            .iter()
            .find(|it| it.is_active())
            .context("no active node")?
            .side;
        for view in ["sessions", "dhcp", "events", "config"] {
            let (succeeded, output) = run.cluster.run_cli(active, &["show", view])?;
            ensure!(succeeded, "show {view}: {output}");
        }
        let power_cut = run.kill_active_and_expect_no_loss(active, NodeFault::PowerCut)?;
        let faults = disks.into_iter().chain([power_cut]);
        faults.into_iter().try_for_each(|it| run.repair(it))?;
        run.await_recovery().map(drop)
    })
}

/// Hangs the standby's disk, and cuts the active node's power. Returns both faults.
fn take_over_with_hung_disk(run: &mut SiteRun<'_>) -> Result<[Fault; 2]> {
    let active = run.await_ha_status_protected()?;
    let hung = Fault::Node(active.other(), NodeFault::DiskHung);
    run.inject(hung)?;
    await_fault_report(run, hung)?;
    run.await_working_services()?;
    Ok([
        hung,
        run.kill_active_and_expect_no_loss(active, NodeFault::PowerCut)?,
    ])
}
