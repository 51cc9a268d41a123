//! Schema of `authority`: settings common to all routers.

use super::router::ROUTER;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use super::{access, alarm, firewall, metrics, peer};
use crate::keyword::keywords;
use crate::valid::{
    DefaultAccess, Permission, SourceNatMode, TransportProtocol, TransportStateEnforcement,
};

/// Key of a `tenant` entry: the tenant's dotted name.
pub static TENANT_NAME: Leaf = Leaf::new(
    "name",
    Kind::DottedName,
    "Name of the tenant; staff.corp is a child of corp and inherits its access.",
);

/// Key of a tenant's `member` entry: a neighborhood.
pub static TENANT_MEMBER_NEIGHBORHOOD: Leaf = Leaf::new_affecting_sessions(
    "neighborhood",
    Kind::Reference("neighborhood"),
    "The neighborhood in which the senders are: the network-interfaces that list it.",
);

/// Source prefixes that belong to a tenant.
pub static TENANT_SOURCE_PREFIX: Leaf = Leaf::new_affecting_sessions(
    "address",
    Kind::Prefix,
    "Prefix of the senders; repeat the line for several. The longest prefix decides among tenants.",
)
.with_at_least_one_value();

/// Assigns source addresses in a neighborhood to a tenant.
pub static TENANT_MEMBER: Branch = Branch::list(
    "member",
    &[&TENANT_MEMBER_NEIGHBORHOOD],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&TENANT_SOURCE_PREFIX)],
    "Senders that belong to the tenant where the network-interface itself names no tenant.",
);

/// A tenant: a group of traffic sources that access policies refer to.
pub static TENANT: Branch = Branch::list(
    "tenant",
    &[&TENANT_NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Branch(&TENANT_MEMBER)],
    "A population of users; network-interfaces say whose traffic they receive.",
);

/// The `name` leaf, which is the key of most lists.
pub static NAME: Leaf = Leaf::new("name", Kind::Name, "Name of the entry, unique in its list.");

/// The name of the authority, which is the administrative domain of the configuration.
pub static AUTHORITY_NAME: Leaf =
    Leaf::new("name", Kind::Name, "Name of the administrative domain.").required();

/// Key of a `transport` entry: TCP, UDP or ICMP.
pub static PROTOCOL: Leaf = Leaf::new_affecting_sessions(
    "protocol",
    Kind::Choice(keywords::<TransportProtocol>),
    "The protocol; icmp means ICMPv6 too where addresses are IPv6.",
);

/// Key of a `port-range` entry: its first port.
pub static START_PORT: Leaf = Leaf::new_affecting_sessions(
    "start-port",
    Kind::number(1, 65535),
    "First destination port of the range.",
);

/// The last port of a `port-range`.
pub static END_PORT: Leaf = Leaf::new_affecting_sessions(
    "end-port",
    Kind::number(1, 65535),
    "Last destination port of the range; if omitted, the range is one port.",
);

/// A range of destination ports of a `transport`.
pub static PORT_RANGE: Branch = Branch::list(
    "port-range",
    &[&START_PORT],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&END_PORT)],
    "Destination ports; without any, all ports. ICMP has none.",
);

/// A transport protocol and its destination ports, for matching traffic.
pub static PROTOCOL_AND_PORTS: Branch = Branch::list(
    "transport",
    &[&PROTOCOL],
    &[Item::Leaf(&DESCRIPTION), Item::Branch(&PORT_RANGE)],
    "A protocol with its ports; a service with no transport and no ip-protocol takes all traffic to its addresses.",
);

/// Key of an `ip-protocol` entry: the IP protocol number.
pub static PROTOCOL_NUMBER: Leaf = Leaf::new_affecting_sessions(
    "number",
    Kind::number(1, 254),
    "The IP protocol number, such as 47 for GRE or 50 for ESP.",
);

/// An IP protocol other than TCP, UDP and ICMP, for matching traffic.
pub static IP_PROTOCOL: Branch = Branch::list(
    "ip-protocol",
    &[&PROTOCOL_NUMBER],
    &[Item::Leaf(&DESCRIPTION)],
    "An IP protocol other than TCP, UDP and ICMP.",
);

/// The idle timeout of established sessions.
pub static IDLE_TIMEOUT: Leaf = Leaf::new(
    "timeout",
    Kind::number(1_000, 604_800_000),
    "How long an established session may be idle.",
)
.default_with_unit("180000", "ms");

/// The idle timeout of sessions that are not yet established.
pub static UNESTABLISHED_IDLE_TIMEOUT: Leaf = Leaf::new(
    "initial-timeout",
    Kind::number(1_000, 604_800_000),
    "How long a session may be idle until it is established.",
)
.default_with_unit("10000", "ms");

/// Idle timeouts for the listed protocols and ports.
pub static SESSION_TYPE: Branch = Branch::list(
    "session-type",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&IDLE_TIMEOUT),
        Item::Leaf(&UNESTABLISHED_IDLE_TIMEOUT),
        Item::Branch(&PROTOCOL_AND_PORTS),
        Item::Branch(&IP_PROTOCOL),
    ],
    "Idle timeouts for the transports it lists, instead of the protocol's own.",
);

/// Whether a service is enabled.
pub static SERVICE_ENABLED: Leaf = Leaf::new_affecting_sessions(
    "enabled",
    Kind::Flag,
    "Whether the service is offered; its sessions end with it, and its denials stay.",
)
.default("true");

/// Whether a service allows or denies sources that match no access-policy.
pub static SERVICE_DEFAULT_ACCESS: Leaf = Leaf::new_affecting_sessions(
    "scope",
    Kind::Choice(keywords::<DefaultAccess>),
    "Default when no access-policy matches: deny (private), allow (public), or allow only what a firewall rule allows (rules, from cluster version 18). Allowed sources restrict the service to them.",
)
.default("private");

/// The destination prefixes of a service.
pub static SERVICE_ADDRESS: Leaf = Leaf::new_affecting_sessions(
    "address",
    Kind::PrefixOrSubnet,
    "Destination prefix of the service; repeat the line for several. Required without interface-address.").with_multiple_values();

/// Key of an `access-policy` entry: the tenant or prefix to match.
pub static ACCESS_SOURCE: Leaf = Leaf::new_affecting_sessions(
    "source",
    Kind::Source,
    "The source to match: a tenant with its children, a prefix, or tenant@prefix.",
);

/// Whether an access-policy allows or denies its source.
pub static ALLOW_OR_DENY: Leaf = Leaf::new_affecting_sessions(
    "permission",
    Kind::Choice(keywords::<Permission>),
    "Whether the source may use the service.",
)
.default("allow");

/// An `access-policy` entry of a service, which allows or denies one source.
pub static ACCESS_POLICY: Branch = Branch::list(
    "access-policy",
    &[&ACCESS_SOURCE],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&ALLOW_OR_DENY)],
    "Who may use the service. A denial holds unless an allowed source names a part of it.",
);

/// Whether source NAT applies to a service's sessions.
pub static SERVICE_SOURCE_NAT: Leaf = Leaf::new_affecting_sessions(
    "source-nat",
    Kind::Choice(keywords::<SourceNatMode>),
    "Whether its sessions get the egress network-interface's address, if that has source-nat, or never.",
)
.default("network-interface");

/// The name of the `service-policy` that a service's sessions follow.
pub static SERVICE_POLICY_REF: Leaf = Leaf::new_affecting_sessions(
    "service-policy",
    Kind::Reference("service-policy"),
    "The service-policy that its sessions follow; if omitted, that policy's defaults.",
);

/// A service: destination prefixes and ports that tenants may be allowed to reach.
pub static SERVICE: Branch = Branch::list(
    "service",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&SERVICE_ENABLED),
        Item::Leaf(&SERVICE_DEFAULT_ACCESS),
        Item::Leaf(&SERVICE_ADDRESS),
        Item::Leaf(&super::nat::PORT_FORWARD_INTERFACE),
        Item::Branch(&PROTOCOL_AND_PORTS),
        Item::Branch(&IP_PROTOCOL),
        Item::Branch(&ACCESS_POLICY),
        Item::Branch(&super::multicast::SENDER_ACCESS_POLICY),
        Item::Leaf(&SERVICE_SOURCE_NAT),
        Item::Leaf(&super::service_path::SOURCE_AFFINITY),
        Item::Leaf(&SERVICE_POLICY_REF),
        Item::Leaf(&peer::SERVICE_SECURITY_POLICY),
        Item::Leaf(&peer::PEER_ENCRYPTION),
    ],
    "A destination that tenants may reach; the longest prefix decides among services.",
);

/// How to handle mid-stream TCP packets that match no session.
pub static MIDSTREAM_TCP_HANDLING: Leaf = Leaf::new_affecting_sessions(
    "transport-state-enforcement",
    Kind::Choice(keywords::<TransportStateEnforcement>),
    "TCP in mid-flow without a session: answer with RST (reset), drop (block), or create a session (allow).",
)
.default("reset");

/// Named session handling and path selection settings that services refer to.
pub static SERVICE_POLICY: Branch = Branch::list(
    "service-policy",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&MIDSTREAM_TCP_HANDLING),
        Item::Leaf(&peer::PATH_FAILOVER_MODE),
        Item::Leaf(&peer::AVOID_DEGRADED_PATHS),
        Item::Leaf(&peer::MAX_LATENCY),
        Item::Leaf(&peer::MAX_JITTER),
        Item::Leaf(&peer::MAX_LOSS),
        Item::Leaf(&peer::USE_DEGRADED_PATH_AS_FALLBACK),
        Item::Branch(&peer::PATH_LABEL_PREFERENCE),
    ],
    "A behaviour that services refer to by name.",
);

/// The `authority` container: the administrative domain with its tenants, services and routers.
pub static AUTHORITY: Branch = Branch::container(
    "authority",
    &[
        Item::Leaf(&AUTHORITY_NAME),
        Item::Branch(&TENANT),
        Item::Branch(&SESSION_TYPE),
        Item::Branch(&SERVICE),
        Item::Branch(&SERVICE_POLICY),
        Item::Branch(&super::host::HOST),
        Item::Branch(&firewall::ADDRESS_SET),
        Item::Branch(&firewall::PORT_SET),
        Item::Branch(&firewall::FIREWALL),
        Item::Branch(&peer::SECURITY_POLICY),
        Item::Branch(&peer::SESSION_RECOVERY),
        Item::Branch(&metrics::METRICS_PROFILE),
        Item::Branch(&super::api::METRICS_REPORT),
        Item::Branch(&super::session_records::SESSION_RECORDS),
        Item::Branch(&super::session_records::IPFIX_COLLECTOR),
        Item::Branch(&super::session_records::SYSLOG_COLLECTOR),
        Item::Branch(&alarm::ALARM_SUPPRESSION),
        Item::Branch(&access::ACCESS),
        Item::Branch(&access::PASSWORD_POLICY),
        Item::Branch(&ROUTER),
    ],
    "One administrative domain: its tenants, its services and its routers.",
);
