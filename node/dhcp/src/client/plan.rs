//! The settings of one DHCP client, and the choice of its identifier.

use config::valid::{DeviceInterface, DhcpClient, NetworkInterface, Router};
use types::{Giid, MacAddr};

use super::{ClientIdentity, Lease};

/// The settings of the DHCP client on one interface.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ClientPlan {
    /// Whether the interface is an uplink whose lease gives it no route.
    pub(crate) is_uplink_without_route: bool,
    interface: Giid,
    settings: DhcpClient,
    /// The identifier that derives from the virtual MAC address or, without one, from the router's name.
    interface_id: Vec<u8>,
    /// Whether the virtual MAC address is configured. It is then unique, and may be that of a replaced router.
    has_configured_mac: bool,
}

impl ClientPlan {
    pub(crate) fn new(
        router: &Router,
        device: &DeviceInterface,
        interface: &NetworkInterface,
    ) -> Self {
        let mac = device.virtual_mac_v4();
        Self {
            is_uplink_without_route: router.has_source_nat_but_no_route(interface),
            interface: interface.giid,
            settings: interface.dhcp_client.clone(),
            // Both nodes must send the same identifier, even from different MAC addresses.
            interface_id: match mac {
                Some(mac) => [&[1][..], &mac.0].concat(),
                None => format!("\0{}-{}", router.name, interface.giid.0).into_bytes(),
            },
            has_configured_mac: mac.is_some() && device.custom_virtual_mac.is_some(),
        }
    }

    /// Returns the client identifier (option 61), and whether the default identifier derives from the cluster's name.
    /// That choice is taken from the `last` lease if there is one, so an interface keeps the identifier of its first
    /// lease.
    pub(crate) fn select_client_id(
        &self,
        last: Option<&Lease>,
        cluster_name: &str,
    ) -> (Vec<u8>, bool) {
        let has_cluster_id = last.is_none_or(|lease| lease.details.has_cluster_id);
        let id = match &self.settings.identifier {
            Some(configured) => configured.clone(),
            None if has_cluster_id && !self.has_configured_mac => {
                format!("\0{cluster_name}-{}", self.interface.0).into_bytes()
            }
            None => self.interface_id.clone(),
        };
        (id, has_cluster_id)
    }

    /// The identity of a client with the source address `mac`, and the result of [`ClientPlan::select_client_id`].
    pub(crate) fn identity(
        &self,
        mac: MacAddr,
        (id, uses_cluster_client_id): (Vec<u8>, bool),
    ) -> ClientIdentity {
        ClientIdentity {
            mac,
            id,
            uses_cluster_client_id,
            settings: self.settings.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::net::Ipv4Addr;

    use super::*;
    use crate::client::LeaseDetails;

    fn stored_lease(has_cluster_id: bool) -> Lease {
        Lease {
            address: "203.0.113.50/24".parse().unwrap(),
            gateway: None,
            resolvers: Vec::new(),
            server: Ipv4Addr::new(203, 0, 113, 10),
            next_hop: MacAddr([4; 6]),
            renews_ms: 0,
            rebinds_ms: 0,
            expires_ms: 0,
            details: LeaseDetails {
                has_cluster_id,
                ..LeaseDetails::default()
            },
        }
    }

    #[test]
    fn a_new_client_uses_the_cluster_name_and_an_existing_one_keeps_its_identifier() {
        let mut plan = ClientPlan {
            is_uplink_without_route: false,
            interface: Giid(2),
            settings: DhcpClient {
                identifier: None,
                options: BTreeMap::new(),
                requested_options: Vec::new(),
                arp_probes_new_address: true,
                uses_classless_routes: true,
                uses_leased_mtu: true,
            },
            interface_id: b"interface".to_vec(),
            has_configured_mac: false,
        };
        let id = |plan: &ClientPlan, recorded: Option<bool>, cluster: &str| {
            let last = recorded.map(stored_lease);
            String::from_utf8(plan.select_client_id(last.as_ref(), cluster).0).unwrap()
        };
        assert_eq!(id(&plan, None, "east"), "\0east-2");
        assert_eq!(id(&plan, None, "west"), "\0west-2");
        assert_eq!(id(&plan, Some(true), "west"), "\0west-2");
        assert_eq!(id(&plan, Some(false), "west"), "interface");
        plan.has_configured_mac = true;
        assert_eq!(id(&plan, None, "west"), "interface");
        plan.settings.identifier = Some(b"own".to_vec());
        assert_eq!(id(&plan, Some(false), "west"), "own");
    }
}
