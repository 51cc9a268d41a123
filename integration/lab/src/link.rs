//! Lab switches, point-to-point links and link fault injection.
//!
//! ```text
//! host ─ lan0 ══════ port ─┐
//!                          ├─ bridge        a switch holds all its bridges in one namespace, so
//! host ─ lan0 ══════ port ─┘                that several links can be cut in one batch
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;
use types::MacAddr;

use crate::host::{Host, HostError, NetChange, UnknownUnicastPolicy, VethEnd};

/// The usual MTU for jumbo frames.
pub const JUMBO_MTU: u32 = 9_000;

/// How a link fails.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LinkFault {
    /// The switch's port goes down: the host loses its carrier.
    CarrierLoss,
    /// The host's device is set down: the switch loses its carrier.
    DeviceDown,
    /// Frames are dropped while both ends keep their carrier.
    SilentDrop,
    /// Multicast frames no longer reach the host, and nothing else changes.
    MulticastBlocked,
}

/// A host's link to a switch.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct SwitchPort {
    name: String,
    bridge: String,
    device: String,
    unknown_unicast: UnknownUnicastPolicy,
}

impl SwitchPort {
    /// The name of the port's device on the switch.
    pub fn name(&self) -> &str {
        &self.name
    }
}

/// The parameters for connecting a host to a switch.
#[derive(Clone, Copy, Debug)]
pub struct PortConfig<'a> {
    /// The name of the bridge to connect to. The switch adds it if it is missing.
    pub bridge: &'a str,
    /// The device's name at the host.
    pub device: &'a str,
    /// The MAC address of the host's device, or `None` for a random one.
    pub mac: Option<MacAddr>,
    /// How the switch port handles unknown unicast frames.
    pub unknown_unicast: UnknownUnicastPolicy,
}

impl<'a> PortConfig<'a> {
    /// A connection with a random MAC address and unknown unicast flooding.
    pub const fn new(bridge: &'a str, device: &'a str) -> Self {
        Self {
            bridge,
            device,
            mac: None,
            unknown_unicast: UnknownUnicastPolicy::Flood,
        }
    }
}

/// A lab switch: Linux bridges in a dedicated network namespace.
#[derive(Debug)]
pub struct Switch {
    host: Host,
    next_index: AtomicU32,
    bridges: Mutex<BTreeSet<String>>,
    /// The newest port of each device, by the names of the host and the device.
    ports: Mutex<BTreeMap<(String, String), SwitchPort>>,
}

/// The first interface index used on a switch. The kernel reports carrier loss immediately only if a veth's index
/// differs from its peer's. With equal indexes, common in new namespaces, it takes up to a second.
const FIRST_IFINDEX: u32 = 1000;

impl Switch {
    /// Creates a switch without bridges.
    pub fn new(name: &str) -> Result<Self, HostError> {
        let host = Host::new(name)?;
        // Disable IPv6, so that the switch originates no traffic.
        host.set_sysctl("ipv6.conf.all.disable_ipv6", "1")?;
        host.set_sysctl("ipv6.conf.default.disable_ipv6", "1")?;
        for table in ["ip", "ip6", "arp"] {
            // Skip netfilter for bridged frames. A failure only costs speed; most machines lack this setting.
            let _slower = host.set_sysctl(&format!("bridge.bridge-nf-call-{table}tables"), "0");
        }
        Ok(Self {
            host,
            next_index: AtomicU32::new(FIRST_IFINDEX),
            bridges: Mutex::default(),
            ports: Mutex::default(),
        })
    }

    /// The host that contains the switch's bridges.
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// Adds a bridge, which is one broadcast domain, unless the switch has it already.
    pub fn add_bridge(&self, name: &str) -> Result<(), HostError> {
        if self.bridges.lock().insert(name.to_owned()) {
            self.host.apply(&[NetChange::AddBridge(name)])?;
        }
        Ok(())
    }

    /// Connects `host` to a bridge by a veth pair, with both ends up and offloads disabled on the host's end.
    pub fn connect(&self, host: &Host, plug: PortConfig<'_>) -> Result<SwitchPort, HostError> {
        let port = self.add_port(host, plug, |index| format!("p{index}"))?;
        self.restore_carriers([&port])?;
        host.disable_offloads(plug.device)?;
        host.apply(&[NetChange::Up(plug.device)])?;
        Ok(port)
    }

    /// Connects `host` to a bridge with the kernel's offloads and GRO. The port is named `HOST-DEVICE`, and is still down.
    pub fn connect_with_offloads(
        &self,
        host: &Host,
        plug: PortConfig<'_>,
    ) -> Result<SwitchPort, HostError> {
        let port = self.add_port(host, plug, |_| format!("{}-{}", host.name(), plug.device))?;
        host.enable_gro(plug.device)?;
        host.apply(&[NetChange::Up(plug.device)])?;
        Ok(port)
    }

    /// The port to which `device` of `host` is connected.
    pub fn port(&self, host: &Host, device: &str) -> Result<SwitchPort, HostError> {
        let port = self
            .ports_of(host)
            .into_iter()
            .find(|it| it.device == device);
        port.ok_or_else(|| host.missing(format!("switch port for {device}")))
    }

    /// All ports to which `host` is connected.
    pub fn ports_of(&self, host: &Host) -> Vec<SwitchPort> {
        let ports = self.ports.lock();
        let own = ports.iter().filter(|((name, _), _)| name == host.name());
        own.map(|(_, port)| port.clone()).collect()
    }

    fn add_port(
        &self,
        host: &Host,
        plug: PortConfig<'_>,
        name: impl FnOnce(u32) -> String,
    ) -> Result<SwitchPort, HostError> {
        let PortConfig {
            bridge,
            device,
            mac,
            unknown_unicast,
        } = plug;
        self.add_bridge(bridge)?;
        let index = self.next_index.fetch_add(1, Ordering::Relaxed);
        let name = name(index);
        self.host.apply(&[
            NetChange::Veth {
                local: VethEnd {
                    device: &name,
                    index: Some(index),
                    mac: None,
                },
                peer: VethEnd {
                    device,
                    index: None,
                    mac,
                },
                namespace: host.netns().as_fd(),
            },
            NetChange::JoinBridge {
                device: &name,
                bridge,
                unknown_unicast,
            },
        ])?;
        let port = SwitchPort {
            name,
            bridge: bridge.to_owned(),
            device: device.to_owned(),
            unknown_unicast,
        };
        let key = (host.name().to_owned(), device.to_owned());
        self.ports.lock().insert(key, port.clone());
        Ok(port)
    }

    /// Lets the link at `port` accept frames that the host's native XDP program redirects, as real NICs do.
    pub fn enable_xdp_redirect(&self, port: &SwitchPort) -> Result<(), HostError> {
        self.host.enable_gro(&port.name)
    }

    /// Sets a jumbo MTU on `port`, which prevents native XDP on the host's end of the link.
    pub fn allow_jumbo_frames(&self, port: &SwitchPort) -> Result<(), HostError> {
        self.host.apply(&[NetChange::Mtu(&port.name, JUMBO_MTU)])
    }

    /// Sets all `ports` down in one netlink batch, so that their hosts lose the carrier.
    pub fn cut_carriers<'a>(
        &self,
        ports: impl IntoIterator<Item = &'a SwitchPort>,
    ) -> Result<(), HostError> {
        let downs: Vec<_> = ports
            .into_iter()
            .map(|port| NetChange::Down(&port.name))
            .collect();
        self.host.apply(&downs)
    }

    /// Sets all `ports` up in one netlink batch.
    pub fn restore_carriers<'a>(
        &self,
        ports: impl IntoIterator<Item = &'a SwitchPort>,
    ) -> Result<(), HostError> {
        let ups: Vec<_> = ports
            .into_iter()
            .map(|it| NetChange::Up(&it.name))
            .collect();
        self.host.apply(&ups)
    }

    /// Cuts the link of `host` at `port`.
    pub fn cut(&self, host: &Host, port: &SwitchPort, cut: LinkFault) -> Result<(), HostError> {
        match cut {
            LinkFault::CarrierLoss => self.host.apply(&[NetChange::Down(&port.name)]),
            LinkFault::DeviceDown => host.apply(&[NetChange::Down(&port.device)]),
            LinkFault::SilentDrop => self.host.apply(&[NetChange::LeaveBridge(&port.name)]),
            LinkFault::MulticastBlocked => {
                self.host.apply(&[NetChange::BlockMulticast(&port.name)])
            }
        }
    }

    /// Moves `port` to another bridge.
    pub fn move_to_bridge(&self, port: &SwitchPort, bridge: &str) -> Result<(), HostError> {
        self.host.apply(&[NetChange::JoinBridge {
            device: &port.name,
            bridge,
            unknown_unicast: port.unknown_unicast,
        }])
    }

    /// Restores the link of `host` at `port` after any kind of fault. The host's IPv6 addresses and routes on the
    /// device do not survive [`LinkFault::DeviceDown`]: the kernel drops them.
    pub fn restore(&self, host: &Host, port: &SwitchPort) -> Result<(), HostError> {
        self.host.apply(&[
            NetChange::JoinBridge {
                device: &port.name,
                bridge: &port.bridge,
                unknown_unicast: port.unknown_unicast,
            },
            NetChange::Up(&port.name),
        ])?;
        host.apply(&[NetChange::Up(&port.device)])
    }
}

/// A direct veth link between two hosts.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DirectLink {
    device: String,
}

impl DirectLink {
    /// Connects two hosts by a veth pair named `device` at both ends, up and with offloads disabled.
    pub fn between(one: &Host, other: &Host, device: &str) -> Result<Self, HostError> {
        static CREATED_DIRECT_LINK_COUNT: AtomicU32 = AtomicU32::new(0);
        one.apply(&[NetChange::Veth {
            // See FIRST_IFINDEX.
            local: VethEnd {
                device,
                index: Some(
                    FIRST_IFINDEX + CREATED_DIRECT_LINK_COUNT.fetch_add(1, Ordering::Relaxed),
                ),
                mac: None,
            },
            peer: VethEnd {
                device,
                index: None,
                mac: None,
            },
            namespace: other.netns().as_fd(),
        }])?;
        for host in [one, other] {
            host.disable_offloads(device)?;
            host.apply(&[NetChange::Up(device)])?;
        }
        Ok(Self {
            device: device.to_owned(),
        })
    }

    /// Sets the wire down at `host`; the other end loses its carrier.
    pub fn cut(&self, host: &Host) -> Result<(), HostError> {
        host.apply(&[NetChange::Down(&self.device)])
    }

    /// Sets the wire up again at `host`, which undoes [`DirectLink::cut`] at that host.
    pub fn restore(&self, host: &Host) -> Result<(), HostError> {
        host.apply(&[NetChange::Up(&self.device)])
    }
}
