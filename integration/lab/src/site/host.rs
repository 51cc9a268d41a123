//! The description of a host: its links, addresses, routes and kernel settings.

use std::fmt::Display;

use types::MacAddr;

use crate::host::{Host, HostError, NetChange, UnknownUnicastPolicy};
use crate::link::{DirectLink, PortConfig, Switch};

/// The description of a host. Its parts take effect in the order in which they are added.
///
/// An address or a prefix is anything that prints as one, such as `"192.0.2.7/24"` or an `IpNet`.
#[derive(Clone, Debug)]
#[must_use]
pub struct HostSpec {
    name: String,
    parts: Vec<Part>,
    /// The device that [`HostSpec::address`] refers to.
    device: String,
    unknown_unicast: UnknownUnicastPolicy,
    keeps_offloads: bool,
}

#[derive(Clone, Debug)]
enum Part {
    Sysctl {
        setting: String,
        value: String,
    },
    Port {
        segment: String,
        device: String,
        mac: Option<MacAddr>,
        unknown_unicast: UnknownUnicastPolicy,
    },
    Cable {
        peer: Host,
        device: String,
    },
    Mac {
        device: String,
        mac: MacAddr,
    },
    Address {
        device: String,
        prefix: String,
    },
    Route {
        to: String,
        via: String,
    },
}

impl HostSpec {
    /// A host with only a loopback device.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            parts: Vec::new(),
            device: "lo".to_owned(),
            unknown_unicast: UnknownUnicastPolicy::Flood,
            keeps_offloads: false,
        }
    }

    /// The host's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Writes a kernel setting below `/proc/sys/net`, its path written with dots.
    pub fn sysctl(self, setting: &str, value: &str) -> Self {
        let (setting, value) = (setting.to_owned(), value.to_owned());
        self.with(Part::Sysctl { setting, value })
    }

    /// Enables IPv4 and IPv6 forwarding.
    pub fn forwarding(self) -> Self {
        self.sysctl("ipv4.ip_forward", "1")
            .sysctl("ipv6.conf.all.forwarding", "1")
    }

    /// Disables IPv6 on the devices that follow, so that they never get a link-local address.
    pub fn without_ipv6(self) -> Self {
        self.sysctl("ipv6.conf.default.disable_ipv6", "1")
    }

    /// Keeps the kernel's offloads on all ports, and enables GRO, as on a real machine.
    pub fn with_offloads(mut self) -> Self {
        self.keeps_offloads = true;
        self
    }

    /// Sets how the switch handles unknown unicast frames on the ports that follow. By default it floods them.
    pub fn unknown_unicast(mut self, policy: UnknownUnicastPolicy) -> Self {
        self.unknown_unicast = policy;
        self
    }

    /// Adds `device` with a link to `segment` of the switch, and selects it.
    pub fn port(self, segment: &str, device: &str) -> Self {
        let port = Part::Port {
            segment: segment.to_owned(),
            device: device.to_owned(),
            mac: None,
            unknown_unicast: self.unknown_unicast,
        };
        self.with(port).device(device)
    }

    /// Adds `device` with a direct link to the device of the same name on `peer`, and selects it.
    pub fn cable(self, peer: &Host, device: &str) -> Self {
        let cable = Part::Cable {
            peer: peer.clone(),
            device: device.to_owned(),
        };
        self.with(cable).device(device)
    }

    /// Selects an existing device, such as `lo`.
    pub fn device(mut self, device: &str) -> Self {
        device.clone_into(&mut self.device);
        self
    }

    /// Sets the MAC address of the selected device.
    pub fn mac(mut self, address: MacAddr) -> Self {
        // A port that is created with its address never sends a frame from another one.
        if let Some(Part::Port { device, mac, .. }) = self.parts.last_mut()
            && *device == self.device
        {
            *mac = Some(address);
            return self;
        }
        let (device, mac) = (self.device.clone(), address);
        self.with(Part::Mac { device, mac })
    }

    /// Adds an address to the selected device. Without a length it is a host prefix.
    pub fn address(self, prefix: impl Display) -> Self {
        let (device, prefix) = (self.device.clone(), prefix.to_string());
        self.with(Part::Address { device, prefix })
    }

    /// Adds several addresses to the selected device.
    pub fn addresses(self, prefixes: impl IntoIterator<Item: Display>) -> Self {
        prefixes.into_iter().fold(self, Self::address)
    }

    /// Adds a route to the prefix `to`.
    pub fn route(self, to: impl Display, via: impl Display) -> Self {
        let (to, via) = (to.to_string(), via.to_string());
        self.with(Part::Route { to, via })
    }

    /// Adds a default route for the address family of `via`.
    pub fn gateway(self, via: impl Display) -> Self {
        self.route("default", via)
    }

    /// Creates a host that has cables, but no ports.
    pub fn build(&self) -> Result<Host, HostError> {
        let host = Host::new(&self.name)?;
        self.apply(&host, None).map(|()| host)
    }

    /// Creates the host, with its ports on `switch`. The switch gains the segments that it lacks.
    pub fn build_on(&self, switch: &Switch) -> Result<Host, HostError> {
        let host = Host::new(&self.name)?;
        self.extend(&host, switch).map(|()| host)
    }

    /// Adds the described parts to an existing `host`.
    pub fn extend(&self, host: &Host, switch: &Switch) -> Result<(), HostError> {
        self.apply(host, Some(switch))
    }

    fn with(mut self, part: Part) -> Self {
        self.parts.push(part);
        self
    }

    fn apply(&self, host: &Host, switch: Option<&Switch>) -> Result<(), HostError> {
        self.parts.iter().try_for_each(|part| match part {
            Part::Sysctl { setting, value } => host.set_sysctl(setting, value),
            Part::Port {
                segment,
                device,
                mac,
                unknown_unicast,
            } => {
                let switch = switch.ok_or_else(|| host.missing(format!("switch for {device}")))?;
                let port = PortConfig {
                    bridge: segment,
                    device,
                    mac: *mac,
                    unknown_unicast: *unknown_unicast,
                };
                if self.keeps_offloads {
                    let port = switch.connect_with_offloads(host, port)?;
                    switch.restore_carriers([&port])
                } else {
                    switch.connect(host, port).map(drop)
                }
            }
            Part::Cable { peer, device } => DirectLink::between(peer, host, device).map(drop),
            Part::Mac { device, mac } => host.apply(&[NetChange::Mac(device, *mac)]),
            Part::Address { device, prefix } => host.add_address(device, prefix),
            Part::Route { to, via } => host.add_route(to, via),
        })
    }
}
