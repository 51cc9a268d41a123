//! A flow entry and its encoding in the maps.

use core::time::Duration;
use std::net::IpAddr;

use types::{FlowKey, GroupId, MacAddr};

use crate::device::DevicePlace;
use crate::layout::{Decision, Flow4, Flow6, Key4, Key6, RawKey};
use crate::next_hops::Place;

/// The forwarding entry for one direction of a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Flow {
    /// The ingress interface.
    pub ingress: DevicePlace,
    /// The destination MAC address of arriving frames.
    pub mac: MacAddr,
    /// As it arrives.
    pub arrives: FlowKey,
    /// As it leaves; of the same family and protocol.
    pub leaves: FlowKey,
    /// The slot of its next hop.
    pub next_hop: Place,
    /// See [`crate::Control::set_generation`].
    pub generation: u16,
    /// The groups whose epoch fences apply.
    pub groups: Groups,
}

/// The redundancy groups that a flow has to do with.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Groups {
    /// Of the interface that it comes in by: it is repeated only while this node forwards for that.
    pub ingress: GroupId,
    /// Of its session: the same.
    pub owner: GroupId,
    /// Of the interface that it leaves by: unless this node has that role, its frames show the device's own MAC address.
    pub egress: GroupId,
}

/// What the program has forwarded of a flow.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Usage {
    /// Packets.
    pub packets: u64,
    /// Their bytes, counted from the IP header.
    pub bytes: u64,
    /// How long ago the last one was; `None` before the first. Resolution: about a millisecond, and a tick of
    /// the kernel.
    pub idle: Option<Duration>,
}

/// A flow in the form of one map or the other.
pub(crate) enum Entry {
    V4(Key4, Flow4),
    V6(Key6, Flow6),
}

/// A key in the form of one map or the other.
#[derive(Clone, Copy)]
pub(crate) enum Key {
    V4(Key4),
    V6(Key6),
}

impl Key {
    /// `None` for a key of two families, which no packet has.
    pub(crate) fn new(ingress: DevicePlace, key: &FlowKey) -> Option<Self> {
        match (key.src.ip, key.dst.ip) {
            (IpAddr::V4(src), IpAddr::V4(dst)) => Some(Self::V4(raw_key(
                ingress,
                key,
                [src.octets(), dst.octets()],
            ))),
            (IpAddr::V6(src), IpAddr::V6(dst)) => Some(Self::V6(raw_key(
                ingress,
                key,
                [src.octets(), dst.octets()],
            ))),
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => None,
        }
    }
}

fn raw_key<A>(ingress: DevicePlace, key: &FlowKey, addresses: [A; 2]) -> RawKey<A> {
    RawKey {
        ifindex: ingress.ifindex,
        vlan: ingress.vlan.0,
        protocol: key.protocol.0,
        is_v6: key.src.ip.is_ipv6().into(),
        ports: ports(key),
        addresses,
    }
}

const fn ports(key: &FlowKey) -> [[u8; 2]; 2] {
    [key.src.port.to_be_bytes(), key.dst.port.to_be_bytes()]
}

impl Flow {
    /// `None` for a flow that would change its family.
    pub(crate) fn entry(&self) -> Option<Entry> {
        let Groups {
            ingress,
            owner,
            egress,
        } = self.groups;
        let head = Decision {
            groups: (ingress.place() | owner.place() << 2 | egress.place() << 4).into(),
            next_hop: self.next_hop.0,
            generation: self.generation,
            mac: self.mac.0,
            interface: self.ingress.slot,
            ports: ports(&self.leaves),
            ..Decision::default()
        };
        match (
            Key::new(self.ingress, &self.arrives)?,
            Key::new(self.ingress, &self.leaves)?,
        ) {
            (Key::V4(key), Key::V4(leaves)) => {
                Some(Entry::V4(key, Flow4::new(&key, head, leaves.addresses)))
            }
            (Key::V6(key), Key::V6(leaves)) => {
                Some(Entry::V6(key, Flow6::new(&key, head, leaves.addresses)))
            }
            (Key::V4(_), Key::V6(_)) | (Key::V6(_), Key::V4(_)) => None,
        }
    }
}
