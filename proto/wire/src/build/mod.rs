//! Builds frames in a caller-owned buffer, which is cleared first and grows once.

mod arp;
mod bfd;
mod echo;
mod fragments;
mod icmp_error;
mod mdns;
mod ndp;
mod ping;
mod rebuild;
mod router_advertisement;
mod tcp;
mod udp;
mod vrrp;

use std::net::IpAddr;

use types::{MacAddr, Protocol};

use crate::checksum::pseudo_header_sum_if_required;
use crate::ethernet::{self, EtherType};
use crate::{ipv4, ipv6};

pub(crate) use arp::arp_probe;
pub use arp::{arp_reply, arp_request, gratuitous_arp, unicast_arp_request};
pub use bfd::{BfdEndpoints, bfd_control_frame};
pub use echo::echo_reply_in_place;
pub use fragments::{FragmentError, fragment_ipv4};
pub use icmp_error::{IcmpSuppressionReason, check_icmp_error_allowed, icmp_error};
pub use mdns::mdns_message;
pub(crate) use ndp::duplicate_address_probe;
pub use ndp::{
    neighbor_advertisement, neighbor_solicitation, router_solicitation,
    unicast_neighbor_solicitation, unsolicited_na,
};
pub use ping::{PingOptions, echo_request, echo_request_with_options};
pub use rebuild::{FrameParts, TcpHeaderSource, rebuild_frame};
pub use router_advertisement::{
    PrefixInformation, RouteInformation, RouterAdvertisement, router_advertisement,
};
pub(crate) use tcp::tcp_handshake_ack_with_data;
pub use tcp::{tcp_reset, tcp_syn};
pub use udp::{udp_v4, udp_v6};
pub(crate) use vrrp::vrrp_message_without_vrid;
pub use vrrp::{
    TooManyAddresses, unicast_vrrp_advertisement, vrrp_advertisement_v4, vrrp_advertisement_v6,
};

/// The TTL of locally originated packets: the common default for hosts (RFC 1812 §5.3.1).
const DEFAULT_TTL: u8 = 64;
/// The type of service Internetwork Control, for ICMP errors and routing protocols (RFC 1812 §4.3.2.5).
const TOS_NETWORK_CONTROL: u8 = 0xc0;

/// The Ethernet and IP header fields of a locally originated packet.
struct OuterHeaders {
    dst_mac: MacAddr,
    src_mac: MacAddr,
    src: IpAddr,
    dst: IpAddr,
    protocol: Protocol,
    tos: u8,
    ttl: u8,
}

impl OuterHeaders {
    /// Headers with the default type of service and TTL.
    const fn new(
        (src_mac, src): (MacAddr, IpAddr),
        (dst_mac, dst): (MacAddr, IpAddr),
        protocol: Protocol,
    ) -> Self {
        Self {
            dst_mac,
            src_mac,
            src,
            dst,
            protocol,
            tos: 0,
            ttl: DEFAULT_TTL,
        }
    }

    const fn with_network_control_tos(
        from: (MacAddr, IpAddr),
        to: (MacAddr, IpAddr),
        protocol: Protocol,
        ttl: u8,
    ) -> Self {
        Self {
            tos: TOS_NETWORK_CONTROL,
            ttl,
            ..Self::new(from, to, protocol)
        }
    }

    /// Clears `out` and writes Ethernet and IP headers for a message of `length` bytes. `None` if the addresses are of
    /// different families.
    fn write(&self, length: u16, out: &mut Vec<u8>) -> Option<()> {
        out.clear();
        let ethernet = |ether_type| ethernet::Header {
            dst: self.dst_mac,
            src: self.src_mac,
            ether_type,
        };
        match (self.src, self.dst) {
            (IpAddr::V4(src), IpAddr::V4(dst)) => {
                ethernet(EtherType::IPV4).write(out);
                let (tos, ttl, protocol) = (self.tos, self.ttl, self.protocol);
                ipv4::OutgoingHeader {
                    tos,
                    ttl,
                    protocol,
                    src,
                    dst,
                }
                .write(length, out);
            }
            (IpAddr::V6(src), IpAddr::V6(dst)) => {
                ethernet(EtherType::IPV6).write(out);
                let (traffic_class, hop_limit) = (self.tos, self.ttl);
                let protocol = self.protocol;
                ipv6::OutgoingHeader {
                    traffic_class,
                    hop_limit,
                    protocol,
                    src,
                    dst,
                }
                .write(length, out);
            }
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return None,
        }
        Some(())
    }

    const fn l4_offset(&self) -> usize {
        ethernet::HEADER_LEN
            + match self.src {
                IpAddr::V4(_) => ipv4::HEADER_LEN,
                IpAddr::V6(_) => ipv6::HEADER_LEN,
            }
    }

    /// Computes the transport checksum and writes it at offset `at` of the message, where the field must be zero.
    fn write_checksum(&self, at: usize, out: &mut [u8]) -> Option<()> {
        let message = out.get_mut(self.l4_offset()..)?;
        let start =
            pseudo_header_sum_if_required(self.src, self.dst, self.protocol, message.len())?;
        let checksum = start.add_bytes(message).checksum();
        crate::bytes::write_be16_at(message, at, checksum)
    }
}
