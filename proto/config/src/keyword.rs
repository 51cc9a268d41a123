//! Maps the keywords of enumerated leaves to Rust values.

use crate::bootstrap::{BpfFastPathSetting, MemberKind, PacketSocketSetting, StorageEngineSetting};
use crate::valid::TransportProtocol;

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

impl Keyword for types::peering::PeerConnectivity {
    const WORDS: &[(&str, Self)] = &[
        ("auto", Self::Auto),
        ("bidirectional", Self::Bidirectional),
        ("outbound-only", Self::OutboundOnly),
    ];
}

impl Keyword for TransportProtocol {
    const WORDS: &[(&str, Self)] = &[("tcp", Self::Tcp), ("udp", Self::Udp), ("icmp", Self::Icmp)];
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

impl Keyword for types::shaping::Priority {
    const WORDS: &[(&str, Self)] = &[
        ("low", Self::Low),
        ("normal", Self::Normal),
        ("high", Self::High),
    ];
}
