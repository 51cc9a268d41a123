//! Controls the charon of a site's tunnel: loads its configuration, and carries out the decisions of [`Negotiation`].

use std::io;

use config::valid::Ipsec;
use runtime::Clock;
use types::{Instant, Name};

use super::client::Client;
use super::connection::{CONNECTION_NAME, Selectors, connection, credentials};
use super::diagnosis::{Diagnosis, Finding};
use super::kernel::Backend;
use super::negotiation::{Action, Addresses, Negotiation, Path};
use super::pairs::{Pair, PairState};
use super::sa::{IkeSa, Totals};
use super::vici::{Message, Packet};
use crate::{Desired, DownReason, PeerStatus};

pub(super) struct Site {
    backend: Backend,
    commands: Client,
    events: Client,
    diagnosis: Diagnosis,
    /// The settings that charon has received.
    settings: Option<Ipsec>,
    pairs: Vec<(Pair, PairState)>,
    /// Why charon has refused them. The other node's would too, so this is not a fault of the node.
    load_error: Option<(DownReason, String)>,
    activation: Option<u64>,
    /// The path of the last attempt to connect.
    path: Option<Path>,
    pub(super) negotiation: Negotiation,
    totals: Totals,
}

impl Site {
    /// Takes control of a charon that has just started, through two new connections.
    pub(super) async fn new(
        backend: Backend,
        mut commands: Client,
        mut events: Client,
    ) -> io::Result<Self> {
        commands.subscribe("list-sa").await?;
        for event in ["ike-updown", "child-updown", "log"] {
            events.subscribe(event).await?;
        }
        Ok(Self {
            backend,
            commands,
            events,
            diagnosis: Diagnosis::default(),
            settings: None,
            pairs: Vec::new(),
            load_error: None,
            activation: None,
            path: None,
            negotiation: Negotiation::default(),
            totals: Totals::default(),
        })
    }

    /// Waits until a negotiation fails, or with `None` until an SA goes up or down. Cancel safe.
    pub(super) async fn next_event(&mut self) -> io::Result<Option<Finding>> {
        loop {
            let Packet::Event(name, event) = self.events.next_packet().await? else {
                return Err(io::ErrorKind::InvalidData.into());
            };
            if name != "log" {
                return Ok(None);
            }
            if let (Some(sa), Some(message)) = (event.parsed("ikesa-uniqueid"), event.text("msg")) {
                tracing::debug!(sa, "charon: {}", message.escape_debug());
                if let Some(finding) = self.diagnosis.read(sa, message) {
                    return Ok(Some(finding));
                }
            }
        }
    }

    /// Applies `desired`, and reads the SAs. An error means that the daemon has failed.
    pub(super) async fn reconcile(&mut self, desired: &Desired, clock: Clock) -> io::Result<()> {
        let settings = desired.tunnel.ipsec().ok_or(io::ErrorKind::InvalidInput)?;
        let pairs = Pair::all_of(&desired.tunnel);
        self.configure(settings, &pairs).await?;
        if self.activation != desired.activation {
            self.discard_sas().await?;
            (self.activation, self.totals) = (desired.activation, Totals::default());
        }
        // This is also the health check.
        let listed = self.commands.call("list-sas", all_sas()).await?;
        let sas: Vec<_> = listed.events.iter().filter_map(IkeSa::parse).collect();
        if self.activation.is_none() || self.load_error.is_some() {
            return if sas.is_empty() {
                Ok(())
            } else {
                self.discard_sas().await
            };
        }
        self.totals.update(&sas, clock.unix_millis());
        let addresses = Addresses {
            local: desired.local_addresses.clone(),
            remote: settings
                .remote_address
                .as_ref()
                .map(|it| desired.addresses_of(it).to_vec()),
        };
        let stored_endpoint = desired.last_endpoints.get(&desired.tunnel.name).copied();
        let (now, usable) = (clock.now(), sas.iter().filter(|it| it.carries_traffic()));
        let children: Vec<_> = usable.flat_map(IkeSa::installed_children).collect();
        let mut missing = Vec::new();
        for (pair, state) in self.pairs.iter_mut().filter(|_| !children.is_empty()) {
            missing.extend(
                state
                    .update(pair, &children, now)
                    .then(|| pair.name.clone()),
            );
        }
        for action in self
            .negotiation
            .update(addresses, stored_endpoint, sas, now)
        {
            self.perform(action, settings, &pairs, now).await?;
        }
        // Without an IKE SA, the request would start one.
        if self.negotiation.state().0.is_none() {
            for name in missing {
                self.initiate(name.as_str()).await?;
            }
        }
        Ok(())
    }

    /// Gives charon the `settings` and `pairs`, if they are new.
    async fn configure(&mut self, settings: &Ipsec, pairs: &[Pair]) -> io::Result<()> {
        let are_pairs_new = self.pairs.iter().map(|it| &it.0).ne(pairs);
        if are_pairs_new {
            self.pairs = pairs
                .iter()
                .map(|it| (it.clone(), PairState::default()))
                .collect();
        }
        if self.settings.as_ref() != Some(settings) {
            // Without a connection, the peer cannot authenticate again with the old credentials.
            let name = Message::default().with("name", CONNECTION_NAME);
            self.commands.call("unload-conn", name).await?;
            self.commands
                .call("clear-creds", Message::default())
                .await?;
            self.discard_sas().await?;
            self.load_error = self.load(settings, pairs).await?;
            self.settings = Some(settings.clone());
        } else if are_pairs_new {
            // A new remote-network keeps the SAs.
            self.commands
                .call(
                    "load-conn",
                    connection(settings, pairs, self.backend, self.path),
                )
                .await?;
        }
        Ok(())
    }

    async fn load(
        &mut self,
        settings: &Ipsec,
        pairs: &[Pair],
    ) -> io::Result<Option<(DownReason, String)>> {
        let mut commands = credentials(settings);
        commands.push(("load-conn", connection(settings, pairs, self.backend, None)));
        for (command, arguments) in commands {
            if let Some(why) = self.commands.call(command, arguments).await?.refusal {
                let reason = if why.contains("proposals") {
                    DownReason::NoCommonProposal
                } else {
                    DownReason::WrongKey
                };
                return Ok(Some((
                    reason,
                    format!("charon refused the router's settings: {why}"),
                )));
            }
        }
        Ok(None)
    }

    /// A refused command needs no handling, because the next list of SAs shows its outcome.
    async fn perform(
        &mut self,
        action: Action,
        settings: &Ipsec,
        pairs: &[Pair],
        now: Instant,
    ) -> io::Result<()> {
        let has_pairs = !settings.subnet_pairs.is_empty();
        match action {
            Action::Terminate(id) => {
                self.terminate(Message::default().with("ike-id", id.to_string()))
                    .await
            }
            Action::AddChild(_) if has_pairs => Ok(()),
            Action::AddChild(selectors) => self.initiate(selectors.child_name()).await,
            Action::Initiate(path) => {
                self.path = Some(path);
                self.commands
                    .call(
                        "load-conn",
                        connection(settings, pairs, self.backend, self.path),
                    )
                    .await?;
                for (pair, state) in &mut self.pairs {
                    *state = PairState::initiated(pair, now);
                }
                if !has_pairs {
                    return self.initiate(Selectors::All.child_name()).await;
                }
                // charon queues them on one IKE SA, so a refused pair does not hold up the others.
                for pair in pairs {
                    self.initiate(pair.name.as_str()).await?;
                }
                Ok(())
            }
        }
    }

    async fn initiate(&mut self, child: &str) -> io::Result<()> {
        let arguments = without_waiting(Message::default().with("child", child));
        self.commands.call("initiate", arguments).await.map(drop)
    }

    async fn discard_sas(&mut self) -> io::Result<()> {
        self.negotiation = Negotiation::default();
        self.terminate(all_sas()).await
    }

    async fn terminate(&mut self, sas: Message) -> io::Result<()> {
        let arguments = without_waiting(sas.with("force", "yes"));
        self.commands.call("terminate", arguments).await.map(drop)
    }

    /// The state of the remote end, and of its subnet pairs; nothing on the standby.
    pub(super) fn statuses(&self, name: &Name) -> Vec<PeerStatus> {
        if self.activation.is_none() {
            return Vec::new();
        }
        let (down, detail) = match self.load_error.clone() {
            Some((reason, detail)) => (Some(reason), detail),
            None => self.negotiation.state(),
        };
        let peer = self
            .totals
            .status(name.as_str(), (down, detail), self.negotiation.endpoint());
        let pairs = self
            .pairs
            .iter()
            .filter_map(|(pair, state)| state.status(pair, down));
        [peer].into_iter().chain(pairs).collect()
    }
}

fn all_sas() -> Message {
    Message::default().with("ike", CONNECTION_NAME)
}

fn without_waiting(arguments: Message) -> Message {
    arguments.with("timeout", "-1")
}
