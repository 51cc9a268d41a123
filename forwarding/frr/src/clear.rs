//! Resets or refreshes BGP sessions, on request or after a BFD failure.

use std::net::IpAddr;
use std::path::Path;

use crate::daemon::Daemon;
use crate::observation::json_members;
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

/// Resets the BGP session with `neighbor` if it has a connection. An idle session is left alone, because a reset would
/// also end the wait that follows an exceeded prefix limit.
pub async fn close_open_bgp_session(
    socket_dir: &Path,
    neighbor: IpAddr,
) -> Result<(), BgpResetError> {
    let query = async {
        let mut vty = Vty::open(socket_dir, Daemon::Bgp).await?;
        vty.show(&format!("bgp neighbors {neighbor}")).await
    };
    let reply = query
        .await
        .map_err(|error| BgpResetError(neighbor, error))?;
    let is_open = json_members(&reply)
        .filter_map(|(_, it)| it.get("bgpState")?.as_str())
        .any(|state| state == "Established" || state.starts_with("Open"));
    if is_open {
        reset_bgp_session(socket_dir, neighbor, BgpResetMode::Hard).await?;
    }
    Ok(())
}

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
