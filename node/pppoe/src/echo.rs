//! LCP echoes (RFC 1661 §5.8), which test that the session exists and that the line carries the negotiated MTU.

use core::time::Duration;

use types::Instant;

use crate::Error;
use crate::codec::{Packet, STANDARD_MTU, code, protocol};
use crate::context::{Context, Failure, MALFORMED, UNEXPECTED};

/// How long the client waits after each request while it confirms a session. The requests also tell the switches where
/// the MAC address is now, so the first ones are close together.
const CONFIRMATION_TIMEOUTS_MS: [u64; 8] = [50, 150, 300, 500, 1000, 1000, 1000, 1000];
const MTU_PROBE_COUNT: u8 = 5;
const MTU_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// No other request has this identifier.
const MTU_PROBE_ID: u8 = 0;

pub(crate) struct Echo {
    magic_number: Option<u32>,
    request_at: Instant,
    /// The number of requests since the last reply.
    unanswered: u8,
    /// The number of requests since the last reply or IP packet.
    failures: u8,
    last_sent_at: Instant,
    /// The time from the last request to its reply; `None` after a lost request.
    pub(crate) round_trip: Option<Duration>,
    /// Whether the provider has yet to show that it still has the session.
    pub(crate) is_confirming: bool,
    /// The MTU that the line is known to carry.
    pub(crate) mtu: u16,
    mtu_probe: Option<MtuProbe>,
}

/// The test of an MTU above 1492, which a modem or switch may not carry although both ends do (RFC 4638 §5.2).
struct MtuProbe {
    mtu: u16,
    remaining: u8,
    send_at: Option<Instant>,
}

impl Echo {
    pub(crate) fn new(magic_number: Option<u32>, mtu: u16, cx: &Context) -> Self {
        Self {
            magic_number,
            request_at: cx.now + cx.settings.echo_interval,
            unanswered: 0,
            failures: 0,
            last_sent_at: cx.now,
            round_trip: None,
            is_confirming: false,
            mtu,
            mtu_probe: None,
        }
    }

    /// Starts a quick series of requests.
    pub(crate) const fn confirm_session(&mut self, now: Instant) {
        self.is_confirming = true;
        (self.unanswered, self.failures) = (0, 0);
        self.request_at = now;
    }

    /// Notes that the provider still has the session. A full line or a busy concentrator loses echoes, so IP packets
    /// count too.
    pub(crate) fn record_sign_of_life(&mut self, cx: &Context) {
        self.failures = 0;
        if self.is_confirming {
            self.is_confirming = false;
            self.request_at = cx.now + cx.settings.echo_interval;
        }
    }

    /// Limits the MTU to 1492 until the provider answers a request of the full size.
    pub(crate) fn probe_mtu(&mut self, cx: &mut Context) {
        if self.mtu > STANDARD_MTU {
            self.mtu_probe = Some(MtuProbe {
                mtu: self.mtu,
                remaining: MTU_PROBE_COUNT,
                send_at: Some(cx.now),
            });
            self.mtu = STANDARD_MTU;
            self.send_due_probe(cx);
        }
    }

    pub(crate) fn deadline(&self) -> Instant {
        let probe_at = self.mtu_probe.as_ref().and_then(|it| it.send_at);
        probe_at.map_or(self.request_at, |it| it.min(self.request_at))
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Context) -> Result<(), Error> {
        self.send_due_probe(cx);
        if cx.now < self.request_at {
            return Ok(());
        }
        let timeout = if self.is_confirming {
            let timeout_ms = CONFIRMATION_TIMEOUTS_MS.get(usize::from(self.failures));
            Duration::from_millis(*timeout_ms.ok_or(Error::SessionLost)?)
        } else if self.failures < cx.settings.echo_failures {
            cx.settings.echo_interval
        } else {
            return Err(Error::EchoTimeout);
        };
        cx.send_with_new_id(protocol::LCP, code::ECHO_REQUEST, &self.magic_field());
        self.round_trip = self.round_trip.filter(|_| self.unanswered == 0);
        self.last_sent_at = cx.now;
        self.unanswered = self.unanswered.saturating_add(1);
        self.failures += 1;
        self.request_at = cx.now + timeout;
        Ok(())
    }

    /// Handles an Echo-Request or Echo-Reply. Only a reply shows that both directions work.
    pub(crate) fn on_packet(
        &mut self,
        packet: Packet<'_>,
        cx: &mut Context,
    ) -> Result<(), Failure> {
        if packet.code == code::ECHO_REQUEST {
            let reply = [
                &self.magic_field(),
                packet.data.get(4..).unwrap_or_default(),
            ]
            .concat();
            cx.send(protocol::LCP, code::ECHO_REPLY, packet.id, &reply);
            return Ok(());
        }
        let magic_field = packet.data.first_chunk().ok_or(MALFORMED)?;
        let is_looped_back = self.magic_number == Some(u32::from_be_bytes(*magic_field));
        if is_looped_back {
            return Err(UNEXPECTED);
        }
        if let Some(probe) = self.mtu_probe.take_if(|_| packet.id == MTU_PROBE_ID) {
            self.mtu = probe.mtu;
        } else if self.unanswered == 1 {
            self.round_trip = Some(cx.now - self.last_sent_at);
        }
        self.unanswered = 0;
        self.record_sign_of_life(cx);
        Ok(())
    }

    fn send_due_probe(&mut self, cx: &mut Context) {
        let magic_field = self.magic_field();
        if let Some(probe) = self.mtu_probe.as_mut().filter(|it| cx.is_due(it.send_at)) {
            let mut data = magic_field.to_vec();
            data.resize(usize::from(probe.mtu) - Packet::HEADER_LEN, 0);
            cx.send(protocol::LCP, code::ECHO_REQUEST, MTU_PROBE_ID, &data);
            probe.remaining -= 1;
            probe.send_at = (probe.remaining > 0).then(|| cx.now + MTU_PROBE_INTERVAL);
        }
    }

    fn magic_field(&self) -> [u8; 4] {
        self.magic_number.unwrap_or(0).to_be_bytes()
    }
}
