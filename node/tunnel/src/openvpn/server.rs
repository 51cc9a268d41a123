//! Decides the logins of an OpenVPN server, and ends the connections that are no longer allowed.

mod admission;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use config::valid::RemoteAccess;
use runtime::Clock;
use tokio::task::JoinSet;

use self::admission::{Admission, Proof, RevokedCertificates};
use super::management::{Environment, Notice, Step};
use crate::programs::quoted;
use crate::radius::RadiusClient;
use crate::roster::Roster;
use crate::{Desired, PeerStatus, TunnelContext};

/// The most logins that wait for RADIUS.
const MAX_OPEN_LOGINS: usize = 512;
/// Makes a client try again, which it does not after a refusal.
const TRY_AGAIN: &str = "TEMP[backoff 5]:the login cannot be checked now";

/// A login, and whether its password is right; `None` if RADIUS has not answered.
pub struct Answer {
    client: u64,
    key: u32,
    is_rekey: bool,
    environment: Environment,
    is_accepted: Option<bool>,
}

struct Connection {
    user: String,
    /// The variables of its last login.
    environment: Environment,
    /// The options that it was given.
    options: Vec<String>,
    /// The daemon's name for it, and its status, once it is established.
    established: Option<(String, PeerStatus)>,
}

#[derive(Default)]
pub(super) struct Server {
    pub(super) roster: Roster,
    pub(super) radius: Option<RadiusClient>,
    pub(super) logins: JoinSet<Answer>,
    revoked: RevokedCertificates,
    connections: BTreeMap<u64, Connection>,
}

impl Server {
    pub(super) fn forget_connections(&mut self) {
        (self.connections, self.logins) = Default::default();
    }

    const fn admission<'a>(&'a self, access: &'a RemoteAccess) -> Admission<'a> {
        Admission {
            access,
            roster: &self.roster,
            revoked: &self.revoked,
        }
    }

    /// Applies `desired`. Returns the commands that end the connections that it no longer allows as they are.
    pub(super) fn reconcile(
        &mut self,
        context: &TunnelContext,
        previous: Option<&Desired>,
        desired: &Desired,
    ) -> Vec<String> {
        let Some(access) = desired.tunnel.remote_access() else {
            return Vec::new();
        };
        let is_changed = previous.is_none_or(|it| it.tunnel != desired.tunnel);
        if desired.activation.is_none()
            || previous.is_none_or(|it| it.activation != desired.activation)
        {
            self.roster
                .configure(access, desired.last_addresses.clone());
        } else if is_changed {
            self.roster.configure(access, self.roster.leases().clone());
        } else {
            let users: std::collections::BTreeSet<_> = self
                .connections
                .values()
                .map(|it| it.user.as_str())
                .collect();
            self.roster
                .expire(|it| users.contains(it), context.clock.now());
        }
        if !is_changed {
            return Vec::new();
        }
        if self.radius.as_ref().map(RadiusClient::settings) != access.radius.as_ref() {
            self.radius = RadiusClient::start(&context.network, &desired.tunnel);
        }
        self.revoked = RevokedCertificates::of(access);
        let admission = self.admission(access);
        let is_void = |it: &Connection| {
            !admission
                .decide(&it.environment)
                .is_ok_and(|(user, _)| user == it.user)
                || admission.options(&it.user) != it.options
        };
        let void: Vec<_> = self
            .connections
            .iter()
            .filter(|it| is_void(it.1))
            .map(|it| *it.0)
            .collect();
        void.into_iter().flat_map(|it| self.end(it, None)).collect()
    }

    /// `client-kill` leaves a connection open for five seconds. `kill` does not, but ends all with the same name, which
    /// its `successor` may have.
    fn end(&mut self, client: u64, successor: Option<&str>) -> Vec<String> {
        let name = self
            .connections
            .remove(&client)
            .and_then(|it| it.established)
            .map(|it| it.0);
        let at_once = name
            .filter(|it| Some(it.as_str()) != successor)
            .map(|it| format!("kill {}", quoted(&it)));
        [format!("client-kill {client}")]
            .into_iter()
            .chain(at_once)
            .collect()
    }

    /// Returns the commands that answer `notice`.
    pub(super) fn handle(
        &mut self,
        notice: Notice,
        desired: &Desired,
        clock: Clock,
    ) -> Vec<String> {
        match notice {
            Notice::Hold => return vec!["hold release".to_owned()],
            Notice::Client(client, step @ (Step::Login(key) | Step::Rekey(key)), environment) => {
                let is_rekey = matches!(step, Step::Rekey(_));
                return self.start_login(
                    Answer {
                        client,
                        key,
                        is_rekey,
                        environment,
                        is_accepted: Some(true),
                    },
                    desired,
                );
            }
            Notice::Client(client, Step::Established, environment) => {
                return self.establish(client, &environment, desired, clock);
            }
            Notice::Client(client, Step::Disconnected, _) => drop(self.connections.remove(&client)),
            Notice::Traffic {
                client,
                received,
                sent,
            } => {
                if let Some((_, status)) =
                    client.and_then(|it| self.connections.get_mut(&it)?.established.as_mut())
                {
                    (status.received_bytes, status.sent_bytes) = (received, sent);
                }
            }
            Notice::RemoteWanted | Notice::Connected(_) | Notice::Reconnecting(_) => {}
        }
        Vec::new()
    }

    fn start_login(&mut self, mut login: Answer, desired: &Desired) -> Vec<String> {
        let decision = desired
            .tunnel
            .remote_access()
            .map(|it| self.admission(it).decide(&login.environment));
        if let (Some(Ok((_, Proof::Radius))), Some(radius)) = (decision, &self.radius) {
            let [name, password] = ["username", "password"]
                .map(|it| login.environment.get(it).unwrap_or_default().to_owned());
            login.is_accepted = None;
            if self.logins.len() < MAX_OPEN_LOGINS {
                let check = radius.check(name, password);
                self.logins.spawn(async move {
                    Answer {
                        is_accepted: check.await,
                        ..login
                    }
                });
                return Vec::new();
            }
        }
        self.finish_login(login, desired)
    }

    /// Returns the commands that admit or refuse a login. The configuration may have changed while it waited.
    pub(super) fn finish_login(&mut self, login: Answer, desired: &Desired) -> Vec<String> {
        let (client, key, is_rekey) = (login.client, login.key, login.is_rekey);
        let (environment, is_accepted, tunnel) =
            (login.environment, login.is_accepted, &desired.tunnel);
        let Some(access) = tunnel.remote_access() else {
            return Vec::new();
        };
        let is_known = |user: &str| {
            self.connections
                .get(&client)
                .is_some_and(|it| it.user == user)
        };
        let decision = self
            .admission(access)
            .decide(&environment)
            .and_then(|(user, _)| match is_accepted {
                Some(false) => Err("RADIUS has refused the password"),
                _ if is_rekey && !is_known(&user) => Err("its connection has ended"),
                // A failure of RADIUS does not end the open connections.
                None if !is_rekey => Err(TRY_AGAIN),
                Some(true) | None => Ok(user),
            });
        let decision = decision.and_then(|user| {
            self.roster.assign(&user, None);
            let options = self.admission(access).options(&user);
            if options.is_empty() {
                Err("the tunnel's subnet has no free address")
            } else {
                Ok((user, options))
            }
        });
        match decision {
            Ok(_) if is_rekey => vec![format!("client-auth-nt {client} {key}")],
            Ok((user, options)) => {
                let command = format!("client-auth {client} {key}\n{}\nEND", options.join("\n"));
                self.connections.insert(
                    client,
                    Connection {
                        user,
                        environment,
                        options,
                        established: None,
                    },
                );
                vec![command]
            }
            Err(reason) => {
                let told = log_refusal(&tunnel.name, &environment, reason);
                let mut commands = vec![format!("client-deny {client} {key} refused {told}")];
                commands.extend(
                    is_rekey
                        .then(|| self.end(client, None))
                        .into_iter()
                        .flatten(),
                );
                commands
            }
        }
    }

    /// Records a new connection. Returns the commands that end its user's older ones.
    fn establish(
        &mut self,
        client: u64,
        environment: &Environment,
        desired: &Desired,
        clock: Clock,
    ) -> Vec<String> {
        let name = environment.get("common_name").unwrap_or_default();
        let Some(connection) = self.connections.get_mut(&client) else {
            return vec![
                format!("client-kill {client}"),
                format!("kill {}", quoted(name)),
            ];
        };
        let ip = environment
            .get("trusted_ip")
            .or_else(|| environment.get("trusted_ip6"))
            .and_then(|it| it.parse().ok());
        let port = environment
            .get("trusted_port")
            .and_then(|it| it.parse().ok());
        let endpoint = ip
            .zip(port)
            .map(|(ip, port): (IpAddr, _)| SocketAddr::new(ip.to_canonical(), port));
        let user = connection.user.clone();
        tracing::info!(tunnel = %desired.tunnel.name, ?user, from = ?endpoint, "a VPN user has connected");
        let status = PeerStatus {
            endpoint,
            last_handshake_unix_ms: Some(clock.unix_millis()),
            ..PeerStatus::new(&user, None, "")
        };
        connection.established = Some((name.to_owned(), status));
        let older: Vec<_> = self
            .connections
            .range(..client)
            .filter(|it| it.1.user == user)
            .map(|it| *it.0)
            .collect();
        older
            .into_iter()
            .flat_map(|it| self.end(it, Some(name)))
            .collect()
    }

    pub(super) fn statuses(&self) -> Vec<PeerStatus> {
        let connected = self
            .connections
            .values()
            .filter_map(|it| Some((it.user.clone(), it.established.as_ref()?.1.clone())));
        self.roster.statuses(connected.collect())
    }
}

/// Logs a refused login. Returns what its client is told.
fn log_refusal(tunnel: &types::Name, environment: &Environment, reason: &str) -> String {
    let user = environment
        .get("username")
        .or_else(|| environment.get("X509_0_CN"));
    tracing::info!(%tunnel, ?user, reason, "a VPN login was refused");
    if reason == TRY_AGAIN {
        quoted(reason)
    } else {
        String::new()
    }
}
