//! Query filters and the conversion of records into replies.

pub(crate) mod baselines;
pub mod stats;
pub mod view;
