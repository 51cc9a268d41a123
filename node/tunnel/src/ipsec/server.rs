//! Controls the charon of an IKEv2 server: loads its users, and ends the connections that are no longer allowed.

use std::collections::BTreeMap;
use std::io;

use config::valid::{Ikev2Server, TunnelProtocol};
use runtime::Clock;

use super::client::Client;
use super::kernel::Backend;
use super::sa::{IkeSa, Phase, Totals};
use super::users::{self, Objects};
use super::vici::Message;
use crate::roster::Roster;
use crate::{AssignedAddresses, Desired, PeerStatus};

pub(super) struct Server {
    backend: Backend,
    commands: Client,
    /// Also takes `terminate`, which waits for every login in progress.
    events: Client,
    settings: Option<Ikev2Server>,
    activation: Option<u64>,
    pub(super) roster: Roster,
    /// The pools and connections that charon has, and the leases that they were made for.
    loaded: (Objects, AssignedAddresses),
    /// Why charon has refused a certificate, key or proposal.
    pub(super) load_error: Option<String>,
    connected: BTreeMap<String, (IkeSa, Totals)>,
}

impl Server {
    /// Takes control of a charon that has just started, through two new connections.
    pub(super) async fn new(
        backend: Backend,
        mut commands: Client,
        mut events: Client,
    ) -> io::Result<Self> {
        commands.subscribe("list-sa").await?;
        for event in ["ike-updown", "child-updown"] {
            events.subscribe(event).await?;
        }
        Ok(Self {
            backend,
            commands,
            events,
            settings: None,
            activation: None,
            roster: Roster::default(),
            loaded: Default::default(),
            load_error: None,
            connected: BTreeMap::new(),
        })
    }

    /// Waits until an SA goes up or down. Cancel safe.
    pub(super) async fn next_event(&mut self) -> io::Result<()> {
        self.events.next_packet().await.map(drop)
    }

    /// Applies `desired`, and reads the SAs. An error means that the daemon has failed.
    pub(super) async fn reconcile(&mut self, desired: &Desired, clock: Clock) -> io::Result<()> {
        let TunnelProtocol::Ikev2Server(settings) = &desired.tunnel.protocol else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        let is_changed = self.settings.as_ref() != Some(settings);
        let before = is_changed
            .then(|| self.settings.replace((**settings).clone()))
            .flatten();
        let last_activation = std::mem::replace(&mut self.activation, desired.activation);
        if last_activation.is_none() || last_activation != desired.activation {
            self.roster
                .configure(&settings.access, desired.last_addresses.clone());
        } else if is_changed {
            self.roster
                .configure(&settings.access, self.roster.leases().clone());
        }
        if is_changed {
            self.load_error = None;
            self.load_credentials(settings, before.as_ref()).await?;
            self.load_users(settings).await?;
        }

        // This is also the health check.
        let sas = self.established_sas().await?;
        let keeps_sas = desired.activation.is_some()
            && last_activation.is_none_or(|it| Some(it) == desired.activation);
        let mut earlier = std::mem::take(&mut self.connected);
        for sa in sas {
            let has_old_credentials = before
                .as_ref()
                .is_some_and(|it| are_credentials_void(&sa, it, settings));
            if !keeps_sas || has_old_credentials || !self.admit(&sa) {
                let id = Message::default().with("ike-id", sa.id.to_string());
                self.events
                    .send("terminate", id.with("force", "yes").with("timeout", "-1"))
                    .await?;
                continue;
            }
            let mut totals = earlier.remove(&sa.user).map_or_else(
                || {
                    tracing::info!(tunnel = %desired.tunnel.name, user = ?sa.user, from = %sa.remote, "a VPN user has connected");
                    Totals::default()
                },
                |it| it.1,
            );
            totals.update(std::slice::from_ref(&sa), clock.unix_millis());
            self.connected.insert(sa.user.clone(), (sa, totals));
        }
        if keeps_sas {
            self.roster
                .expire(|it| self.connected.contains_key(it), clock.now());
        }
        if self.loaded.1 != *self.roster.leases() {
            self.load_users(settings).await?;
        }
        Ok(())
    }

    /// The newest comes first. An SA that waits for RADIUS is left out, because it would block the command.
    async fn established_sas(&mut self) -> io::Result<Vec<IkeSa>> {
        let listed = self
            .commands
            .call("list-sas", Message::default().with("noblock", "yes"))
            .await?;
        let mut sas: Vec<_> = listed
            .events
            .iter()
            .filter_map(IkeSa::parse)
            .filter(|it| it.phase == Phase::Established)
            .collect();
        sas.sort_by_key(|it| std::cmp::Reverse(it.id));
        Ok(sas)
    }

    /// Whether `sa` may stay. It must be its user's newest, and have only that user's addresses.
    fn admit(&mut self, sa: &IkeSa) -> bool {
        self.roster.assign(&sa.user, Some(&sa.assigned_addresses));
        let allowed = self.roster.addresses_of(&sa.user);
        !self.connected.contains_key(&sa.user)
            && !sa.assigned_addresses.is_empty()
            && sa.assigned_addresses.iter().all(|it| allowed.contains(it))
    }

    async fn load_credentials(
        &mut self,
        settings: &Ikev2Server,
        before: Option<&Ikev2Server>,
    ) -> io::Result<()> {
        let commands = users::credentials(&settings.access);
        if before.is_none_or(|it| users::credentials(&it.access) != commands) {
            self.commands
                .call("clear-creds", Message::default())
                .await?;
        }
        for (command, arguments) in commands {
            self.load(command, arguments).await?;
        }
        Ok(())
    }

    async fn load_users(&mut self, settings: &Ikev2Server) -> io::Result<()> {
        let wanted = users::objects(settings, &self.roster, self.backend);
        let (loaded, _) = std::mem::take(&mut self.loaded);
        for (key @ (kind, name), content) in &wanted {
            if loaded.get(key) != Some(content) {
                self.load(
                    kind.load_command(),
                    Message::default().with_section(name, content.clone()),
                )
                .await?;
            }
        }
        // charon keeps a pool whose address is in use, but no connection names it any more.
        for (kind, name) in loaded.keys().filter(|it| !wanted.contains_key(it)) {
            self.commands
                .call(kind.unload_command(), Message::default().with("name", name))
                .await?;
        }
        self.loaded = (wanted, self.roster.leases().clone());
        Ok(())
    }

    async fn load(&mut self, command: &str, arguments: Message) -> io::Result<()> {
        let refusal = self.commands.call(command, arguments).await?.refusal;
        self.load_error = self.load_error.take().or(refusal);
        Ok(())
    }

    /// The state of each user; nothing on the standby.
    pub(super) fn statuses(&self) -> Vec<PeerStatus> {
        let connected = self
            .connected
            .iter()
            .filter(|(_, (sa, _))| sa.carries_traffic());
        let connected = connected.map(|(name, (sa, totals))| {
            (
                name.clone(),
                totals.status(name, (None, sa.describe()), Some(sa.remote)),
            )
        });
        self.activation
            .map_or_default(|_| self.roster.statuses(connected.collect()))
    }
}

/// Whether `sa` may not have passed with the settings `now`. charon does not tell which certificate an SA has.
fn are_credentials_void(sa: &IkeSa, before: &Ikev2Server, now: &Ikev2Server) -> bool {
    let (before, now) = (&before.access, &now.access);
    if sa.has_used_eap {
        before.user(&sa.user).and_then(|it| it.password.as_ref())
            != now.user(&sa.user).and_then(|it| it.password.as_ref())
    } else {
        before
            .authorities
            .iter()
            .any(|it| !now.authorities.contains(it))
            || now
                .revocation_lists
                .iter()
                .any(|it| !before.revocation_lists.contains(it))
    }
}
