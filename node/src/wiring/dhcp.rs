//! Starts the DHCP and DNS services.

use runtime::{Subsystem, watch};
use types::{Instant, Revision};

use super::SharedHandles;
use crate::configuration::running::RunningConfig;
use crate::dhcp::{DhcpClientDependencies, DhcpHandle, LEASE_FILE};
use crate::routing::RoutingSnapshot;

pub(super) fn start(
    parts: &SharedHandles,
    running: &watch::Receiver<RunningConfig>,
    routing: watch::Receiver<RoutingSnapshot>,
    subsystem: &mut Subsystem,
) -> DhcpHandle {
    let record = running.get().commit_record.clone();
    let started_ms = parts.clock.unix_nanos(Instant::START) / 1_000_000;
    let is_first_start = record.revision == Revision(1) && record.at_unix_ms >= started_ms;
    let settings = ::dhcp::Settings {
        dnsmasq_program: parts.dnsmasq_program.clone(),
        lease_file: parts.data_directory.join(LEASE_FILE),
        is_new_router: is_first_start || parts.identity.peer().is_none(),
    };
    let node = (parts.data_plane.clone(), parts.identity.clone());
    let changes = (running.clone(), parts.roles.subscribe_to_changes());
    let clients = DhcpClientDependencies::new(
        parts.cluster_name.clone(),
        Box::new(move |interface, gateway| routing.get().uplink_health(interface, gateway)),
    );
    crate::dhcp::start(settings, node, changes, clients, parts.clock, subsystem)
}
