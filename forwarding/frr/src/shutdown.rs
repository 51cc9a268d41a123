//! Shuts a protocol down and notifies its neighbours, so that they withdraw this router's routes.

use std::path::Path;
use std::time::Duration;

use runtime::Clock;

use crate::daemon::Daemon;
use crate::vty::Vty;

/// For a daemon to take the order.
const COMMAND_TIMEOUT: Duration = Duration::from_millis(500);
/// For its last words to leave.
const SHUTDOWN_DELAY: Duration = Duration::from_millis(200);

/// Has `daemons`, whose sockets are in `home`, end their sessions: BGP by a Cease (RFC 4486 §4), OSPF by flushing its LSAs
/// (RFC 2328 §14.1). Of one that does not answer the neighbours learn by their timers.
pub async fn take_leave(home: &Path, daemons: &[Daemon], clock: Clock) {
    let mut has_spoken = false;
    for &daemon in daemons {
        let lines: &[&str] = match daemon {
            Daemon::Bgp => &["router bgp", "bgp shutdown"],
            Daemon::Ospf => &["no router ospf"],
            Daemon::Ospf6 => &["no router ospf6"],
            Daemon::Mgmt | Daemon::Zebra | Daemon::Static | Daemon::Bfd | Daemon::Pim => continue,
        };
        let lines: Vec<_> = lines.iter().map(|&line| line.to_owned()).collect();
        let told = async { Vty::open(home, daemon).await?.configure(&lines).await };
        match tokio::time::timeout(COMMAND_TIMEOUT, told).await {
            Ok(Ok(())) => has_spoken = true,
            failure => tracing::warn!(
                ?failure,
                "{daemon} could not notify its neighbours of the shutdown"
            ),
        }
    }
    if has_spoken {
        clock.wait_until(Some(clock.now() + SHUTDOWN_DELAY)).await;
    }
}
