//! The entry point of the control interface.

use std::sync::Arc;

use runtime::watch;

use crate::control::context::DataPlaneContext;
use crate::control::fabric::FabricHandle;
use crate::control::flows::FlowDiagnosticsHandle;
use crate::control::interfaces::InterfacesHandle;
use crate::control::nat_ports::NatPortsHandle;
use crate::control::neighbors::NeighborsHandle;
use crate::control::peer_paths::PeerPathsHandle;
use crate::control::ping::PingHandle;
use crate::control::punt::PuntHandle;
use crate::control::reconfigure::ConfigHandle;
use crate::control::replication::ReplicationHandle;
use crate::control::routes::RoutesHandle;
use crate::control::sessions::SessionsHandle;
use crate::control::status::StatusHandle;

/// The control interface of a running data plane. It is cheap to clone. Its methods return a narrower handle for each
/// area, such as sessions or routes.
#[derive(Clone)]
pub struct Handle(pub(crate) Arc<DataPlaneContext>);

impl Handle {
    /// Returns the handle that queries the session tables.
    pub fn sessions(&self) -> SessionsHandle<'_> {
        SessionsHandle(&self.0)
    }

    /// Returns the handle that traces flows, deletes sessions, and reads hit counts, drops and session records.
    pub fn flows(&self) -> FlowDiagnosticsHandle<'_> {
        FlowDiagnosticsHandle(&self.0)
    }

    /// Returns the handle that installs replicated state, and audits and repairs the session tables.
    pub fn replication(&self) -> ReplicationHandle<'_> {
        ReplicationHandle(&self.0)
    }

    /// Returns the handle that grants and revokes NAT port blocks, and reports port usage.
    pub fn nat_ports(&self) -> NatPortsHandle<'_> {
        NatPortsHandle(&self.0)
    }

    /// Returns the handle that publishes and reads the dynamic routing state.
    pub fn routes(&self) -> RoutesHandle<'_> {
        RoutesHandle(&self.0)
    }

    /// Returns the handle that reads counters and the state of workers, neighbours and peers.
    pub fn status(&self) -> StatusHandle<'_> {
        StatusHandle(&self.0)
    }

    /// Returns the handle that reads the state of interfaces and their devices.
    pub fn interfaces(&self) -> InterfacesHandle<'_> {
        InterfacesHandle(&self.0)
    }

    /// Returns the handle that removes entries from the neighbour cache.
    pub fn neighbors(&self) -> NeighborsHandle<'_> {
        NeighborsHandle(&self.0)
    }

    /// Returns the handle that reports lost carriers to the SVR paths, and replicates their state.
    pub fn peer_paths(&self) -> PeerPathsHandle<'_> {
        PeerPathsHandle(&self.0)
    }

    /// Returns the handle that sends ICMP echo requests.
    pub fn ping(&self) -> PingHandle<'_> {
        PingHandle(&self.0)
    }

    /// Returns the handle that starts the fabric and notifies it of link and role changes.
    pub const fn fabric(&self) -> FabricHandle<'_> {
        FabricHandle(&self.0)
    }

    /// Returns the handle that applies configuration and device changes.
    pub fn config(&self) -> ConfigHandle<'_> {
        ConfigHandle(&self.0)
    }

    /// Returns a receiver that wakes at each change of the running configuration or its devices.
    pub fn topology_changes(&self) -> watch::Receiver<()> {
        self.0.topology_changes.subscribe()
    }

    /// Returns a receiver that wakes at each change of the dynamic routes or of the state of next hops.
    pub fn routing_changes(&self) -> watch::Receiver<()> {
        self.0.routing_changes.subscribe()
    }

    /// Returns the handle through which local services receive and send packets.
    pub fn punt(&self) -> PuntHandle {
        PuntHandle(Arc::clone(&self.0))
    }
}
