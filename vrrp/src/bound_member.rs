//! Binds a virtual router's plan to its sockets.
//!
//! The caller opens them: joining a multicast group takes a kernel lock that a slow network command may hold,
//! and the heartbeat thread must not block.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use crate::filter::Filter;
use crate::plan::{GroupSettings, MemberPlan};
use crate::socket::PacketSocketPair;
use crate::unicast::PeerMacResolutionSocket;

impl MemberPlan {
    /// The virtual address that identifies this virtual router in conflict probes.
    pub(crate) fn probe_address(&self) -> Option<IpAddr> {
        let first = self.addresses.virtual_addresses().first().copied();
        first.filter(|_| !self.announced_addresses.is_empty())
    }
}

/// A group's settings with the sockets of its members.
#[derive(Debug)]
pub(crate) struct SettingsWithSockets {
    pub(crate) settings: GroupSettings,
    pub(crate) members: Vec<MemberWithSockets>,
}

impl SettingsWithSockets {
    /// Opens the members' sockets, reusing those in `before` that still apply.
    pub(crate) fn open(settings: GroupSettings, before: &[MemberWithSockets]) -> Self {
        let open = |plan: &MemberPlan| {
            let known = before.iter().find(|it| plan.is_same_router(&it.plan));
            MemberWithSockets::open(plan.clone(), known)
        };
        Self {
            members: settings.members.iter().map(open).collect(),
            settings,
        }
    }
}

/// A member plan with its sockets already open.
#[derive(Clone, Debug)]
pub(crate) struct MemberWithSockets {
    pub(crate) plan: MemberPlan,
    /// The advertisement socket; `None` while the device is missing or the socket cannot be opened.
    pub(crate) port: Option<Arc<PacketSocketPair>>,
    pub(crate) unicast_peer_sockets: Vec<PeerMacResolutionSocket>,
    /// The socket that receives conflict probes for the member's virtual address.
    pub(crate) conflict_probe_socket: Option<Arc<PacketSocketPair>>,
    pub(crate) liveness_socket: Option<Arc<PacketSocketPair>>,
    pub(crate) link_check_reply_socket: Option<Arc<PacketSocketPair>>,
    /// Receives the replies to the link check's probes from the MAC address that a provider sees.
    pub(crate) provider_reply_socket: Option<Arc<PacketSocketPair>>,
    /// Receives the replies to the link check on PPPoE lines; `None` before the first session.
    pub(crate) pppoe_echo_socket: Option<Arc<PacketSocketPair>>,
}

impl MemberWithSockets {
    /// Opens the member's sockets, reusing those that the same virtual router had `before`. Members never share a
    /// socket, because each frame is delivered only once.
    pub(crate) fn open(plan: MemberPlan, before: Option<&Self>) -> Self {
        let family = plan.addresses.family();
        let before = before.filter(|known| known.plan.resolved_device == plan.resolved_device);
        let shared = |opened: io::Result<PacketSocketPair>| {
            let opened = opened.inspect_err(|error| {
                tracing::warn!(device = plan.device, %error, "cannot open VRRP sockets on the device");
            });
            opened.ok().map(Arc::new)
        };
        let open = |filter: Filter| shared(PacketSocketPair::open(plan.resolved_device?, &filter));
        let port = before.and_then(|known| known.port.clone());
        let port = port.or_else(|| {
            if plan.advertises {
                shared(PacketSocketPair::open_vrrp(plan.resolved_device?, family))
            } else {
                open(Filter::reject_all())
            }
        });
        let unicast_peer_sockets = plan.unicast_peers.iter().map(|&address| {
            let mut known = before.iter().flat_map(|known| &known.unicast_peer_sockets);
            let known = known.find(|known| known.address == address);
            let socket = known.and_then(|known| known.reply_socket.clone());
            PeerMacResolutionSocket {
                address,
                reply_socket: socket.or_else(|| open(Filter::neighbor_replies(address))),
            }
        });
        let unicast_peer_sockets = unicast_peer_sockets.collect();
        let same_address = before.filter(|it| it.plan.probe_address() == plan.probe_address());
        Self {
            port,
            unicast_peer_sockets,
            conflict_probe_socket: same_address
                .and_then(|known| known.conflict_probe_socket.clone())
                .or_else(|| open(Filter::conflict_probes(plan.probe_address()?))),
            liveness_socket: before
                .and_then(|known| known.liveness_socket.clone())
                .or_else(|| shared(PacketSocketPair::open_liveness(plan.resolved_device?))),
            link_check_reply_socket: before
                .and_then(|known| known.link_check_reply_socket.clone())
                .or_else(|| open(Filter::link_check_replies(family, plan.device_mac()))),
            provider_reply_socket: before
                .filter(|known| known.plan.provider_macs == plan.provider_macs)
                .and_then(|known| known.provider_reply_socket.clone())
                .or_else(|| {
                    open(Filter::link_check_replies(
                        family,
                        plan.provider_macs.first()?.1,
                    ))
                }),
            pppoe_echo_socket: before
                .and_then(|known| known.pppoe_echo_socket.clone())
                .or_else(|| {
                    plan.pppoe_sessions
                        .first()
                        .and_then(|_| open(Filter::pppoe_echo_replies()))
                }),
            plan,
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        let peers = self
            .unicast_peer_sockets
            .iter()
            .map(|peer| &peer.reply_socket);
        let mut ports = peers
            .chain([
                &self.port,
                &self.liveness_socket,
                &self.link_check_reply_socket,
            ])
            .chain(
                self.plan
                    .provider_macs
                    .first()
                    .map(|_| &self.provider_reply_socket),
            )
            .chain(
                self.plan
                    .pppoe_sessions
                    .first()
                    .map(|_| &self.pppoe_echo_socket),
            )
            .chain(
                self.plan
                    .probe_address()
                    .map(|_| &self.conflict_probe_socket),
            );
        self.plan.resolved_device.is_none() || ports.all(Option::is_some)
    }
}
