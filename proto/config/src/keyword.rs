//! Maps the keywords of enumerated leaves to Rust values.

use crate::bootstrap::{BpfFastPathSetting, MemberKind, PacketSocketSetting, StorageEngineSetting};
use crate::valid::{
    DefaultAccess, GracefulRestartMode, OspfNetworkType, OspfVersion, PathFailoverMode, Permission,
    RevertPolicy, RouteSource, RoutingPlacement, SourceNatMode, TransportProtocol,
    TransportStateEnforcement,
};

/// An enum whose values are written as keywords in the configuration.
pub(crate) trait Keyword: Copy + 'static {
    /// Each keyword with its value, in the order in which the help lists them.
    const WORDS: &'static [(&'static str, Self)];
}

pub(crate) fn keywords<K: Keyword>() -> Vec<&'static str> {
    K::WORDS.iter().map(|(word, _)| *word).collect()
}

pub(crate) fn parse_keyword<K: Keyword>(text: &str) -> Option<K> {
    let found = K::WORDS.iter().find(|(word, _)| *word == text);
    found.map(|(_, value)| *value)
}

impl Keyword for types::alarm::Severity {
    const WORDS: &[(&str, Self)] = Self::KEYWORDS;
}

impl Keyword for types::alarm::Category {
    const WORDS: &[(&str, Self)] = Self::KEYWORDS;
}

impl Keyword for types::retention::Tier {
    const WORDS: &[(&str, Self)] = Self::KEYWORDS;
}

impl Keyword for types::access::Capability {
    const WORDS: &[(&str, Self)] = Self::KEYWORDS;
}

impl Keyword for crate::valid::Ipv6AddressMode {
    const WORDS: &[(&str, Self)] = &[
        ("automatic", Self::Automatic),
        ("slaac", Self::Slaac),
        ("dhcp", Self::Dhcp),
        ("none", Self::None),
    ];
}

impl Keyword for crate::valid::MatchAllOrAny {
    const WORDS: &[(&str, Self)] = &[("all", Self::All), ("any", Self::Any)];
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum ProcessorMode {
    /// The node chooses the number of session processors.
    Automatic,
    /// The configuration sets the number of session processors.
    Manual,
}

/// Whether an HMAC signature expires.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum HmacMode {
    /// The signature does not expire.
    Regular,
    /// The signature includes the time and is valid for a few seconds.
    TimeBased,
}

/// The values of `session-recovery-detection mode`, which selects what triggers the recovery of a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum SessionRecoveryMode {
    /// Any packet can trigger session recovery.
    PacketBased,
    /// A health check of an inactive session triggers its recovery.
    InactivityBased,
    /// Sessions are not recovered.
    Disabled,
}

/// An interface's role in a neighborhood (a named network segment). It determines the interfaces of other routers to
/// which paths (adjacencies) are set up.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum TopologyRole {
    /// Forms adjacencies with all other interfaces.
    Mesh,
    /// Forms adjacencies with all interfaces except hubs.
    Hub,
    /// Forms adjacencies with all interfaces except spokes.
    Spoke,
}

impl Keyword for HmacMode {
    const WORDS: &[(&str, Self)] = &[("regular", Self::Regular), ("time-based", Self::TimeBased)];
}

impl Keyword for SessionRecoveryMode {
    const WORDS: &[(&str, Self)] = &[
        ("packet-based", Self::PacketBased),
        ("inactivity-based", Self::InactivityBased),
        ("disabled", Self::Disabled),
    ];
}

impl Keyword for TopologyRole {
    const WORDS: &[(&str, Self)] = &[
        ("mesh", Self::Mesh),
        ("hub", Self::Hub),
        ("spoke", Self::Spoke),
    ];
}

impl Keyword for types::peering::PeerConnectivity {
    const WORDS: &[(&str, Self)] = &[
        ("auto", Self::Auto),
        ("bidirectional", Self::Bidirectional),
        ("outbound-only", Self::OutboundOnly),
    ];
}

impl Keyword for PathFailoverMode {
    const WORDS: &[(&str, Self)] = &[
        ("none", Self::None),
        ("failover", Self::Failover),
        ("revertible-failover", Self::RevertibleFailover),
        ("packet-duplication", Self::PacketDuplication),
    ];
}

impl Keyword for DefaultAccess {
    const WORDS: &[(&str, Self)] = &[
        ("private", Self::Private),
        ("public", Self::Public),
        ("rules", Self::Rules),
    ];
}

impl Keyword for Permission {
    const WORDS: &[(&str, Self)] = &[("allow", Self::Allow), ("deny", Self::Deny)];
}

impl Keyword for SourceNatMode {
    const WORDS: &[(&str, Self)] = &[
        ("network-interface", Self::NetworkInterface),
        ("disabled", Self::Disabled),
    ];
}

impl Keyword for TransportStateEnforcement {
    const WORDS: &[(&str, Self)] = &[
        ("reset", Self::Reset),
        ("block", Self::Block),
        ("allow", Self::Allow),
    ];
}

impl Keyword for TransportProtocol {
    const WORDS: &[(&str, Self)] = &[("tcp", Self::Tcp), ("udp", Self::Udp), ("icmp", Self::Icmp)];
}

impl Keyword for ProcessorMode {
    const WORDS: &[(&str, Self)] = &[("automatic", Self::Automatic), ("manual", Self::Manual)];
}

impl Keyword for crate::valid::StandbyFloodForwarding {
    const WORDS: &[(&str, Self)] = &[
        ("never", Self::Never),
        ("suspect", Self::Suspect),
        ("always", Self::Always),
    ];
}

impl Keyword for RevertPolicy {
    const WORDS: &[(&str, Self)] = &[
        ("never", Self::Never),
        ("manual", Self::Manual),
        ("immediate", Self::Immediate),
        ("when-ready", Self::WhenReady),
        ("at-window", Self::AtWindow),
    ];
}

impl Keyword for RoutingPlacement {
    const WORDS: &[(&str, Self)] = &[("active", Self::Active), ("both", Self::Both)];
}

impl Keyword for RouteSource {
    const WORDS: &[(&str, Self)] = &[
        ("connected", Self::Connected),
        ("static", Self::Static),
        ("bgp", Self::Bgp),
        ("ospf", Self::Ospf),
    ];
}

impl Keyword for GracefulRestartMode {
    const WORDS: &[(&str, Self)] = &[
        ("disabled", Self::Disabled),
        ("helper", Self::Helper),
        ("enabled", Self::Enabled),
    ];
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum OspfAuthenticationType {
    None,
    Simple,
    Md5,
}

impl Keyword for OspfAuthenticationType {
    const WORDS: &[(&str, Self)] = &[
        ("none", Self::None),
        ("simple", Self::Simple),
        ("md5", Self::Md5),
    ];
}

impl Keyword for OspfVersion {
    const WORDS: &[(&str, Self)] = &[("ospfv2", Self::V2), ("ospfv3", Self::V3)];
}

impl Keyword for OspfNetworkType {
    const WORDS: &[(&str, Self)] = &[
        ("broadcast", Self::Broadcast),
        ("point-to-point", Self::PointToPoint),
    ];
}

impl Keyword for MemberKind {
    const WORDS: &[(&str, Self)] = &[("node", Self::Node), ("witness", Self::Witness)];
}

impl Keyword for StorageEngineSetting {
    const WORDS: &[(&str, Self)] = &[("sled", Self::Sled), ("redb", Self::Redb)];
}

impl Keyword for BpfFastPathSetting {
    const WORDS: &[(&str, Self)] = &[
        ("auto", Self::Auto),
        ("xdp", Self::Xdp),
        ("tc", Self::Tc),
        ("untagged", Self::Untagged),
        ("off", Self::Off),
    ];
}

impl Keyword for PacketSocketSetting {
    const WORDS: &[(&str, Self)] = &[("raw", Self::Raw), ("pnet", Self::Pnet)];
}

impl Keyword for crate::valid::OtlpCompression {
    const WORDS: &[(&str, Self)] = &[("none", Self::None), ("gzip", Self::Gzip)];
}

impl Keyword for crate::valid::OtlpProtocol {
    const WORDS: &[(&str, Self)] = &[("http", Self::Http), ("grpc", Self::Grpc)];
}

impl Keyword for crate::valid::WebSocketReplication {
    const WORDS: &[(&str, Self)] = &[
        ("before-send", Self::BeforeSend),
        ("async", Self::Async),
        ("off", Self::Off),
    ];
}
