//! Binds a virtual router's plan to its sockets.
//!
//! The caller opens them: joining a multicast group takes a kernel lock that a slow network command may hold,
//! and the heartbeat thread must not block.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use crate::filter::Filter;
use crate::plan::{GroupSettings, MemberPlan};
use crate::socket::FramePort;
use crate::unicast::PeerPort;

impl MemberPlan {
    /// The address that stands for the virtual router in conflict probes.
    pub(crate) fn probed(&self) -> Option<IpAddr> {
        self.addresses
            .virtual_addresses()
            .first()
            .copied()
            .filter(|_| !self.announced.is_empty())
    }
}

/// A group's settings with the sockets of its members.
#[derive(Debug)]
pub(crate) struct BoundSettings {
    pub(crate) settings: GroupSettings,
    pub(crate) members: Vec<BoundMember>,
}

impl BoundSettings {
    /// Opens the sockets that the members did not have `before`.
    pub(crate) fn open(settings: GroupSettings, before: &[BoundMember]) -> Self {
        let open = |plan: &MemberPlan| {
            BoundMember::open(
                plan.clone(),
                before.iter().find(|it| plan.continues(&it.plan)),
            )
        };
        Self {
            members: settings.members.iter().map(open).collect(),
            settings,
        }
    }
}

/// A member plan with its sockets already open.
#[derive(Clone, Debug)]
pub(crate) struct BoundMember {
    pub(crate) plan: MemberPlan,
    /// `None` while there is no device, or the kernel refuses.
    pub(crate) port: Option<Arc<FramePort>>,
    pub(crate) peers: Vec<PeerPort>,
    /// Where conflict probes for its address are heard.
    pub(crate) probes: Option<Arc<FramePort>>,
    /// For liveness probes and link hellos.
    pub(crate) liveness: Option<Arc<FramePort>>,
    /// For the replies of hosts to link checks.
    pub(crate) replies: Option<Arc<FramePort>>,
}

impl BoundMember {
    /// Opens what the same virtual router did not have `before`. No two share a socket: each frame is handed over once.
    pub(crate) fn open(plan: MemberPlan, before: Option<&Self>) -> Self {
        let family = plan.addresses.family();
        let before = before.filter(|known| known.plan.found == plan.found);
        let shared = |opened: io::Result<FramePort>| {
            let opened = opened.inspect_err(|error| {
                tracing::warn!(device = plan.device, %error, "cannot open VRRP sockets on the device");
            });
            opened.ok().map(Arc::new)
        };
        let port = before.and_then(|known| known.port.clone());
        let port = port.or_else(|| {
            shared(if plan.advertises {
                FramePort::of_vrrp(plan.found?, family)
            } else {
                FramePort::open(plan.found?, &Filter::nothing())
            })
        });
        let peers = plan.unicast_peers.iter().map(|&address| {
            let mut known = before.iter().flat_map(|known| &known.peers);
            let known = known.find(|known| known.address == address);
            let answers = known.and_then(|known| known.answers.clone());
            let open = || shared(FramePort::open(plan.found?, &Filter::answers(address)));
            PeerPort {
                address,
                answers: answers.or_else(open),
            }
        });
        let peers = peers.collect();
        let probes = before.filter(|known| known.plan.probed() == plan.probed());
        let probes = probes.and_then(|known| known.probes.clone());
        let open = || {
            shared(FramePort::open(
                plan.found?,
                &Filter::probes(plan.probed()?),
            ))
        };
        let probes = probes.or_else(open);
        let liveness = before.and_then(|known| known.liveness.clone());
        let liveness =
            liveness.or_else(|| shared(FramePort::open(plan.found?, &Filter::liveness())));
        let replies = before.and_then(|known| known.replies.clone());
        let replies = replies.or_else(|| {
            shared(FramePort::open(
                plan.found?,
                &Filter::replies(family, plan.device_mac()),
            ))
        });
        Self {
            plan,
            port,
            peers,
            probes,
            liveness,
            replies,
        }
    }

    /// Whether no socket is left to open.
    pub(crate) fn is_open(&self) -> bool {
        let mut ports = self
            .peers
            .iter()
            .map(|peer| &peer.answers)
            .chain([&self.port, &self.liveness, &self.replies])
            .chain(self.plan.probed().map(|_| &self.probes));
        self.plan.found.is_none() || ports.all(Option::is_some)
    }
}
