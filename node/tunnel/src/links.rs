//! A tunnel's namespace, and its two veth pairs to the data plane.
//!
//! ```text
//!                ┌─ namespace ──────────────────────────────┐
//! tandem-tN ═════╪═ inner ── join ── VPN device ···· outer ═╪═════ tandem-eN
//!                └──────────────────────────────────────────┘
//! ```
//!
//! Both pairs keep their offloads, so a merged frame is segmented only at the VPN device.

mod netlink;
mod relay;

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd as _;

use config::valid::Tunnel;
use rtnetlink::packet_route::link::{InfoData, InfoVeth, LinkMessage};
use rtnetlink::{Handle, LinkUnspec, LinkVeth};
use runtime::daemon::{Namespace, mount_tmpfs};
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::UnixStream;
use types::MacAddr;

use self::netlink::Netlink;
use self::relay::Relay;

/// The namespace's device for encrypted packets.
pub(crate) const OUTER_DEVICE: &str = "outer";
/// The index of [`OUTER_DEVICE`]. It stays the same when the device is created again.
pub(crate) const OUTER_IFINDEX: u32 = 0x1_0001;
/// The source addresses of WireGuard's and OpenVPN's packets, which the data plane translates to those of an uplink.
pub(crate) const OUTER_ADDRESSES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(198, 19, 240, 3)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0xffff, 0, 0, 0, 3)),
];
const INNER_DEVICE: &str = "inner";
const INNER_IFINDEX: u32 = 0x1_0002;

/// The address of the data plane's devices. No frame is sent to it, so the node's IP stack discards them all.
const DATA_PLANE_MAC: MacAddr = MacAddr([0x02, 0x74, 0x77, 0x69, 0x6e, 0x74]);
const ETHERNET_MTU: u32 = 1_500;
/// An upper bound on the bytes that any protocol adds to a packet.
const MAX_OVERHEAD_BYTES: u32 = 150;
const OUTER_ROUTE_METRIC: u32 = 1_024;
const XFRM_ROUTE_METRIC: u32 = 4_096;

/// The namespace of one tunnel, with its devices.
pub(crate) struct Links {
    namespace: Namespace,
    inside: Netlink,
    outside: Netlink,
    inner: VethPair,
    outer: VethPair,
    mtu: u32,
    /// Both XFRM interfaces and `kernel-libipsec` need IPv6 routes through the VPN device.
    needs_ipv6_route: bool,
    joined: Option<JoinedDevice>,
}

struct VethPair {
    namespace_device: &'static str,
    namespace_ifindex: u32,
    data_plane_device: String,
}

struct JoinedDevice {
    name: String,
    /// The indexes of the VPN device and of the data plane's inner device. Each changes when its device is replaced.
    ifindexes: [u32; 2],
    _relay: Option<Relay>,
}

impl Links {
    /// Creates the namespace, with an empty `/run`, and both veth pairs. Replaces the devices of a crashed process.
    pub(crate) async fn create(tunnel: &Tunnel) -> io::Result<Self> {
        let namespace = Namespace::new(&format!("tunnel-{}", tunnel.giid.0)).await?;
        let prepare = || {
            mount_tmpfs("/run", "mode=755,size=16m")?;
            Netlink::open()
        };
        let mut links = Self {
            inside: namespace.run(prepare).await?,
            outside: Netlink::open()?,
            namespace,
            inner: VethPair {
                namespace_device: INNER_DEVICE,
                namespace_ifindex: INNER_IFINDEX,
                data_plane_device: tunnel.inner_device_name(),
            },
            outer: VethPair {
                namespace_device: OUTER_DEVICE,
                namespace_ifindex: OUTER_IFINDEX,
                data_plane_device: tunnel.outer_device_name(),
            },
            mtu: tunnel.mtu.into(),
            needs_ipv6_route: tunnel.listen_port().is_none(),
            joined: None,
        };
        links.inside.set_up("lo", u16::MAX.into()).await?;
        links.reconcile(tunnel.mtu, &[]).await?;
        Ok(links)
    }

    pub(crate) const fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    /// Connects to the Unix socket `path` in the namespace.
    pub(crate) async fn connect(&self, path: &'static str) -> io::Result<UnixStream> {
        let connect = move || {
            let socket = Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None)?;
            socket.connect(&SockAddr::unix(path)?)?;
            UnixStream::from_std(socket.into())
        };
        self.namespace.run(connect).await
    }

    /// A netlink connection inside the namespace.
    pub(crate) fn netlink(&self) -> &Handle {
        &self.inside.handle
    }

    /// Repairs the veth pairs and the join, and applies the tunnel's `mtu` and the addresses of [`OUTER_DEVICE`].
    pub(crate) async fn reconcile(
        &mut self,
        mtu: u16,
        outer_addresses: &[IpAddr],
    ) -> io::Result<()> {
        self.mtu = mtu.into();
        // A peer with a larger MTU may send packets that this end would not.
        let inner_mtu = self.mtu.max(ETHERNET_MTU);
        let outer_mtu = (self.mtu + MAX_OVERHEAD_BYTES).max(ETHERNET_MTU);
        self.ensure_pair(&self.inner, inner_mtu).await?;
        self.ensure_pair(&self.outer, outer_mtu).await?;
        let inside = &self.inside;
        inside.set_addresses(OUTER_IFINDEX, outer_addresses).await?;
        for any in [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()] {
            (inside.add_default_route(any, OUTER_IFINDEX, OUTER_ROUTE_METRIC)).await?;
        }
        let Some(device) = self.joined.as_ref().map(|it| it.name.clone()) else {
            return Ok(());
        };
        match self.join(&device).await {
            // A TUN device is absent while its daemon restarts.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    async fn ensure_pair(&self, pair: &VethPair, mtu: u32) -> io::Result<()> {
        let (ours, theirs) = (pair.namespace_device, pair.data_plane_device.as_str());
        if self.inside.find(ours).await?.is_none() || self.outside.find(theirs).await?.is_none() {
            self.inside.delete(ours).await?;
            self.outside.delete(theirs).await?;
            let node_namespace = File::open("/proc/thread-self/ns/net")?;
            let peer = LinkUnspec::new_with_name(theirs)
                .address(DATA_PLANE_MAC.0.to_vec())
                .arp(false)
                .mtu(mtu)
                .setns_by_fd(node_namespace.as_raw_fd());
            let veth = LinkVeth::new(ours, theirs)
                .set_info_data(InfoData::Veth(vec![InfoVeth::Peer(peer.build())]))
                .ifindex(pair.namespace_ifindex)
                .address(MacAddr::PUNT_INTERFACE.0.to_vec())
                .arp(false);
            self.inside.add(theirs, veth.build()).await?;
            disable_ipv6(theirs);
            if ours == INNER_DEVICE {
                self.namespace
                    .run(|| refuse_ip_input(INNER_DEVICE, false))
                    .await?;
            }
        }
        self.inside.set_up(ours, mtu).await?;
        self.outside.set_up(theirs, mtu).await
    }

    /// Passes all IP packets between the VPN `device` and the inner veth, and sets the device up. Fails with
    /// [`io::ErrorKind::NotFound`] if it does not exist.
    pub(crate) async fn join(&mut self, device: &str) -> io::Result<()> {
        let vpn = self.inside.get(device).await?;
        let data_plane = self.outside.get(&self.inner.data_plane_device).await?;
        let ifindexes = [vpn.ifindex, data_plane.ifindex];
        if self.joined.as_ref().map(|it| it.ifindexes) != Some(ifindexes) {
            self.joined = Some(JoinedDevice {
                name: device.to_owned(),
                ifindexes,
                _relay: self.attach_or_relay(device).await?,
            });
        }
        self.inside.set_up(device, self.mtu).await?;
        if vpn.is_xfrm {
            // The device looks up a route for each redirected packet. Only IPv4 assumes one if there is none.
            let any = Ipv6Addr::UNSPECIFIED.into();
            (self
                .inside
                .add_default_route(any, vpn.ifindex, XFRM_ROUTE_METRIC))
            .await?;
        }
        Ok(())
    }

    /// Attaches the BPF programs, or else starts a relay.
    async fn attach_or_relay(&self, device: &str) -> io::Result<Option<Relay>> {
        let (name, needs_ipv6_route) = (device.to_owned(), self.needs_ipv6_route);
        let attach = move || {
            refuse_ip_input(&name, needs_ipv6_route)?;
            Ok(xdp::join_vpn_device(INNER_DEVICE, &name))
        };
        let Err(error) = self.namespace.run(attach).await? else {
            return Ok(None);
        };
        // The attachment also fails if the device has just disappeared.
        self.inside.get(device).await?;
        let data_plane_device = &self.inner.data_plane_device;
        tracing::warn!(%error, "a thread copies the packets of {data_plane_device}, which is slower than BPF");
        xdp::IpPacketSocket::open(data_plane_device)?.disable_offloads()?;
        let devices = [INNER_DEVICE, device].map(str::to_owned);
        Relay::start(&self.namespace, devices).await.map(Some)
    }

    /// Creates the device `name` in the namespace.
    pub(crate) async fn add_device(&self, name: &str, link: LinkMessage) -> io::Result<()> {
        self.inside.add(name, link).await
    }

    /// Deletes a device of the namespace, if it exists.
    pub(crate) async fn delete_device(&self, name: &str) -> io::Result<()> {
        self.inside.delete(name).await
    }

    /// The number of encrypted packets in both directions.
    pub(crate) async fn outer_packet_count(&self) -> io::Result<u64> {
        Ok(self.inside.get(OUTER_DEVICE).await?.packet_count)
    }

    /// Deletes the veth pairs at once. The kernel removes the rest of the namespace some time later.
    pub(crate) async fn delete(self) {
        for device in [INNER_DEVICE, OUTER_DEVICE] {
            if let Err(error) = self.inside.delete(device).await {
                tracing::warn!(%error, "a tunnel's veth pair remains until its namespace is gone");
            }
        }
    }
}

/// Makes the IP stack discard what `device` receives, also while no BPF program is attached. A device without an
/// address or a route fails every reverse-path check.
fn refuse_ip_input(device: &str, needs_ipv6_route: bool) -> io::Result<()> {
    if !needs_ipv6_route {
        disable_ipv6(device);
    }
    std::fs::write(format!("/proc/sys/net/ipv4/conf/{device}/rp_filter"), "1")
}

fn disable_ipv6(device: &str) {
    let _absent_without_ipv6 = std::fs::write(
        format!("/proc/sys/net/ipv6/conf/{device}/disable_ipv6"),
        "1",
    );
}
