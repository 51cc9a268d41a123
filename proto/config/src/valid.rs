//! A configuration that has passed every rule: typed, complete, with all defaults resolved.
//!
//! Only [`Candidate::validate`](crate::Candidate::validate) makes a [`Valid`], so consumers need not check
//! again. The structs in here are for reading: fields are public, literals are not possible outside this
//! crate.

mod access;
mod api;
mod authority;
mod delegation;
mod dhcp;
mod dhcp_client;
mod dns;
mod firewall;
mod host_service;
mod interface;
mod ipv6_lease;
mod lease;
mod monitoring;
mod multicast;
mod nat;
mod peer;
mod peer_keys;
mod routed_block;
mod router;
mod router_advertisement;
mod routing;
mod service_path;
mod session_records;
mod shaping;
mod snmp;
mod subnet_reference;
mod telemetry;
mod tunnel;
mod uplink;

use crate::problem::Problem;

pub use access::{Access, ApiKey, PasswordPolicy, Role, User};
pub use api::{Api, Graph, MetricsReport, WebSocketReplication};
pub use authority::{
    AccessPolicy, AccessSource, Authority, DefaultAccess, IdleTimeouts, Permission, PortRange,
    ProtocolPortMatch, Service, ServicePolicy, SessionType, SessionTypes, SourceNatMode, Tenant,
    TenantMember, TransportProtocol, TransportStateEnforcement,
};
pub use delegation::{DelegatedSubnet, SubnetFault};
pub use dhcp::{
    BootClientType, DhcpAssignment, DhcpClientIdentity, DhcpOptions, DhcpPool, DhcpRelay, DhcpRole,
    DhcpServer,
};
pub use dhcp_client::DhcpClient;
pub(crate) use dns::name_and_parent_domains;
pub use dns::{DnsDomain, DnsOverrides, DnsRecord};
pub use firewall::{
    AddressMatch, AddressSet, AssertionExpectation, Firewall, FirewallRule, FlowConditions, Host,
    IcmpType, IpProtocol, Negatable, PortMatch, PortSet, RateLimitScope, ReachabilityAssertion,
    RuleAction,
};
pub use host_service::{HostService, HostServiceType};
pub use interface::{Address, DeviceInterface, NetworkInterface, Vrrp};
pub use lease::{LeasedAddress, LeasedRoutes};
pub use monitoring::{AlarmSuppressionRule, MatchAllOrAny, MetricsRetentionProfile, Monitoring};
pub use multicast::{IgmpMldInterface, Pim, PimInterface, is_multicast_prefix};
pub use nat::{
    BidirectionalNat, NatAction, NatPool, NatRule, PoolEntry, PoolPortAllocation, SourcePortMode,
};
pub use peer::{
    Adjacency, LostSessionDetection, PathFailoverMode, PathPolicy, PathQualityLimits,
    PeerSecurityPolicy, Secret,
};
pub use peer_keys::Peer;
pub use router::{
    Bfd, ForwardingMethod, NextHop, Node, NodeInterface, RedundancyGroup, RedundancyGroupMember,
    RevertPolicy, RevertSettings, Router, ServiceRoute, SessionProcessorCount,
    StandbyFloodForwarding, StaticRoute, StaticRouteTarget, TrackedCondition, TrackedHost,
};
pub use router_advertisement::{RouterAdvertisement, RouterPreference};
pub use service_path::{
    FailOnAllOrAnyHost, ProbeProfile, ReachabilityDetection, ServiceRouteOptions,
};
pub use session_records::{RecordCollector, RecordFormat, RecordTransport, SessionRecords};
pub use shaping::Shaping;
pub use snmp::{Snmp, SnmpAuthentication, SnmpUser};
pub use subnet_reference::SubnetReference;
pub(crate) use subnet_reference::as_slaac_subnet;
pub use telemetry::{Collector, OtlpCompression, OtlpProtocol};
pub use tunnel::{
    Der, Ipsec, IpsecAuthentication, Tunnel, TunnelHost, TunnelProtocol, WireGuard, WireGuardPeer,
};
pub use uplink::{Ipv6AddressMode, Ipv6Client, Ipv6Lease, Pppoe, PppoeSession, UplinkLeases};

pub use routing::{
    Bgp, BgpNeighbor, BgpPathAttributes, GracefulRestartMode, Ospf, OspfAuthentication,
    OspfInterface, OspfNetworkType, OspfVersion, PolicyStatement, Redistribution, RouteSource,
    RoutingPlacement, RoutingProtocols,
};

/// A complete configuration that has passed validation.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Valid {
    pub(crate) authority: Authority,
    pub(crate) routers: Vec<Router>,
    pub(crate) warnings: Vec<Problem>,
}

impl Valid {
    /// The settings that all routers share.
    pub const fn authority(&self) -> &Authority {
        &self.authority
    }

    /// All routers of the authority, in configuration order.
    pub fn routers(&self) -> &[Router] {
        &self.routers
    }

    /// Finds a router by name, as given in `node.toml`.
    pub fn router(&self, name: &str) -> Option<&Router> {
        self.routers
            .iter()
            .find(|router| router.name.as_str() == name)
    }

    /// The warnings from validation; contains no errors.
    pub fn warnings(&self) -> &[Problem] {
        &self.warnings
    }
}
