//! Builds the table of which network reaches which.

use config::Valid;
use config::valid::{Node, Router};
use plan::clients::leads_to_provider;
use proto::ops::{ReachabilityCell, ReachabilityNetwork, ReachabilityReply};
use types::Giid;

use super::sites::AddressPlaceholders;
use crate::analysis::{AnalysisInput, DestinationNetwork, NetworkAccess, PolicyAnalyzer};

/// The most network-interfaces in the table, whose size is the square of their number.
const MAX_NETWORKS: usize = 64;

/// Analyses the running configuration `valid` for `router` with its leases, which can take seconds. Returns `None` if its policy is too large.
pub fn reachability_matrix(
    valid: &Valid,
    router: &Router,
    node: &Node,
) -> Option<ReachabilityReply> {
    let (mut rows, mut reply) = (interface_networks(node), ReachabilityReply::default());
    if rows.len() > MAX_NETWORKS {
        reply.notes.push(format!(
            "Only the first {MAX_NETWORKS} of {} networks are shown.",
            rows.len()
        ));
        rows.truncate(MAX_NETWORKS);
    }
    let placeholders = AddressPlaceholders::new([valid].into_iter(), router.name.as_str());
    let input = AnalysisInput {
        distinguishes_egresses: true,
        ..placeholders.analysis_input(valid, router, node)
    };
    let formatter = placeholders.formatter(&[&input]);
    let mut analyzer = PolicyAnalyzer::new(&[&input]);
    let reach = analyzer.analyze(&input);
    let sources: Vec<_> = rows.iter().map(|(giid, _)| *giid).collect();
    let mut matrix = analyzer.access_matrix(&reach, &sources, &formatter);
    if analyzer.is_work_limit_reached() {
        return None;
    }
    let mut columns: Vec<_> = rows
        .iter()
        .map(|(giid, it)| (DestinationNetwork::Interface(*giid), it.clone()))
        .collect();
    if matrix
        .keys()
        .any(|(_, to)| *to == DestinationNetwork::Peers)
    {
        columns.push((DestinationNetwork::Peers, column_without_interface("peers")));
    }
    if !router.peers.is_empty() {
        reply
            .notes
            .push("Connections that the sites of peers open are not shown.".to_owned());
    }
    columns.push((
        DestinationNetwork::Router,
        column_without_interface("router"),
    ));
    for (from, source) in &rows {
        for (to, destination) in columns
            .iter()
            .filter(|(to, _)| *to != DestinationNetwork::Interface(*from))
        {
            let access = matrix.remove(&(*from, *to));
            reply.cells.push(cell(source, destination, access));
        }
    }
    reply.networks = columns.into_iter().map(|(_, it)| it).collect();
    Some(reply)
}

fn cell(
    source: &ReachabilityNetwork,
    destination: &ReachabilityNetwork,
    access: Option<NetworkAccess>,
) -> ReachabilityCell {
    let (access, allowed, denied) = match access {
        Some(NetworkAccess::Full) => ("all", Vec::new(), Vec::new()),
        Some(NetworkAccess::Partial { allowed, denied }) => ("some", allowed, denied),
        None => ("none", Vec::new(), Vec::new()),
    };
    ReachabilityCell {
        source: source.name.clone(),
        destination: destination.name.clone(),
        access: access.to_owned(),
        allowed,
        denied,
    }
}

/// The network-interfaces of `node`: inner networks, then tunnels, then uplinks.
fn interface_networks(node: &Node) -> Vec<(Giid, ReachabilityNetwork)> {
    let mut all = Vec::new();
    for device in &node.device_interfaces {
        for interface in &device.network_interfaces {
            let kind = if device.is_tunnel {
                "tunnel"
            } else if device.host_veth_name.is_none() && leads_to_provider(interface) {
                "uplink"
            } else {
                "network"
            };
            let subnets = interface
                .addresses
                .iter()
                .filter_map(|it| it.interface.subnet());
            let network = ReachabilityNetwork {
                name: interface.name.to_string(),
                kind: kind.to_owned(),
                prefixes: subnets.map(|it| it.trunc().to_string()).collect(),
            };
            all.push((interface.giid, network));
        }
    }
    all.sort_by_key(|(_, it)| (it.kind == "uplink", it.kind == "tunnel"));
    all
}

fn column_without_interface(kind: &str) -> ReachabilityNetwork {
    ReachabilityNetwork {
        name: format!("<{kind}>"),
        kind: kind.to_owned(),
        prefixes: Vec::new(),
    }
}
