//! Keeps a node that has not heard its peer since its start from ending the peer's PPPoE session.
//!
//! The node's port may have been blocked until the provider's first frame. If the peer is active, its conflict probe
//! follows shortly, and this node steps down. Until then the node sends only frames that change no session.

use std::collections::VecDeque;
use std::time::Duration;

use pppoe::codec::{Frame, Payload, code, discovery, protocol};
use types::Instant;

/// Longer than this node needs to send a conflict probe and get the reply, but shorter than the first retransmission of
/// a PADR.
const HOLD_TIME: Duration = Duration::from_millis(750);
/// The oldest frame is discarded beyond this number. The client repeats what it still needs.
const MAX_HELD_FRAMES: usize = 8;

#[derive(Default)]
pub(super) struct DialHold {
    ends_at: Option<Instant>,
    held: VecDeque<Vec<u8>>,
}

impl DialHold {
    pub(super) fn on_received(&mut self, frame: &[u8], now: Instant) {
        // A switch may return this node's own broadcasts.
        if Frame::parse(frame).is_some_and(|it| !it.dst.is_multicast_or_broadcast()) {
            self.ends_at.get_or_insert(now + HOLD_TIME);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.ends_at.filter(|_| !self.held.is_empty())
    }

    /// Returns those of the held and the new `frames` that may be sent now.
    pub(super) fn release(
        &mut self,
        frames: Vec<Vec<u8>>,
        is_established: bool,
        now: Instant,
    ) -> Vec<Vec<u8>> {
        if is_established || self.ends_at.is_some_and(|at| at <= now) {
            return self.held.drain(..).chain(frames).collect();
        }
        let (held, harmless): (Vec<_>, Vec<_>) =
            frames.into_iter().partition(|it| can_end_session(it));
        self.held.extend(held);
        self.held
            .drain(..self.held.len().saturating_sub(MAX_HELD_FRAMES));
        harmless
    }
}

fn can_end_session(frame: &[u8]) -> bool {
    Frame::parse(frame).is_some_and(|it| match it.payload {
        Payload::Discovery { code, .. } => code != discovery::PADI,
        Payload::Session { protocol, data } => {
            protocol != protocol::LCP
                || !matches!(data.first(), Some(&(code::ECHO_REQUEST | code::ECHO_REPLY)))
        }
    })
}

#[cfg(test)]
mod tests {
    use types::MacAddr;

    use super::*;

    fn discovery_frame(code: u8, dst: MacAddr) -> Vec<u8> {
        let tags = Vec::new();
        Frame {
            dst,
            src: MacAddr([2; 6]),
            session_id: 0,
            payload: Payload::Discovery { code, tags },
        }
        .encode()
    }

    #[test]
    fn frames_that_end_a_session_wait_until_the_line_has_forwarded_for_a_while() {
        let initiation = discovery_frame(discovery::PADI, MacAddr::BROADCAST);
        let [offer, termination, request] = [discovery::PADO, discovery::PADT, discovery::PADR]
            .map(|code| discovery_frame(code, MacAddr([4; 6])));
        let (mut hold, start) = (DialHold::default(), Instant::START);
        let sent = hold.release(vec![termination.clone(), initiation.clone()], false, start);
        assert_eq!(sent, std::slice::from_ref(&initiation));
        hold.on_received(&initiation, start);
        assert_eq!(hold.next_deadline(), None);

        let opened = start + Duration::from_secs(30);
        hold.on_received(&offer, opened);
        assert!(
            hold.release(vec![request.clone()], false, opened)
                .is_empty()
        );
        let due = hold.next_deadline().unwrap();
        assert_eq!(
            hold.release(Vec::new(), false, due),
            [termination, request.clone()]
        );
        assert_eq!(hold.next_deadline(), None);

        let sent = DialHold::default().release(vec![request.clone()], true, start);
        assert_eq!(sent, [request]);
    }
}
