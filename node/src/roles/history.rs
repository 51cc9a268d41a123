//! x

pub(crate) mod recorder;
pub(crate) mod session_loss;
pub(crate) mod timeline;
