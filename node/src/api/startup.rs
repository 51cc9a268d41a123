//! What operators hear of a node that has started and has no configuration yet.

use raft::{Control, Health};

use crate::process::site::Site;

/// Why there is none, and what to do about it, at the moment of each call.
pub(crate) fn waits_for(
    site: Site,
    control: Control,
) -> impl Fn() -> String + Send + Sync + 'static {
    move || {
        if control.state().config().is_some() {
            return format!("node {} is starting: ask again in a moment", site.node);
        }
        let why = match (control.awaits(), control.status().health) {
            (_, Health::Stopped(reason)) => reason,
            (Some(awaits), _) => awaits,
            (None, Health::Ok) => "nobody has committed one. Name a file with one as 'configuration' in node.toml, and start \
                                   the node again"
                .to_owned(),
            (None, Health::Starting | Health::NoQuorum) => {
                "the members have not agreed on one yet, and have no quorum: start the others".to_owned()
            }
        };
        format!(
            "node {} runs and forwards nothing, since it has no configuration yet: {why}",
            site.node
        )
    }
}
