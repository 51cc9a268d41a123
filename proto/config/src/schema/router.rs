//! `authority router`: one logical router.

use core::time::Duration;
use std::net::IpAddr;

use ipnet::IpNet;
use types::{Name, SessionLimits};

use super::ChangeImpact::Flow;
use super::alarm::OVERLOAD_ALARM_THRESHOLDS;
use super::api::API;
use super::authority::NAME;
use super::backup::BACKUP;
use super::broadcast_relay::BROADCAST_RELAY;
use super::declare::{flag, leaf, number};
use super::dns::{DNS, DNS_SERVER};
use super::dynamic_dns::DYNAMIC_DNS;
use super::firewall::enabled_rules;
use super::metrics::METRICS;
use super::multicast::read_igmp_mld_interfaces;
use super::nat::{NAT_POOL, NAT_RULE};
use super::node::NODE;
use super::notifications::NOTIFICATIONS;
use super::peer::read_adjacencies;
use super::peer_keys::PEER;
use super::port_forward::PORT_FORWARD;
use super::redundancy::REDUNDANCY_GROUP;
use super::routing::{HA, ROUTING, read_protocols, read_static_routes};
use super::service_route::{PROBE_PROFILE, SERVICE_ROUTE, read_service_routes};
use super::snmp::SNMP;
use super::telemetry::OPENTELEMETRY;
use super::time::TIME;
use super::tunnel::TUNNEL;
use super::{DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::key_pair::PrivateKey;
use crate::problem::Problem;
use crate::valid::{
    Adjacency, Api, Backups, BroadcastRelay, Collector, DnsOverrides, DynamicDns, IgmpMldInterface,
    Monitoring, NatPool, NatRule, Node, Notifications, Peer, RedundancyGroup, RoutingProtocols,
    ServiceRoute, Snmp, StaticRoute, Time, Tunnel,
};
use crate::validate::peer::peering_name;
use crate::validate::view;
use crate::value::Section;

section! {
    /// One logical router: one node, or two of them acting as one.
    #[non_exhaustive]
    pub struct Router(block, authority: &Block, router: &view::Router<'_>, all: &[view::Router<'_>]);

    /// One logical router: one node, or two that act as one.
    ROUTER = list("router") {
        NAME => name: Name;
        DESCRIPTION;
        /// Marks the router as under maintenance: its verdict is maintenance regardless of faults, and its alarms are
        /// shelved. Moves no traffic.
        MAINTENANCE_MODE = flag("maintenance-mode").default("false") => maintenance_mode: bool;
        /// The name by which peers know this router; if omitted, its own. Two routers with the same virtual addresses
        /// have the same.
        NAME_KNOWN_TO_PEERS = leaf("peering-name", Kind::Name).disturbs(Flow);
        /// The key with which this router proves its name to peers, such as the output of: wg genkey. 'show peers'
        /// prints its public key.
        PRIVATE_KEY = leaf("private-key", Kind::PrivateKey).disturbs(Flow) => private_key: Option<PrivateKey>;
        PEER => peers: Vec<Peer>;
        REDUNDANCY_GROUP => redundancy_groups: Vec<RedundancyGroup>;
        PORT_FORWARD;
        SERVICE_ROUTE;
        PROBE_PROFILE;
        NAT_POOL => nat_pools: Vec<NatPool>;
        NAT_RULE;
        SESSIONS;
        ROUTING;
        HA;
        OVERLOAD_ALARM_THRESHOLDS;
        SYSTEM;
        DNS => dns: DnsOverrides;
        BROADCAST_RELAY => broadcast_relays: Vec<BroadcastRelay>;
        TUNNEL => tunnels: Vec<Tunnel>;
        NODE;
    }

    /// Monitoring and management settings of the router.
    SYSTEM = container("system") {
        METRICS;
        API => api: Api;
        OPENTELEMETRY => otlp_collector: Option<Collector>;
        SNMP => snmp: Snmp;
        TIME => time: Time;
        NOTIFICATIONS => notifications: Option<Notifications>;
        DYNAMIC_DNS => dynamic_dns: Vec<DynamicDns>;
        BACKUP => backups: Option<Backups>;
    }

    /// Limits and timeouts of the session table.
    SESSIONS = container("sessions") {
        /// Size of the session table. Lowering it ends no session.
        MAX_SESSIONS = number("max-sessions", 1_024, 8_388_608).default("1048576");
        /// Sessions that one source address may have open. Without it, a host is limited only while the table or the
        /// NAT ports are exhausted.
        MAX_SESSIONS_PER_HOST = number("max-sessions-per-host", 100, 8_388_608);
        /// Idle timeout of a TCP session after a RST, or after both FINs until the last ACK.
        TCP_CLOSING_TIMEOUT = number("tcp-closing-timeout", 1_000, 240_000).default("240000").unit("ms");
        /// Idle timeout of a TCP session after the last ACK.
        TCP_TIME_WAIT_TIMEOUT = number("tcp-time-wait-timeout", 1_000, 240_000).default("120000").unit("ms");
        /// Idle timeout of UDP sessions to port 53, unless a session-type covers that port.
        DNS_TIMEOUT = number("dns-timeout", 1_000, 604_800_000).default("30000").unit("ms")
            => dns_session_idle_timeout: Duration;
    }

    derived {
        /// The name by which peer routers refer to this router.
        name_known_to_peers: Name = peering_name(router).into();
        /// The paths to peer routers, of all nodes.
        adjacencies: Vec<Adjacency> = read_adjacencies(router, all)?;
        /// Limits of the session table.
        session_limits: SessionLimits = block.field(&SESSIONS)?;
        /// Upstream DNS resolvers.
        upstream_dns_servers: Vec<IpAddr> = block.child_or_self(&DNS).get_all(&DNS_SERVER)?.into_iter()
            .chain(dns.tls_servers.iter().map(|it| it.address)).collect();
        /// The service-routes, which determine where each service's sessions go; routes of disabled services are left
        /// out.
        service_routes: Vec<ServiceRoute> =
            read_service_routes(router, authority, true).collect::<Result<Vec<_>, _>>()?.concat();
        /// The service-routes of disabled services, except those that name a disabled port.
        disabled_service_routes: Vec<ServiceRoute> =
            read_service_routes(router, authority, false).flatten().flatten().collect();
        /// The subnets of the disabled ports' network-interfaces that have neither source NAT nor a gateway, each with
        /// its interface's name.
        disabled_inner_subnets: Vec<(Name, IpNet)> =
            router.nodes.iter().flat_map(view::Node::disabled_inner_subnets).collect();
        /// The enabled NAT rules, in ascending order of their numbers.
        nat_rules: Vec<NatRule> = enabled_rules(block, &NAT_RULE, |it: &NatRule| it.number)?;
        /// The static routes.
        static_routes: Vec<StaticRoute> = read_static_routes(router)?;
        /// The routing protocols; `None` if none is configured.
        protocols: Option<RoutingProtocols> = read_protocols(router)?;
        /// The IGMP and MLD interfaces.
        igmp_mld_interfaces: Vec<IgmpMldInterface> = read_igmp_mld_interfaces(router)?;
        /// Alarm thresholds and metric retention.
        monitoring: Monitoring = Monitoring::from_block(block, authority)?;
        /// The router's one or two nodes.
        nodes: Vec<Node> = router.nodes.iter().map(|it| Node::from_block(it.block, it)).collect::<Result<_, _>>()?;
    }
}

impl Section for SessionLimits {
    fn read_section(block: &Block) -> Result<Self, Problem> {
        Ok(Self {
            max_sessions: block.get(&MAX_SESSIONS)?,
            max_sessions_per_host: block.find(&MAX_SESSIONS_PER_HOST)?,
            tcp_closing_timeout: block.get(&TCP_CLOSING_TIMEOUT)?,
            tcp_time_wait_timeout: block.get(&TCP_TIME_WAIT_TIMEOUT)?,
        })
    }
}
