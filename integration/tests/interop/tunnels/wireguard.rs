//! WireGuard tunnels.

pub(crate) const CASES: &[lab::harness::Case] = &[];
