//! Decides when and where the active node initiates, and why its tunnel is down. It performs no I/O.
//!
//! charon gives up after a refusal, and knows only one address of the peer, so all retries start here.

#[cfg(test)]
mod tests;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use types::Instant;

use super::connection::Selectors;
use super::sa::{IkeSa, Phase};
use crate::DownReason;

pub(super) const IKE_PORT: u16 = 500;
pub(super) const NAT_T_PORT: u16 = 4500;

/// How long one path may leave `IKE_SA_INIT` unanswered.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// The first interval between attempts. A peer that has deleted the SAs also has this long to replace them.
const MIN_RETRY_INTERVAL: Duration = Duration::from_secs(1);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// How long a refusal is reported in preference to silence. A peer behind a NAT can cause both at once.
const REFUSAL_HOLD_TIME: Duration = Duration::from_secs(30);

/// The ends of an IKE exchange.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Path {
    pub(super) local: IpAddr,
    pub(super) remote: SocketAddr,
}

/// The addresses that a tunnel may use.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Addresses {
    pub(super) local: Vec<IpAddr>,
    /// `None` if the peer may have any address, and empty while its host name has none.
    pub(super) remote: Option<Vec<IpAddr>>,
}

impl Addresses {
    /// A failure of DNS does not exclude the address that the peer had before.
    fn allows_remote(&self, address: IpAddr) -> bool {
        self.remote
            .as_ref()
            .is_none_or(|it| it.is_empty() || it.contains(&address))
    }

    /// The paths to try, in order. Only `last_endpoint` has the port on which a NAT forwards to the peer.
    fn paths(&self, last_endpoint: Option<SocketAddr>) -> Vec<Path> {
        let last = last_endpoint.filter(|it| self.allows_remote(it.ip()));
        let configured = self
            .remote
            .iter()
            .flatten()
            .map(|it| SocketAddr::new(*it, IKE_PORT));
        let remotes = last
            .into_iter()
            .chain(configured.filter(|it| Some(*it) != last));
        let path_to = |remote: SocketAddr| {
            let local = *self
                .local
                .iter()
                .find(|it| it.is_ipv4() == remote.is_ipv4())?;
            Some(Path { local, remote })
        };
        remotes.filter_map(path_to).collect()
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Action {
    /// Deletes the IKE SA with this ID, without waiting for the peer.
    Terminate(u32),
    /// Starts an IKE SA with a child SA for all traffic, or for each subnet pair.
    Initiate(Path),
    /// Adds a child SA to the IKE SA of the last `Initiate`.
    AddChild(Selectors),
}

/// The attempts to connect during one activation, with one set of credentials.
#[derive(Debug, Default)]
pub(super) struct Negotiation {
    addresses: Addresses,
    /// The newest SA that carries traffic.
    current: Option<IkeSa>,
    /// The peer's endpoint in the last such SA, or else the one that the nodes have stored.
    last_endpoint: Option<SocketAddr>,
    /// The path and start of the router's last attempt, until the tunnel is up.
    attempt: Option<(Path, Instant)>,
    attempt_count: usize,
    retry_interval: Duration,
    retry_at: Instant,
    refusal: Option<(DownReason, String, Instant)>,
    has_timed_out: bool,
    /// Whether the next update replaces all SAs.
    must_reconnect: bool,
}

impl Negotiation {
    /// Compares charon's `sas` with the permitted `addresses`. Call it when either changes, and once per second.
    pub(super) fn update(
        &mut self,
        addresses: Addresses,
        stored_endpoint: Option<SocketAddr>,
        mut sas: Vec<IkeSa>,
        now: Instant,
    ) -> Vec<Action> {
        self.last_endpoint = self.last_endpoint.or(stored_endpoint);
        if self.addresses != addresses {
            self.addresses = addresses;
            self.retry_now();
        }
        let must_reconnect = std::mem::take(&mut self.must_reconnect);
        if must_reconnect && let Some(sa) = sas.iter().find(|it| it.phase == Phase::Established) {
            self.last_endpoint = Some(sa.remote);
        }
        let is_outdated = |sa: &mut IkeSa| {
            must_reconnect
                || !self.addresses.local.contains(&sa.local)
                || !self.addresses.allows_remote(sa.remote.ip())
        };
        let outdated = sas.extract_if(.., is_outdated);
        let mut actions: Vec<_> = outdated.map(|it| Action::Terminate(it.id)).collect();
        let usable = sas.iter().filter(|it| it.carries_traffic());
        self.current = usable.max_by_key(|it| it.id).cloned();
        match &self.current {
            Some(sa) => {
                // The peer has connected first.
                actions.extend(terminate_all(&sas, Phase::Unanswered));
                if self.attempt.take().is_some() {
                    actions.extend(missing_ip_version(&sas).map(Action::AddChild));
                }
                self.last_endpoint = Some(sa.remote);
                (self.refusal, self.has_timed_out) = (None, false);
                (self.attempt_count, self.retry_interval) = (0, Duration::ZERO);
                self.retry_at = now + MIN_RETRY_INTERVAL;
            }
            None => self.connect(&sas, now, &mut actions),
        }
        actions
    }

    fn connect(&mut self, sas: &[IkeSa], now: Instant, actions: &mut Vec<Action>) {
        let paths = self.addresses.paths(self.last_endpoint);
        let has = |phase| sas.iter().any(|it| it.phase == phase);
        let is_overdue = self
            .attempt
            .is_some_and(|(_, at)| now >= at + REPLY_TIMEOUT);
        if is_overdue && self.attempt_count >= paths.len() {
            self.has_timed_out = true;
            self.refusal
                .take_if(|(.., at)| now >= *at + REFUSAL_HOLD_TIME);
        }
        if has(Phase::Authenticating)
            || has(Phase::Unanswered) && !is_overdue
            || now < self.retry_at
        {
            return;
        }
        // charon would reuse these SAs, and omit INITIAL_CONTACT.
        actions.extend(terminate_all(sas, Phase::Unanswered));
        let Some(path) = self
            .attempt_count
            .checked_rem(paths.len())
            .and_then(|it| paths.get(it))
        else {
            return;
        };
        actions.extend(terminate_all(sas, Phase::Established));
        actions.extend(terminate_all(sas, Phase::Closing));
        actions.push(Action::Initiate(*path));
        self.attempt = Some((*path, now));
        self.attempt_count += 1;
        self.retry_interval =
            (self.retry_interval * 2).clamp(MIN_RETRY_INTERVAL, MAX_RETRY_INTERVAL);
        self.retry_at = now + self.retry_interval;
    }

    /// Records that the peer has stopped answering the requests of the IKE SA `id`.
    pub(super) fn record_timeout(&mut self, id: u32) {
        self.has_timed_out |= self.current.as_ref().is_some_and(|it| it.id == id);
    }

    /// Replaces all SAs at the next update, because a child SA that has failed can now be installed.
    pub(super) fn reconnect(&mut self) {
        self.must_reconnect = true;
        self.retry_now();
    }

    /// Starts again with the first path, because the cause of a failure may have gone.
    fn retry_now(&mut self) {
        (self.attempt_count, self.retry_interval) = (0, Duration::ZERO);
        self.retry_at = Instant::START;
    }

    pub(super) fn record_refusal(&mut self, reason: DownReason, detail: String, now: Instant) {
        self.refusal = Some((reason, detail, now));
    }

    /// Where the router sends, or tries to connect.
    pub(super) fn endpoint(&self) -> Option<SocketAddr> {
        self.attempt
            .map(|(path, _)| path.remote)
            .or(self.last_endpoint)
    }

    /// Why the tunnel is down, if it is, and the details of its state.
    pub(super) fn state(&self) -> (Option<DownReason>, String) {
        if let Some(sa) = &self.current {
            return (None, sa.describe());
        }
        let has_path = !self.addresses.paths(self.last_endpoint).is_empty();
        let reason = match (&self.addresses.remote, &self.refusal) {
            _ if self.addresses.local.is_empty() => DownReason::NoUplink,
            (Some(remote), _) if !has_path && remote.is_empty() => DownReason::Unresolved,
            (Some(_), _) if !has_path => DownReason::NoUplink,
            (_, Some((reason, detail, _))) => return (Some(*reason), detail.clone()),
            _ if !has_path => DownReason::Idle,
            _ if self.has_timed_out => DownReason::NoReply,
            _ => DownReason::Connecting,
        };
        (Some(reason), String::new())
    }
}

fn terminate_all(sas: &[IkeSa], phase: Phase) -> impl Iterator<Item = Action> {
    sas.iter()
        .filter(move |it| it.phase == phase)
        .map(|it| Action::Terminate(it.id))
}

/// The IP version that no child SA carries. Some peers need one SA for each.
fn missing_ip_version(sas: &[IkeSa]) -> Option<Selectors> {
    let carries = |is_ipv6| {
        let children = sas.iter().flat_map(IkeSa::installed_children);
        children
            .flat_map(|it| &it.remote_selectors)
            .any(|it| it.contains(':') == is_ipv6)
    };
    match (carries(false), carries(true)) {
        (true, false) => Some(Selectors::Ipv6),
        (false, true) => Some(Selectors::Ipv4),
        _ => None,
    }
}
