//! Configuration and session numbering for the replication benchmark.
//!
//! Clients of 198.18.0.0/16 open UDP sessions to servers behind twenty WAN interfaces, each with an external
//! address of its own: every session gets a port mapping of its own, as TCP connections of ordinary clients
//! do, and a million of them fit.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use fib::{Fib, Origin, Path, Target};
use forwarding::{InterfacePlan, Plan, PortKind};
use ipnet::{IpNet, Ipv4Net};
use session::policy::{
    AccessRule, DefaultAccess, DefaultTimeouts, MidFlowTcpHandling, PolicyInput, ServiceInput,
    ServiceRouting as Delivery, TenantInput, Timeouts,
};
use types::{Endpoint, Giid, InterfaceAddress, MacAddr, Name, NeighborRecord, NodeId};

/// The number of WAN interfaces.
const WAN_COUNT: u16 = 20;
/// Sessions per WAN interface; its address has 64,512 NAT ports.
const SESSIONS_PER_WAN: u64 = 60_000;
/// The session capacity of all WAN interfaces together.
pub(super) const MAX_SESSIONS: u64 = SESSIONS_PER_WAN * WAN_COUNT as u64;
/// The number of NAT port blocks per address.
const PORT_BLOCKS_PER_ADDRESS: u16 = 126;
/// The name and MAC address of the LAN device.
pub(super) const LAN_DEVICE: (&str, MacAddr) = ("bench-lan", MacAddr([2, 0, 0, 0, 0, 1]));
/// The source MAC address of all client frames.
pub(super) const CLIENT_MAC: MacAddr = MacAddr([2, 0, 0, 0, 1, 1]);
const SERVER_MAC: MacAddr = MacAddr([2, 0, 0, 0, 2, 1]);
const LAN_NET: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(198, 18, 0, 0), 16);
const LAN_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);
/// A session timeout long enough that no session expires during the benchmark.
const SESSION_TIMEOUT_MS: u32 = 3_600_000;

/// The client and server endpoints of session `number`, before NAT.
pub(super) fn session_endpoints(number: u64) -> (Endpoint, Endpoint) {
    let wan = u16::try_from(number / SESSIONS_PER_WAN).unwrap_or(0);
    let client = number % SESSIONS_PER_WAN;
    let octet = |value: u64| u8::try_from(value).unwrap_or(0);
    let address = Ipv4Addr::new(198, 18, octet(1 + client / 250), octet(1 + client % 250));
    let port = u16::try_from(1_024 + hash_number(number) % 64_000).unwrap_or(1_024);
    (
        Endpoint::new(address.into(), port),
        Endpoint::new(wan_address(wan, 10).into(), 443),
    )
}

/// Hashes `number` to a deterministic pseudo-random value.
pub(super) const fn hash_number(number: u64) -> u64 {
    let mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ (mixed >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 16
}

/// Address number `host` in the /28 subnet of the WAN interface number `wan`. The first sixteen subnets are in
/// 203.0.113.0/24, and the others in 198.51.100.0/24.
fn wan_address(wan: u16, host: u16) -> Ipv4Addr {
    let last = u8::try_from(wan % 16 * 16 + host).unwrap_or(0);
    match wan / 16 {
        0 => Ipv4Addr::new(203, 0, 113, last),
        _ => Ipv4Addr::new(198, 51, 100, last),
    }
}

const fn wan_interface_id(wan: u16) -> Giid {
    Giid(2 + wan)
}

/// Builds the data plane plan of `node`.
pub(super) fn data_plane_plan(node: NodeId, seed: u64, workers: usize) -> Plan {
    Plan {
        node,
        seed,
        workers,
        port_kind: PortKind::Raw,
        fast_path_preference: None,
        interfaces: interface_plans(),
        disabled_devices: Vec::new(),
        policy: Arc::new(session::Policy::new(bench_forwarding_policy())),
        fib: Arc::new(connected_routes()),
        svr_peers: Arc::default(),
        site_networks: Arc::default(),
        client_scope: Arc::default(),
        limits: types::SessionLimits::with_capacity(
            usize::try_from(MAX_SESSIONS).unwrap_or(usize::MAX),
        ),
    }
}

fn interface_plans() -> Vec<InterfacePlan> {
    let address = |ip: Ipv4Addr, prefix_len| InterfaceAddress {
        ip: ip.into(),
        prefix_len,
        utility: None,
    };
    let lan = InterfacePlan {
        giid: Giid(1),
        name: Name::from("lan"),
        device: LAN_DEVICE.0.to_owned(),
        addresses: vec![address(LAN_ADDRESS, LAN_NET.prefix_len())],
        tenant: Some(Name::from("lan")),
        ..InterfacePlan::default()
    };
    let wans = (0..WAN_COUNT).map(|wan| InterfacePlan {
        giid: wan_interface_id(wan),
        name: Name::from(format!("wan-{wan}")),
        device: format!("bench-wan-{wan}"),
        addresses: vec![address(wan_address(wan, 1), 28)],
        is_source_nat_enabled: true,
        ..InterfacePlan::default()
    });
    std::iter::once(lan).chain(wans).collect()
}

fn bench_forwarding_policy() -> PolicyInput {
    let timeouts = Timeouts {
        until_established_ms: SESSION_TIMEOUT_MS,
        established_ms: SESSION_TIMEOUT_MS,
    };
    let prefix = |first, second, third| {
        IpNet::V4(Ipv4Net::new_assert(
            Ipv4Addr::new(first, second, third, 0),
            24,
        ))
    };
    PolicyInput {
        services: vec![ServiceInput {
            name: Name::from("internet"),
            default_access: DefaultAccess::Private,
            prefixes: vec![prefix(203, 0, 113), prefix(198, 51, 100)],
            transports: Vec::new(),
            access: vec![AccessRule {
                tenant: Some(Name::from("lan")),
                prefix: None,
                allow: true,
            }],
            allows_source_nat: true,
            routing: Delivery::Fib,
            mid_flow_tcp_handling: MidFlowTcpHandling::Reset,
        }],
        tenants: vec![TenantInput {
            name: Name::from("lan"),
            source_prefixes: Vec::new(),
        }],
        session_types: Vec::new(),
        default_timeouts: DefaultTimeouts {
            tcp: timeouts,
            udp: timeouts,
            icmp: timeouts,
        },
    }
}

fn connected_routes() -> Fib {
    let mut fib = Fib::default();
    let lan = (IpNet::V4(LAN_NET), Giid(1));
    let wans = (0..WAN_COUNT).map(|wan| {
        (
            Ipv4Net::new_assert(wan_address(wan, 0), 28).into(),
            wan_interface_id(wan),
        )
    });
    for (prefix, interface) in std::iter::once(lan).chain(wans) {
        fib.insert_if_better(
            prefix,
            Path::new(Origin::Connected, 0, Target::single_hop(interface, None)),
        );
    }
    fib
}

/// The neighbour entries of the simulated servers.
pub(super) fn server_neighbors() -> Vec<NeighborRecord> {
    let record = |wan| NeighborRecord {
        interface: wan_interface_id(wan),
        ip: wan_address(wan, 10).into(),
        mac: SERVER_MAC,
    };
    (0..WAN_COUNT).map(record).collect()
}

/// Grants the node every NAT port block of every WAN address. In production, the control group grants them on demand.
pub(super) fn grant_all_port_blocks(data_plane: &forwarding::Handle) {
    let blocks: Vec<u16> = (0..PORT_BLOCKS_PER_ADDRESS).collect();
    for wan in 0..WAN_COUNT {
        data_plane
            .nat_ports()
            .grant_port_blocks(IpAddr::V4(wan_address(wan, 1)), &blocks);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn generated_sessions_are_unique_and_routable() {
        let routes = connected_routes();
        let mut seen = HashSet::new();
        for number in (0..MAX_SESSIONS).step_by(7) {
            let (client, server) = session_endpoints(number);
            assert!(seen.insert((client, server)));
            assert!(routes.lookup(server.ip).is_some() && routes.lookup(client.ip).is_some());
        }
    }
}
