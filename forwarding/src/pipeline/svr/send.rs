//! Writes outgoing metadata and generates control packets.
//!
//! A control packet uses the session's waypoints if a stateful firewall would pass it: always for
//! UDP, and for TCP when sequence numbers are available. Otherwise it goes out of band, to the
//! peer's hello port.

use session::table::Slot;
use svr::dialogue::Say;
use types::{DropReason, End, Endpoint, FlowKey, Hop, MacAddr, Protocol};
use wire::build::{Remade, Segment, remake};
use wire::svr::{Attributes, Control, Header, Numbers, PORT};
use wire::{IpPacket, Payload};

use super::GLOBAL;
use crate::io::port::Offload;
use crate::model::plan::PortIndex;
use crate::neighbors::table::NeighborKey;
use crate::peers::{Count, KnownPath};
use crate::pipeline::Pipeline;
use crate::state::env::Env;
use crate::state::outbox::Outbox;
use crate::state::svr::SvrState;

/// Of every packet with signed metadata, and of no packet that is forwarded: so no receiver's offload ever joins the two,
/// which would leave metadata in the middle of a stream.
pub(super) const SIGNED_TTL: u8 = 255;
/// Of what a router says beside its sessions: internetwork control.
const TOS_CONTROL: u8 = 0xc0;

/// How a packet of our own gets to a peer.
#[derive(Clone, Copy)]
pub(super) struct Channel {
    pub(super) egress: PortIndex,
    pub(super) dst_mac: MacAddr,
    pub(super) src_mac: MacAddr,
    pub(super) key: FlowKey,
    pub(super) numbers: Numbers,
    pub(super) tos: u8,
}

impl Channel {
    /// Back to where `ip` has come from; `None` in a handshake or a reset, which nothing of ours belongs in.
    pub(super) fn back(ingress: PortIndex, ip: &IpPacket) -> Option<Self> {
        Some(Self {
            egress: ingress,
            dst_mac: ip.src_mac,
            src_mac: ip.dst_mac,
            key: ip.flow_key()?.reversed(),
            numbers: numbers(ip)?.back(),
            tos: ip.tos,
        })
    }

    /// A frame that goes this way.
    pub(super) const fn frame<'d>(
        &self,
        ttl: u8,
        segment: Segment<'d>,
        data: &'d [u8],
    ) -> Remade<'d> {
        Remade {
            dst_mac: self.dst_mac,
            src_mac: self.src_mac,
            key: self.key,
            tos: self.tos,
            ttl,
            segment,
            data,
        }
    }
}

/// Where the TCP of a packet stands, if it is in the middle of a connection; nowhere in particular for other protocols.
pub(super) fn numbers(ip: &IpPacket) -> Option<Numbers> {
    if let Payload::Tcp {
        flags, seq, ack, ..
    } = ip.payload
    {
        return (!flags.syn() && !flags.rst()).then_some(Numbers { seq, ack });
    }
    (!ip.is_later_fragment()).then(Numbers::default)
}

impl SvrState {
    /// Appends signed metadata and `data` to the payload.
    pub(super) fn seal(
        &mut self,
        (env, path): (&Env, &KnownPath),
        (header, attributes): (Header<'_>, &Attributes<'_>),
        data: &[u8],
    ) -> Result<(), DropReason> {
        let header = Header {
            router: Some(env.topology.plan.peers.name.as_str()),
            receiver: Some(path.plan.peer.as_str()),
            sent_us: Some(self.stamp(env)),
            ..header
        };
        let (security, parts) = (&path.plan.security, (&header, attributes));
        let sealed = security.seal(&mut self.payload, parts, data, env.unix_ms, rand::random());
        sealed.map_err(|_| DropReason::MetadataMalformed)
    }
}

impl<O: Outbox> Pipeline<'_, O> {
    /// Puts together the payload that says something of a session; `header` has what is about the packet.
    pub(super) fn compose(
        &mut self,
        (slot, path): (Slot, &KnownPath),
        say: Say,
        mut header: Header<'_>,
        data: &[u8],
    ) -> Result<(), DropReason> {
        let session = self.state.table.get(slot).ok_or(DropReason::NoRoute)?;
        let peering = &session.peered().ok_or(DropReason::NoRoute)?.peering;
        let view = session.view(peering.end);
        header.wayport = Some(view.wayport(peering.end));
        let mut attributes = Attributes {
            uuid: Some(peering.uuid),
            encrypted: peering.encrypted,
            moves: Some(peering.moves),
            ..Attributes::default()
        };
        // Beside the session it is found by this alone.
        match peering.end {
            End::Initiator => attributes.forward = Some(peering.context),
            End::Responder => attributes.reverse = Some(peering.context.reversed()),
        }
        attributes.your_view = peering.far.map(|far| far.view);
        attributes.my_view = Some(view);
        attributes.translated = match peering.end {
            End::Initiator => peering.far.and_then(|far| far.translated),
            End::Responder => session.mapping().map(|(_, outside)| outside),
        };
        match say {
            Say::Context => {
                attributes.tenant = Some(session.tenant().map_or(GLOBAL, types::Name::as_str));
                attributes.service = Some(session.service().as_str());
                attributes.source_router = Some(self.env.topology.plan.peers.name.as_str());
                attributes.security_policy = Some(path.plan.security.name.as_str());
                attributes.pathway = Some(path.plan.interface_name.as_str());
                let idle = u32::try_from(session.idle_timeout().as_secs()).ok();
                attributes.remaining_s = idle.filter(|_| session.vouches());
                attributes.second = peering.second;
                let is_opening = session.tcp_state() == Some(types::TcpState::SynSent);
                attributes.syn = (peering.encrypted && is_opening).then_some(());
            }
            Say::Acknowledgement => header.control = Some(Control::DisableMetadata),
            Say::Check(check) => header.health_check = Some(check),
            Say::Exists => header.control = Some(Control::SessionExists),
            Say::Enable => header.control = Some(Control::EnableMetadata),
            Say::Number(number) => {
                header.sequence = Some(number);
                (attributes.moves, attributes.my_view, attributes.your_view) = (None, None, None);
            }
        }
        self.state.svr.payload.clear();
        self.state
            .svr
            .seal((self.env, path), (header, &attributes), data)
    }

    /// Says something of a session in a packet of its own; whether that was sent.
    pub(super) fn say(&mut self, (slot, path): (Slot, &KnownPath), say: Say, by: &Channel) -> bool {
        let header = Header {
            control: Some(Control::KeepAlive),
            numbers: (say == Say::Enable).then_some(by.numbers),
            ..Header::default()
        };
        let is_sent = self.compose((slot, path), say, header, &[]).is_ok() && self.send_signed(by);
        if is_sent {
            path.tally.count(Count::Added);
        }
        is_sent
    }

    /// Sends the payload that has been put together.
    pub(super) fn send_signed(&mut self, by: &Channel) -> bool {
        let state = &mut *self.state;
        let frame = by.frame(SIGNED_TTL, Segment::Own(by.numbers), &state.svr.payload);
        let is_made = remake(&mut state.scratch, &frame).is_some();
        if is_made {
            self.out.transmit(by.egress, &state.scratch, Offload::None);
        }
        is_made
    }

    /// The way beside all sessions of a path.
    pub(super) fn beside(&mut self, path: &KnownPath) -> Option<Channel> {
        let key = FlowKey {
            src: Endpoint::new(path.plan.local, PORT),
            dst: path.state.remote,
            protocol: Protocol::UDP,
        };
        let channel = self.channel(self.hop_on(path, &key)?, key)?;
        Some(Channel {
            tos: TOS_CONTROL,
            ..channel
        })
    }

    /// The way between a session's waypoints.
    pub(super) fn within(&mut self, slot: Slot, numbers: Numbers) -> Option<Channel> {
        let (session, peering) = self.peered(slot)?;
        let direction = peering.end.to_peer();
        let channel = self.channel(session.hop(direction), session.outgoing(direction))?;
        Some(Channel { numbers, ..channel })
    }

    /// `None` while the neighbour is not known; it is asked for.
    pub(super) fn channel(&mut self, hop: Hop, key: FlowKey) -> Option<Channel> {
        let Hop {
            interface,
            neighbor: ip,
        } = hop;
        let egress = self.env.topology.by_giid(interface)?;
        let Some(known) = self.env.neighbors.get(&NeighborKey { interface, ip }) else {
            self.out
                .notify_neighbors(neighbor::Event::Needed { interface, ip });
            return None;
        };
        Some(Channel {
            egress: egress.port,
            dst_mac: known.use_mac(),
            src_mac: self.env.source_mac(egress, egress.forwarding_mac(ip)),
            key,
            numbers: Numbers::default(),
            tos: 0,
        })
    }
}
