//! Read-only SNMP. Net-SNMP's snmpd handles the protocol and its security, and the node supplies all objects.
//!
//! ```text
//! poller ─► host-service snmp ─► relay ──UDP──► snmpd ──AgentX──► subagent ─► mib ─► NodeView
//! ```
//! snmpd runs in namespaces that have only a loopback device, so it receives only what the access policy has allowed.

mod mib;
mod relay;
mod snmpd;
mod subagent;

use std::io;
use std::time::Duration;

use config::bootstrap::Bootstrap;
use config::valid::Snmp;
use context::inputs::WatchedInputs;
use runtime::actor::{Actor, Event};
use runtime::daemon::{Namespace, Supervisor};
use tokio::task::JoinSet;
use types::Instant;

use self::relay::{Relay, Request};
use self::snmpd::Installation;
use self::subagent::Subagent;
use crate::status::NodeView;

/// The interval at which sockets that could not be opened, or have lost their device, are opened again.
const SOCKET_CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// snmpd loads many libraries, which takes long on a busy machine. The limit is below that of a stalled actor.
const START_TIMEOUT: Duration = Duration::from_secs(25);
/// How long to wait for the exit status of an snmpd that has closed its socket.
const EXIT_TIMEOUT: Duration = Duration::from_millis(200);

pub(crate) enum Message {
    InputChanged,
    Request(Request),
    /// The AgentX session has ended, for example because snmpd has exited.
    SessionEnded(io::Error),
}

/// The actor that runs snmpd while an interface offers SNMP.
pub(crate) struct SnmpAgent {
    view: NodeView,
    inputs: WatchedInputs,
    installation: Installation,
    daemon: Supervisor,
    /// `None` while SNMP is off.
    settings: Option<Snmp>,
    /// The namespaces of a working snmpd.
    namespace: Option<Namespace>,
    subagent: JoinSet<io::Error>,
    relay: Relay,
    check_at: Instant,
}

impl Actor for SnmpAgent {
    type Message = Message;

    async fn receive(&mut self) -> Option<Message> {
        // Cancel safe: no branch consumes input until it completes.
        Some(tokio::select! {
            _ = self.inputs.changed() => Message::InputChanged,
            request = self.relay.next_request(), if self.namespace.is_some() => Message::Request(request),
            Some(ended) = self.subagent.join_next() => Message::SessionEnded(ended.unwrap_or_else(io::Error::other)),
        })
    }

    fn deadline(&self) -> Option<Instant> {
        self.settings.as_ref()?;
        Some(self.daemon.next_start_at().unwrap_or(self.check_at))
    }

    async fn handle(&mut self, event: Event<Message>, _: Instant) {
        match event {
            Event::Message(Message::Request(request)) => {
                if let Some(namespace) = &self.namespace
                    && let Err(reason) = self.relay.forward(request, namespace).await
                {
                    self.view.data_plane.punt().count_drop(reason);
                }
                return;
            }
            Event::Message(Message::SessionEnded(error)) => {
                self.record_failure(format!("does not work: {error}")).await;
            }
            Event::Started | Event::Message(Message::InputChanged) => self.read_settings(),
            Event::Deadline => {}
        }
        let fault = self.reconcile().await;
        self.view.snmp_fault.send_if_changed(fault);
    }
}

impl SnmpAgent {
    pub(crate) fn new(view: NodeView, bootstrap: &Bootstrap) -> Self {
        Self {
            inputs: WatchedInputs::default()
                .with(view.running_config.clone())
                .with(view.features.local_services.watch()),
            installation: Installation::new(bootstrap, &view.identity),
            daemon: Supervisor::new("snmpd".to_owned(), snmpd::SUPERVISOR_POLICY, view.clock),
            settings: None,
            namespace: None,
            subagent: JoinSet::new(),
            relay: Relay::default(),
            check_at: Instant::START,
            view,
        }
    }

    /// Reads the running configuration, and stops an snmpd that has other settings.
    fn read_settings(&mut self) {
        let valid = self.view.valid_config();
        let located = self.view.identity.find_router_and_node(&valid).ok();
        let settings = located
            .filter(|(_, node)| plan::host_services::offers_snmp(node))
            .map(|(router, _)| router.snmp.clone());
        if settings != self.settings {
            // A new supervisor has no restart delay and no past failure.
            self.daemon = Supervisor::new(
                "snmpd".to_owned(),
                snmpd::SUPERVISOR_POLICY,
                self.view.clock,
            );
            (self.settings, self.namespace, self.subagent) = (settings, None, JoinSet::new());
        }
    }

    /// Opens the sockets and starts snmpd, as needed. Returns why SNMP does not work, if it should.
    async fn reconcile(&mut self) -> Option<String> {
        let Some(settings) = self.settings.clone() else {
            self.relay = Relay::default();
            return None;
        };
        let listening = self
            .relay
            .listen_on(&self.view.features.local_services.get().snmp_addresses);
        if self.daemon.is_start_due()
            && let Err(error) = self.start(settings).await
        {
            self.record_failure(format!("cannot be started: {error}"))
                .await;
        }
        self.check_at = self.view.clock.next_tick(SOCKET_CHECK_INTERVAL);
        match &self.daemon.state().last_failure {
            Some((_, why)) if self.namespace.is_none() => Some(format!("snmpd {why}")),
            Some(_) | None => listening
                .err()
                .map(|error| format!("cannot listen on UDP port {}: {error}", Snmp::PORT)),
        }
    }

    async fn start(&mut self, settings: Snmp) -> io::Result<()> {
        self.installation.check_program()?;
        let namespace = self.namespace.insert(snmpd::create_namespace().await?);
        let (installation, unix_s) = (
            self.installation.clone(),
            self.view.clock.unix_millis() / 1_000,
        );
        self.daemon
            .start(namespace, move || installation.prepare(&settings, unix_s))
            .await;
        if self.daemon.state().running.is_none() {
            // The supervisor has recorded the reason.
            self.namespace = None;
            return Ok(());
        }
        let connecting = tokio::time::timeout(
            START_TIMEOUT,
            Subagent::connect(namespace, self.view.clone()),
        );
        // Cancel safe: an unfinished session is discarded with its snmpd.
        let subagent = tokio::select! {
            connected = connecting => connected.map_err(|_| io::Error::other("it does not answer"))??,
            () = self.daemon.wait_for_exit() => return Err(io::Error::other("it has exited")),
        };
        self.subagent.spawn(subagent.serve());
        Ok(())
    }

    /// Schedules a restart. If snmpd has exited, its status and last message replace `why`.
    async fn record_failure(&mut self, why: String) {
        let _may_still_run = tokio::time::timeout(EXIT_TIMEOUT, self.daemon.wait_for_exit()).await;
        if !self.daemon.reap_if_exited() {
            self.daemon.kill_and_schedule_restart(why);
        }
        self.namespace = None;
    }
}
