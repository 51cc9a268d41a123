//! The options of LCP (RFC 1661 §6), within the limits of PPPoE (RFC 2516 §7).

use crate::codec::{ConfigOption, option, protocol};
use crate::context::Context;
use crate::negotiation::{Answer, Options};
use crate::{AuthProtocol, Checkpoint, Error};

/// The size of packet that every IPv4 host accepts (RFC 791).
const MIN_MRU: u16 = 576;
/// The values of the Authentication-Protocol option, the preferred one first. CHAP's algorithm 5 is MD5.
const AUTH_PROTOCOLS: [(AuthProtocol, &[u8]); 2] = [
    (AuthProtocol::Chap, &[0xc2, 0x23, 5]),
    (AuthProtocol::Pap, &[0xc0, 0x23]),
];

pub(crate) struct Lcp {
    max_payload: u16,
    mru: Option<u16>,
    peer_mru: Option<u16>,
    has_refused_large_mru: bool,
    /// The last Authentication-Protocol value that the client refused, and how often the provider has repeated it.
    refused_authentication: Option<(Vec<u8>, usize)>,
    pub(crate) magic_number: Option<u32>,
    pub(crate) authentication: Option<AuthProtocol>,
    /// Why the client refused the last authentication protocol that the provider asked for.
    pub(crate) authentication_error: Option<Error>,
}

impl Lcp {
    pub(crate) fn new(max_payload: u16, cx: &mut Context) -> Self {
        Self {
            max_payload,
            mru: Some(cx.settings.mtu.min(max_payload)),
            peer_mru: None,
            has_refused_large_mru: false,
            refused_authentication: None,
            magic_number: Some(cx.random()),
            authentication: None,
            authentication_error: None,
        }
    }

    pub(crate) fn resume(stored: &Checkpoint, cx: &mut Context) -> Self {
        Self {
            peer_mru: Some(stored.mtu),
            magic_number: Some(stored.magic_number).filter(|it| *it != 0),
            authentication: stored.authentication,
            ..Self::new(stored.max_payload, cx)
        }
    }

    /// The largest packet for both directions, since MSS clamping uses one value.
    pub(crate) fn mtu(&self, cx: &Context) -> u16 {
        let mrus = self.mru.into_iter().chain(self.peer_mru);
        mrus.fold(cx.settings.mtu.min(self.max_payload), u16::min)
    }

    fn answer_mru(&mut self, mru: u16) -> Answer {
        // Some concentrators insist on 1500. That does no harm, because the client sends at most `max_payload`.
        let is_too_large = mru > self.max_payload && !self.has_refused_large_mru;
        self.has_refused_large_mru |= is_too_large;
        if is_too_large || mru < MIN_MRU {
            return Answer::Nak(self.max_payload.to_be_bytes().to_vec());
        }
        Answer::Ack
    }

    fn answer_auth_protocol(&mut self, option: &ConfigOption, cx: &Context) -> Answer {
        self.authentication_error = match auth_protocol(option) {
            Some(protocol) if cx.settings.allows(protocol) => None,
            Some(protocol) => Some(Error::AuthProtocolNotAllowed(protocol)),
            None => Some(Error::AuthProtocolUnsupported),
        };
        if self.authentication_error.is_none() {
            return Answer::Ack;
        }
        let previous = self.refused_authentication.take();
        let repeats = previous
            .filter(|it| it.0 == option.value)
            .map_or(0, |it| it.1 + 1);
        self.refused_authentication = Some((option.value.clone(), repeats));
        // A provider that has ignored the preferred protocol twice may have the other one.
        let allowed = AUTH_PROTOCOLS
            .iter()
            .filter(|(it, _)| cx.settings.allows(*it));
        let allowed = allowed.take(1 + repeats / 2).last();
        allowed.map_or(Answer::Reject, |(_, value)| Answer::Nak(value.to_vec()))
    }
}

impl Options for Lcp {
    const PROTOCOL: u16 = protocol::LCP;

    fn request(&self) -> Vec<ConfigOption> {
        let mru = self
            .mru
            .map(|it| ConfigOption::new(option::MRU, &it.to_be_bytes()));
        let magic_number = self
            .magic_number
            .map(|it| ConfigOption::new(option::MAGIC_NUMBER, &it.to_be_bytes()));
        mru.into_iter().chain(magic_number).collect()
    }

    fn on_nak(&mut self, suggestion: &ConfigOption, cx: &mut Context) {
        match suggestion.kind {
            option::MRU => {
                let mru = suggestion.array().map(u16::from_be_bytes);
                self.mru = mru.filter(|it| (MIN_MRU..=self.max_payload).contains(it));
            }
            option::MAGIC_NUMBER => self.magic_number = Some(cx.random()),
            _ => {}
        }
    }

    fn on_reject(&mut self, kind: u8) {
        match kind {
            option::MRU => self.mru = None,
            option::MAGIC_NUMBER => self.magic_number = None,
            _ => {}
        }
    }

    fn answer(&mut self, option: &ConfigOption, cx: &mut Context) -> Answer {
        match option.kind {
            option::MRU => self.answer_mru(option.array().map_or(0, u16::from_be_bytes)),
            option::AUTH_PROTOCOL => self.answer_auth_protocol(option, cx),
            option::MAGIC_NUMBER => match option.array().map(u32::from_be_bytes) {
                Some(number) if number != 0 && Some(number) != self.magic_number => Answer::Ack,
                _ => Answer::Nak(cx.random().to_be_bytes().to_vec()),
            },
            _ => Answer::Reject,
        }
    }

    fn accept(&mut self, options: &[ConfigOption]) {
        let find = |kind| options.iter().find(|it| it.kind == kind);
        self.peer_mru = find(option::MRU)
            .and_then(ConfigOption::array)
            .map(u16::from_be_bytes);
        self.authentication = find(option::AUTH_PROTOCOL).and_then(auth_protocol);
    }
}

fn auth_protocol(option: &ConfigOption) -> Option<AuthProtocol> {
    let known = AUTH_PROTOCOLS
        .iter()
        .find(|(_, value)| *value == option.value);
    known.map(|(protocol, _)| *protocol)
}
