//! Resets or refreshes BGP sessions on request.

use std::net::IpAddr;
use std::path::Path;

use crate::daemon::Daemon;
use crate::vty::{Vty, VtyError};

/// How a BGP session is reset.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum BgpResetMode {
    /// Close the BGP session with a Cease notification, and reconnect.
    Hard,
    /// Keep the BGP session, and exchange all routes again (route refresh, RFC 2918).
    Soft,
}

/// The error when bgpd fails to clear the BGP session with a neighbour.
#[derive(Debug, thiserror::Error)]
#[error("cannot clear the session with {0}: {1}")]
pub struct BgpResetError(IpAddr, VtyError);

/// Resets the BGP session with `neighbor`, through the bgpd whose socket is in `socket_dir`.
pub async fn reset_bgp_session(
    socket_dir: &Path,
    neighbor: IpAddr,
    reset: BgpResetMode,
) -> Result<(), BgpResetError> {
    let family = if neighbor.is_ipv4() { "ipv4" } else { "ipv6" };
    let soft = match reset {
        BgpResetMode::Hard => "",
        BgpResetMode::Soft => " soft",
    };
    let command = format!("clear bgp {family} unicast {neighbor}{soft}");
    let cleared = async {
        let mut vty = Vty::open(socket_dir, Daemon::Bgp).await?;
        vty.execute(&command).await
    };
    cleared
        .await
        .map_err(|error| BgpResetError(neighbor, error))
}
