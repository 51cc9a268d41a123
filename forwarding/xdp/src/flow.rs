//! A flow entry and its encoding in the XDP maps.

use core::time::Duration;
use std::net::IpAddr;

use types::{FlowKey, GroupId, MacAddr, Protocol};

use crate::device::{DevicePlace, Mode};
use crate::layout::{Decision, Flow4, Flow6, GENERIC, Key4, Key6, TRANSLATES};
use crate::next_hops::Place;

/// The forwarding entry for one direction of a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Flow {
    /// The device that it comes in by.
    pub ingress: DevicePlace,
    /// Whom its frames are for.
    pub mac: MacAddr,
    /// As it arrives.
    pub arrives: FlowKey,
    /// As it leaves; of the same family and protocol.
    pub leaves: FlowKey,
    /// Whom it leaves to.
    pub next_hop: Place,
    /// See [`crate::Control::set_generation`].
    pub generation: u16,
    /// Whose gates it passes.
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
        let place = ingress.ifindex << 8 | u32::from(key.protocol.0);
        let (src_port, dst_port) = (key.src.port.to_be_bytes(), key.dst.port.to_be_bytes());
        match (key.src.ip, key.dst.ip) {
            (IpAddr::V4(src), IpAddr::V4(dst)) => Some(Self::V4(Key4 {
                src: src.octets(),
                dst: dst.octets(),
                src_port,
                dst_port,
                place,
            })),
            (IpAddr::V6(src), IpAddr::V6(dst)) => Some(Self::V6(Key6 {
                src: src.octets(),
                dst: dst.octets(),
                src_port,
                dst_port,
                place,
            })),
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => None,
        }
    }
}

impl Flow {
    /// `None` for a flow that would change its family.
    pub(crate) fn entry(&self) -> Option<Entry> {
        let head = Decision {
            next_hop: self.next_hop.0,
            generation: self.generation,
            l3_change: self.l3_change(),
            l4_change: self.l4_change(),
            mac: self.mac.0,
            place: self.ingress.number,
            flags: self.flags(),
            src_port: self.leaves.src.port.to_be_bytes(),
            dst_port: self.leaves.dst.port.to_be_bytes(),
            ..Decision::default()
        };
        match (
            Key::new(self.ingress, &self.arrives)?,
            self.leaves.src.ip,
            self.leaves.dst.ip,
        ) {
            (Key::V4(key), IpAddr::V4(src), IpAddr::V4(dst)) => Some(Entry::V4(
                key,
                Flow4 {
                    head,
                    src: src.octets(),
                    dst: dst.octets(),
                },
            )),
            (Key::V6(key), IpAddr::V6(src), IpAddr::V6(dst)) => Some(Entry::V6(
                key,
                Flow6 {
                    head,
                    src: src.octets(),
                    dst: dst.octets(),
                },
            )),
            (Key::V4(_) | Key::V6(_), IpAddr::V4(_) | IpAddr::V6(_), _) => None,
        }
    }

    fn flags(&self) -> u8 {
        let translates = if self.arrives == self.leaves {
            0
        } else {
            TRANSLATES
        };
        let generic = match self.ingress.mode {
            Mode::Driver => 0,
            Mode::Generic => GENERIC,
        };
        let Groups {
            ingress,
            owner,
            egress,
        } = self.groups;
        translates | generic | ingress.place() << 2 | owner.place() << 4 | egress.place() << 6
    }

    /// Addresses, and a TTL that is one less: it is the upper byte of its word.
    fn l3_change(&self) -> u16 {
        let mut change = Change::default();
        change.addresses(self);
        change.word([1, 0], [0, 0]);
        change.folded()
    }

    /// Addresses and ports, except where the transport's sum does not cover them.
    fn l4_change(&self) -> u16 {
        let mut change = Change::default();
        if self.arrives.protocol != Protocol::ICMP {
            change.addresses(self);
        }
        change.word(port(self.arrives.src.port), port(self.leaves.src.port));
        change.word(port(self.arrives.dst.port), port(self.leaves.dst.port));
        change.folded()
    }
}

const fn port(port: u16) -> [u8; 2] {
    port.to_be_bytes()
}

/// RFC 1624's `~m + m'` over all words that change, in the byte order of memory, as the program adds them.
#[derive(Clone, Copy, Debug, Default)]
struct Change(u32);

impl Change {
    fn word(&mut self, old: [u8; 2], new: [u8; 2]) {
        let (old, new) = (u16::from_ne_bytes(old), u16::from_ne_bytes(new));
        if old != new {
            self.0 += u32::from(!old) + u32::from(new);
        }
    }

    fn addresses(&mut self, flow: &Flow) {
        for (old, new) in [
            (flow.arrives.src.ip, flow.leaves.src.ip),
            (flow.arrives.dst.ip, flow.leaves.dst.ip),
        ] {
            match (old, new) {
                (IpAddr::V4(old), IpAddr::V4(new)) => self.bytes(&old.octets(), &new.octets()),
                (IpAddr::V6(old), IpAddr::V6(new)) => self.bytes(&old.octets(), &new.octets()),
                (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => {}
            }
        }
    }

    fn bytes(&mut self, old: &[u8], new: &[u8]) {
        let (old, _) = old.as_chunks::<2>();
        let (new, _) = new.as_chunks::<2>();
        for (old, new) in old.iter().zip(new) {
            self.word(*old, *new);
        }
    }

    fn folded(self) -> u16 {
        let once = (self.0 & 0xffff) + (self.0 >> 16);
        let twice = (once & 0xffff) + (once >> 16);
        u16::try_from(twice).unwrap_or(u16::MAX)
    }
}
