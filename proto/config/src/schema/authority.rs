//! `authority`: the settings common to all routers.

use core::time::Duration;

use ipnet::{IpNet, Ipv6Net};
use types::{ClusterVersion, Name};

use super::ChangeImpact::Flow;
use super::access::ACCESS_SETTINGS;
use super::alarm::{ALARM_SUPPRESSION, ALARM_SUPPRESSION_RULE};
use super::api::METRICS_REPORT;
use super::declare::{choice, flag, leaf, number};
use super::firewall::FIREWALL_SETTINGS;
use super::metrics::METRICS_PROFILE;
use super::multicast::SENDER_ACCESS_POLICY;
use super::peer::{PATH_POLICY, SECURITY_POLICY, SESSION_RECOVERY};
use super::router::ROUTER;
use super::session_records::RECORD_SETTINGS;
use super::{DESCRIPTION, Kind, Leaf};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::{
    Access, AlarmSuppressionRule, Firewall, LostSessionDetection, MetricsReport, PathPolicy,
    PeerSecurityPolicy, SessionRecords, SubnetReference,
};

/// The key of most lists.
pub static NAME: Leaf = leaf("name", Kind::Name).help("Name of the entry, unique in its list.");

section! {
    /// The settings common to all routers: tenants, services, policies, timeouts and management access.
    #[non_exhaustive]
    pub struct Authority(block);

    /// One administrative domain: its tenants, its services and its routers.
    AUTHORITY = container("authority") {
        /// Name of the administrative domain.
        AUTHORITY_NAME = leaf("name", Kind::Name).required() => name: Name;
        TENANT => tenants: Vec<Tenant>;
        SESSION_TYPE;
        SERVICE;
        SERVICE_POLICY => service_policies: Vec<ServicePolicy>;
        FIREWALL_SETTINGS => firewall: Firewall;
        SECURITY_POLICY => security_policies: Vec<PeerSecurityPolicy>;
        SESSION_RECOVERY => session_recovery: LostSessionDetection;
        METRICS_PROFILE;
        METRICS_REPORT => metrics_reports: Vec<MetricsReport>;
        RECORD_SETTINGS => session_records: SessionRecords;
        ALARM_SUPPRESSION;
        ACCESS_SETTINGS => user_access: Access;
        ROUTER;
    }

    derived {
        /// The services; those with `enabled false` are left out.
        services: Vec<Service> = read_services(block, &service_policies, true)?;
        /// The services with `enabled false`.
        disabled_services: Vec<Service> = read_services(block, &service_policies, false)?;
        /// The idle timeouts of sessions, by protocol and port.
        session_types: SessionTypes = read_session_types(block)?;
        /// Rules for shelving (hiding) alarms.
        alarm_suppression_rules: Vec<AlarmSuppressionRule> =
            block.child_or_self(&ALARM_SUPPRESSION).field(&ALARM_SUPPRESSION_RULE)?;
    }
}

section! {
    /// A named group of traffic sources. `staff.corp` is a child of `corp`: a policy on the parent covers it.
    #[non_exhaustive]
    pub struct Tenant(block);

    /// A population of users; network-interfaces say whose traffic they receive.
    TENANT = list("tenant") {
        /// Name of the tenant; staff.corp is a child of corp and inherits its access.
        TENANT_NAME = leaf("name", Kind::DottedName) => name: Name;
        DESCRIPTION;
        TENANT_MEMBER => members: Vec<TenantMember>;
    }
}

section! {
    /// The source prefixes that belong to a tenant when their packets arrive from one neighborhood (a named network
    /// segment).
    #[non_exhaustive]
    pub struct TenantMember(block);

    /// Senders that belong to the tenant where the network-interface itself names no tenant.
    TENANT_MEMBER = list("member") {
        /// The neighborhood in which the senders are: the network-interfaces that list it.
        TENANT_MEMBER_NEIGHBORHOOD = leaf("neighborhood", Kind::Reference("neighborhood")).disturbs(Flow)
            => neighborhood: Name;
        DESCRIPTION;
        /// Prefix of the senders; repeat the line for several. The longest prefix decides among tenants.
        TENANT_SOURCE_PREFIX = leaf("address", Kind::Prefix).at_least_one().disturbs(Flow) => prefixes: Vec<IpNet>;
    }
}

section! {
    /// A destination that tenants may reach.
    #[non_exhaustive]
    pub struct Service(block, policies: &[ServicePolicy]);

    /// A destination that tenants may reach; the longest prefix decides among services.
    SERVICE = list("service") {
        NAME => name: Name;
        DESCRIPTION;
        /// Whether the service is offered; its sessions end with it, and its denials stay.
        SERVICE_ENABLED = flag("enabled").default("true").disturbs(Flow);
        /// Default when no access-policy matches: deny (private), allow (public), or allow only what a firewall rule
        /// allows (rules, from cluster version 18). Allowed sources restrict the service to them.
        SERVICE_DEFAULT_ACCESS = choice::<DefaultAccess>("scope").default("private").disturbs(Flow);
        /// Destination prefix of the service; repeat the line for several. Required without interface-address.
        SERVICE_ADDRESS = leaf("address", Kind::PrefixOrSubnet).repeatable().disturbs(Flow) => addresses: Vec<IpNet>;
        /// For a port forward: the current addresses of this network-interface, including a DHCP lease; repeat the line
        /// for several.
        PORT_FORWARD_INTERFACE = leaf("interface-address", Kind::Reference("network-interface")).repeatable()
            .disturbs(Flow) => destination_interfaces: Vec<Name>;
        PROTOCOL_AND_PORTS;
        IP_PROTOCOL;
        ACCESS_POLICY;
        SENDER_ACCESS_POLICY => multicast_senders: Vec<AccessPolicy>;
        /// Whether its sessions get the egress network-interface's address, if that has source-nat, or never.
        SERVICE_SOURCE_NAT = choice::<SourceNatMode>("source-nat").default("network-interface").disturbs(Flow)
            => source_nat: SourceNatMode;
        /// Share load by host, so that all sessions of one source address take the same service-route.
        SOURCE_AFFINITY = flag("source-affinity").default("false").disturbs(Flow) => source_affinity: bool;
        /// The service-policy that its sessions follow; if omitted, that policy's defaults.
        SERVICE_POLICY_REF = leaf("service-policy", Kind::Reference("service-policy")).disturbs(Flow)
            => service_policy: Option<Name>;
        /// Encrypts the service between peers (AES-256-GCM) with this policy's keys, or the negotiated ones of a peer
        /// with a public-key. Set it on both routers; adding or removing it ends the service's peer sessions.
        SERVICE_SECURITY_POLICY = leaf("security", Kind::Reference("security")).disturbs(Flow)
            => security_policy: Option<Name>;
        /// Whether the service is encrypted without a security: to peers with a public-key, and to all peers within the
        /// addresses of a service that has one. Set false on both routers for clear text.
        PEER_ENCRYPTION = flag("peer-encryption").default("true").disturbs(Flow).since(ClusterVersion::V18)
            => uses_peer_encryption: bool;
    }

    derived {
        /// Whether sources that match no access-policy are allowed.
        default_access: DefaultAccess = match stored_import_denial(block) {
            Some(_) => DefaultAccess::Rules,
            None => block.get(&SERVICE_DEFAULT_ACCESS)?,
        };
        /// Further destinations, which each router resolves from its own interfaces.
        subnets: Vec<SubnetReference> = block.subnet_references(&SERVICE_ADDRESS);
        /// Protocols and ports; empty means all of them.
        transports: Vec<ProtocolPortMatch> = read_transports(block)?;
        /// The access rules. The entry with the most specific source decides.
        access_policies: Vec<AccessPolicy> = read_access_policies(block)?;
        /// How to handle TCP packets without a session, resolved from the service-policy.
        transport_state_enforcement: TransportStateEnforcement = match &service_policy {
            Some(name) => policies.iter().find(|it| it.name == *name)
                .ok_or_else(|| block.missing_leaf_problem(&SERVICE_POLICY_REF))?
                .transport_state_enforcement,
            None => block.get(&MIDSTREAM_TCP_HANDLING)?,
        };
    }
}

keywords! {
    /// Whether a service allows sources that match no access-policy.
    pub enum DefaultAccess {
        /// Sources that match no access-policy are denied.
        Private = "private",
        /// Sources that match no access-policy are allowed.
        Public = "public",
        /// Sources that match no access-policy are left to the firewall rules.
        Rules = "rules",
    }
}

keywords! {
    /// Whether source NAT may apply to the sessions of a service.
    pub enum SourceNatMode {
        /// The `source-nat` setting of the egress network-interface decides.
        NetworkInterface = "network-interface",
        /// Sessions are never translated, regardless of the interface.
        Disabled = "disabled",
    }
}

fn read_services(
    authority: &Block,
    policies: &[ServicePolicy],
    is_enabled: bool,
) -> Result<Vec<Service>, Problem> {
    authority.map_blocks_where(&SERVICE, &SERVICE_ENABLED, is_enabled, |it| {
        Service::from_block(it, policies)
    })
}

/// The position of the denial by which an import that was stored before cluster version 18 states `scope rules`.
fn stored_import_denial(service: &Block) -> Option<usize> {
    let position = service.blocks(&ACCESS_POLICY).position(|it| {
        it.key() == "0.0.0.0/0"
            && it.get_if_valid(&ALLOW_OR_DENY) == Some(Permission::Deny)
            && it
                .value_texts(&DESCRIPTION)
                .eq(["only firewall rules allow this service"])
    });
    position.filter(|_| !service.has(&SERVICE_DEFAULT_ACCESS))
}

fn read_access_policies(service: &Block) -> Result<Vec<AccessPolicy>, Problem> {
    let mut entries: Vec<AccessPolicy> = service.field(&ACCESS_POLICY)?;
    if let Some(position) = stored_import_denial(service) {
        entries.remove(position);
        // The denial outranked allowed tenants, which therefore keep to IPv6.
        for entry in entries
            .iter_mut()
            .filter(|it| it.permission == Permission::Allow)
        {
            entry.source.prefix.get_or_insert(Ipv6Net::default().into());
        }
    }
    Ok(entries)
}

section! {
    /// One line of a service's access list.
    #[non_exhaustive]
    pub struct AccessPolicy(block);

    /// Who may use the service. A denial holds unless an allowed source names a part of it.
    ACCESS_POLICY = list("access-policy") {
        /// The source to match: a tenant with its children, a prefix, or tenant@prefix.
        ACCESS_SOURCE = leaf("source", Kind::Source).disturbs(Flow) => source: AccessSource;
        DESCRIPTION;
        /// Whether the source may use the service.
        ALLOW_OR_DENY = choice::<Permission>("permission").default("allow").disturbs(Flow) => permission: Permission;
    }
}

keywords! {
    /// The action of an access-policy.
    pub enum Permission {
        /// The source may use the service.
        Allow = "allow",
        /// The source may not use the service.
        Deny = "deny",
    }
}

section! {
    /// Named session handling and path selection settings that services refer to.
    #[non_exhaustive]
    pub struct ServicePolicy(block);

    /// A behaviour that services refer to by name.
    SERVICE_POLICY = list("service-policy") {
        NAME => name: Name;
        DESCRIPTION;
        /// TCP in mid-flow without a session: answer with RST (reset), drop (block), or create a session (allow).
        MIDSTREAM_TCP_HANDLING = choice::<TransportStateEnforcement>("transport-state-enforcement").default("reset")
            .disturbs(Flow) => transport_state_enforcement: TransportStateEnforcement;
        PATH_POLICY => path_policy: PathPolicy;
    }
}

keywords! {
    /// How to handle a mid-stream TCP packet that matches no session.
    pub enum TransportStateEnforcement {
        /// Answer with RST, so that the sender starts again.
        Reset = "reset",
        /// Drop silently.
        Block = "block",
        /// Create a session from the packet.
        Allow = "allow",
    }
}

section! {
    /// A transport protocol with the destination ports to match.
    #[non_exhaustive]
    pub struct ProtocolPortMatch(block);

    /// A protocol with its ports; a service with no transport and no ip-protocol takes all traffic to its addresses.
    PROTOCOL_AND_PORTS = list("transport") {
        /// The protocol; icmp means ICMPv6 too where addresses are IPv6.
        PROTOCOL = choice::<TransportProtocol>("protocol").disturbs(Flow) => protocol: TransportProtocol;
        DESCRIPTION;
        PORT_RANGE => ports: Vec<PortRange>;
    }
}

section! {
    /// Ports from `first` to `last`, both included; never empty.
    #[derive(Copy, Ord, PartialOrd)]
    #[non_exhaustive]
    pub struct PortRange(block);

    /// Destination ports; without any, all ports. ICMP has none.
    PORT_RANGE = list("port-range") {
        /// First destination port of the range.
        START_PORT = number("start-port", 1, 65535).disturbs(Flow) => first: u16;
        DESCRIPTION;
        /// Last destination port of the range; if omitted, the range is one port.
        END_PORT = number("end-port", 1, 65535).disturbs(Flow);
    }

    derived {
        /// The highest port of the range.
        last: u16 = block.find(&END_PORT)?.unwrap_or(first);
    }
}

branches! {
    /// An IP protocol other than TCP, UDP and ICMP.
    IP_PROTOCOL = list("ip-protocol") {
        /// The IP protocol number, such as 47 for GRE or 50 for ESP.
        PROTOCOL_NUMBER = number("number", 1, 254).disturbs(Flow);
        DESCRIPTION;
    }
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

/// The traffic source that an access-policy matches: a tenant (with its children), a prefix, or both.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct AccessSource {
    /// The tenant; `None` means any, with or without tenant.
    pub tenant: Option<Name>,
    /// The sender's prefix; `None` means any.
    pub prefix: Option<IpNet>,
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

pub(super) fn read_transports(block: &Block) -> Result<Vec<ProtocolPortMatch>, Problem> {
    let mut all: Vec<_> = block.field(&PROTOCOL_AND_PORTS)?;
    for entry in block.blocks(&IP_PROTOCOL) {
        all.push(ProtocolPortMatch {
            protocol: TransportProtocol::Other(entry.get(&PROTOCOL_NUMBER)?),
            ports: Vec::new(),
        });
    }
    Ok(all)
}

section! {
    /// Idle timeouts for the sessions of certain protocols and ports, which override the protocol's default timeouts.
    #[non_exhaustive]
    pub struct SessionType(block);

    /// Idle timeouts for the transports it lists, instead of the protocol's own.
    SESSION_TYPE = list("session-type") {
        NAME => name: Name;
        DESCRIPTION;
        IDLE_TIMEOUTS => timeouts: IdleTimeouts;
        PROTOCOL_AND_PORTS;
        IP_PROTOCOL;
    }

    derived {
        /// The protocols and ports to match; at least one.
        transports: Vec<ProtocolPortMatch> = read_transports(block)?;
    }
}

section! {
    /// The idle timeouts of a session.
    #[derive(Copy)]
    #[non_exhaustive]
    pub struct IdleTimeouts(block);

    /// The timeouts of a session-type.
    IDLE_TIMEOUTS = group() {
        /// How long an established session may be idle.
        IDLE_TIMEOUT = number("timeout", 1_000, 604_800_000).default("180000").unit("ms") => idle: Duration;
        /// How long a session may be idle until it is established.
        UNESTABLISHED_IDLE_TIMEOUT = number("initial-timeout", 1_000, 604_800_000).default("10000").unit("ms")
            => unestablished_idle: Duration;
    }
}

fn read_session_types(authority: &Block) -> Result<SessionTypes, Problem> {
    let timeouts = |of: &super::DefaultIdleTimeouts| IdleTimeouts {
        idle: Duration::from_millis(of.established_timeout_ms),
        unestablished_idle: Duration::from_millis(of.unestablished_timeout_ms),
    };
    Ok(SessionTypes {
        tcp: timeouts(&super::TCP_TIMEOUTS),
        udp: timeouts(&super::UDP_TIMEOUTS),
        icmp: timeouts(&super::ICMP_TIMEOUTS),
        configured_types: authority.field(&SESSION_TYPE)?,
    })
}
