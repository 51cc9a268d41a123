//! Reports the tunnels that this node cannot run, and those with a site that is down.

use alarms::AlarmKind;
use context::faults::{FaultCheck, ServiceHealthReport};
use ha::measured::FaultImpact;

use super::records::Record;
use super::status::reason_text;
use super::{NOT_STARTED, Tunnels};

/// The most failed peers that the message of one fault names.
const MAX_NAMED_PEERS: usize = 3;

pub(super) fn check(tunnels: &Tunnels) -> FaultCheck {
    let owned = tunnels.clone();
    FaultCheck::new(move |report, _| add_faults(&owned, report))
        .on(tunnels.readiness.subscribe())
        .on(tunnels.down.subscribe())
        .on(tunnels.urgent_changes.subscribe())
}

fn add_faults(tunnels: &Tunnels, report: &mut ServiceHealthReport) {
    let (node, valid) = (&tunnels.node, tunnels.node.valid_config());
    let (readiness, records) = (tunnels.readiness.get(), tunnels.records.get());
    for tunnel in valid
        .router(&node.identity.router)
        .iter()
        .flat_map(|it| &it.tunnels)
    {
        let name = tunnel.name.as_str();
        let fault = match readiness.get(&tunnel.giid) {
            Some(state) => state.fault.as_deref(),
            None => (tunnel.is_enabled && !node.roles.is_active()).then_some(NOT_STARTED),
        };
        if let Some(fault) = fault {
            report.add(
                FaultImpact::Auxiliary,
                AlarmKind::TunnelFailed,
                name,
                format!("tunnel {name}: {fault}"),
            );
        }
        if let Some(error) = readiness
            .get(&tunnel.giid)
            .and_then(|it| it.radius_error.as_ref())
        {
            report.add(
                FaultImpact::Shared,
                AlarmKind::RadiusDown,
                name,
                format!("tunnel {name} cannot check logins by RADIUS: {error}"),
            );
        }
        if let Some(message) = records
            .get(&tunnel.giid)
            .and_then(|it| describe_failed_sites(name, it))
        {
            report.add(FaultImpact::Shared, AlarmKind::TunnelDown, name, message);
        }
    }
}

fn describe_failed_sites(name: &str, record: &Record) -> Option<String> {
    let mut failed = record
        .peers
        .iter()
        .filter_map(|(name, it)| Some((name, reason_text(it.failure?))))
        .peekable();
    let reason = failed.peek()?.1;
    // The subnet pairs fail with the peer that has the name of their tunnel.
    if record.peers.len() == 1
        || record.is_down() && record.peers.keys().any(|it| it.as_str() == name)
    {
        return Some(format!("tunnel {name} is down: {reason}"));
    }
    let named = failed.by_ref().take(MAX_NAMED_PEERS);
    let mut parts: Vec<_> = named
        .map(|(peer, reason)| format!("{peer} ({reason})"))
        .collect();
    if let more @ 1.. = failed.count() {
        parts.push(format!("and {more} more"));
    }
    Some(format!("tunnel {name} does not reach {}", parts.join(", ")))
}
