//! The actor of an OpenVPN server or client. It controls the daemon through its management socket.
//!
//! The daemon runs on both nodes. The standby's server gets no packets, and its client is held before it connects. Keys
//! are not replicated, so a client connects again after a takeover.

mod client;
pub mod management;
mod program;
mod server;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use runtime::actor::{Actor, Event};
use runtime::daemon::Supervisor;
use types::Instant;

use self::client::Client;
use self::management::{Management, Notice};
pub(crate) use self::program::missing_program;
use self::server::{Answer, Server};
use crate::links::{Links, OUTER_ADDRESSES};
use crate::radius::RadiusClient;
use crate::{Desired, NodeFault, TunnelContext, TunnelStatus};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before a check while the daemon starts, or after a notice. Notices share one check.
const SHORT_CHECK_DELAY: Duration = Duration::from_millis(20);
/// How long the daemon may take to open its socket, or to answer on it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

enum Role {
    Server(Box<Server>),
    Client(Box<Client>),
}

/// Runs one OpenVPN tunnel on this node.
pub struct OpenVpnActor {
    context: TunnelContext,
    /// The state that the daemon and `role` have received.
    applied: Option<Arc<Desired>>,
    links: Option<Links>,
    supervisor: Supervisor,
    /// The files with which the daemon was last started.
    files: program::Files,
    management: Option<Management>,
    role: Role,
    /// The commands that wait to be sent.
    commands: Vec<String>,
    check_at: Instant,
}

/// A reason for [`OpenVpnActor`] to run.
pub enum Input {
    /// The desired state has changed, or the daemon has exited.
    Changed,
    /// The daemon has written a line, which may complete a notice.
    Line(Option<Notice>),
    /// RADIUS has decided a login.
    Answered(Answer),
}

impl OpenVpnActor {
    /// Creates the actor, which does nothing until it is spawned.
    pub fn new(context: TunnelContext) -> Self {
        let tunnel = &context.desired.get().tunnel;
        Self {
            supervisor: Supervisor::new(
                format!("OpenVPN of tunnel {}", tunnel.name),
                program::POLICY,
                context.clock,
            ),
            role: tunnel.remote_access().map_or_else(
                || Role::Client(Box::default()),
                |_| Role::Server(Box::default()),
            ),
            context,
            applied: None,
            links: None,
            files: program::Files::default(),
            management: None,
            commands: Vec::new(),
            check_at: Instant::START,
        }
    }

    /// Starts the daemon, or restarts it with new files, and connects to it.
    async fn supervise(&mut self, desired: &Desired, now: Instant) -> Result<(), NodeFault> {
        let links = match &mut self.links {
            Some(links) => links,
            absent @ None => absent.insert(
                Links::create(&desired.tunnel)
                    .await
                    .map_err(NodeFault::of_step("create the links"))?,
            ),
        };
        let linked = links.reconcile(desired.tunnel.mtu, &OUTER_ADDRESSES).await;
        let files = program::Files::of(&desired.tunnel);
        if self.files != files {
            self.supervisor.stop();
            self.files = files.clone();
        }
        self.supervisor.reap_if_exited();
        if self.supervisor.state().running.is_some()
            && now > self.supervisor.state().last_health_response_at + RESPONSE_TIMEOUT
        {
            self.supervisor
                .kill_and_schedule_restart("does not answer".to_owned());
        }
        if self.supervisor.state().running.is_none() {
            self.management = None;
            self.role.forget_connections();
        }
        if self.supervisor.is_start_due() {
            missing_program().map_or(Ok(()), Err)?;
            self.supervisor
                .start(links.namespace(), move || files.prepare())
                .await;
        } else if self.management.is_none() && self.supervisor.state().running.is_some() {
            self.management = links
                .connect(program::SOCKET_PATH)
                .await
                .ok()
                .map(Management::new);
            self.commands = ["state on", "bytecount 2"].map(str::to_owned).into();
        }
        linked.map_err(NodeFault::of_step("configure the links"))?;
        match links.join(program::DEVICE).await {
            // A client creates its device when it has connected.
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(NodeFault::of_step("use the device")(error))
            }
            Ok(()) | Err(_) => match &self.supervisor.state().last_failure {
                Some((_, why)) if self.management.is_none() => {
                    Err(NodeFault::Failed(format!("OpenVPN {why}")))
                }
                Some(_) | None => Ok(()),
            },
        }
    }

    async fn check(&mut self, now: Instant) {
        let desired = self.context.desired.get_and_mark_seen();
        let previous = self.applied.replace(Arc::clone(&desired));
        let fault = self.supervise(&desired, now).await.err();
        if previous
            .as_ref()
            .is_some_and(|it| it.activation.is_some() && it.activation != desired.activation)
        {
            // Discards all keys, and returns to the hold.
            self.commands.push("signal SIGUSR1".to_owned());
            self.role.forget_connections();
        }
        let mut status = TunnelStatus {
            activation: desired.activation,
            is_ready: fault.is_none() && self.management.is_some(),
            implementation: program::PROGRAM,
            fault,
            ..TunnelStatus::default()
        };
        let radius = match &mut self.role {
            Role::Server(server) => {
                self.commands.extend(server.reconcile(
                    &self.context,
                    previous.as_deref(),
                    &desired,
                ));
                (status.peers, status.addresses) =
                    (server.statuses(), Some(server.roster.leases().clone()));
                server.radius.as_ref()
            }
            Role::Client(client) => {
                self.commands.extend(client.release(&desired, now));
                (status.peers, status.addresses) =
                    (vec![client.status(&desired)], client.addresses());
                None
            }
        };
        status.radius_error = radius.and_then(RadiusClient::error);
        status.peers.retain(|_| desired.activation.is_some());
        self.context
            .publish(status, previous.as_deref(), &desired, radius);
        // Any answer is a sign of life.
        self.commands.push("pid".to_owned());

        let tick = self.context.clock.next_tick(CHECK_INTERVAL);
        self.check_at = match self.supervisor.next_start_at() {
            Some(start_at) if start_at > now => start_at.min(tick),
            None if self.management.is_none() => now + SHORT_CHECK_DELAY,
            _ => tick,
        };
    }

    fn handle_notice(&mut self, notice: Notice, now: Instant) {
        let (Some(desired), clock) = (&self.applied, self.context.clock) else {
            return;
        };
        if !matches!(notice, Notice::Traffic { .. }) {
            self.check_at = self.check_at.min(now + SHORT_CHECK_DELAY);
        }
        match &mut self.role {
            Role::Server(server) => self.commands.extend(server.handle(notice, desired, clock)),
            Role::Client(client) => self.commands.extend(client.handle(notice, desired, clock)),
        }
    }
}

impl Role {
    fn forget_connections(&mut self) {
        match self {
            Self::Server(server) => server.forget_connections(),
            Self::Client(client) => client.forget_connection(),
        }
    }
}

impl Actor for OpenVpnActor {
    type Message = Input;

    async fn receive(&mut self) -> Option<Input> {
        // A closed socket is followed by the daemon's exit, or by a failed check.
        let line = async { self.management.as_mut()?.next_line().await };
        let answer = async {
            let Role::Server(server) = &mut self.role else {
                return None;
            };
            server.logins.join_next().await?.ok()
        };
        // All branches are cancel safe.
        tokio::select! {
            changed = self.context.desired.changed() => changed.ok().map(|()| Input::Changed),
            () = self.supervisor.wait_for_exit() => Some(Input::Changed),
            Some(notice) = line => Some(Input::Line(notice)),
            Some(answer) = answer => Some(Input::Answered(answer)),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.check_at)
    }

    async fn handle(&mut self, event: Event<Input>, now: Instant) {
        match event {
            Event::Message(Input::Line(notice)) => {
                self.supervisor.record_health_response();
                if let Some(notice) = notice {
                    self.handle_notice(notice, now);
                }
            }
            Event::Message(Input::Answered(answer)) => {
                if let (Role::Server(server), Some(desired)) = (&mut self.role, &self.applied) {
                    self.commands.extend(server.finish_login(answer, desired));
                }
            }
            Event::Started | Event::Deadline | Event::Message(Input::Changed) => {
                self.check(now).await;
            }
        }
        let commands = std::mem::take(&mut self.commands);
        if let Some(management) = &mut self.management
            && let Err(error) = management.send(&commands).await
        {
            // The daemon may still carry a user who was to be removed.
            self.supervisor
                .kill_and_schedule_restart(format!("takes no commands: {error}"));
            (self.management, self.check_at) = (None, now);
        }
    }

    async fn stop(mut self) {
        self.supervisor.stop();
        if let Some(links) = self.links {
            links.delete().await;
        }
    }
}
