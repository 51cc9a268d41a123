//! Detects the one configuration change that needs a restart: a different list of redundancy groups.

use config::Valid;
use context::identity::NodeIdentity;
use ha::verdict::RestartReason;

/// The reason that a commit reply gives when the change needs a restart.
pub(crate) const RESTART_REASON_TEXT: &str =
    "redundancy groups were added, removed, renamed or reordered since this node started";

/// Why a node that started with the configuration `started_with` must restart to apply `next`, or `None` if it need
/// not.
pub(crate) fn restart_reason(
    started_with: &Valid,
    next: &Valid,
    site: &NodeIdentity,
) -> Option<RestartReason> {
    let running = &started_with.router(&site.router)?.redundancy_groups;
    let wanted = &next.router(&site.router)?.redundancy_groups;
    let names = running.iter().map(|it| &it.name);
    if names.eq(wanted.iter().map(|it| &it.name)) {
        None
    } else if running.is_empty() {
        Some(RestartReason::Addresses)
    } else if running.len().max(wanted.len()) > 1 {
        Some(RestartReason::Groups)
    } else {
        Some(RestartReason::Settings)
    }
}
