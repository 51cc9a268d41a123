//! A flow entry and its encoding in the maps.

use core::time::Duration;
use std::net::IpAddr;

use types::shaping::Marking;
use types::{FlowKey, GroupId, MacAddr};

use crate::device::InterfaceSlot;
use crate::layout::{Flow4, Flow6, FlowHeader, KEY_FLAG_PPPOE, Key4, Key6, RawKey};
use crate::next_hops::NextHopSlot;

/// The forwarding entry for one direction of a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Flow {
    /// The ingress interface.
    pub ingress: InterfaceSlot,
    /// The destination MAC address of arriving frames.
    pub ingress_dst_mac: MacAddr,
    /// The flow key of arriving packets, before translation.
    pub ingress_key: FlowKey,
    /// The flow key after translation, with the same address family and protocol.
    pub egress_key: FlowKey,
    /// The flow's slot in the next-hop map.
    pub next_hop: NextHopSlot,
    /// The configuration generation in which the flow is valid; see [`crate::SharedControlBlock::set_generation`].
    pub config_generation: u16,
    /// The redundancy groups whose epoch fences apply to the flow.
    pub redundancy_groups: FlowRedundancyGroups,
    /// The flow's priority in a shaping queue, and the DSCP to set.
    pub marking: Marking,
}

/// The redundancy groups of a flow's interfaces and session.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct FlowRedundancyGroups {
    /// The group of the ingress interface. The flow is forwarded only while this group's epoch fence is open.
    pub ingress: GroupId,
    /// The group that owns the session. The flow is forwarded only while this group's epoch fence is open.
    pub session_owner: GroupId,
    /// The group of the egress interface. Unless this node is active for that group, frames are sent from the device's
    /// own MAC address.
    pub egress: GroupId,
}

/// The traffic that the fast path has forwarded for one flow.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct FlowUsage {
    /// The number of packets forwarded.
    pub packets: u64,
    /// The number of bytes forwarded, including IP headers.
    pub bytes: u64,
    /// The time since the last packet; `None` before the first. Accurate to about 1 ms plus one kernel tick.
    pub idle_time: Option<Duration>,
}

pub(crate) enum EncodedFlow {
    V4(Key4, Flow4),
    V6(Key6, Flow6),
}

#[derive(Clone, Copy)]
pub(crate) enum EncodedKey {
    V4(Key4),
    V6(Key6),
}

impl EncodedKey {
    /// Encodes `key`; `None` if its addresses are of different families.
    pub(crate) fn new(ingress: InterfaceSlot, key: &FlowKey) -> Option<Self> {
        Some(match (key.src.ip, key.dst.ip) {
            (IpAddr::V4(src), IpAddr::V4(dst)) => {
                Self::V4(raw_key(ingress, key, [src.octets(), dst.octets()]))
            }
            (IpAddr::V6(src), IpAddr::V6(dst)) => {
                Self::V6(raw_key(ingress, key, [src.octets(), dst.octets()]))
            }
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return None,
        })
    }
}

fn raw_key<A>(ingress: InterfaceSlot, key: &FlowKey, addresses: [A; 2]) -> RawKey<A> {
    RawKey {
        ifindex: ingress.ifindex,
        vlan: ingress.vlan.0 | if ingress.is_pppoe { KEY_FLAG_PPPOE } else { 0 },
        protocol: key.protocol.0,
        is_v6: key.src.ip.is_ipv6().into(),
        ports: encode_ports(key),
        addresses,
    }
}

const fn encode_ports(key: &FlowKey) -> [[u8; 2]; 2] {
    [key.src.port.to_be_bytes(), key.dst.port.to_be_bytes()]
}

impl Flow {
    /// Encodes the flow for its map; `None` if the translation would change the address family.
    pub(crate) fn encode(&self) -> Option<EncodedFlow> {
        self.encode_with_report_target(None)
    }

    /// Like [`Flow::encode`]. With a `target`, the flow reports its segments there instead of counting them.
    pub(crate) fn encode_with_report_target(&self, target: Option<u32>) -> Option<EncodedFlow> {
        let reporting = u8::from(target.is_some()) << 7;
        let groups = self.redundancy_groups;
        let groups = groups.ingress.ordinal()
            | groups.session_owner.ordinal() << 2
            | groups.egress.ordinal() << 4;
        let priority = (self.marking.priority() as u8) << 6;
        let dscp = self.marking.dscp().map_or(0, |it| it | 1 << 6);
        let head = FlowHeader {
            last_packet_tick: target.unwrap_or(0),
            packed_groups_and_marking: u16::from_be_bytes([reporting | dscp, priority | groups]),
            next_hop: self.next_hop.0,
            generation: self.config_generation,
            ingress_dst_mac: self.ingress_dst_mac.0,
            ingress_slot: self.ingress.slot,
            ports: encode_ports(&self.egress_key),
            ..FlowHeader::default()
        };
        let key = EncodedKey::new(self.ingress, &self.ingress_key)?;
        match (key, EncodedKey::new(self.ingress, &self.egress_key)?) {
            (EncodedKey::V4(key), EncodedKey::V4(out)) => {
                Some(EncodedFlow::V4(key, Flow4::new(&key, head, out.addresses)))
            }
            (EncodedKey::V6(key), EncodedKey::V6(out)) => {
                Some(EncodedFlow::V6(key, Flow6::new(&key, head, out.addresses)))
            }
            (EncodedKey::V4(_), EncodedKey::V6(_)) | (EncodedKey::V6(_), EncodedKey::V4(_)) => None,
        }
    }
}
