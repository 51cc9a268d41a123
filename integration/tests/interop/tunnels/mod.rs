//! WireGuard and IPsec tunnels against stock `wireguard-go` and strongSwan peers.

mod topology;
pub(crate) mod uplinks;
pub(crate) mod wireguard;
