//! The inputs of a tunnel's actor.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use config::valid::{Tunnel, TunnelHost};
use runtime::{Clock, watch};
use types::Name;

use crate::TunnelStatus;
use crate::radius::RadiusClient;

/// The addresses of the users who have no fixed ones, by their names in lower case. An OpenVPN client has one entry,
/// under the empty name.
pub type AssignedAddresses = BTreeMap<String, Vec<IpAddr>>;

/// The channels between the node and a tunnel's actor. The actor ends when `desired` closes.
pub struct TunnelContext {
    /// The node's clock.
    pub clock: Clock,
    /// The way to RADIUS servers.
    pub network: Arc<dyn remote::Network>,
    /// What the tunnel should do. Its protocol and global ID never change.
    pub desired: watch::Receiver<Desired>,
    /// What the tunnel does.
    pub status: watch::Sender<TunnelStatus>,
}

impl TunnelContext {
    /// Publishes the `status` for `desired`, and checks RADIUS if this node is newly active or has new servers.
    pub(crate) fn publish(
        &self,
        status: TunnelStatus,
        previous: Option<&Desired>,
        desired: &Desired,
        radius: Option<&RadiusClient>,
    ) {
        let has_probed = |client: &RadiusClient| {
            previous.is_some_and(|it| {
                it.activation == desired.activation
                    && it.tunnel.remote_access().and_then(|it| it.radius.as_ref())
                        == Some(client.settings())
            })
        };
        if let Some(client) = radius.filter(|it| desired.activation.is_some() && !has_probed(it)) {
            client.probe();
        }
        // The node discards the states of changed peers, and waits for new ones.
        if previous.is_none_or(|it| it.tunnel != desired.tunnel) || *self.status.get() != status {
            self.status.send(status);
        }
    }
}

/// The state that a tunnel's actor must bring about.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Desired {
    /// The committed settings.
    pub tunnel: Tunnel,
    /// `Some` while this node forwards the tunnel's packets. Each new value requires new handshakes with all peers,
    /// and `None` requires that the traffic keys are discarded.
    pub activation: Option<u64>,
    /// The addresses of the uplink that the tunnel should use now, at most one of each IP version. For a remote end on
    /// a connected subnet, that subnet's interface is the uplink.
    pub local_addresses: Vec<IpAddr>,
    /// The addresses of the host names in `tunnel`. An outdated address stays listed for some time.
    pub resolved_hosts: BTreeMap<String, Vec<IpAddr>>,
    /// Where either node last had a handshake with each peer, by [`crate::PeerStatus::name`].
    pub last_endpoints: BTreeMap<Name, SocketAddr>,
    /// The last [`TunnelStatus::addresses`] of an active node.
    pub last_addresses: AssignedAddresses,
}

impl Desired {
    /// The known addresses of `host`.
    pub fn addresses_of<'a>(&'a self, host: &'a TunnelHost) -> &'a [IpAddr] {
        match host {
            TunnelHost::Address(ip) => core::slice::from_ref(ip),
            TunnelHost::Name(name) => self.resolved_hosts.get(name).map_or(&[], Vec::as_slice),
        }
    }
}
