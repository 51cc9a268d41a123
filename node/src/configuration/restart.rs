//! Detects the one configuration change that needs a restart: a different list of redundancy groups.

use config::Valid;
use ha::verdict::RestartReason;

use crate::process::site::NodeIdentity;

/// The reason that a commit reports.
pub(crate) const WHAT: &str =
    "redundancy groups were added, removed, renamed or reordered since this node started";

/// The part of `next` that a node cannot apply if it started with the other configuration.
pub(crate) fn needed(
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
