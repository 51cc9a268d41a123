//! x

pub(crate) mod assembly;
pub(crate) mod start;
