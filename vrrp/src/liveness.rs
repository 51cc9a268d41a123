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
use crate::socket::PacketSocketPair;

/// The interval between two liveness probes while heartbeats arrive.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between two liveness probes once heartbeats have stopped.
pub(crate) const FAILURE_CONFIRM_PROBE_INTERVAL: Duration = Duration::from_millis(25);
/// The number of unanswered liveness probes that confirm the peer's failure.
pub(crate) const PROBES_TO_CONFIRM_FAILURE: u32 = 3;
/// The number of consecutive unanswered probes after which a [`LivenessPathState`] is no longer verified.
const MAX_MISSED_PROBES: u8 = 3;

/// The state of the path from the standby to the active node on one link, according to liveness probes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LivenessPathState {
    /// No liveness probe has been delivered recently, so missing replies do not indicate a failure.
    Unknown,
    /// Liveness probes are delivered on the link.
    Verified,
    /// Broadcast probes are answered, but probes to the virtual MAC address are not.
    VirtualMacBlocked,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProbeResults {
    /// The source MAC address of the last probe or reply received, and its age in probe intervals.
    last_message: Option<(MacAddr, u8)>,
    /// The number of probes sent since the last reply to a unicast probe.
    unicast_misses: u8,
    /// The number of replies to broadcast probes since the last reply to a unicast probe.
    broadcast_replies: u8,
    /// Whether all replies came from a real-time thread; `None` before the first. Replies are unsigned, so one that
    /// claims real-time priority does not override one that does not.
    is_peer_realtime: Option<bool>,
}

impl ProbeResults {
    pub(crate) const fn state(self) -> LivenessPathState {
        let is_blocked =
            self.broadcast_replies >= MAX_MISSED_PROBES && self.unicast_misses >= MAX_MISSED_PROBES;
        match self.last_message {
            None => LivenessPathState::Unknown,
            Some(_) if is_blocked => LivenessPathState::VirtualMacBlocked,
            Some(_) => LivenessPathState::Verified,
        }
    }

    /// Whether the peer answers probes on this link, and CPU load cannot delay its replies.
    pub(crate) fn expects_prompt_replies(self) -> bool {
        self.last_message.is_some() && self.is_peer_realtime == Some(true)
    }

    /// Ages the last received message by one probe interval, and discards it once it is too old.
    pub(crate) fn increment_last_message_age(&mut self) {
        let aged = self.last_message.map(|(mac, age)| (mac, age + 1));
        self.last_message = aged.filter(|(_, age)| *age <= MAX_MISSED_PROBES);
    }
}

/// The socket and results of one virtual router's liveness probes.
#[derive(Debug)]
pub(crate) struct LivenessProber {
    pub(crate) socket: Option<Arc<PacketSocketPair>>,
    pub(crate) results: ProbeResults,
}

impl LivenessProber {
    pub(crate) fn send_probe(&mut self, plan: &MemberPlan, incarnation: u64) {
        let learned = self.results.last_message.map(|(mac, _)| mac);
        let unicast = plan.advert_mac().or(learned);
        // A broadcast would show this node's own MAC address to a provider.
        let may_broadcast = plan.probe_mac() == plan.device_mac();
        let is_in_doubt = unicast.is_none() || self.results.unicast_misses > 0;
        let broadcast = (may_broadcast && is_in_doubt).then_some(MacAddr::BROADCAST);
        self.results.unicast_misses = self.results.unicast_misses.saturating_add(1);
        for dst in unicast.into_iter().chain(broadcast) {
            let (vrid, is_ipv6) = vrid_and_is_ipv6(plan);
            let message = Message {
                is_reply: false,
                request_was_broadcast: dst.is_multicast_or_broadcast(),
                is_ipv6,
                is_realtime: false,
                vrid,
                incarnation,
            };
            send_message(self.socket.as_deref(), plan, dst, message);
        }
    }

    /// Replies to liveness probes for the local process `local_boot`, and returns whether the peer's process
    /// `peer_boot` has replied. Other frames, such as link hellos, go to `on_other_frame`. `is_realtime` is whether
    /// this thread has real-time priority.
    pub(crate) fn receive(
        &mut self,
        plan: &MemberPlan,
        local_boot: Option<u64>,
        peer_boot: Option<u64>,
        is_realtime: bool,
        buffer: &mut [u8],
        mut on_other_frame: impl FnMut(&[u8]),
    ) -> bool {
        let Some(port) = self.socket.as_deref() else {
            return false;
        };
        let (path, mut has_replied) = (&mut self.results, false);
        port.for_each_frame(buffer, |frame| {
            let Some((src, message)) = liveness::parse(frame) else {
                return;
            };
            let expected = if message.is_reply {
                peer_boot
            } else {
                local_boot
            };
            if (message.vrid, message.is_ipv6) != vrid_and_is_ipv6(plan)
                || expected != Some(message.incarnation)
            {
                return on_other_frame(frame);
            }
            path.last_message = Some((src, 0));
            if !message.is_reply {
                let reply = Message {
                    is_reply: true,
                    is_realtime,
                    ..message
                };
                return send_message(Some(port), plan, src, reply);
            }
            has_replied = true;
            *path.is_peer_realtime.get_or_insert(true) &= message.is_realtime;
            if message.request_was_broadcast {
                let step = u8::from(plan.mac.is_some());
                path.broadcast_replies = path.broadcast_replies.saturating_add(step);
            } else {
                (path.unicast_misses, path.broadcast_replies) = (0, 0);
            }
        });
        has_replied
    }
}

fn vrid_and_is_ipv6(plan: &MemberPlan) -> (u8, bool) {
    (plan.vrid.get(), plan.addresses.family() == Family::V6)
}

fn send_message(
    port: Option<&PacketSocketPair>,
    plan: &MemberPlan,
    dst: MacAddr,
    message: Message,
) {
    let mut frame = Vec::new();
    let is_on_line = plan.probe_mac() != plan.device_mac();
    let src = match plan.mac {
        _ if !message.is_reply => plan.device_mac(),
        // During a rolling upgrade, the standby misses a virtual MAC address from which no other frame is sent on a line.
        // The switches must learn its new port.
        Some(probed) if is_on_line && message.request_was_broadcast => probed,
        Some(_) | None => plan.probe_mac(),
    };
    liveness::write(&mut frame, dst, src, message);
    // An error counts as a lost probe.
    let _lost = port.map(|port| port.send(&frame));
}
