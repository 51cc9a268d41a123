//! Cases with fixed faults. The checks apply to them as to a seeded run.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::reply::{array_field, string_field};
use integration::wait;
use lab::load::ECHO_PORT;
use lab::sandbox::Sandbox;
use lab::traffic::{EchoServer, UdpProbe};

use super::faults::{Fault, RestartTarget, StopSignal};
use super::layout::{
    FIRST_BRANCH, HUB, HubForm, LAN_HOST_NUMBER, LineSpec, NatKind, PeeringStyle, RecoveryMode,
    SECOND_BRANCH, SitesSpec,
};
use super::run::SitesRun;

pub(super) fn hub_pair_and_branches_survive_a_short_fixed_fault_schedule(
    sandbox: &Sandbox,
) -> Result<()> {
    let spec = SitesSpec::hub_with_two_branches(HubForm::Pair, RecoveryMode::PacketBased, 0);
    SitesRun::build_and_run(sandbox, &spec, |run| {
        run.survive_each(&[
            Fault::PlannedTakeover,
            Fault::NewPublicAddress(SECOND_BRANCH.0),
            Fault::Restart(RestartTarget::WholeHub, StopSignal::Kill, Duration::ZERO),
        ])
    })
}

pub(super) fn two_hub_routers_and_branches_survive_a_short_fixed_fault_schedule(
    sandbox: &Sandbox,
) -> Result<()> {
    let spec =
        SitesSpec::hub_with_two_branches(HubForm::TwoRouters, RecoveryMode::InactivityBased, 0);
    let branch = RestartTarget::Branch(FIRST_BRANCH);
    SitesRun::build_and_run(sandbox, &spec, |run| {
        run.survive_each(&[
            Fault::UnplannedTakeover,
            Fault::NatFlush(SECOND_BRANCH.0),
            Fault::Restart(branch, StopSignal::Terminate, Duration::ZERO),
        ])
    })
}

/// Checks that a starting hub stays silent on packets to its waypoints. One branch has no NAT, and the other has one
/// whose address is no longer the configured one.
pub(super) fn restarting_hub_resets_no_unencrypted_connection(sandbox: &Sandbox) -> Result<()> {
    let lines = vec![
        LineSpec::first_of(FIRST_BRANCH, None),
        LineSpec::first_of(SECOND_BRANCH, Some(NatKind::RandomPorts)),
    ];
    let spec = SitesSpec {
        clients_and_servers: vec![(FIRST_BRANCH, HUB), (SECOND_BRANCH, HUB)],
        tcp_connections: 200,
        ..SitesSpec::hub_with_one_branch(PeeringStyle::PlainWithSharedKey, lines)
    };
    let restart = |signal| Fault::Restart(RestartTarget::WholeHub, signal, Duration::ZERO);
    // Their sockets must outlive the run, because a closed port causes ICMP errors.
    let (mut servers, mut probes) = (Vec::new(), Vec::new());
    SitesRun::build_and_run(sandbox, &spec, |run| {
        change_public_address_and_await_path(run, SECOND_BRANCH.0)?;
        run.survive_each(&[])?;
        // The flows send too rarely to hit the few milliseconds between the node's start and its first hello.
        let server = (HUB.ipv4_address(LAN_HOST_NUMBER), ECHO_PORT).into();
        servers.push(EchoServer::start(run.network.lan_host(HUB)?, ECHO_PORT)?);
        for branch in spec.branches() {
            let client = run.network.lan_host(branch)?;
            probes.push(UdpProbe::start(client, server, Duration::from_millis(10))?);
        }
        run.survive_each(&[restart(StopSignal::Terminate), restart(StopSignal::Kill)])?;
        for capture in &run.captures {
            ensure!(
                capture.has_plaintext()?,
                "the search misses unencrypted sessions"
            );
        }
        Ok(())
    })
}

/// Checks that both sites open connections of an unencrypted service, and keep them when the lease changes.
pub(super) fn hub_reaches_a_branch_on_a_dhcp_uplink_behind_a_nat(sandbox: &Sandbox) -> Result<()> {
    let line = LineSpec {
        uses_dhcp: true,
        ..LineSpec::first_of(FIRST_BRANCH, Some(NatKind::RandomPorts))
    };
    let spec = SitesSpec::hub_with_one_branch(PeeringStyle::PlainWithSharedKey, vec![line]);
    SitesRun::build_and_run(sandbox, &spec, |run| {
        run.survive_each(&[Fault::NewLeasedAddress(line.number)])
    })
}

/// Checks that the second path returns if its public address has changed while it was down, and then carries all flows.
pub(super) fn a_second_uplink_follows_its_carrier_nat_to_a_new_address(
    sandbox: &Sandbox,
) -> Result<()> {
    let fibre = LineSpec::first_of(FIRST_BRANCH, None);
    let mobile = LineSpec {
        number: 2,
        nat: Some(NatKind::PreservesPorts),
        ..fibre
    };
    let spec =
        SitesSpec::hub_with_one_branch(PeeringStyle::PlainWithSharedKey, vec![fibre, mobile]);
    SitesRun::build_and_run(sandbox, &spec, |run| {
        run.survive_each(&[Fault::LineFailure(mobile.number)])?;
        wait::until_true("the second path to go down", || {
            let reply = run.show_on_active_hub_node("peers")?;
            Ok(array_field(&reply, "paths")
                .iter()
                .any(|it| string_field(it, "status") == "down"))
        })?;
        change_public_address_and_await_path(run, mobile.number)?;
        run.survive_each(&[Fault::LineFailure(fibre.number)])
    })
}

/// Checks that full-sized segments and large datagrams arrive in both directions if no ICMP error reports the MTU.
pub(super) fn encrypted_transfers_cross_a_small_mtu_without_icmp(sandbox: &Sandbox) -> Result<()> {
    let line = LineSpec {
        mtu_without_icmp: Some(1_400),
        ..LineSpec::first_of(FIRST_BRANCH, Some(NatKind::RandomPorts))
    };
    let spec = SitesSpec {
        udp_streams: 14,
        ..SitesSpec::hub_with_one_branch(PeeringStyle::EncryptedWithKeyPairs, vec![line])
    };
    SitesRun::build_and_run(sandbox, &spec, |run| run.survive_each(&[]))
}

/// Gives the NAT on line `number` a new address, lets it forward, and waits until the hub has a path to that address.
fn change_public_address_and_await_path(run: &mut SitesRun<'_>, number: u8) -> Result<()> {
    let line = run.network.line_mut(number)?;
    line.change_public_address()?;
    line.set_forwarding(true)?;
    let address = format!("{}:", line.outside_address());
    wait::until_true(&format!("a path to {address}"), || {
        let reply = run.show_on_active_hub_node("peers")?;
        Ok(array_field(&reply, "paths")
            .iter()
            .any(|it| string_field(it, "destination").starts_with(&address)))
    })?;
    run.await_all_paths_up()
}
