//! Captures the frames on every uplink, before any NAT, and searches them for the sites' data and addresses.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use integration::capture::Capture;
use integration::{sockets, wait};
use lab::host::Host;

use super::flow::PAYLOAD_MARKER;
use super::layout::{HUB, INTERNET_SERVER, LAN_HOST_NUMBER, Site};
use super::network::Network;
use crate::site::HOST_DEVICE;

const IPV4_SOURCE_OFFSET: usize = 26;
const IPV4_DESTINATION_OFFSET: usize = 30;
/// The bytes with which every IPv4 address of a site starts.
const SITES_IPV4_PREFIX: [u8; 2] = [198, 19];
/// The bytes with which every IPv6 address of a site starts.
const SITES_IPV6_PREFIX: [u8; 7] = [0x20, 0x01, 0x0d, 0xb8, 0x01, 0x00, 0x00];

/// The capture of one uplink.
pub(super) struct UplinkCapture {
    site: Site,
    capture: Capture,
    directory: PathBuf,
    /// The number of frames that have been searched.
    pub(super) searched_frames: usize,
}

impl UplinkCapture {
    /// Starts a capture on the gateway of every uplink.
    pub(super) fn start_all(network: &Network, directory: &Path) -> Result<Vec<Self>> {
        let branches = network.lines.iter().map(|it| (it.spec.branch, &it.gateway));
        let start = |(site, gateway): (Site, &Host)| {
            let directory = directory.join(format!("capture-{}", gateway.name()));
            fs::create_dir(&directory)?;
            Ok(Self {
                site,
                capture: Capture::start(gateway, HOST_DEVICE, "ip or ip6", &directory)?,
                directory,
                searched_frames: 0,
            })
        };
        branches
            .chain([(HUB, &network.internet)])
            .map(start)
            .collect()
    }

    /// Fails if a frame since the last call has plaintext.
    pub(super) fn check_new_frames(&mut self) -> Result<()> {
        let frames = self.capture.frames()?;
        self.check_frames(&frames)
    }

    /// Whether any frame has plaintext.
    pub(super) fn has_plaintext(&self) -> Result<bool> {
        Ok(self
            .capture
            .frames()?
            .iter()
            .any(|it| find_plaintext(it).is_some()))
    }

    /// Checks the last frames, and proves that the check can fail: the site's host sends the marker to the Internet,
    /// and the search must find it, and each kind of address that is written into that frame.
    pub(super) fn finish(&mut self, network: &Network) -> Result<()> {
        let payload = format!("{PAYLOAD_MARKER} for the Internet");
        let server = sockets::bind_udp(&network.internet, INTERNET_SERVER.into())?;
        let client = sockets::connect_udp(network.lan_host(self.site)?, server.local_addr()?)?;
        client.send(payload.as_bytes())?;
        let (frames, control) = wait::until("the datagram to the Internet in the capture", || {
            let mut frames = self.capture.frames()?;
            let position = frames
                .iter()
                .position(|it| it.ends_with(payload.as_bytes()));
            Ok(position
                .and_then(|it| frames.split_off(it).into_iter().next())
                .map(|it| (frames, it)))
        })?;
        self.check_frames(&frames)?;
        ensure!(
            find_plaintext(&control).is_some(),
            "the search misses the marker"
        );
        let mut harmless = control;
        harmless.truncate(harmless.len() - payload.len());
        ensure!(
            find_plaintext(&harmless).is_none(),
            "the datagram to the Internet has no source NAT"
        );
        let ipv4 = self.site.ipv4_address(LAN_HOST_NUMBER).octets();
        let ipv6 = self.site.ipv6_address(LAN_HOST_NUMBER).octets();
        for (offset, address) in [
            (IPV4_SOURCE_OFFSET, ipv4.to_vec()),
            (IPV4_DESTINATION_OFFSET, ipv4.to_vec()),
            (harmless.len(), ipv4.repeat(2)),
            (harmless.len(), ipv6.to_vec()),
        ] {
            let frame = [harmless.get(..offset).context("a short frame")?, &address].concat();
            ensure!(
                find_plaintext(&frame).is_some(),
                "the search misses {address:?} at {offset}"
            );
        }
        Ok(())
    }

    /// Copies the capture file to the directory `target`.
    pub(super) fn copy_to(&self, target: &Path) -> Result<()> {
        let name = self.directory.file_name().context("no directory name")?;
        let file = self.directory.join(format!("{HOST_DEVICE}.pcapng"));
        fs::copy(file, target.join(name).with_extension("pcapng"))?;
        Ok(())
    }

    fn check_frames(&mut self, frames: &[Vec<u8>]) -> Result<()> {
        for (frame, number) in frames.iter().zip(1_usize..).skip(self.searched_frames) {
            if let Some(what) = find_plaintext(frame) {
                let start = frame.get(..96).unwrap_or(frame);
                bail!(
                    "frame {number} on the uplink of {} has {what}: {start:02x?}",
                    self.site.name()
                );
            }
        }
        self.searched_frames = frames.len();
        Ok(())
    }
}

/// Names the plaintext in an Ethernet `frame`, if it has any.
///
/// Ciphertext contains any four bytes by chance, so an IPv4 address counts only in the header or beside a second one.
fn find_plaintext(frame: &[u8]) -> Option<&'static str> {
    let has =
        |offset: usize, bytes: &[u8]| frame.get(offset..).is_some_and(|it| it.starts_with(bytes));
    let has_host = |offset| has(offset, &SITES_IPV4_PREFIX) && has(offset + 3, &[LAN_HOST_NUMBER]);
    let is_ipv4 = has(12, &[0x08, 0x00]);
    if is_ipv4
        && (has(IPV4_SOURCE_OFFSET, &SITES_IPV4_PREFIX)
            || has(IPV4_DESTINATION_OFFSET, &SITES_IPV4_PREFIX))
    {
        return Some("a site's address in its header");
    }
    frame
        .iter()
        .enumerate()
        .find_map(|(offset, byte)| match *byte {
            b'P' if has(offset, PAYLOAD_MARKER.as_bytes()) => Some("the payload marker"),
            198 if has_host(offset) && has_host(offset + 4) => Some("the IPv4 addresses of a flow"),
            0x20 if has(offset, &SITES_IPV6_PREFIX) => Some("a site's IPv6 address"),
            _ => None,
        })
}
