//! A configuration that has passed every rule: typed, complete, with all defaults resolved.
//!
//! Only [`Candidate::validate`](crate::Candidate::validate) makes a [`Valid`], so consumers need not check
//! again. The structs in here are for reading: fields are public, literals are not possible outside this
//! crate.

mod access;
mod api;
mod authority;
mod dhcp;
mod dhcp_client;
mod dns;
mod firewall;
mod host_service;
mod interface;
mod lease;
mod monitoring;
mod multicast;
mod nat;
mod peer;
mod router;
mod router_advertisement;
mod routing;
mod service_path;
mod session_records;
mod telemetry;

use crate::problem::Problem;

pub use access::{Access, ApiKey, PasswordPolicy, Role, User};
pub use api::{Api, Graph, Replication, Report};
pub use authority::{
    AccessPolicy, Authority, Permission, PortRange, Scope, Service, ServicePolicy, SessionType,
    SessionTypes, Source, SourceNat, Tenant, TenantMember, Timeouts, Transport, TransportProtocol,
    TransportStateEnforcement,
};
pub use dhcp::{
    BootClient, Dhcp, DhcpAssignment, DhcpHost, DhcpOptions, DhcpPool, DhcpRelay, DhcpServer,
};
pub use dhcp_client::DhcpClient;
pub(crate) use dns::self_and_parents;
pub use dns::{DnsDomain, DnsNames, DnsRecord};
pub use firewall::{
    AddressSet, Addresses, Assertion, AssertionExpectation, Firewall, FirewallRule, FlowConditions,
    IcmpType, IpProtocol, Negatable, PortSet, Ports, RateScope, RuleAction,
};
pub use host_service::{HostService, HostServiceType};
pub use interface::{Address, DeviceInterface, NetworkInterface, Vrrp};
pub use lease::{LeasedAddress, LeasedRoutes};
pub use monitoring::{AlarmShelf, MatchType, MetricsRetentionProfile, Monitoring};
pub use multicast::{MembershipInterface, Pim, PimInterface, is_multicast_prefix};
pub use nat::{BidirectionalNat, NatAction, NatPool, NatRule, PoolEntry, PoolType, PortMode};
pub use peer::{Adjacency, PathLimits, PathPolicy, Resiliency, Secret, Security, SessionRecovery};
pub use router::{
    Bfd, ForwardingMethod, Member, NextHop, Node, NodeInterface, RedundancyGroup, RevertPolicy,
    RevertSettings, Router, ServiceRoute, SessionProcessors, StandbyFloodForwarding, StaticRoute,
    StaticTarget, TrackedCondition, TrackedHost,
};
pub use router_advertisement::{RouterAdvertisement, RouterPreference};
pub use service_path::{FailureTrigger, ProbeProfile, Reachability, RouteOptions};
pub use session_records::{RecordCollector, RecordFormat, RecordTransport, SessionRecords};
pub use telemetry::{Collector, OtlpCompression, OtlpProtocol};

pub use routing::{
    Attributes, Bgp, BgpNeighbor, NetworkType, Ospf, OspfAuthentication, OspfInterface,
    OspfVersion, Protocols, Redistribution, RestartMode, RouteSource, RoutingPlacement, Statement,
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
