//! Query filters and the conversion of records into replies.

pub(crate) mod baselines;
pub(crate) mod flows;
pub mod stats;
pub mod view;
