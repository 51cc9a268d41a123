//! Runs frames through the kernel's receive path and the TC program, on a TAP device.
#![expect(unsafe_code, reason = "TUNSETIFF has no safe wrapper")]

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::process::Command;

use nix::net::if_::if_nametoindex;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, bind, recv, socket,
};
use xdp::{AttachMode, InterfaceSlot, Program};

/// The bytes of a `struct virtio_net_hdr`, which describes a frame's checksum and segmentation offloads.
pub(crate) type VirtioNetHeader = [u8; 10];

/// A TAP device without transmit offloads, and the packet socket that a session processor would read.
pub(crate) struct Tap {
    tap_file: File,
    pub(crate) socket: Option<OwnedFd>,
}

impl Tap {
    /// Creates the TAP device and attaches the TC program.
    pub(crate) fn attach(program: &mut Program) -> (Self, InterfaceSlot) {
        std::fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1").unwrap();
        let tap_file = OpenOptions::new()
            .read(true)
            .write(true)
            .custom_flags(libc::O_NONBLOCK)
            .open("/dev/net/tun")
            .unwrap();
        let flags = libc::IFF_TAP | libc::IFF_NO_PI | libc::IFF_VNET_HDR;
        let mut request = libc::ifreq {
            ifr_name: [0; libc::IFNAMSIZ],
            ifr_ifru: libc::__c_anonymous_ifr_ifru {
                ifru_flags: flags.try_into().unwrap(),
            },
        };
        // SAFETY: the kernel reads and writes only `request`, which outlives the call.
        let result =
            unsafe { libc::ioctl(tap_file.as_raw_fd(), libc::TUNSETIFF, &raw mut request) };
        assert_eq!(result, 0);
        let up = Command::new("ip")
            .args(["link", "set", "tap0", "mtu", "9000", "up"])
            .status();
        assert!(up.unwrap().success());
        let place = program
            .attach(if_nametoindex("tap0").unwrap(), AttachMode::Tc)
            .unwrap();
        program
            .interfaces
            .set_accepts_tagged_frames(place.ifindex(), true)
            .unwrap();
        let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
        let socket = socket(
            AddressFamily::Packet,
            SockType::Raw,
            flags,
            SockProtocol::EthAll,
        )
        .unwrap();
        let device = nix::ifaddrs::getifaddrs()
            .unwrap()
            .find(|it| it.interface_name == "tap0");
        bind(socket.as_raw_fd(), &device.unwrap().address.unwrap()).unwrap();
        // The filter must fit well within the 20 KiB that Linux 6.1 allows by default.
        let _absent_on_old_kernels = std::fs::write("/proc/sys/net/core/optmem_max", "16384");
        program.attach_socket_filter(socket.as_fd()).unwrap();
        (
            Self {
                tap_file,
                socket: Some(socket),
            },
            place,
        )
    }

    /// Injects `frame`, and returns the frames that the device transmits and the number that reach the packet socket.
    /// The kernel does all this within `write`.
    pub(crate) fn inject(&self, offloads: VirtioNetHeader, frame: &[u8]) -> (Vec<Vec<u8>>, usize) {
        (&self.tap_file)
            .write_all(&[&offloads, frame].concat())
            .unwrap();
        let sent = std::iter::from_fn(|| {
            let mut buffer = vec![0; 9100];
            let length = (&self.tap_file).read(&mut buffer).ok()?;
            buffer.truncate(length);
            Some(buffer.split_off(offloads.len()))
        });
        let received = std::iter::from_fn(|| {
            recv(
                self.socket.as_ref()?.as_raw_fd(),
                &mut [0],
                MsgFlags::empty(),
            )
            .ok()
        });
        (sent.collect(), received.count())
    }

    /// Injects `frame`, and returns it if the TC program forwards it. Asserts that it does not also reach the packet
    /// socket.
    pub(crate) fn forward_frame(&self, frame: &[u8]) -> Option<Vec<u8>> {
        let (mut sent, received) = self.inject(VirtioNetHeader::default(), frame);
        // The filter rejects service tags, and the kernel drops a truncated tag.
        let is_rejected = matches!(frame.get(12..), Some([0x88, 0xa8, ..]))
            || (frame.len() < 20 && matches!(frame.get(12..), Some([0x81, 0, ..])));
        assert_eq!(
            sent.len() + received,
            usize::from(!is_rejected),
            "{frame:02x?}"
        );
        sent.pop()
    }
}
