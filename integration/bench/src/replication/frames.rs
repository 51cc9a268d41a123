//! Builds first packets from one template by varying the endpoints.

use std::io;

use anyhow::{Context as _, bail};
use types::MacAddr;
use wire::packet::{Frame, IpPacket, parse};
use wire::rewrite::translate;

pub(super) use super::super::forwarding::frame::FRAME_BYTES;
use super::super::forwarding::frame::{FrameHeaders, FrameId, build_frame};
use super::site;

/// Builds the frame of any numbered session from a template.
#[derive(Debug)]
pub(super) struct FrameBuilder {
    template: [u8; FRAME_BYTES],
    parsed: IpPacket,
}

impl FrameBuilder {
    /// Creates a builder of frames addressed to the MAC address `gateway`.
    pub(super) fn new(gateway: MacAddr) -> anyhow::Result<Self> {
        let hop = FrameHeaders {
            source_mac: site::CLIENT_MAC,
            target_mac: gateway,
            source: "198.18.1.1:1".parse()?,
            target: "203.0.113.10:443".parse()?,
            ttl: 64,
        };
        let label = FrameId {
            session: 0,
            sequence: 0,
        };
        let template = build_frame(&hop, label);
        let Frame::Ip(parsed) = parse(&template).ok().context("the template is whole")? else {
            bail!("the template is an IP packet");
        };
        Ok(Self { template, parsed })
    }

    /// Builds a frame of the session with index `number`.
    pub(super) fn for_session(&self, number: u64) -> io::Result<[u8; FRAME_BYTES]> {
        let mut frame = self.template;
        let (source, target) = site::session_endpoints(number);
        translate(&mut frame, &self.parsed, source, target).map_err(io::Error::other)?;
        Ok(frame)
    }
}
