//! Configuration commits, their validation and their history.

pub(crate) mod commit;
pub(crate) mod history;
pub(crate) mod impact;
pub(crate) mod proposal;
