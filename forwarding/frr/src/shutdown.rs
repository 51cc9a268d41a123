//! Shuts a protocol down and notifies its neighbours, so that they withdraw this router's routes.

use std::path::Path;
use std::time::Duration;

use runtime::Clock;

use crate::daemon::Daemon;
use crate::vty::Vty;

/// The time limit for a daemon to accept the shutdown command.
const COMMAND_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the daemons are given to send their final messages to neighbours after a protocol shutdown.
const WAIT_FOR_FINAL_MESSAGES: Duration = Duration::from_millis(200);

/// Makes `daemons`, whose sockets are in `home`, end their sessions: BGP by a Cease (RFC 4486 §4), OSPF by flushing its
/// LSAs (RFC 2328 §14.1). If a daemon does not reply, its neighbours detect the loss by timeout.
pub async fn shut_down_protocols(home: &Path, daemons: &[Daemon], clock: Clock) {
    let mut any_succeeded = false;
    for &daemon in daemons {
        let lines: &[&str] = match daemon {
            Daemon::Bgp => &["router bgp", "bgp shutdown"],
            Daemon::Ospf => &["no router ospf"],
            Daemon::Ospf6 => &["no router ospf6"],
            Daemon::Mgmt | Daemon::Zebra | Daemon::Static | Daemon::Bfd | Daemon::Pim => continue,
        };
        let lines: Vec<_> = lines.iter().map(|&line| line.to_owned()).collect();
        let request = async { Vty::open(home, daemon).await?.configure(&lines).await };
        match tokio::time::timeout(COMMAND_TIMEOUT, request).await {
            Ok(Ok(())) => any_succeeded = true,
            failure => tracing::warn!(
                ?failure,
                "{daemon} could not notify its neighbours of the shutdown"
            ),
        }
    }
    if any_succeeded {
        clock
            .wait_until(Some(clock.now() + WAIT_FOR_FINAL_MESSAGES))
            .await;
    }
}
