//! Controls one running charon: loads its configuration, and carries out the decisions of [`Negotiation`].

use std::io;

use config::valid::Ipsec;
use runtime::Clock;
use types::Name;

use super::client::Client;
use super::connection::{CONNECTION_NAME, Selectors, connection, credentials};
use super::diagnosis::{Diagnosis, Finding};
use super::kernel::Backend;
use super::negotiation::{Action, Addresses, Negotiation};
use super::sa::{IkeSa, Totals};
use super::vici::{Message, Packet};
use crate::{Desired, DownReason, PeerStatus};

pub(super) struct Charon {
    backend: Backend,
    commands: Client,
    events: Client,
    diagnosis: Diagnosis,
    /// The settings that charon has received.
    settings: Option<Ipsec>,
    /// Why charon has refused them. The other node's would too, so this is not a fault of the node.
    load_error: Option<(DownReason, String)>,
    activation: Option<u64>,
    pub(super) negotiation: Negotiation,
    totals: Totals,
}

impl Charon {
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
            load_error: None,
            activation: None,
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
        if self.settings.as_ref() != Some(settings) {
            // Without a connection, the peer cannot authenticate again with the old credentials.
            let name = Message::default().with("name", CONNECTION_NAME);
            self.commands.call("unload-conn", name).await?;
            self.commands
                .call("clear-creds", Message::default())
                .await?;
            self.discard_sas().await?;
            self.load_error = self.load(settings).await?;
            self.settings = Some(settings.clone());
        }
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
        for action in self
            .negotiation
            .update(addresses, stored_endpoint, sas, clock.now())
        {
            self.perform(action, settings).await?;
        }
        Ok(())
    }

    async fn load(&mut self, settings: &Ipsec) -> io::Result<Option<(DownReason, String)>> {
        let mut commands = credentials(settings);
        commands.push(("load-conn", connection(settings, self.backend, None)));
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
    async fn perform(&mut self, action: Action, settings: &Ipsec) -> io::Result<()> {
        let selectors = match action {
            Action::Terminate(id) => {
                return self
                    .terminate(Message::default().with("ike-id", id.to_string()))
                    .await;
            }
            Action::Initiate(path) => {
                let connection = connection(settings, self.backend, Some(path));
                self.commands.call("load-conn", connection).await?;
                Selectors::All
            }
            Action::AddChild(selectors) => selectors,
        };
        let child = Message::default().with("child", selectors.child_name());
        self.commands
            .call("initiate", without_waiting(child))
            .await
            .map(drop)
    }

    async fn discard_sas(&mut self) -> io::Result<()> {
        self.negotiation = Negotiation::default();
        self.terminate(all_sas()).await
    }

    async fn terminate(&mut self, sas: Message) -> io::Result<()> {
        let arguments = without_waiting(sas.with("force", "yes"));
        self.commands.call("terminate", arguments).await.map(drop)
    }

    /// The state of the remote end; `None` on the standby.
    pub(super) fn peer_status(&self, name: &Name) -> Option<PeerStatus> {
        self.activation?;
        let (down, detail) = match self.load_error.clone() {
            Some((reason, detail)) => (Some(reason), detail),
            None => self.negotiation.state(),
        };
        Some(PeerStatus {
            name: name.clone(),
            down,
            endpoint: self.negotiation.endpoint(),
            last_handshake_unix_ms: self.totals.last_handshake_unix_ms,
            received_bytes: self.totals.received_bytes,
            sent_bytes: self.totals.sent_bytes,
            detail,
        })
    }
}

fn all_sas() -> Message {
    Message::default().with("ike", CONNECTION_NAME)
}

fn without_waiting(arguments: Message) -> Message {
    arguments.with("timeout", "-1")
}
