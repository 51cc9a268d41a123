//! A configuration that has passed every rule: typed, complete, with all defaults resolved.
//!
//! Only [`Candidate::validate`](crate::Candidate::validate) makes a [`Valid`], so consumers need not check
//! again. The structs in here are for reading: fields are public, literals are not possible outside this
//! crate.
//!
//! The sections are declared in [`schema`](crate::schema). The modules here add the types of derived values, and methods.

mod delegation;
mod dhcp;
mod dns;
mod firewall;
mod interface;
mod ipv6_lease;
mod lease;
mod monitoring;
mod peer_keys;
mod remote_access;
mod routed_block;
mod router;
mod schedule;
mod secret;
mod subnet_reference;
mod tunnel;
mod uplink;

use crate::problem::Problem;

pub use crate::schema::access::{Access, ApiKey, PasswordPolicy, Role, User};
pub use crate::schema::alarm::{AlarmSuppressionRule, MatchAllOrAny, Monitoring};
pub use crate::schema::api::{Api, Graph, MetricsReport, WebSocketReplication};
pub use crate::schema::authority::{
    AccessPolicy, AccessSource, Authority, DefaultAccess, IdleTimeouts, Permission, PortRange,
    ProtocolPortMatch, Service, ServicePolicy, SessionType, SessionTypes, SourceNatMode, Tenant,
    TenantMember, TransportProtocol, TransportStateEnforcement,
};
pub use crate::schema::backup::{Backups, HttpsDestination, SftpDestination};
pub use crate::schema::bgp::{Bgp, BgpNeighbor, GracefulRestartMode};
pub use crate::schema::broadcast_relay::BroadcastRelay;
pub use crate::schema::certificate::{Acme, ServerCertificate};
pub use crate::schema::delegation::DelegatedSubnet;
pub use crate::schema::dhcp::{BootClientType, DhcpAssignment, DhcpOptions, DhcpPool, DhcpServer};
pub use crate::schema::dhcp_client::DhcpClient;
pub use crate::schema::directory::{DirectoryGroup, Ldap, LdapTls, OpenId};
pub use crate::schema::dns::{DnsBlockList, DnsOverrides, DnsTlsServer};
pub use crate::schema::dynamic_dns::{DnsUpdateServer, DynamicDns, Dyndns2, TsigAlgorithm};
pub use crate::schema::firewall::{
    AddressSet, AssertionExpectation, BuiltInAddresses, Firewall, FirewallRule, FlowConditions,
    PortSet, RateLimitScope, ReachabilityAssertion, RuleAction,
};
pub use crate::schema::host::Host;
pub use crate::schema::host_service::{HostService, HostServiceType};
pub use crate::schema::interface::{Address, DeviceInterface, NetworkInterface, Vrrp};
pub use crate::schema::metrics::MetricsRetentionProfile;
pub use crate::schema::multicast::{IgmpMldInterface, Pim, PimInterface, is_multicast_prefix};
pub use crate::schema::nat::{
    BidirectionalNat, NatAction, NatPool, NatRule, PoolEntry, PoolPortAllocation, SourcePortMode,
};
pub use crate::schema::node::{Node, SessionProcessorCount};
pub use crate::schema::notifications::{
    MailReceiver, MailTls, Notifications, TrapReceiver, Webhook,
};
pub use crate::schema::openvpn::{
    ControlChannelKeyMode, OpenVpn, OpenVpnClient, OpenVpnServer, OpenVpnTransport,
};
pub use crate::schema::ospf::{
    Ospf, OspfAuthentication, OspfInterface, OspfNetworkType, OspfVersion,
};
pub use crate::schema::peer::{
    Adjacency, LostSessionDetection, PathFailoverMode, PathPolicy, PathQualityLimits,
    PeerSecurityPolicy,
};
pub use crate::schema::peer_keys::Peer;
pub use crate::schema::policy::{BgpPathAttributes, PolicyStatement};
pub use crate::schema::redundancy::{
    Bfd, RedundancyGroup, RedundancyGroupMember, RevertPolicy, RevertSettings,
    StandbyFloodForwarding, TrackedCondition, TrackedHost,
};
pub use crate::schema::remote_access::{Ikev2Server, Radius, RemoteAccess, VpnUser};
pub use crate::schema::router::Router;
pub use crate::schema::router_advertisement::{RouterAdvertisement, RouterPreference};
pub use crate::schema::routing::{
    Redistribution, RouteSource, RoutingPlacement, RoutingProtocols, StaticRoute, StaticRouteTarget,
};
pub use crate::schema::schedule::Schedule;
pub use crate::schema::service_route::{
    FailOnAllOrAnyHost, ForwardingMethod, NextHop, ProbeProfile, ReachabilityDetection,
    ServiceRoute, ServiceRouteOptions,
};
pub use crate::schema::session_records::{
    RecordCollector, RecordFormat, RecordTransport, SessionRecords,
};
pub use crate::schema::shaping::Shaping;
pub use crate::schema::snmp::{Snmp, SnmpAuthentication, SnmpUser};
pub use crate::schema::telemetry::{Collector, OtlpCompression, OtlpProtocol};
pub use crate::schema::time::Time;
pub use crate::schema::tunnel::{Ipsec, SubnetPair, Tunnel, WireGuard, WireGuardPeer};
pub use crate::schema::uplink::{Ipv6AddressMode, Ipv6Client, Pppoe};

pub use delegation::SubnetFault;
pub use dhcp::{DhcpClientIdentity, DhcpRelay, DhcpRole};
pub use dns::{DnsDomain, DnsRecord, name_and_parent_domains};
pub use firewall::{AddressMatch, IcmpType, IpProtocol, Negatable, PortMatch};
pub use lease::{LeasedAddress, LeasedRoutes, Origin};
pub use router::NodeInterface;
pub(crate) use schedule::Day;
pub use schedule::{Moment, Period};
pub use secret::Secret;
pub use subnet_reference::SubnetReference;
pub(crate) use subnet_reference::as_slaac_subnet;
pub use tunnel::{Der, IpsecAuthentication, RemoteEnd, StaticKey, TunnelHost, TunnelProtocol};
pub use uplink::{Ipv6Lease, PppoeSession, UplinkLeases};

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
