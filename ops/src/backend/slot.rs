//! Holds the API's backend. The socket opens at startup, and the node fills the slot once it has a
//! configuration.

use std::fmt;
use std::sync::{Arc, OnceLock};

use tonic::Status;

use super::handler::Handlers;
use super::ports::Node;
use crate::query::baselines::CounterBaselines;

/// Holds the node that answers API calls, once it has started. Until then, calls fail with an error that says what the
/// startup is waiting for.
#[derive(Clone)]
pub struct BackendSlot {
    installed: Arc<OnceLock<InstalledBackend>>,
    wait_reason: Arc<dyn Fn() -> String + Send + Sync>,
    pub(crate) counter_baselines: CounterBaselines,
}

pub(crate) struct InstalledBackend {
    pub(crate) node: Arc<dyn Node>,
    pub(crate) handlers: Handlers,
}

impl fmt::Debug for BackendSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeSlot")
            .field("is_filled", &self.installed.get().is_some())
            .finish_non_exhaustive()
    }
}

impl BackendSlot {
    /// Creates an empty slot. `wait_reason` explains why startup is waiting and what an operator can do.
    pub fn empty(wait_reason: impl Fn() -> String + Send + Sync + 'static) -> Self {
        Self {
            installed: Arc::default(),
            wait_reason: Arc::new(wait_reason),
            counter_baselines: CounterBaselines::default(),
        }
    }

    /// Installs `node` as the backend for all later calls. Does nothing if the slot is already filled.
    pub fn install<N: Node>(&self, node: N) {
        let node = Arc::new(node);
        let handlers = N::handlers(&node);
        let _first = self.installed.set(InstalledBackend { node, handlers });
    }

    pub(crate) fn backend(&self) -> Result<&InstalledBackend, Status> {
        let installed = self.installed.get();
        installed.ok_or_else(|| Status::unavailable((self.wait_reason)()))
    }
}

impl<N: Node> From<N> for BackendSlot {
    fn from(node: N) -> Self {
        let slot = Self::empty(String::new);
        slot.install(node);
        slot
    }
}
