//! Scripted cases in which one guest overloads the local services, and all other hosts must still be served.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::wait;
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::clients::{dns, tcp};
use super::faults::{Fault, NodeFault};
use super::layout::{INTERNET_HOST, Layout, SiteSpec};
use super::overload::{Guest, Overload, RunningLoad};
use super::run::{STEP_TIMEOUT, SiteRun};
use super::scripted::expect_same_active_node;
use super::topology::{HOST_DEVICE, Topology};
use crate::gateway::run_on_host;

/// The time limit of one lookup without a retry. It is long, so that only a lost query exceeds it.
pub(super) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const ATTEMPTS: u8 = 8;
/// The number of failures that a loaded machine may cause among [`ATTEMPTS`].
const TOLERATED_FAILURES: usize = 1;
const NEW_NEIGHBOR_PORT: u16 = 4_001;

pub(super) fn a_guest_that_overloads_all_local_services_starves_nobody(
    sandbox: &Sandbox,
) -> Result<()> {
    with_guest(sandbox, |run, guest| {
        expect_same_active_node(run, |run, active| {
            let loads = guest.start_all()?;
            expect_others_served(run, &loads, 0)?;
            await_guest_named(run, guest, active)
        })
    })
}

/// Checks each overload alone, and then all of them across the loss of the active node.
pub(super) fn each_overload_starves_nobody_before_and_after_a_takeover(
    sandbox: &Sandbox,
) -> Result<()> {
    with_guest(sandbox, |run, guest| {
        expect_same_active_node(run, |run, _| {
            for (kind, round) in Overload::ALL.into_iter().zip(1..) {
                expect_others_served(run, &[guest.start_alone(kind)?], round)?;
            }
            Ok(())
        })?;
        let (active, loads) = (run.await_protected()?, guest.start_all()?);
        run.inject(Fault::Node(active, NodeFault::PowerCut))?;
        run.await_services()?;
        expect_others_served(run, &loads, 0)?;
        await_guest_named(run, guest, active.other())
    })
}

/// Runs `script` in the office, with an mDNS relay between the first and the last LAN and a guest on the first.
fn with_guest(
    sandbox: &Sandbox,
    script: impl FnOnce(&mut SiteRun<'_>, &Guest) -> Result<()>,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(Layout::Office), |run| {
        let trunk = "config authority router pair node a device-interface trunk";
        run.commit(
            &["staff", "guest"]
                .map(|it| format!("{trunk} network-interface {it} mdns-relay office")),
        )?;
        let topology = &run.rig.topology;
        let last = topology.lans.last().context("the layout has no LAN")?;
        run.services.add_mdns_client(topology.first_lan()?, last)?;
        let guest = Guest::connect(topology)?;
        run.await_services()?;
        script(run, &guest)
    })
}

/// Checks that every service works under `loads`, and that uncached lookups and first packets to new neighbours
/// succeed. `round` selects the neighbours' addresses.
fn expect_others_served(run: &mut SiteRun<'_>, loads: &[RunningLoad], round: u8) -> Result<()> {
    run.check_until("the guest's load to build up", STEP_TIMEOUT, |_| {
        loads.iter().all(|it| it.has_sent_for(3)).then_some(())
    })?;
    run.await_services()?;
    let topology = &run.rig.topology;
    for hosts in &topology.lans {
        let server = hosts.lan.address(1);
        expect_success(&hosts.static_host, &format!("lookups at {server}"), |_| {
            dns::look_up(
                server,
                &dns::new_name("example"),
                INTERNET_HOST,
                LOOKUP_TIMEOUT,
            )
        })?;
    }
    expect_new_neighbors_reached(topology, 10 + round * ATTEMPTS)?;
    run.await_services()?;
    ensure!(
        !loads.iter().any(RunningLoad::has_ended),
        "the load ended before the checks"
    );
    Ok(())
}

/// Connects from the first LAN to addresses of the last that the router has never resolved, from host number `first`.
fn expect_new_neighbors_reached(topology: &Topology, first: u8) -> Result<()> {
    let target = topology.lans.last().context("the layout has no LAN")?;
    let port = NEW_NEIGHBOR_PORT + u16::from(first);
    let _server = tcp::TcpEchoServer::start(&target.static_host, port)?;
    for number in first..first + ATTEMPTS {
        let address = target.lan.address(number);
        run_on_host(
            &target.static_host,
            &format!("ip address add {address}/24 dev {HOST_DEVICE}"),
        )?;
    }
    let client = &topology.first_lan()?.static_host;
    expect_success(client, "connections to new neighbours", |index| {
        tcp::connect_once((target.lan.address(first + index), port).into())
    })
}

/// Makes [`ATTEMPTS`] calls of `attempt` on `host`, and fails if more than [`TOLERATED_FAILURES`] do.
fn expect_success(
    host: &Host,
    what: &str,
    attempt: impl Fn(u8) -> Result<()> + Sync,
) -> Result<()> {
    let errors: Vec<_> = host.run(|| {
        let errors = (0..ATTEMPTS).filter_map(|it| attempt(it).err());
        errors
            .take(TOLERATED_FAILURES + 1)
            .map(|it| it.to_string())
            .collect()
    })?;
    ensure!(
        errors.len() <= TOLERATED_FAILURES,
        "{what} fail during the overload: {errors:?}"
    );
    Ok(())
}

fn await_guest_named(run: &SiteRun<'_>, guest: &Guest, active: Side) -> Result<()> {
    wait::until("the alarm host-limit to name the guest", || {
        let (_, alarms) = run.rig.run_cli(active, &["show", "alarms", "--json"])?;
        ensure!(
            alarms.contains("host-limit") && guest.is_named_in(&alarms),
            "{alarms}"
        );
        Ok(Some(()))
    })
}
