//! Query filters and the conversion of records into replies.

pub(crate) mod baselines;
pub(crate) mod commit;
pub(crate) mod drill;
pub(crate) mod flows;
pub(crate) mod history;
pub mod stats;
pub mod view;
