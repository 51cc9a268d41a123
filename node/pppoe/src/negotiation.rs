//! The option negotiation automaton of LCP, IPCP and IPv6CP (RFC 1661 §4).
//!
//! The states for a lower layer that is down and for a pending termination are omitted: an automaton exists only while
//! its lower layer is up, and a PADT ends the link without a reply.

use core::time::Duration;

use types::Instant;

use crate::codec::{ConfigOption, Packet, code, protocol};
use crate::context::{Context, Failure, MALFORMED, UNEXPECTED};

// The defaults of RFC 1661 §4.6.
pub(crate) const RESTART_INTERVAL: Duration = Duration::from_secs(3);
pub(crate) const MAX_CONFIGURE: u8 = 10;
const MAX_FAILURE: u8 = 5;
/// The number of Configure-Naks and Configure-Rejects beyond [`Options::MAX_NAKS`] after which a negotiation has failed to
/// converge.
const MAX_FURTHER_REFUSALS: u8 = 15;
/// How much of a packet a Code-Reject or Protocol-Reject returns. This fits any MRU that the client accepts.
pub(crate) const MAX_REJECTED_LEN: usize = 512;

/// The answer to one option of the peer.
pub(crate) enum Answer {
    Ack,
    /// Suggests another value.
    Nak(Vec<u8>),
    Reject,
}

/// The options of one protocol.
pub(crate) trait Options {
    const PROTOCOL: u16;
    /// The number of refusals after which the client stops requesting the options in a Configure-Nak.
    const MAX_NAKS: u8 = MAX_FAILURE;

    /// The options of the client's next Configure-Request.
    fn request(&self) -> Vec<ConfigOption>;
    /// Considers a value that the peer suggests.
    fn on_nak(&mut self, suggestion: &ConfigOption, cx: &mut Context);
    /// Stops requesting an option.
    fn on_reject(&mut self, kind: u8);
    /// Answers one option of the peer's Configure-Request.
    fn answer(&mut self, option: &ConfigOption, cx: &mut Context) -> Answer;
    /// Replaces the peer's options with those that the client has acknowledged.
    fn accept(&mut self, options: &[ConfigOption]);
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum State {
    Stopped,
    RequestSent,
    AckReceived,
    AckSent,
    Opened,
}

pub(crate) struct Negotiation<O> {
    pub(crate) options: O,
    state: State,
    /// The identifier of the Configure-Request that has no reply yet.
    pending_id: Option<u8>,
    /// The identifier of a request that was repeated before its timeout, and may therefore get two replies.
    repeated_id: Option<u8>,
    restart_at: Instant,
    timeouts: u8,
    sent_naks: u8,
    received_refusals: u8,
}

impl<O: Options> Negotiation<O> {
    pub(crate) const fn stopped(options: O) -> Self {
        Self {
            options,
            state: State::Stopped,
            pending_id: None,
            repeated_id: None,
            restart_at: Instant::START,
            timeouts: 0,
            sent_naks: 0,
            received_refusals: 0,
        }
    }

    /// Continues with options that another client has negotiated.
    pub(crate) fn opened(options: O) -> Self {
        Self {
            state: State::Opened,
            ..Self::stopped(options)
        }
    }

    pub(crate) fn is_opened(&self) -> bool {
        self.state == State::Opened
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.state == State::Stopped
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        (!self.is_opened() && !self.is_stopped()).then_some(self.restart_at)
    }

    pub(crate) fn start(&mut self, cx: &mut Context) {
        self.state = State::RequestSent;
        self.pending_id = None;
        self.timeouts = 0;
        self.sent_naks = 0;
        self.received_refusals = 0;
        self.send_request(cx);
    }

    pub(crate) const fn stop(&mut self) {
        self.state = State::Stopped;
        self.pending_id = None;
    }

    /// Stops, and tells the peer if it considers the protocol open.
    pub(crate) fn terminate(&mut self, cx: &mut Context) {
        if self.is_opened() {
            cx.send_with_new_id(O::PROTOCOL, code::TERMINATE_REQUEST, &[]);
        }
        self.stop();
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Context) {
        if !cx.is_due(self.deadline()) {
            return;
        }
        self.timeouts += 1;
        if self.timeouts >= MAX_CONFIGURE {
            return self.stop();
        }
        if self.state == State::AckReceived {
            self.state = State::RequestSent;
        }
        self.send_request(cx);
    }

    pub(crate) fn on_packet(
        &mut self,
        packet: Packet<'_>,
        cx: &mut Context,
    ) -> Result<(), Failure> {
        match packet.code {
            code::CONFIGURE_REQUEST => self.on_request(packet, cx)?,
            code::CONFIGURE_ACK..=code::CONFIGURE_REJECT => self.on_reply(packet, cx)?,
            code::TERMINATE_REQUEST => {
                cx.send(O::PROTOCOL, code::TERMINATE_ACK, packet.id, &[]);
                match self.state {
                    State::Opened | State::Stopped => self.stop(),
                    State::RequestSent | State::AckReceived | State::AckSent => {
                        self.state = State::RequestSent;
                    }
                }
            }
            code::TERMINATE_ACK => match self.state {
                State::Opened => self.start(cx),
                State::AckReceived => self.state = State::RequestSent,
                State::Stopped | State::RequestSent | State::AckSent => {}
            },
            code::CODE_REJECT => {
                let rejected = packet.data.first().ok_or(MALFORMED)?;
                if (code::CONFIGURE_REQUEST..=code::CODE_REJECT).contains(rejected) {
                    self.terminate(cx);
                }
            }
            _ => {
                let mut rejected = packet.encode();
                rejected.truncate(MAX_REJECTED_LEN);
                cx.send_with_new_id(O::PROTOCOL, code::CODE_REJECT, &rejected);
                return Err(UNEXPECTED);
            }
        }
        Ok(())
    }

    /// A retransmission keeps its identifier, so that the reply of a slow peer still matches.
    fn send_request(&mut self, cx: &mut Context) {
        let data = ConfigOption::encode_list(&self.options.request());
        match self.pending_id {
            Some(id) => cx.send(O::PROTOCOL, code::CONFIGURE_REQUEST, id, &data),
            None => {
                self.pending_id =
                    Some(cx.send_with_new_id(O::PROTOCOL, code::CONFIGURE_REQUEST, &data));
            }
        }
        self.restart_at = cx.now + RESTART_INTERVAL;
    }

    /// A concentrator that starts PPP only after its PADS misses the first request. Repeating it saves the restart
    /// interval, and cannot restart an open link, because the client has not acknowledged the peer's request yet.
    fn may_have_sent_too_early(&self) -> bool {
        O::PROTOCOL == protocol::LCP
            && self.state == State::RequestSent
            && self.pending_id.is_some()
            && self.repeated_id.is_none()
    }

    fn on_request(&mut self, packet: Packet<'_>, cx: &mut Context) -> Result<(), Failure> {
        let options = ConfigOption::parse_list(packet.data).ok_or(MALFORMED)?;
        if self.is_opened() || self.is_stopped() {
            self.start(cx);
        } else if self.may_have_sent_too_early() {
            self.repeated_id = self.pending_id;
            self.send_request(cx);
        }
        let (reply, listed) = self.answer_request(options, cx);
        cx.send(
            O::PROTOCOL,
            reply,
            packet.id,
            &ConfigOption::encode_list(&listed),
        );
        self.state = match (reply == code::CONFIGURE_ACK, self.state) {
            (true, State::AckReceived) => State::Opened,
            (true, _) => State::AckSent,
            (false, State::AckReceived) => State::AckReceived,
            (false, _) => State::RequestSent,
        };
        Ok(())
    }

    /// Returns the code and the options of the reply to a Configure-Request.
    fn answer_request(
        &mut self,
        options: Vec<ConfigOption>,
        cx: &mut Context,
    ) -> (u8, Vec<ConfigOption>) {
        let (mut suggested, mut rejected) = (Vec::<ConfigOption>::new(), Vec::new());
        for option in &options {
            let kind = option.kind;
            match self.options.answer(option, cx) {
                Answer::Ack => {}
                // With one suggestion per type, the reply to repeated options still fits in a frame.
                Answer::Nak(_) if suggested.iter().any(|it| it.kind == kind) => {}
                Answer::Nak(value) if self.sent_naks < MAX_FAILURE => {
                    suggested.push(ConfigOption { kind, value });
                }
                Answer::Nak(_) | Answer::Reject => rejected.push(option.clone()),
            }
        }
        if !rejected.is_empty() {
            (code::CONFIGURE_REJECT, rejected)
        } else if !suggested.is_empty() {
            self.sent_naks += 1;
            (code::CONFIGURE_NAK, suggested)
        } else {
            self.sent_naks = 0;
            self.options.accept(&options);
            (code::CONFIGURE_ACK, options)
        }
    }

    fn on_reply(&mut self, packet: Packet<'_>, cx: &mut Context) -> Result<(), Failure> {
        let options = ConfigOption::parse_list(packet.data).ok_or(MALFORMED)?;
        if self.pending_id != Some(packet.id) && self.repeated_id == Some(packet.id) {
            return Ok(());
        }
        let requested = self.options.request();
        let matches_request = match packet.code {
            code::CONFIGURE_ACK => options == requested,
            code::CONFIGURE_REJECT => options.iter().all(|it| requested.contains(it)),
            _ => true,
        };
        if self.pending_id != Some(packet.id) || !matches_request {
            return Err(UNEXPECTED);
        }
        self.pending_id = None;
        if packet.code == code::CONFIGURE_ACK {
            self.state = if self.state == State::AckSent {
                State::Opened
            } else {
                State::AckReceived
            };
            return Ok(());
        }
        for option in &options {
            if packet.code == code::CONFIGURE_NAK && self.received_refusals < O::MAX_NAKS {
                self.options.on_nak(option, cx);
            } else {
                self.options.on_reject(option.kind);
            }
        }
        self.timeouts = 0;
        self.received_refusals += 1;
        if self.received_refusals < O::MAX_NAKS + MAX_FURTHER_REFUSALS {
            self.send_request(cx);
        } else {
            self.stop();
        }
        Ok(())
    }
}
