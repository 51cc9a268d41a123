//! ARP requests, replies and announcements.

use std::net::Ipv4Addr;

use types::MacAddr;

use crate::arp::Operation::{self, Reply, Request};
use crate::arp::{HostAddresses, Packet};
use crate::ethernet::{EtherType, Header};

/// Builds a broadcast ARP request for `target`.
pub fn arp_request(out: &mut Vec<u8>, sender: HostAddresses, target: Ipv4Addr) {
    let (mac, ip) = (MacAddr::BROADCAST, target);
    unicast_arp_request(out, sender, HostAddresses { mac, ip });
}

/// Builds a unicast ARP request that checks whether a known neighbour is still reachable (RFC 1122 §2.3.2.1).
pub fn unicast_arp_request(out: &mut Vec<u8>, sender: HostAddresses, neighbor: HostAddresses) {
    let (mac, ip) = (MacAddr::ZERO, neighbor.ip);
    let target = HostAddresses { mac, ip };
    write_frame(out, neighbor.mac, Request, sender, target);
}

/// Builds an ARP probe, with an unspecified sender address, for the address of `target` (RFC 5227 §2.1.1).
pub(crate) fn arp_probe(out: &mut Vec<u8>, mac: MacAddr, target: HostAddresses) {
    let ip = Ipv4Addr::UNSPECIFIED;
    let sender = HostAddresses { mac, ip };
    write_frame(out, MacAddr::BROADCAST, Request, sender, target);
}

/// Builds an ARP reply from `owner` to `requester`.
pub fn arp_reply(out: &mut Vec<u8>, owner: HostAddresses, requester: HostAddresses) {
    write_frame(out, requester.mac, Reply, owner, requester);
}

/// Builds a gratuitous ARP for a virtual address: a broadcast request for the address itself, with the virtual MAC as
/// target too (RFC 9568 §6.4.1, §6.4.2).
pub fn gratuitous_arp(out: &mut Vec<u8>, owner: HostAddresses) {
    write_frame(out, MacAddr::BROADCAST, Request, owner, owner);
}

fn write_frame(
    out: &mut Vec<u8>,
    dst: MacAddr,
    operation: Operation,
    sender: HostAddresses,
    target: HostAddresses,
) {
    let packet = Packet {
        operation,
        sender,
        target,
    };
    out.clear();
    let header = Header {
        dst,
        src: packet.sender.mac,
        ether_type: EtherType::ARP,
    };
    header.write(out);
    packet.write(out);
}
