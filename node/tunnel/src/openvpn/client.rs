//! Decides when and where an OpenVPN client connects, and why it is down. It performs no I/O.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use runtime::Clock;
use types::Instant;

use super::management::Notice;
use crate::{AssignedAddresses, Desired, DownReason, PeerStatus};

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A server may lock an account after many wrong passwords.
const RETRY_DELAY_AFTER_REFUSAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Client {
    /// Whether the daemon waits for `hold release`.
    is_held: bool,
    retry_at: Instant,
    /// The server of the current attempt or connection.
    server: Option<SocketAddr>,
    failed_attempts: usize,
    failure: Option<(DownReason, &'static str)>,
    /// The assigned addresses and the status, while the client is connected.
    connection: Option<(Vec<IpAddr>, PeerStatus)>,
}

/// The addresses of the servers that an uplink can reach, beginning with the one that worked last.
fn servers(desired: &Desired) -> Vec<SocketAddr> {
    let Some(settings) = desired.tunnel.openvpn_client() else {
        return Vec::new();
    };
    let addresses = settings
        .remote_addresses
        .iter()
        .flat_map(|it| desired.addresses_of(it));
    let reachable = addresses.filter(|ip| {
        desired
            .local_addresses
            .iter()
            .any(|it| it.is_ipv4() == ip.is_ipv4())
    });
    let mut servers: Vec<_> = reachable
        .map(|it| SocketAddr::new(*it, settings.remote_port))
        .collect();
    servers.sort_by_key(|it| desired.last_endpoints.get(&desired.tunnel.name) != Some(it));
    servers
}

impl Client {
    pub(super) fn forget_connection(&mut self) {
        *self = Self {
            is_held: self.is_held,
            ..Self::default()
        };
    }

    /// The command that starts an attempt, if one is due, or that leaves a server that is no longer configured.
    pub(super) fn release(&mut self, desired: &Desired, now: Instant) -> Option<String> {
        let servers = servers(desired);
        if !servers.is_empty()
            && self.connection.is_some()
            && self.server.is_some_and(|it| !servers.contains(&it))
        {
            self.connection = None;
            return Some("signal SIGUSR1".to_owned());
        }
        if !self.is_held || desired.activation.is_none() || now < self.retry_at {
            return None;
        }
        self.server = Some(*servers.get(self.failed_attempts.checked_rem(servers.len())?)?);
        self.is_held = false;
        Some("hold release".to_owned())
    }

    /// Returns the command that answers `notice`.
    pub(super) fn handle(
        &mut self,
        notice: Notice,
        desired: &Desired,
        clock: Clock,
    ) -> Option<String> {
        match notice {
            Notice::Hold => (self.is_held, self.connection) = (true, None),
            Notice::RemoteWanted => {
                return Some(self.server.map_or_else(
                    || "signal SIGUSR1".to_owned(),
                    |it| format!("remote MOD {} {}", it.ip(), it.port()),
                ));
            }
            Notice::Connected(addresses) => {
                let status = PeerStatus {
                    endpoint: self.server,
                    last_handshake_unix_ms: Some(clock.unix_millis()),
                    ..PeerStatus::new(desired.tunnel.name.as_str(), None, "")
                };
                (self.connection, self.failure, self.failed_attempts) =
                    (Some((addresses, status)), None, 0);
            }
            Notice::Reconnecting(reason) => self.record_failure(&reason, clock.now()),
            Notice::Traffic { received, sent, .. } => {
                if let Some((_, status)) = &mut self.connection {
                    (status.received_bytes, status.sent_bytes) = (received, sent);
                }
            }
            Notice::Client(..) => {}
        }
        None
    }

    fn record_failure(&mut self, reason: &str, now: Instant) {
        let was_connected = self.connection.take().is_some();
        let failure = match reason {
            "SIGUSR1" => return,
            _ if reason.starts_with("auth-") => (
                DownReason::WrongKey,
                "the server refused the user name or password, or has no cipher in common",
            ),
            "tls-error" => (
                DownReason::WrongKey,
                "the TLS handshake failed; check both certificates and remote-id",
            ),
            "process-push-msg-failed" => (
                DownReason::NoCommonProposal,
                "the server requires another cipher, or compression",
            ),
            _ if was_connected => return,
            _ => (
                DownReason::NoReply,
                "a server also ignores a client with another tls-key or digest",
            ),
        };
        self.retry_at = now
            + if failure.0 == DownReason::NoReply {
                RETRY_DELAY
            } else {
                RETRY_DELAY_AFTER_REFUSAL
            };
        (self.failure, self.failed_attempts) = (Some(failure), self.failed_attempts + 1);
    }

    pub(super) fn addresses(&self) -> Option<AssignedAddresses> {
        self.connection
            .as_ref()
            .map(|it| [(String::new(), it.0.clone())].into())
    }

    pub(super) fn status(&self, desired: &Desired) -> PeerStatus {
        let is_resolved = desired
            .tunnel
            .remote_hosts()
            .any(|it| !desired.addresses_of(it).is_empty());
        let (reason, detail) = match &self.connection {
            Some((_, status)) => return status.clone(),
            None if !is_resolved => (DownReason::Unresolved, ""),
            None if servers(desired).is_empty() => (DownReason::NoUplink, ""),
            None => self.failure.unwrap_or((DownReason::Connecting, "")),
        };
        PeerStatus {
            endpoint: self.server,
            ..PeerStatus::new(desired.tunnel.name.as_str(), Some(reason), detail)
        }
    }
}
