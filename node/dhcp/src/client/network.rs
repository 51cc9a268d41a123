//! What the DHCP clients need to know about the cluster and their uplinks.

use std::net::Ipv4Addr;

use types::Giid;
use wire::arp::HostAddresses;

/// The measured state of an uplink, from the best to the worst.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum UplinkHealth {
    /// No failure is known.
    Working,
    /// The gateway answers, but the probes of a service path fail.
    ProbesFail,
    /// The gateway does not answer ARP requests.
    GatewayDown,
}

impl UplinkHealth {
    /// How often a client verifies its lease while the uplink is in this state.
    pub(super) const fn lease_verify_interval_ms(self) -> Option<u64> {
        match self {
            Self::Working => None,
            Self::ProbesFail => Some(60_000),
            Self::GatewayDown => Some(10_000),
        }
    }
}

/// The DHCP clients' interface to the rest of the node. No method blocks.
pub trait ClientNetwork {
    /// The cluster's name, which is the same on both nodes.
    fn cluster_name(&self) -> &str;
    /// The state of the uplink `interface`, whose lease names `gateway`.
    fn uplink_health(&self, interface: Giid, gateway: Option<Ipv4Addr>) -> UplinkHealth;
    /// Starts or stops collecting ARP replies.
    fn listen_for_arp(&mut self, is_needed: bool);
    /// The interface and sender of each ARP reply since the last call.
    fn arp_replies(&mut self) -> Vec<(Giid, HostAddresses)>;
}
