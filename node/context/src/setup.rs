//! The means with which a feature starts its actors and replicates its state.

use runtime::{Actor, Subsystem};

use crate::node::NodeContext;
use crate::peer::replicated::{self, Replicated};
use crate::peer::replicator::{ReplicationStream, Replicator};
use crate::peer::server::PeerHandlers;

/// The node while it starts its features.
pub struct Setup<'a> {
    pub node: &'a NodeContext,
    pub subsystem: &'a mut Subsystem,
    pub replicator: &'a Replicator,
    pub peer_handlers: &'a mut PeerHandlers,
}

impl Setup<'_> {
    /// Runs `actor` on the node's runtime. `tandem show processors` lists it under `name`.
    pub fn spawn(&mut self, name: &'static str, actor: impl Actor) {
        self.subsystem.spawn_actor(name, self.node.clock, actor);
    }

    /// Runs `actor` on the new thread `thread_name`, in a runtime of its own, so that no other task can delay it.
    pub fn spawn_on_thread(
        &mut self,
        name: &'static str,
        thread_name: &'static str,
        actor: impl Actor,
    ) -> std::io::Result<()> {
        let (actors, shutdown) = (self.subsystem.actors(), self.subsystem.shutdown());
        let run = actors.run(name, self.node.clock, actor, shutdown);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        self.subsystem
            .spawn_thread(thread_name, move |_| runtime.block_on(run))
    }

    /// Sends `state` to the other node whenever it changes, and merges what that node sends.
    pub fn replicate(&mut self, state: impl Replicated) {
        replicated::start(self, state);
    }

    /// Drives a stream that defines its own exchange, for state that is too large to be sent whole.
    pub fn stream(&mut self, stream: impl ReplicationStream) {
        self.replicator.spawn_stream(stream, self.subsystem);
    }
}
