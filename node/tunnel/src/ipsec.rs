//! An IKEv2 tunnel to a site or to remote users, negotiated by its own strongSwan daemon, charon.
//!
//! charon runs and has its credentials on both nodes, but its namespace has addresses only on the active one. SAs are
//! not replicated: a node that becomes active negotiates new ones, and `INITIAL_CONTACT` tells the peer to discard the
//! old ones (RFC 7296, section 2.4).

mod client;
mod connection;
pub mod diagnosis;
mod kernel;
mod negotiation;
mod pairs;
mod program;
pub mod sa;
mod server;
mod site;
mod users;
pub mod vici;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use config::valid::Tunnel;
use ipnet::IpNet;
use runtime::actor::{Actor, Event};
use runtime::daemon::Supervisor;
use types::Instant;

use self::client::Client;
use self::diagnosis::Finding;
use self::kernel::Backend;
pub(crate) use self::program::missing_program;
use self::server::Server;
use self::site::Site;
use crate::links::Links;
use crate::radius::RadiusClient;
use crate::{Desired, NodeFault, TunnelContext, TunnelStatus};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before a check while charon starts, or after it has reported an event. Events share one check.
const SHORT_CHECK_DELAY: Duration = Duration::from_millis(50);
/// How long charon may take to open its socket.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the namespace keeps an address that is no longer used, so that charon can send the deletion of its SAs.
const ADDRESS_HOLD_TIME: Duration = Duration::from_millis(500);
/// The most narrowed local traffic selectors with `kernel-libipsec`.
const MAX_SELECTOR_ADDRESSES: usize = 512;

/// The controller of a running charon.
enum Charon {
    Site(Box<Site>),
    Server(Box<Server>),
}

/// Runs one IPsec tunnel on this node.
pub struct IpsecActor {
    context: TunnelContext,
    links: Option<Links>,
    backend: Option<Backend>,
    supervisor: Supervisor,
    /// The file with which charon was last started.
    settings: String,
    radius: Option<RadiusClient>,
    /// Whether `radius` does not relay yet.
    is_relay_due: bool,
    /// The state of the last check.
    checked: Option<Arc<Desired>>,
    /// `Some` once the running daemon has answered.
    charon: Option<Charon>,
    /// The addresses that were added for the local traffic selectors of `kernel-libipsec`.
    selector_addresses: BTreeSet<IpAddr>,
    /// The addresses of the outer link, each with its time of removal if it is no longer used.
    outer_addresses: BTreeMap<IpAddr, Option<Instant>>,
    check_at: Instant,
}

/// A reason for [`IpsecActor`] to run.
pub enum Input {
    /// The desired state has changed, or charon has exited.
    Changed,
    /// An SA has gone up or down, or a negotiation has failed.
    Negotiated(Option<Finding>),
}

impl IpsecActor {
    /// Creates the actor, which does nothing until it is spawned.
    pub fn new(context: TunnelContext) -> Self {
        let name = format!("charon of tunnel {}", context.desired.get().tunnel.name);
        Self {
            supervisor: Supervisor::new(name, program::POLICY, context.clock),
            context,
            links: None,
            backend: None,
            settings: String::new(),
            radius: None,
            is_relay_due: false,
            checked: None,
            charon: None,
            selector_addresses: BTreeSet::new(),
            outer_addresses: BTreeMap::new(),
            check_at: Instant::START,
        }
    }

    async fn reconcile(&mut self, desired: &Desired) -> Result<(), NodeFault> {
        let mut links = match self.links.take() {
            Some(links) => links,
            None => Links::create(&desired.tunnel)
                .await
                .map_err(NodeFault::of_step("create the links"))?,
        };
        let addresses = self.update_outer_addresses(desired);
        let linked = links.reconcile(desired.tunnel.mtu, &addresses).await;
        let supervised = self.supervise(&mut links, desired).await;
        self.links = Some(links);
        supervised.and(linked.map_err(NodeFault::of_step("configure the links")))
    }

    fn update_outer_addresses(&mut self, desired: &Desired) -> Vec<IpAddr> {
        let (addresses, now) = (&mut self.outer_addresses, self.context.clock.now());
        addresses.retain(|_, until| now < *until.get_or_insert(now + ADDRESS_HOLD_TIME));
        if desired.activation.is_some() {
            addresses.extend(desired.local_addresses.iter().map(|it| (*it, None)));
        } else if desired.tunnel.is_enabled {
            // Without an address, the standby's charon can neither receive nor send, even when it deletes its SAs.
            addresses.clear();
        }
        addresses.keys().copied().collect()
    }

    /// Starts, configures and checks charon.
    async fn supervise(&mut self, links: &mut Links, desired: &Desired) -> Result<(), NodeFault> {
        let backend = match self.backend {
            Some(backend) => backend,
            None => *self.backend.insert(Backend::select(links).await),
        };
        let tunnel = &desired.tunnel;
        self.add_selector_addresses(links, backend, tunnel).await?;
        let settings = program::settings(tunnel, backend);
        let radius = tunnel.remote_access().and_then(|it| it.radius.as_ref());
        if self.settings != settings || self.radius.as_ref().map(RadiusClient::settings) != radius {
            // The relay's ports are free again when charon may start.
            self.supervisor.stop();
            (self.charon, self.radius) = (None, RadiusClient::start(&self.context.network, tunnel));
            self.settings.clone_from(&settings);
            self.is_relay_due = true;
            backend
                .flush(links)
                .await
                .map_err(NodeFault::of_step("delete the kernel's SAs"))?;
        }
        if self.supervisor.is_start_due() {
            program::missing_for(tunnel, backend).map_or(Ok(()), Err)?;
            if let Some(radius) = self.radius.as_mut().filter(|_| self.is_relay_due) {
                radius
                    .relay_from(links.namespace())
                    .await
                    .map_err(NodeFault::of_step("open the relay to RADIUS"))?;
            }
            self.is_relay_due = false;
            backend
                .create_device(links)
                .await
                .map_err(NodeFault::of_step("create the XFRM interface"))?;
            self.supervisor
                .start(links.namespace(), move || program::prepare(&settings))
                .await;
        }
        let controlled = self.control(links, backend, desired).await;
        if !self.supervisor.reap_if_exited()
            && let Err(why) = controlled
        {
            self.supervisor.kill_and_schedule_restart(why);
        }
        if self.supervisor.state().running.is_none() {
            self.charon = None;
            backend
                .flush(links)
                .await
                .map_err(NodeFault::of_step("delete the kernel's SAs"))?;
        }
        match &self.supervisor.state().last_failure {
            Some((_, why)) if self.charon.is_none() => {
                Err(NodeFault::Failed(format!("charon {why}")))
            }
            _ => Ok(()),
        }
    }

    async fn add_selector_addresses(
        &mut self,
        links: &Links,
        backend: Backend,
        tunnel: &Tunnel,
    ) -> Result<(), NodeFault> {
        if backend == Backend::Libipsec
            && self.checked.as_ref().is_none_or(|it| it.tunnel != *tunnel)
        {
            for address in local_selectors(tunnel)
                .filter(|it| self.selector_addresses.insert(*it))
                .collect::<Vec<_>>()
            {
                kernel::add_loopback_address(links, address)
                    .await
                    .map_err(NodeFault::of_step("install a traffic selector"))?;
            }
        }
        Ok(())
    }

    /// Applies `desired` to charon, if it runs. An error says why it must be restarted.
    async fn control(
        &mut self,
        links: &mut Links,
        backend: Backend,
        desired: &Desired,
    ) -> Result<(), String> {
        let Some((_, started_at)) = self.supervisor.state().running else {
            return Ok(());
        };
        let clock = self.context.clock;
        let no_answer = |error| format!("does not answer: {error}");
        if self.charon.is_none() {
            let connect = || Client::connect(links);
            let (commands, events) = match tokio::try_join!(connect(), connect()) {
                Ok(clients) => clients,
                Err(_) if clock.now() < started_at + START_TIMEOUT => return Ok(()),
                Err(error) => return Err(no_answer(error)),
            };
            self.charon = Some(match desired.tunnel.remote_access() {
                Some(_) => Charon::Server(Box::new(
                    Server::new(backend, commands, events)
                        .await
                        .map_err(no_answer)?,
                )),
                None => Charon::Site(Box::new(
                    Site::new(backend, commands, events)
                        .await
                        .map_err(no_answer)?,
                )),
            });
        }
        let joined = links.join(backend.device()).await;
        joined.map_err(|error| format!("has no usable device: {error}"))?;
        match &mut self.charon {
            Some(Charon::Site(site)) => site.reconcile(desired, clock).await.map_err(no_answer)?,
            Some(Charon::Server(server)) => {
                server.reconcile(desired, clock).await.map_err(no_answer)?;
            }
            None => {}
        }
        self.supervisor.record_health_response();
        Ok(())
    }

    async fn handle_finding(&mut self, finding: Finding, now: Instant) {
        let (Some(Charon::Site(charon)), Some(links)) = (&mut self.charon, &self.links) else {
            return;
        };
        match finding {
            Finding::Refusal(reason, detail) => {
                charon.negotiation.record_refusal(reason, detail, now);
            }
            Finding::Timeout(sa) => charon.negotiation.record_timeout(sa),
            Finding::MissingLocalAddress(address) => {
                if self.selector_addresses.len() < MAX_SELECTOR_ADDRESSES
                    && self.selector_addresses.insert(address)
                {
                    match kernel::add_loopback_address(links, address).await {
                        Ok(()) => charon.negotiation.reconnect(),
                        Err(error) => {
                            tracing::warn!(%address, %error, "cannot install a traffic selector");
                        }
                    }
                }
            }
        }
    }

    async fn check(&mut self) {
        let desired = self.context.desired.get_and_mark_seen();
        let fault = self.reconcile(&desired).await.err();
        let mut status = TunnelStatus {
            activation: desired.activation,
            implementation: self.backend.map_or("", Backend::name),
            fault,
            radius_error: self.radius.as_ref().and_then(RadiusClient::error),
            ..TunnelStatus::default()
        };
        match &self.charon {
            Some(Charon::Site(site)) => status.peers = site.statuses(&desired.tunnel.name),
            Some(Charon::Server(server)) => {
                (status.peers, status.addresses) =
                    (server.statuses(), Some(server.roster.leases().clone()));
                let refusal = server
                    .load_error
                    .as_ref()
                    .map(|why| NodeFault::Failed(format!("charon refused the settings: {why}")));
                status.fault = status.fault.or(refusal);
            }
            None => {}
        }
        status.is_ready = status.fault.is_none() && self.charon.is_some();
        let previous = self.checked.replace(Arc::clone(&desired));
        self.context
            .publish(status, previous.as_deref(), &desired, self.radius.as_ref());

        let clock = self.context.clock;
        let (now, tick) = (clock.now(), clock.next_tick(CHECK_INTERVAL));
        self.check_at = match self.supervisor.next_start_at() {
            Some(start_at) if start_at > now => start_at.min(tick),
            None if self.charon.is_none() => now + SHORT_CHECK_DELAY,
            _ => tick,
        };
    }
}

impl Actor for IpsecActor {
    type Message = Input;

    async fn receive(&mut self) -> Option<Input> {
        let event = async {
            let received = match &mut self.charon {
                Some(Charon::Site(site)) => site.next_event().await,
                Some(Charon::Server(server)) => server.next_event().await.map(|()| None),
                None => Err(io::ErrorKind::NotConnected.into()),
            };
            if let Ok(finding) = received {
                return finding;
            }
            // A closed socket is followed by the daemon's exit, or by a failed check.
            std::future::pending().await
        };
        tokio::select! {
            changed = self.context.desired.changed() => changed.ok().map(|()| Input::Changed),
            () = self.supervisor.wait_for_exit() => Some(Input::Changed),
            finding = event => Some(Input::Negotiated(finding)),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.check_at)
    }

    async fn handle(&mut self, event: Event<Input>, now: Instant) {
        let Event::Message(Input::Negotiated(finding)) = event else {
            return self.check().await;
        };
        if let Some(finding) = finding {
            self.handle_finding(finding, now).await;
        }
        self.check_at = self.check_at.min(now + SHORT_CHECK_DELAY);
    }

    async fn stop(mut self) {
        self.supervisor.stop();
        if let Some(links) = self.links {
            links.delete().await;
        }
    }
}

/// An address in each configured local traffic selector that is not for all addresses.
fn local_selectors(tunnel: &Tunnel) -> impl Iterator<Item = IpAddr> {
    let pairs = tunnel
        .ipsec()
        .into_iter()
        .flat_map(|it| &it.subnet_pairs)
        .map(|it| it.local);
    let routes = tunnel.remote_access().into_iter().flat_map(|access| {
        access
            .users
            .iter()
            .map(Some)
            .chain([None])
            .flat_map(|it| access.routes_for(it))
    });
    pairs
        .chain(routes)
        .filter(|it| it.prefix_len() > 0)
        .map(|it: IpNet| it.hosts().next().unwrap_or_else(|| it.network()))
}
