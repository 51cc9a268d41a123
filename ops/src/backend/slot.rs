//! Holds the API's backend. The socket opens at startup, and the node fills the slot once it has a
//! configuration.

use std::fmt;
use std::sync::{Arc, OnceLock};

use tonic::Status;

use super::management::ManagementPort;
use super::ports::Node;
use crate::query::baselines::Baselines;

/// The slot for the node that answers API calls. While it is empty, calls fail with the reason that startup
/// is waiting.
#[derive(Clone)]
pub struct NodeSlot {
    node: Arc<OnceLock<Arc<dyn Node>>>,
    wait_reason: Arc<dyn Fn() -> String + Send + Sync>,
    pub(crate) cleared: Baselines,
}

impl fmt::Debug for NodeSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_taken = self.node.get().is_some();
        f.debug_struct("Place")
            .field("is_taken", &is_taken)
            .finish_non_exhaustive()
    }
}

impl NodeSlot {
    /// Creates an empty slot. `wait_reason` explains why startup is waiting and what an operator can do.
    pub fn empty(wait_reason: impl Fn() -> String + Send + Sync + 'static) -> Self {
        Self {
            node: Arc::default(),
            wait_reason: Arc::new(wait_reason),
            cleared: Baselines::default(),
        }
    }

    /// Installs `node` as the backend for all later calls. Does nothing if the slot is already filled.
    pub fn fill(&self, node: impl Node) {
        let _first = self.node.get_or_init(|| Arc::new(node));
    }

    pub(crate) fn node(&self) -> Result<&dyn Node, Status> {
        let node = self.node.get();
        node.map(AsRef::as_ref)
            .ok_or_else(|| Status::unavailable((self.wait_reason)()))
    }

    pub(crate) fn management(&self) -> Result<&dyn ManagementPort, Status> {
        let port = self.node()?.management_port();
        port.ok_or_else(|| {
            Status::unimplemented("this process does not provide the management service")
        })
    }
}

impl<N: Node> From<N> for NodeSlot {
    fn from(node: N) -> Self {
        let slot = Self::empty(String::new);
        slot.fill(node);
        slot
    }
}
