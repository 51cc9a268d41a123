//! Tunnels against stock `wireguard-go`, strongSwan, OpenVPN and FreeRADIUS.

pub(crate) mod authority;
pub(crate) mod ikev2;
pub(crate) mod ipsec;
mod leaks;
pub(crate) mod openvpn;
pub(crate) mod radius;
pub(crate) mod routing;
mod topology;
pub(crate) mod uplinks;
pub(crate) mod wireguard;
