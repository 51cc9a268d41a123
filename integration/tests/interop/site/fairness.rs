//! Scripted cases in which one guest overloads the local services, and all other hosts must still be served.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::wait;
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::clients::{dns, tcp};
use super::faults::{Fault, NodeFault};
use super::layout::{INTERNET_HOST, SiteLayout, SiteSpec};
use super::overload::{FloodKind, Guest, RunningFlood};
use super::run::{STEP_TIMEOUT, SiteRun};
use super::scripted::expect_same_active_node;
use super::topology::{HOST_DEVICE, Topology};

/// The time limit of one lookup without a retry. It is long, so that only a lost query exceeds it.
pub(super) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const ATTEMPTS_PER_SERVICE_CHECK: u8 = 8;
/// The number of failures that a loaded machine may cause among [`ATTEMPTS_PER_SERVICE_CHECK`].
const MAX_FAILED_ATTEMPTS: usize = 1;
const ECHO_SERVER_BASE_PORT: u16 = 4_001;

pub(super) fn guest_flooding_all_router_services_does_not_affect_other_hosts(
    sandbox: &Sandbox,
) -> Result<()> {
    run_site_with_guest_host(sandbox, |run, guest| {
        expect_same_active_node(run, |run, active| {
            let loads = guest.start_all_floods()?;
            expect_services_work_under_load(run, &loads, 0)?;
            await_guest_host_limit_alarm(run, guest, active)
        })
    })
}

/// Checks that other hosts are still served while a guest host floods the router: with each kind of flood alone, and
/// then with all of them while the active node fails.
pub(super) fn other_hosts_are_served_under_each_guest_flood_before_and_after_a_takeover(
    sandbox: &Sandbox,
) -> Result<()> {
    run_site_with_guest_host(sandbox, |run, guest| {
        expect_same_active_node(run, |run, _| {
            for (kind, round) in FloodKind::ALL.into_iter().zip(1..) {
                expect_services_work_under_load(run, &[guest.start_single_flood(kind)?], round)?;
            }
            Ok(())
        })?;
        let (active, loads) = (run.await_ha_status_protected()?, guest.start_all_floods()?);
        run.inject(Fault::Node(active, NodeFault::PowerCut))?;
        run.await_working_services()?;
        expect_services_work_under_load(run, &loads, 0)?;
        await_guest_host_limit_alarm(run, guest, active.other())
    })
}

/// Runs `script` on a site with the `office.conf` layout. The site also has an mDNS relay between the first and the
/// last LAN, and a guest host on the first LAN.
fn run_site_with_guest_host(
    sandbox: &Sandbox,
    script: impl FnOnce(&mut SiteRun<'_>, &Guest) -> Result<()>,
) -> Result<()> {
    SiteRun::build_and_run(sandbox, SiteSpec::new(SiteLayout::Office), |run| {
        run.enable_mdns_relay()?;
        let guest = Guest::connect(&run.cluster.topology)?;
        run.await_working_services()?;
        script(run, &guest)
    })
}

/// Checks that every service works under `loads`, and that uncached lookups and first packets to new neighbours
/// succeed. `round` selects the neighbours' addresses.
fn expect_services_work_under_load(
    run: &mut SiteRun<'_>,
    loads: &[RunningFlood],
    round: u8,
) -> Result<()> {
    run.check_invariants_until("the guest's load to build up", STEP_TIMEOUT, |_| {
        loads.iter().all(|it| it.has_sent_for(3)).then_some(())
    })?;
    run.await_working_services()?;
    let topology = &run.cluster.topology;
    for hosts in &topology.lans {
        let server = hosts.lan.address(1);
        expect_most_attempts_succeed(&hosts.static_host, &format!("lookups at {server}"), |_| {
            dns::look_up(
                server,
                &dns::unique_uncached_name("example"),
                INTERNET_HOST,
                LOOKUP_TIMEOUT,
            )
        })?;
    }
    expect_unresolved_hosts_reachable(topology, 10 + round * ATTEMPTS_PER_SERVICE_CHECK)?;
    run.await_working_services()?;
    ensure!(
        !loads.iter().any(RunningFlood::has_ended),
        "the load ended before the checks"
    );
    Ok(())
}

/// Checks that a host on the first LAN can connect to addresses on the last LAN that are not yet in the router's
/// neighbour table. `first` is the host number of the first of these addresses.
fn expect_unresolved_hosts_reachable(topology: &Topology, first: u8) -> Result<()> {
    let target = topology.lans.last().context("the layout has no LAN")?;
    let port = ECHO_SERVER_BASE_PORT + u16::from(first);
    let _server = tcp::TcpEchoServer::start(&target.static_host, port)?;
    for number in first..first + ATTEMPTS_PER_SERVICE_CHECK {
        let address = target.lan.address(number);
        target
            .static_host
            .add_address(HOST_DEVICE, format!("{address}/24"))?;
    }
    let client = &topology.first_lan()?.static_host;
    expect_most_attempts_succeed(client, "connections to new neighbours", |index| {
        tcp::connect_once((target.lan.address(first + index), port).into())
    })
}

/// Makes [`ATTEMPTS_PER_SERVICE_CHECK`] calls of `attempt` on `host`, and fails if more than [`MAX_FAILED_ATTEMPTS`] do.
fn expect_most_attempts_succeed(
    host: &Host,
    what: &str,
    attempt: impl Fn(u8) -> Result<()> + Sync,
) -> Result<()> {
    let errors: Vec<_> = host.run(|| {
        let errors = (0..ATTEMPTS_PER_SERVICE_CHECK).filter_map(|it| attempt(it).err());
        errors
            .take(MAX_FAILED_ATTEMPTS + 1)
            .map(|it| it.to_string())
            .collect()
    })?;
    ensure!(
        errors.len() <= MAX_FAILED_ATTEMPTS,
        "{what} fail during the overload: {errors:?}"
    );
    Ok(())
}

fn await_guest_host_limit_alarm(run: &SiteRun<'_>, guest: &Guest, active: Side) -> Result<()> {
    wait::until("the alarm host-limit to name the guest", || {
        let (_, alarms) = run.cluster.run_cli(active, &["show", "alarms", "--json"])?;
        ensure!(
            alarms.contains("host-limit") && guest.address_appears_in(&alarms),
            "{alarms}"
        );
        Ok(Some(()))
    })
}
