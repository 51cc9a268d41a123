//! A PPPoE access concentrator for one subscriber line, for kernels without PPP.
//!
//! ```text
//! router ══ PPPoE ══ line device ── relay thread ── veth ── ppp0 ── the provider's Linux: routes, radvd, Kea
//! ```
//! The veth pair has no ARP and outlasts sessions, so daemons can stay bound to it. Unlike a TUN device, it needs no
//! access to `/dev/net/tun`. The device that sends to the line device must have its offloads off.

pub mod codec;
pub mod command;
mod line;
mod session;

use std::collections::BTreeSet;
use std::io::Read as _;
use std::net::Ipv4Addr;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::poll::{PollFd, PollFlags, poll};
use parking_lot::Mutex;
use runtime::Clock;
use socket2::Socket;
use types::{MacAddr, VlanId};

use self::line::Line;
use self::session::Session;
use crate::host::{Host, NetChange, VethEnd};
use crate::topology::pair_witness::ip_prefix;
use crate::{sys, trunk};

/// The device on which the provider's host sends and receives the IP packets of the session.
pub const SESSION_DEVICE: &str = "ppp0";
/// The default name of the subscriber.
pub const USER_NAME: &str = "site@provider.example";
/// The default password of the subscriber.
pub const PASSWORD: &str = "lab-line-password";
/// The name in the concentrator's offers.
pub const CONCENTRATOR_NAME: &str = "lab-concentrator";
/// The largest IP packet of a session without RFC 4638.
pub const DEFAULT_MTU: u16 = 1492;

const SESSION_DEVICE_MAC: MacAddr = MacAddr([0x02, 0, 0, 0, 0xac, 1]);
/// The longest time for which the relay waits for a frame before it checks its timer and its owner.
const POLL_TIMEOUT_MS: u8 = 100;
/// The number of frames that the relay reads from one socket before it turns to the other.
const READ_BATCH: usize = 64;

/// The authentication that the provider requires.
#[derive(Clone, Copy, Debug, Eq, PartialEq, clap::ValueEnum)]
pub enum Authentication {
    /// CHAP with MD5 (RFC 1994).
    Chap,
    /// PAP (RFC 1334).
    Pap,
    /// No authentication.
    None,
}

/// The settings of an [`AccessConcentrator`].
#[derive(Clone, Debug)]
pub struct ConcentratorOptions {
    /// The provider's end of the link, which becomes the address of [`SESSION_DEVICE`].
    pub local_address: Ipv4Addr,
    /// The address that the client gets.
    pub client_address: Ipv4Addr,
    /// The DNS resolver that the client gets.
    pub resolver: Option<Ipv4Addr>,
    /// The VLAN of the line; zero if it is untagged.
    pub vlan: u16,
    /// The authentication that the provider requires.
    pub authentication: Authentication,
    /// The subscriber's name.
    pub user_name: String,
    /// The subscriber's password.
    pub password: String,
    /// The largest IP packet. Above [`DEFAULT_MTU`], all devices of the line need an MTU that is eight bytes larger.
    pub mtu: u16,
    /// Whether the provider accepts IPv6CP.
    pub offers_ipv6: bool,
    /// The time between two LCP echo requests, and between retransmissions.
    pub echo_interval: Duration,
    /// The number of unanswered echo requests in a row that ends the session.
    pub echo_failures: u8,
}

impl ConcentratorOptions {
    /// An untagged line with CHAP and IPv6, whose session ends after 90 s without an echo reply.
    pub fn new(local_address: Ipv4Addr, client_address: Ipv4Addr) -> Self {
        Self {
            local_address,
            client_address,
            resolver: None,
            vlan: 0,
            authentication: Authentication::Chap,
            user_name: USER_NAME.to_owned(),
            password: PASSWORD.to_owned(),
            mtu: DEFAULT_MTU,
            offers_ipv6: true,
            echo_interval: Duration::from_secs(1),
            echo_failures: 90,
        }
    }
}

/// The current session of the line.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SessionInfo {
    /// The session ID.
    pub id: u16,
    /// The client's MAC address.
    pub client_mac: MacAddr,
    /// The largest IP packet.
    pub mtu: u16,
    /// Whether IPCP is open.
    pub has_ipv4: bool,
    /// Whether IPv6CP is open.
    pub has_ipv6: bool,
}

/// What the concentrator has seen on the line's VLAN since it was created.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Counters {
    /// Answered PADI frames.
    pub discoveries: u64,
    /// Assigned session IDs.
    pub sessions: u64,
    /// Sessions that the client ended with a PADT.
    pub sessions_ended_by_client: u64,
    /// Successful authentications.
    pub authentications: u64,
    /// Authentications with a wrong name or password.
    pub failed_authentications: u64,
    /// LCP echo replies with the client's magic number.
    pub echo_replies: u64,
    /// The source addresses of all frames, whether PPPoE or not.
    pub source_macs: BTreeSet<MacAddr>,
    /// Frames of other protocols, such as ARP or VRRP. The nodes' link hellos do not count.
    pub non_pppoe_frames: u64,
    /// PPPoE frames with a wrong length, cookie or magic number, or above the MTU.
    pub malformed_frames: u64,
    /// Session frames that do not belong to the current session. They get no reply.
    pub unknown_session_frames: u64,
    /// IP packets of a family that is not open, or from another IPv4 address than the client's.
    pub refused_ip_packets: u64,
}

/// A running access concentrator. Dropping it removes [`SESSION_DEVICE`], and sends nothing to the client.
#[derive(Debug)]
pub struct AccessConcentrator {
    relay: Arc<Relay>,
    host: Host,
}

impl AccessConcentrator {
    /// Serves the line on `device` of `host`, and gives `host` the device [`SESSION_DEVICE`] with a route to the client.
    pub fn start(host: &Host, device: &str, options: ConcentratorOptions) -> Result<Self> {
        let mac = host.run(|| device_mac(device))??;
        let line_socket = host
            .run(|| open_socket(device, options.vlan))?
            .with_context(|| format!("cannot open a packet socket on {device}"))?;
        let relay_host = create_session_device(host, &options)?;
        let echo_interval = options.echo_interval;
        let relay = Arc::new(Relay {
            line: Mutex::new(Line::new(mac, options)),
            line_socket,
            host_socket: relay_host.run(|| open_socket(SESSION_DEVICE, 0))??,
        });
        let (owner, clock) = (Arc::downgrade(&relay), Clock::start());
        relay_host.spawn_thread("pppoe", move || {
            sys::set_realtime_priority();
            let (mut buffer, mut deadline) = (vec![0; 1 << 16], clock.now());
            while let Some(relay) = owner.upgrade() {
                relay.relay_frames(&mut buffer);
                if clock.now() >= deadline {
                    deadline = clock.now() + echo_interval;
                    relay.update(Line::handle_timer);
                }
            }
        })?;
        let host = Host::from_namespace(host.name(), host.netns().try_clone()?);
        Ok(Self { relay, host })
    }

    /// The concentrator's MAC address.
    pub fn mac(&self) -> MacAddr {
        self.relay.line.lock().mac
    }

    /// The line's session, from the moment at which it has an ID.
    pub fn session(&self) -> Option<SessionInfo> {
        self.relay.line.lock().session.as_ref().map(Session::info)
    }

    /// The current counters.
    pub fn counters(&self) -> Counters {
        self.relay.line.lock().counters.clone()
    }

    /// Ends the session with a PADT.
    pub fn end_session(&self) {
        self.relay.update(Line::end_session);
    }

    /// Deletes the session without telling the client, whose echo requests then get no reply.
    pub fn restart(&self) {
        self.relay.line.lock().session = None;
    }

    /// Stops or resumes all sending and forwarding. The session lasts until its echoes have failed.
    pub fn set_silent(&self, is_silent: bool) {
        self.relay.line.lock().is_silent = is_silent;
    }

    /// Stops answering the client's echo requests, as a busy concentrator does. Packets still pass.
    pub fn ignore_echo_requests(&self) {
        self.relay.line.lock().ignores_echo_requests = true;
    }

    /// Sets the password of later sessions.
    pub fn set_password(&self, password: &str) {
        password.clone_into(&mut self.relay.line.lock().options.password);
    }

    /// Sets the client's address. A change ends the session.
    pub fn set_client_address(&self, address: Ipv4Addr) -> Result<()> {
        self.host
            .apply(&[NetChange::DeviceRoute(SESSION_DEVICE, address)])?;
        self.relay.update(|line| {
            if std::mem::replace(&mut line.options.client_address, address) != address {
                line.end_session();
            }
        });
        Ok(())
    }

    /// Sends any untagged Ethernet frame on the line's VLAN.
    pub fn send_frame(&self, frame: &[u8]) {
        self.relay
            .update(|line| line.to_client.push(frame.to_vec()));
    }
}

impl Drop for AccessConcentrator {
    fn drop(&mut self) {
        self.set_silent(true);
        let _already_deleted = self.host.apply(&[NetChange::Delete(SESSION_DEVICE)]);
    }
}

/// The line and its two packet sockets.
#[derive(Debug)]
struct Relay {
    line: Mutex<Line>,
    line_socket: Socket,
    host_socket: Socket,
}

impl Relay {
    fn relay_frames(&self, buffer: &mut [u8]) {
        let sockets = [&self.line_socket, &self.host_socket];
        let _interrupted = poll(
            &mut sockets.map(|it| PollFd::new(it.as_fd(), PollFlags::POLLIN)),
            POLL_TIMEOUT_MS,
        );
        let handlers = [Line::handle_client_frame, Line::handle_host_frame];
        for (mut socket, handle) in sockets.into_iter().zip(handlers) {
            for _ in 0..READ_BATCH {
                let Some(frame) = socket
                    .read(buffer)
                    .ok()
                    .and_then(|length| buffer.get(..length))
                else {
                    break;
                };
                self.update(|line| handle(line, frame));
            }
        }
    }

    /// Applies `change` to the line, and sends the resulting frames.
    fn update(&self, change: impl FnOnce(&mut Line)) {
        let mut line = self.line.lock();
        change(&mut line);
        let vlan = VlanId(line.options.vlan);
        for frame in line.to_client.drain(..) {
            let mut tagged = Vec::new();
            wire::vlan::push(&mut tagged, &frame, vlan);
            let _lost_as_on_a_wire = self.line_socket.send(&tagged);
        }
        for frame in line.to_host.drain(..) {
            let _lost_as_on_a_wire = self.host_socket.send(&frame);
        }
    }
}

/// Gives `host` the device [`SESSION_DEVICE`], and returns a new host with the other end of that veth pair.
fn create_session_device(host: &Host, options: &ConcentratorOptions) -> Result<Host> {
    let relay_host = Host::new("pppoe-relay")?;
    relay_host.set_sysctl("ipv6.conf.default.disable_ipv6", "1")?;
    let end = |mac| VethEnd {
        device: SESSION_DEVICE,
        index: None,
        mac,
    };
    relay_host.apply(&[
        NetChange::Veth {
            local: end(None),
            peer: end(Some(SESSION_DEVICE_MAC)),
            namespace: host.netns().as_fd(),
        },
        NetChange::Up(SESSION_DEVICE),
    ])?;
    host.disable_offloads(SESSION_DEVICE)?;
    host.apply(&[
        NetChange::DisableArp(SESSION_DEVICE),
        NetChange::Mtu(SESSION_DEVICE, options.mtu.into()),
        NetChange::Up(SESSION_DEVICE),
        NetChange::Address(SESSION_DEVICE, ip_prefix(options.local_address, 32)),
        NetChange::DeviceRoute(SESSION_DEVICE, options.client_address),
    ])?;
    Ok(relay_host)
}

fn open_socket(device: &str, vlan: u16) -> Result<Socket> {
    let socket = trunk::open_vlan_socket(device, vlan)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn device_mac(device: &str) -> Result<MacAddr> {
    nix::ifaddrs::getifaddrs()?
        .filter(|it| it.interface_name == device)
        .find_map(|it| it.address?.as_link_addr()?.addr())
        .map(MacAddr)
        .with_context(|| format!("there is no Ethernet device {device}"))
}
