//! WireGuard and IPsec tunnels against stock `wireguard-go` and strongSwan peers.

pub(crate) mod ipsec;
pub(crate) mod routing;
mod topology;
pub(crate) mod uplinks;
pub(crate) mod wireguard;
