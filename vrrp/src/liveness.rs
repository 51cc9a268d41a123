//! Sends and answers the liveness probes of one virtual router.
//!
//! The standby sends them to the virtual MAC address, and also broadcasts them after a miss. If only broadcasts are answered,
//! the network does not deliver the hosts' frames to the active node either.

use std::sync::Arc;
use std::time::Duration;

use types::MacAddr;
use vrrp_machine::Family;
use wire::liveness::{self, Message};

use crate::plan::MemberPlan;
use crate::socket::FramePort;

/// Between two probes while heartbeats arrive.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Between two probes once heartbeats have stopped.
pub(crate) const CONFIRM_INTERVAL: Duration = Duration::from_millis(25);
/// The unanswered probes that confirm a failure.
pub(crate) const CONFIRM_PROBES: u32 = 3;
/// The consecutive probes that change a [`PathState`] for the worse.
const MISSES: u8 = 3;

/// What liveness probes show about the path from the standby to the active node on one link.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PathState {
    /// No probe has passed lately, so silence proves nothing.
    Unknown,
    /// Probes pass.
    Verified,
    /// Broadcast probes pass, and those to the virtual MAC address do not.
    VirtualMacBlocked,
}

/// The recent results of probes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Path {
    /// The source of the last message, and the probe intervals that have begun since.
    last: Option<(MacAddr, u8)>,
    /// Probes since the last reply to a unicast one.
    unicast_misses: u8,
    /// Replies to broadcast probes since then.
    broadcast_replies: u8,
}

impl Path {
    pub(crate) const fn state(self) -> PathState {
        match self.last {
            None => PathState::Unknown,
            Some(_) if self.broadcast_replies >= MISSES && self.unicast_misses >= MISSES => {
                PathState::VirtualMacBlocked
            }
            Some(_) => PathState::Verified,
        }
    }

    /// A probe interval begins.
    pub(crate) fn age(&mut self) {
        let aged = self.last.map(|(mac, age)| (mac, age + 1));
        self.last = aged.filter(|(_, age)| *age <= MISSES);
    }
}

/// The socket and state of one virtual router's probes.
#[derive(Debug)]
pub(crate) struct Liveness {
    pub(crate) port: Option<Arc<FramePort>>,
    pub(crate) path: Path,
}

impl Liveness {
    /// Probes the peer's process `boot`.
    pub(crate) fn ask(&mut self, plan: &MemberPlan, boot: u64) {
        let unicast = plan.mac.or(self.path.last.map(|(mac, _)| mac));
        let broadcast =
            (unicast.is_none() || self.path.unicast_misses > 0).then_some(MacAddr::BROADCAST);
        self.path.unicast_misses = self.path.unicast_misses.saturating_add(1);
        for dst in unicast.into_iter().chain(broadcast) {
            let (vrid, is_ipv6) = router(plan);
            let message = Message {
                is_reply: false,
                was_broadcast: dst.is_group(),
                is_ipv6,
                vrid,
                boot,
            };
            send(self.port.as_deref(), plan, dst, message);
        }
    }

    /// Answers requests for the process `own`, and returns whether the process `asked` has replied. Link hellos go to `other`.
    pub(crate) fn receive(
        &mut self,
        plan: &MemberPlan,
        own: Option<u64>,
        asked: Option<u64>,
        buffer: &mut [u8],
        mut other: impl FnMut(&[u8]),
    ) -> bool {
        let Some(port) = self.port.as_deref() else {
            return false;
        };
        let (path, mut has_replied) = (&mut self.path, false);
        port.for_each_frame(buffer, |frame| {
            let Some((src, message)) = liveness::parse(frame) else {
                return;
            };
            let expected = if message.is_reply { asked } else { own };
            if (message.vrid, message.is_ipv6) != router(plan) || expected != Some(message.boot) {
                return other(frame);
            }
            path.last = Some((src, 0));
            has_replied |= message.is_reply;
            if !message.is_reply {
                let reply = Message {
                    is_reply: true,
                    ..message
                };
                send(Some(port), plan, src, reply);
            } else if message.was_broadcast {
                let step = u8::from(plan.mac.is_some());
                path.broadcast_replies = path.broadcast_replies.saturating_add(step);
            } else {
                (path.unicast_misses, path.broadcast_replies) = (0, 0);
            }
        });
        has_replied
    }
}

fn router(plan: &MemberPlan) -> (u8, bool) {
    (plan.vrid.get(), plan.addresses.family() == Family::V6)
}

fn send(port: Option<&FramePort>, plan: &MemberPlan, dst: MacAddr, message: Message) {
    let mut frame = Vec::new();
    liveness::write(&mut frame, dst, plan.device_mac(), message);
    // An error counts as a lost probe.
    let _lost = port.map(|port| port.send(&frame));
}
