//! Validated tenants, services, access policies and idle timeouts.

use core::time::Duration;

use ipnet::IpNet;
use types::Name;

use super::{Access, AlarmSuppressionRule, LostSessionDetection, PathPolicy, PeerSecurityPolicy};

/// The settings common to all routers: tenants, services, policies, timeouts and management access.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Authority {
    /// Name of the administrative domain.
    pub name: Name,
    /// The tenants: named groups of traffic sources.
    pub tenants: Vec<Tenant>,
    /// The services; those with `enabled false` are left out.
    pub services: Vec<Service>,
    /// The services with `enabled false`.
    pub disabled_services: Vec<Service>,
    /// The ordered firewall rules, which are evaluated before the access policies of services.
    pub firewall: super::Firewall,
    /// The idle timeouts of sessions, by protocol and port.
    pub session_types: SessionTypes,
    /// The service-policies, which services refer to by name.
    pub service_policies: Vec<ServicePolicy>,
    /// The security policies for peer routers.
    pub security_policies: Vec<PeerSecurityPolicy>,
    /// How routers recover lost sessions from their peers.
    pub session_recovery: LostSessionDetection,
    /// Rules for shelving (hiding) alarms.
    pub alarm_suppression_rules: Vec<AlarmSuppressionRule>,
    /// The custom reports that the web page shows.
    pub metrics_reports: Vec<super::MetricsReport>,
    /// The settings for exporting session records.
    pub session_records: super::SessionRecords,
    /// Users, roles and API keys.
    pub user_access: Access,
}

/// A named group of traffic sources. `staff.corp` is a child of `corp`: a policy on the parent covers it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Tenant {
    /// The tenant's name; dots separate the levels, and the parent comes last.
    pub name: Name,
    /// Source prefixes that map to this tenant on network-interfaces without a tenant of their own.
    pub members: Vec<TenantMember>,
}

/// The source prefixes that belong to a tenant when their packets arrive from one neighborhood (a named network
/// segment).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct TenantMember {
    /// The neighborhood whose network-interfaces this entry applies to.
    pub neighborhood: Name,
    /// The source prefixes; at least one.
    pub prefixes: Vec<IpNet>,
}

/// A destination that tenants may reach.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Service {
    /// The service's name.
    pub name: Name,
    /// Whether sources that match no access-policy are allowed.
    pub default_access: DefaultAccess,
    /// Destination prefixes.
    pub addresses: Vec<IpNet>,
    /// Further destinations, which each router resolves from its own interfaces.
    pub subnets: Vec<super::SubnetReference>,
    /// The network-interfaces whose addresses are also destinations of the service.
    pub destination_interfaces: Vec<Name>,
    /// Whether all sessions of one source address take the same service-route.
    pub source_affinity: bool,
    /// Protocols and ports; empty means all of them.
    pub transports: Vec<ProtocolPortMatch>,
    /// The access rules. The entry with the most specific source decides.
    pub access_policies: Vec<AccessPolicy>,
    /// The access rules for senders to the service's multicast groups.
    pub multicast_senders: Vec<AccessPolicy>,
    /// Whether source NAT may apply to the sessions of this service.
    pub source_nat: SourceNatMode,
    /// The name of the security policy whose keys encrypt the service's payload between peer routers.
    pub security_policy: Option<Name>,
    /// Whether the service may be encrypted between peers without a security policy.
    pub uses_peer_encryption: bool,
    /// The name of the service's service-policy, if any.
    pub service_policy: Option<Name>,
    /// How to handle TCP packets without a session, resolved from the service-policy.
    pub transport_state_enforcement: TransportStateEnforcement,
}

/// Whether a service allows sources that match no access-policy.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum DefaultAccess {
    /// Sources that match no access-policy are denied.
    Private,
    /// Sources that match no access-policy are allowed.
    Public,
    /// Sources that match no access-policy are left to the firewall rules.
    Rules,
}

/// A transport protocol with the destination ports to match.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ProtocolPortMatch {
    /// The transport protocol to match.
    pub protocol: TransportProtocol,
    /// Destination ports; empty means all of them. Always empty for ICMP.
    pub ports: Vec<PortRange>,
}

/// The protocols that sessions carry.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum TransportProtocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// ICMP and, for IPv6 destinations, ICMPv6.
    Icmp,
    /// A protocol without ports, by its number.
    Other(u8),
}

/// Ports from `first` to `last`, both included; never empty.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub struct PortRange {
    /// The lowest port of the range.
    pub first: u16,
    /// The highest port of the range.
    pub last: u16,
}

/// One line of a service's access list.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct AccessPolicy {
    /// The tenant or prefix to match.
    pub source: AccessSource,
    /// Whether the source is allowed or denied.
    pub permission: Permission,
}

/// The traffic source that an access-policy matches: a tenant (with its children), a prefix, or both.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct AccessSource {
    /// The tenant; `None` means any, with or without tenant.
    pub tenant: Option<Name>,
    /// The sender's prefix; `None` means any.
    pub prefix: Option<IpNet>,
}

/// The action of an access-policy.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Permission {
    /// The source may use the service.
    Allow,
    /// The source may not use the service.
    Deny,
}

/// Whether source NAT may apply to the sessions of a service.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SourceNatMode {
    /// The `source-nat` setting of the egress network-interface decides.
    NetworkInterface,
    /// Sessions are never translated, regardless of the interface.
    Disabled,
}

/// Named session handling and path selection settings that services refer to.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ServicePolicy {
    /// The policy's name.
    pub name: Name,
    /// How to handle mid-stream TCP packets that match no session.
    pub transport_state_enforcement: TransportStateEnforcement,
    /// How a peer path is selected for the service's sessions.
    pub path_policy: PathPolicy,
}

/// How to handle a mid-stream TCP packet that matches no session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TransportStateEnforcement {
    /// Answer with RST, so that the sender starts again.
    Reset,
    /// Drop silently.
    Block,
    /// Create a session from the packet.
    Allow,
}

/// The idle timeouts of sessions: a default per protocol, and overrides by session-type.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct SessionTypes {
    /// The timeouts of TCP sessions that match no session-type.
    pub tcp: IdleTimeouts,
    /// The timeouts of UDP sessions that match no session-type.
    pub udp: IdleTimeouts,
    /// The timeouts of ICMP and ICMPv6 sessions that match no session-type.
    pub icmp: IdleTimeouts,
    /// The configured session-types; if two cover a port, the one with the narrower range applies.
    pub configured_types: Vec<SessionType>,
}

/// Idle timeouts for the sessions of certain protocols and ports, which override the protocol's default timeouts.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct SessionType {
    /// The session-type's name.
    pub name: Name,
    /// The idle timeouts of matching sessions.
    pub timeouts: IdleTimeouts,
    /// The protocols and ports to match; at least one.
    pub transports: Vec<ProtocolPortMatch>,
}

/// The idle timeouts of a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct IdleTimeouts {
    /// The idle timeout once the session is established.
    pub idle: Duration,
    /// The idle timeout until the session is established.
    pub unestablished_idle: Duration,
}
