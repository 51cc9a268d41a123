//! Records role changes, their timing and the sessions that they lost.

pub(crate) mod recorder;
pub(crate) mod session_loss;
