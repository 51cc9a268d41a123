//! Validated settings of the DHCP client.

use std::collections::BTreeMap;

/// The settings of the DHCP client on one interface.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DhcpClient {
    /// The configured client identifier (option 61).
    pub identifier: Option<Vec<u8>>,
    /// The encoded host name, vendor class and custom options, by option code.
    pub options: BTreeMap<u8, Vec<u8>>,
    /// Further codes for the parameter request list.
    pub requested_options: Vec<u8>,
    /// Whether the client probes a new address by ARP.
    pub arp_probes_new_address: bool,
    /// Whether the client requests and uses classless static routes.
    pub uses_classless_routes: bool,
    /// Whether the MTU of a lease lowers that of the interface.
    pub uses_leased_mtu: bool,
}
