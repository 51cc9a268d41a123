//! Configuration commits, their validation and their history.

pub(crate) mod applied;
pub(crate) mod commit;
pub(crate) mod confirmation;
pub(crate) mod history;
pub(crate) mod impact;
pub(crate) mod preview;
pub(crate) mod proposal;
pub(crate) mod queue;
pub(crate) mod schema;
mod session_impact;
