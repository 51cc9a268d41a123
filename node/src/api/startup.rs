//! The status that the API reports until the node has a configuration.

use context::identity::NodeIdentity;
use raft::{ControlGroupHandle, Health};

/// Returns a closure that explains why the node has no configuration yet and what the operator can do. Each call reads
/// the current state.
pub(crate) fn startup_status_provider(
    site: NodeIdentity,
    control: ControlGroupHandle,
) -> impl Fn() -> String + Send + Sync + 'static {
    move || {
        if control.state().config().is_some() {
            return format!("node {} is starting: try again in a moment", site.node);
        }
        let why = match (control.reason_not_yet_joined(), control.status().health) {
            (_, Health::Stopped(reason)) => reason,
            (Some(awaits), _) => awaits,
            (None, Health::Ok) => "none has been committed. Set 'configuration' in node.toml to a configuration file, and restart the \
             node"
                .to_owned(),
            (None, Health::Starting | Health::NoQuorum) => {
                "none has been committed, and there is no quorum: start the other members".to_owned()
            }
        };
        format!(
            "node {} is running but not forwarding, because it has no configuration yet: {why}",
            site.node
        )
    }
}
