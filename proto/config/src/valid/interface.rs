//! What follows from the settings of a port.

use types::{MacAddr, Vrid};

use super::{Address, DeviceInterface, NetworkInterface, Vrrp};

impl DeviceInterface {
    /// The name prefix of the data plane's end of the veth pair of a `type host` interface. The global interface ID
    /// completes the name.
    pub const DATA_PLANE_VETH_PREFIX: &str = "tandem-h";

    /// Whether the port's addresses are virtual and fail over between the nodes.
    pub const fn is_shared(&self) -> bool {
        self.vrrp.is_some()
    }

    /// Whether the node creates the Linux device itself, as it does for host interfaces and tunnels.
    pub const fn is_created_by_node(&self) -> bool {
        self.host_veth_name.is_some() || self.is_tunnel
    }

    /// The network-interface that carries VRRP advertisements. `None` if the device is not shared, or has no
    /// source address for them and so only follows its redundancy-group.
    pub fn vrrp_advertising_interface(&self) -> Option<&NetworkInterface> {
        let named = self.vrrp?.vlan;
        let lowest = |can_send: fn(&Address) -> bool| {
            let interfaces = self.network_interfaces.iter();
            let allowed = interfaces.filter(|it| named.is_none_or(|vlan| vlan == it.vlan));
            let usable = allowed.filter(|interface| {
                let mut addresses = interface.addresses.iter();
                addresses.any(|it| can_send(it) && it.origin == super::Origin::Configured)
            });
            usable.min_by_key(|it| it.vlan)
        };
        lowest(|it| it.interface.utility.is_some())
            .or_else(|| lowest(|it| it.interface.ip.is_ipv6()))
    }

    /// The MAC address that IPv4 neighbours learn; `None` means the device's own.
    pub fn virtual_mac_v4(&self) -> Option<MacAddr> {
        self.virtual_mac(MacAddr::vrrp_v4)
    }

    /// The MAC address that IPv6 neighbours learn; `None` means the device's own.
    pub fn virtual_mac_v6(&self) -> Option<MacAddr> {
        self.virtual_mac(MacAddr::vrrp_v6)
    }

    fn virtual_mac(&self, usual: impl FnOnce(Vrid) -> MacAddr) -> Option<MacAddr> {
        let vrrp = self.vrrp.filter(|vrrp| !vrrp.use_physical_mac)?;
        Some(self.custom_virtual_mac.unwrap_or_else(|| usual(vrrp.vrid)))
    }
}

impl Vrrp {
    /// The priority of the VRRP address owner (RFC 9568 §5.2.4).
    pub const OWNER_PRIORITY: u8 = 255;
}
