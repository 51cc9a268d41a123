//! x

pub(crate) mod client;
pub(crate) mod format;
pub(crate) mod site;
pub(crate) mod threads;
