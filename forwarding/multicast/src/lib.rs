//! Multicast routing state and the mDNS relay, without sockets or a clock.
//!
//! ```text
//!  reports ─► policy ─► memberships ─┬─► reports to the upstream interface, or to pimd
//!                                    ├─► Table, for the session processors
//!  pimd ───────────────► PIM routes ─┴─► Snapshot, for the other node
//! ```

mod channel;
mod mdns;
mod pim;
mod plan;
mod querier;
mod reporter;
mod router;
mod table;

pub use channel::{Channel, is_routable_group};
pub use mdns::{MdnsLink, MdnsRelay};
pub use pim::{PimRoute, PimState};
pub use plan::{Family, GroupRangePolicy, Link, LinkPlan, PimPlan, Plan};
pub use querier::{Membership, Querier};
pub use router::{Output, Router, Snapshot};
pub use table::{Route, Table};

#[cfg(test)]
mod tests;
