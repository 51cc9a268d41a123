//! Actors around the machines that workers do not run themselves.

mod gateway_probes;
mod membership;
pub(crate) mod neighbor;
