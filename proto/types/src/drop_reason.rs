//! Packet drop reasons. Every drop has one, and each reason is a counter, a column of `show drops` and a line
//! in docs/operate/drop-reasons.md.

use core::fmt;
use core::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};

macro_rules! drop_reasons {
    ($($variant:ident $text:literal $help:literal,)*) => {
        /// Why a packet was dropped.
        #[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
        #[repr(u8)]
        pub enum DropReason { $(#[doc = $help] $variant,)* }

        impl DropReason {
            /// Every drop reason, in declaration order.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// The drop reason's name in operator output, such as `no-route`.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }

            /// Whether a valid packet was dropped because this node ran out of resources or time.
            pub const fn is_shortage(self) -> bool {
                matches!(
                    self,
                    Self::NatExhausted
                        | Self::SessionTableFull
                        | Self::NeighborPending
                        | Self::FragmentTableFull
                        | Self::QueueFull
                        | Self::QueueTimeout
                        | Self::EgressFull
                )
            }

            /// A one-line explanation of the reason, for operators.
            pub const fn help(self) -> &'static str {
                match self { $(Self::$variant => $help,)* }
            }
        }
    };
}

// One macro defines each reason's variant, name and help text, so that they stay consistent.
drop_reasons! {
    Standby "standby" "This node is standby for the interface: its peer forwards.",
    NotForUs "not-for-us" "The destination MAC is neither the router's nor that of a joined multicast group.",
    UnknownEtherType "unknown-ethertype" "Neither IPv4, IPv6 nor ARP.",
    Malformed "malformed" "A header is truncated, contradicts itself or has a wrong length.",
    BadChecksum "bad-checksum" "The checksum of an IPv4 header, an ICMP error or a neighbour discovery message is wrong.",
    MartianSource "martian-source" "The source is multicast, loopback or one of the router's addresses, or it fails the reverse path check.",
    MartianDestination "martian-destination" "The destination address is never routed (loopback, link-local, unspecified).",
    Multicast "multicast" "Multicast or broadcast that no local service receives.",
    UnsupportedProtocol "unsupported-protocol" "Transit VRRP, or a protocol other than TCP, UDP and ICMP that is addressed to the router or routed to a peer.",
    UnsupportedExtension "unsupported-extension" "An IPv6 extension header that a router must not pass, or a source route.",
    NoService "no-service" "No service covers the destination address, protocol and port.",
    AccessDenied "access-denied" "The service's access policy does not admit the tenant.",
    NoRoute "no-route" "The service has no usable service-route, or its FIB lookup fails.",
    TtlExceeded "ttl-exceeded" "The TTL or hop limit expired; an ICMP error was sent.",
    TooBig "too-big" "Larger than the egress MTU and must not be fragmented; an ICMP error was sent.",
    MidFlowTcp "mid-flow-tcp" "A TCP segment other than a SYN matches no session.",
    SessionAwaited "session-awaited" "Mid-flow TCP whose session may still be replicated to this node; no reset is sent, so the sender retransmits.",
    InvalidTcp "invalid-tcp" "An invalid combination of TCP flags.",
    UnsolicitedIcmp "unsolicited-icmp" "An ICMP error or reply that belongs to no session.",
    UnsolicitedInbound "unsolicited-inbound" "Traffic to a translated address that no session expects.",
    NatExhausted "nat-exhausted" "Every port of the source NAT address is in use for this destination.",
    SessionTableFull "session-table-full" "The session table has reached its limit.",
    NeighborPending "neighbor-pending" "Too many packets already wait for this neighbour's MAC address.",
    NeighborUnreachable "neighbor-unreachable" "The next hop did not answer ARP or neighbour solicitation.",
    FragmentTableFull "fragment-table-full" "Too many fragmented datagrams at once.",
    FragmentWithoutFirst "fragment-without-first" "The first fragment of the datagram did not arrive in time.",
    QueueFull "queue-full" "A session processor's queue was full; the sender will retransmit.",
    QueueTimeout "queue-timeout" "The packet waited longer than its limit for a session processor.",
    EgressFull "egress-full" "The interface's transmit queue rejected the frame.",
    EgressDown "egress-down" "The egress interface is down.",
    IcmpRateLimited "icmp-rate-limited" "The rate limiter suppressed an ICMP error.",
    NotAccepted "not-accepted" "Sent to a virtual address itself, whose accept-mode is false.",
    FabricDown "fabric-down" "The other node owns the packet's session, and no HA link could carry the packet there.",
    PeerDown "peer-down" "The service is delivered by a peer, and no path there may be used.",
    UnknownWaypoint "unknown-waypoint" "A peer has sent a packet without metadata of a session that is not known here.",
    UnknownPeer "unknown-peer" "Metadata of a router that has no adjacency on this interface, or not from the address that its hellos come from.",
    MetadataMalformed "metadata-malformed" "Metadata that cannot be read, lacks an attribute, or is of another version.",
    MetadataForged "metadata-forged" "Metadata with a wrong signature: another key, or clocks more than two seconds apart.",
    MetadataStale "metadata-stale" "Signed metadata that is replayed, outdated or for another session.",
    WaypointConflict "waypoint-conflict" "A peer's session has the addresses and ports of another one, or no waypoint is free (max-way-points).",
    HostLimit "host-limit" "The source address has reached max-sessions-per-host.",
    NatConflict "nat-conflict" "Another host already uses this portless protocol with the same destination through source NAT.",
    PayloadForged "payload-forged" "A packet of an encrypted session fails authentication: it was altered, or the service's secret differs.",
    PayloadReplayed "payload-replayed" "An encrypted packet has arrived before, or is too old.",
    EncryptionMismatch "encryption-mismatch" "Only one of two peers encrypts the service, or the peer cannot encrypt.",
    NatNoAddress "nat-no-address" "The egress interface has source-nat but no address of the packet's family.",
    RelayDenied "relay-denied" "The packet came from an uplink and its route leads back to an uplink.",
    ReceiveOverrun "receive-overrun" "The kernel dropped the frame because the receive queue of a session processor was full.",
    UnknownVlan "unknown-vlan" "The frame arrived on a trunk, in a VLAN that no network-interface of the device has.",
    HostServiceDenied "host-service-denied" "The access policy of a host-service does not admit the sender.",
    PuntRateLimited "punt-rate-limited" "The packet was for a local service, and exceeded that service's rate limit.",
    NatNoPool "nat-no-pool" "The source NAT pool has no entry for the session's tenant and address family.",
    MulticastNoReceiver "multicast-no-receiver" "No other interface has a permitted receiver for the multicast group and source.",
    MulticastLimit "multicast-limit" "An IGMP or MLD join exceeded the membership limit of the interface or the router.",
    FirewallDropped "firewall-dropped" "A firewall rule with action drop matches the flow.",
    FirewallRejected "firewall-rejected" "A firewall rule with action reject matches the flow; the sender gets a TCP reset or an ICMP error.",
    FirewallRateLimited "firewall-rate-limited" "A firewall rule allows the flow, but its rate-limit for new sessions is used up.",
    InnerDestination "inner-destination" "The destination is in an inner network, and its service is for the Internet or leads to an uplink.",
    DnsMalformed "dns-malformed" "A UDP message for the DNS forwarder cannot be parsed, or is a response in place of a query or the reverse.",
    DnsHostLimit "dns-host-limit" "The sender has used up its share of the DNS forwarder's pending queries or TCP connections.",
    MdnsMalformed "mdns-malformed" "An mDNS message is truncated or empty, or has an invalid name, opcode or checksum.",
    MdnsDuplicate "mdns-duplicate" "The other interfaces of the mDNS relay have just carried the same message.",
    EncryptionRequired "encryption-required" "The packet may belong to an encrypted service or a tunnel, and would cross the WAN in the clear.",
    PeerKeysMissing "peer-keys-missing" "The key exchange with the peer has not completed, or the packet was made with keys that this node does not have.",
    PeerHandshakeRefused "peer-handshake-refused" "A key exchange message is malformed, was not made with the configured key pairs, or exceeds the rate limit.",
    PeerClaimDenied "peer-claim-denied" "A peer's session has a tenant or an address that is not among that peer's tenants and prefixes, or the peer restores a session that this router did not open.",
    PppoeUnexpected "pppoe-unexpected" "A frame on a PPPoE interface is not PPPoE, is from another session or sender, or does not fit the state of the session.",
    PppoeDown "pppoe-down" "The egress interface uses PPPoE, and has no session.",
    StalePrefix "stale-prefix" "The source or destination is in an IPv6 prefix that the provider no longer delegates.",
    Ipv6ClientMalformed "ipv6-client-malformed" "A router advertisement or DHCP message for an IPv6 uplink is truncated or fails a validity check.",
    Ipv6ClientUnexpected "ipv6-client-unexpected" "A message for an IPv6 uplink is for another client, or answers no pending request.",
}

impl fmt::Display for DropReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A packet counter for each drop reason, with one writer and many readers. The counters never decrease.
#[derive(Debug)]
pub struct DropCounters([AtomicU64; DropReason::ALL.len()]);

impl Default for DropCounters {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; DropReason::ALL.len()])
    }
}

impl DropCounters {
    /// Counts one packet dropped for `reason`.
    pub fn increment(&self, reason: DropReason) {
        self.add(reason, 1);
    }

    /// Counts `packets` packets dropped for `reason`.
    #[inline]
    pub fn add(&self, reason: DropReason, packets: u64) {
        if let Some(counter) = self.0.get(reason as usize) {
            counter.fetch_add(packets, Ordering::Relaxed);
        }
    }

    /// How many packets were dropped for `reason`.
    pub fn get(&self, reason: DropReason) -> u64 {
        self.0
            .get(reason as usize)
            .map_or(0, |counter| counter.load(Ordering::Relaxed))
    }

    /// Every reason with its count, in the order of the enum.
    pub fn iter(&self) -> impl Iterator<Item = (DropReason, u64)> + '_ {
        DropReason::ALL
            .iter()
            .map(|reason| (*reason, self.get(*reason)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_drop_reason_has_its_own_counter_and_name() {
        let counters = DropCounters::default();
        for reason in DropReason::ALL {
            counters.increment(*reason);
        }
        assert!(counters.iter().all(|(_, count)| count == 1));
        let mut names: Vec<_> = DropReason::ALL
            .iter()
            .map(|reason| reason.as_str())
            .collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), DropReason::ALL.len());
    }
}
