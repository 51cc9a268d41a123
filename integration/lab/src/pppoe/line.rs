//! One subscriber line, without I/O: discovery, the line's single session, and the IP packets in it.

use types::MacAddr;

use super::codec::{DISCOVERY, Frame, SESSION, encode_tag, parse_tags, split_ethernet, split_u16};
use super::session::Session;
use super::{CONCENTRATOR_NAME, ConcentratorOptions, Counters, DEFAULT_MTU, SESSION_DEVICE_MAC};

const PADI: u8 = 0x09;
const PADO: u8 = 0x07;
const PADR: u8 = 0x19;
const PADS: u8 = 0x65;
const PADT: u8 = 0xa7;

const TAG_SERVICE_NAME: u16 = 0x0101;
const TAG_AC_NAME: u16 = 0x0102;
const TAG_HOST_UNIQ: u16 = 0x0103;
const TAG_AC_COOKIE: u16 = 0x0104;
const TAG_MAX_PAYLOAD: u16 = 0x0120;

const PPP_IPV4: u16 = 0x0021;
const PPP_IPV6: u16 = 0x0057;
/// The protocol number of LCP, and the code of an Echo-Request.
const LCP_ECHO_REQUEST: [u8; 3] = [0xc0, 0x21, 9];
const ETHER_TYPE_IPV4: u16 = 0x0800;
const ETHER_TYPE_IPV6: u16 = 0x86dd;
const IPV6_HEADER_BYTES: usize = 40;

#[derive(Debug)]
pub(super) struct Line {
    pub(super) mac: MacAddr,
    pub(super) options: ConcentratorOptions,
    pub(super) counters: Counters,
    pub(super) session: Option<Session>,
    pub(super) is_silent: bool,
    pub(super) ignores_echo_requests: bool,
    /// The frames to send to the client.
    pub(super) to_client: Vec<Vec<u8>>,
    /// The frames to deliver to the session device.
    pub(super) to_host: Vec<Vec<u8>>,
    last_session_id: u16,
}

impl Line {
    pub(super) fn new(mac: MacAddr, options: ConcentratorOptions) -> Self {
        Self {
            mac,
            options,
            counters: Counters::default(),
            session: None,
            is_silent: false,
            ignores_echo_requests: false,
            to_client: Vec::new(),
            to_host: Vec::new(),
            // The two bytes of an ID differ, so that a wrong byte order shows.
            last_session_id: 0x1200,
        }
    }

    pub(super) fn handle_client_frame(&mut self, bytes: &[u8]) {
        let Some((destination, source, ether_type, _)) = split_ethernet(bytes) else {
            return;
        };
        if source == self.mac {
            return;
        }
        self.counters.source_macs.insert(source);
        if ![DISCOVERY, SESSION].contains(&ether_type) {
            self.counters.non_pppoe_frames += u64::from(ether_type != wire::liveness::ETHER_TYPE.0);
        } else if !self.is_silent && [self.mac, MacAddr::BROADCAST].contains(&destination) {
            let handled = Frame::parse(bytes).and_then(|frame| match ether_type {
                DISCOVERY => self.handle_discovery(&frame),
                _ if self.ignores_echo_requests && frame.payload.starts_with(&LCP_ECHO_REQUEST) => {
                    Some(())
                }
                _ => self.handle_session_frame(&frame),
            });
            self.counters.malformed_frames += u64::from(handled.is_none());
            self.flush_session();
        }
    }

    /// Encapsulates a frame that the host has sent on the session device.
    pub(super) fn handle_host_frame(&mut self, bytes: &[u8]) {
        let (Some(session), Some((_, _, ether_type, packet))) =
            (&mut self.session, split_ethernet(bytes))
        else {
            return;
        };
        let info = session.info();
        let protocol = match ether_type {
            ETHER_TYPE_IPV4 if info.has_ipv4 => PPP_IPV4,
            ETHER_TYPE_IPV6 if info.has_ipv6 => PPP_IPV6,
            _ => return,
        };
        if packet.len() <= info.mtu.into() {
            session
                .outbox
                .push([&protocol.to_be_bytes(), packet].concat());
            self.flush_session();
        }
    }

    pub(super) fn handle_timer(&mut self) {
        if let Some(session) = &mut self.session {
            session.handle_timer();
            self.flush_session();
        }
    }

    pub(super) fn end_session(&mut self) {
        if let Some(session) = self.session.take() {
            self.send(session.client_mac, PADT, session.id, &[]);
        }
    }

    /// Returns `None` if the frame is malformed.
    fn handle_discovery(&mut self, frame: &Frame<'_>) -> Option<()> {
        let tags = parse_tags(frame.payload)?;
        let find = |kind| tags.iter().find(|it| it.0 == kind).map(|it| it.1);
        if frame.code == PADT {
            let ended = self
                .session
                .take_if(|it| (it.id, it.client_mac) == (frame.session_id, frame.source));
            self.counters.sessions_ended_by_client += u64::from(ended.is_some());
            return Some(());
        }
        let mut reply = encode_tag(TAG_SERVICE_NAME, find(TAG_SERVICE_NAME)?);
        if let Some(value) = find(TAG_HOST_UNIQ) {
            reply.extend(encode_tag(TAG_HOST_UNIQ, value));
        }
        let requested_mtu = find(TAG_MAX_PAYLOAD)
            .and_then(split_u16)
            .map_or(DEFAULT_MTU, |it| it.0);
        let mtu = requested_mtu.min(self.options.mtu);
        if mtu > DEFAULT_MTU {
            reply.extend(encode_tag(TAG_MAX_PAYLOAD, &mtu.to_be_bytes()));
        }
        let cookie = frame.source.0;
        match frame.code {
            PADI => {
                self.counters.discoveries += 1;
                reply.extend(encode_tag(TAG_AC_NAME, CONCENTRATOR_NAME.as_bytes()));
                reply.extend(encode_tag(TAG_AC_COOKIE, &cookie));
                self.send(frame.source, PADO, 0, &reply);
            }
            PADR if find(TAG_AC_COOKIE)? == cookie => {
                self.open_session(frame.source, mtu);
                self.send(frame.source, PADS, self.last_session_id, &reply);
            }
            _ => return None,
        }
        Some(())
    }

    /// Replaces the line's session. A repeated request, before LCP is open, gets the same ID again.
    fn open_session(&mut self, client: MacAddr, mtu: u16) {
        if self
            .session
            .as_ref()
            .is_none_or(|it| it.client_mac != client || it.is_link_open())
        {
            self.end_session();
            self.counters.sessions += 1;
            // The IDs 0 and 0xffff are reserved.
            self.last_session_id = self.last_session_id % 0xfffe + 1;
        }
        let options = ConcentratorOptions {
            mtu,
            ..self.options.clone()
        };
        self.session = Some(Session::new(self.last_session_id, client, options));
    }

    /// Returns `None` if the frame is malformed.
    fn handle_session_frame(&mut self, frame: &Frame<'_>) -> Option<()> {
        let session = self.session.as_mut();
        let Some(session) =
            session.filter(|it| (it.id, it.client_mac) == (frame.session_id, frame.source))
        else {
            self.counters.unknown_session_frames += 1;
            return Some(());
        };
        let info = session.info();
        let (protocol, packet) = split_u16(frame.payload)?;
        let length_at = |offset: usize| Some(usize::from(split_u16(packet.get(offset..)?)?.0));
        let (ether_type, length, is_allowed) = match protocol {
            PPP_IPV4 => {
                let has_own_source = packet.get(12..16)? == self.options.client_address.octets();
                (
                    ETHER_TYPE_IPV4,
                    length_at(2)?,
                    info.has_ipv4 && has_own_source,
                )
            }
            PPP_IPV6 => (
                ETHER_TYPE_IPV6,
                length_at(4)? + IPV6_HEADER_BYTES,
                info.has_ipv6,
            ),
            _ => return session.handle_packet(protocol, packet, &mut self.counters),
        };
        if frame.code != 0 || length != packet.len() || length > info.mtu.into() {
            return None;
        }
        if is_allowed {
            self.to_host.push(
                [
                    &SESSION_DEVICE_MAC.0[..],
                    &frame.source.0,
                    &ether_type.to_be_bytes(),
                    packet,
                ]
                .concat(),
            );
        } else {
            self.counters.refused_ip_packets += 1;
        }
        Some(())
    }

    fn flush_session(&mut self) {
        let Some(session) = &mut self.session else {
            return;
        };
        let (client, id, has_ended) = (session.client_mac, session.id, session.has_ended);
        for payload in std::mem::take(&mut session.outbox) {
            self.send(client, 0, id, &payload);
        }
        if has_ended {
            self.end_session();
        }
    }

    fn send(&mut self, destination: MacAddr, code: u8, session_id: u16, payload: &[u8]) {
        let frame = Frame {
            destination,
            source: self.mac,
            ether_type: if code == 0 { SESSION } else { DISCOVERY },
            code,
            session_id,
            payload,
        };
        if !self.is_silent {
            self.to_client.push(frame.encode());
        }
    }
}
