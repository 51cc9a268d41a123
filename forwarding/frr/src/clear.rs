//! Resets or refreshes BGP sessions on request.

use std::net::IpAddr;
use std::path::Path;

use crate::daemon::Daemon;
use crate::vty::{Vty, VtyError};

/// What to do with a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Reset {
    /// Close it with a Cease, and reconnect.
    Hard,
    /// Keep it, and exchange all routes again (RFC 2918).
    Soft,
}

/// bgpd did not carry out the request.
#[derive(Debug, thiserror::Error)]
#[error("cannot clear the session with {0}: {1}")]
pub struct ClearError(IpAddr, VtyError);

/// Clears the session with `neighbor` in the bgpd whose socket is in `home`.
pub async fn clear_bgp(home: &Path, neighbor: IpAddr, reset: Reset) -> Result<(), ClearError> {
    let family = if neighbor.is_ipv4() { "ipv4" } else { "ipv6" };
    let soft = if reset == Reset::Soft { " soft" } else { "" };
    let command = format!("clear bgp {family} unicast {neighbor}{soft}");
    let cleared = async { Vty::open(home, Daemon::Bgp).await?.execute(&command).await };
    cleared.await.map_err(|error| ClearError(neighbor, error))
}
