//! Detects the kernel's support for IPsec, and removes the SAs that a failed charon has left there.

use std::io::{self, Read as _};
use std::net::IpAddr;

use netlink::LOOPBACK_IFINDEX;
use nix::libc;
use rtnetlink::LinkXfrm;
use socket2::{Domain, Socket, Type};

use crate::links::Links;

/// The ID that connects SAs and policies with the XFRM interface.
pub(super) const XFRM_INTERFACE_ID: u32 = 1;

// From linux/netlink.h and linux/xfrm.h.
const NLM_F_REQUEST_AND_ACK: u16 = 0x5;
const NLMSG_HEADER_BYTES: usize = 16;
const XFRM_MSG_NEWSA: u16 = 0x10;
const XFRM_MSG_FLUSHSA: u16 = 0x1c;
const XFRM_MSG_FLUSHPOLICY: u16 = 0x1d;
const XFRMA_ALG_AEAD: u16 = 18;
const XFRM_MODE_TUNNEL: u8 = 1;
const IPPROTO_ESP: u8 = 50;
const AF_INET: u16 = 2;

/// What encrypts a tunnel's packets.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Backend {
    /// The kernel, behind an XFRM interface.
    Xfrm,
    /// charon's `kernel-libipsec` plugin, behind a TUN device.
    Libipsec,
}

impl Backend {
    /// Creates the XFRM interface if the kernel supports that and ESP. The test also loads the kernel's modules, which
    /// would otherwise delay the first takeover.
    pub(super) async fn select(links: &Links) -> Self {
        let create = async {
            links
                .namespace()
                .run(|| xfrm_request(XFRM_MSG_NEWSA, &test_sa()))
                .await?;
            Self::Xfrm.flush(links).await?;
            Self::Xfrm.create_device(links).await
        };
        match create.await {
            Ok(()) => Self::Xfrm,
            Err(error) => {
                tracing::info!(%error, "the kernel lacks ESP or XFRM interfaces; charon encrypts in user space");
                Self::Libipsec
            }
        }
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Xfrm => "kernel",
            Self::Libipsec => "kernel-libipsec",
        }
    }

    /// The device that carries the decrypted packets.
    pub(super) const fn device(self) -> &'static str {
        match self {
            Self::Xfrm => "xfrm0",
            Self::Libipsec => "ipsec0",
        }
    }

    /// Creates [`Self::device`], unless it exists or charon creates it.
    pub(super) async fn create_device(self, links: &Links) -> io::Result<()> {
        if self == Self::Libipsec {
            return Ok(());
        }
        let device = LinkXfrm::new(self.device(), LOOPBACK_IFINDEX, XFRM_INTERFACE_ID);
        match links.netlink().link().add(device.build()).execute().await {
            Err(rtnetlink::Error::NetlinkError(error))
                if error.to_io().kind() == io::ErrorKind::AlreadyExists =>
            {
                Ok(())
            }
            result => result.map_err(io::Error::other),
        }
    }

    /// Deletes the namespace's SAs and policies from the kernel.
    pub(super) async fn flush(self, links: &Links) -> io::Result<()> {
        let flush = || {
            xfrm_request(XFRM_MSG_FLUSHPOLICY, &[])?;
            xfrm_request(XFRM_MSG_FLUSHSA, &[IPPROTO_ESP])
        };
        match self {
            Self::Xfrm => links.namespace().run(flush).await,
            Self::Libipsec => Ok(()),
        }
    }
}

/// Adds an address to the namespace's loopback device. Decrypted packets bypass the IP stack, and never reach it.
pub(super) async fn add_loopback_address(links: &Links, address: IpAddr) -> io::Result<()> {
    let length = if address.is_ipv4() { 32 } else { 128 };
    let request = links
        .netlink()
        .address()
        .replace_ip(LOOPBACK_IFINDEX, address, length);
    request.execute().await.map_err(io::Error::other)
}

/// A `struct xfrm_usersa_info` and its algorithm, for an SA without addresses that no policy uses.
fn test_sa() -> Vec<u8> {
    const INFO_BYTES: usize = 224;
    const ATTRIBUTE_BYTES: u16 = 96;
    let fields: [(usize, &[u8]); 9] = [
        (72, &0x100_u32.to_be_bytes()), // id.spi
        (76, &[IPPROTO_ESP]),           // id.proto
        (212, &AF_INET.to_ne_bytes()),  // family
        (214, &[XFRM_MODE_TUNNEL]),     // mode
        (INFO_BYTES, &ATTRIBUTE_BYTES.to_ne_bytes()),
        (INFO_BYTES + 2, &XFRMA_ALG_AEAD.to_ne_bytes()),
        (INFO_BYTES + 4, b"rfc4106(gcm(aes))"),    // alg_name
        (INFO_BYTES + 68, &160_u32.to_ne_bytes()), // alg_key_len
        (INFO_BYTES + 72, &128_u32.to_ne_bytes()), // alg_icv_len
    ];
    let mut payload = Vec::new();
    for (offset, value) in fields {
        payload.resize(offset, 0);
        payload.extend(value);
    }
    payload.resize(INFO_BYTES + usize::from(ATTRIBUTE_BYTES), 0);
    payload
}

/// Sends one XFRM netlink request in the calling thread's namespace, and reads its acknowledgement.
fn xfrm_request(kind: u16, payload: &[u8]) -> io::Result<()> {
    let protocol = Some(libc::NETLINK_XFRM.into());
    let mut socket = Socket::new(
        Domain::from(libc::AF_NETLINK),
        Type::RAW.nonblocking(),
        protocol,
    )?;
    let length = u32::try_from(NLMSG_HEADER_BYTES + payload.len()).map_err(io::Error::other)?;
    let mut request = length.to_ne_bytes().to_vec();
    request.extend(kind.to_ne_bytes());
    request.extend(NLM_F_REQUEST_AND_ACK.to_ne_bytes());
    request.resize(NLMSG_HEADER_BYTES, 0);
    request.extend(payload);
    // The kernel queues the acknowledgement before `send` returns.
    socket.send(&request)?;
    let mut reply = [0; NLMSG_HEADER_BYTES + 4];
    socket.read_exact(&mut reply)?;
    let [.., a, b, c, d] = reply;
    match i32::from_ne_bytes([a, b, c, d]) {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(-code)),
    }
}
