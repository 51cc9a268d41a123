//! x

use types::Name;
use vrrp::Tracked;

/// What is known of one condition.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Found {
    pub(crate) group: Name,
    /// As operators read it.
    pub(crate) name: String,
    pub(crate) tracked: Tracked,
}
