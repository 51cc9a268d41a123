//! Starts the tasks of the services, and dispatches frames to them.

mod clients;
mod context;
mod forwarder;
mod servers;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use config::valid::LeasedAddress;
use runtime::mailbox::{MailboxSender, mailbox};
use runtime::{Clock, Subsystem, watch};
use types::{DropReason, Giid, MacAddr};
use wire::dhcp::{CLIENT_PORT, SERVER_PORT};

use self::context::Context;
use crate::datagram::Incoming;
use crate::network::{Network, Task};
use crate::plan::Plan;
use crate::relay;
use crate::status::{self, Fault, Granted, Status};
use crate::store::Store;
use crate::table::{Acknowledgement, Share, Update};

/// Messages that may wait for the server or the clients. Further ones are dropped as `queue-full`.
const QUEUE_LEN: usize = 1_024;
/// How often the timers in an unchanged lease file are updated. A reboot resumes from them.
const REFRESH_MS: u64 = 600_000;

/// The current leases of the DHCP clients.
pub type Leases = BTreeMap<Giid, LeasedAddress>;

/// Settings that do not change while the node runs.
pub struct Settings {
    /// The dnsmasq executable.
    pub program: PathBuf,
    /// The lease file.
    pub file: PathBuf,
    /// Whether the router is new or restored, so that a missing file is no fault.
    pub is_new: bool,
}

/// Access to the running services.
pub struct Handle<N> {
    context: Arc<Context<N>>,
    servers: MailboxSender<(Giid, Incoming)>,
    clients: MailboxSender<(Giid, Incoming)>,
    leases: watch::Receiver<Leases>,
}

/// Loads the lease file and starts the services, which follow `plan`.
pub fn start<N: Network>(
    settings: Settings,
    plan: watch::Receiver<Plan>,
    network: N,
    clock: Clock,
    subsystem: &mut Subsystem,
) -> Handle<N> {
    let store = Store::open(settings.file, settings.is_new, &plan.get(), clock);
    let context = Arc::new(Context {
        network: Arc::new(network),
        plan,
        clock,
        store,
        last_resolvers: watch::Sender::default(),
        program: settings.program,
        status: watch::Sender::default(),
    });
    let ((servers, requests), (clients, replies)) = (mailbox(QUEUE_LEN), mailbox(QUEUE_LEN));
    let (publisher, leases) = watch::channel(Leases::new());
    let tasks: [(_, Task); 4] = [
        (
            "dhcp server",
            Box::pin(servers::run(Arc::clone(&context), requests)),
        ),
        (
            "dhcp client",
            Box::pin(clients::run(Arc::clone(&context), replies, publisher)),
        ),
        ("dhcp leases", Box::pin(replicate(Arc::clone(&context)))),
        (
            "dns forwarder",
            Box::pin(forwarder::run(Arc::clone(&context))),
        ),
    ];
    for (name, task) in tasks {
        let mut shutdown = subsystem.shutdown();
        subsystem.spawn(name, async move {
            // Cancel safe: the effect is that of a crash, which the lease file survives.
            tokio::select! {
                () = task => {}
                () = shutdown.requested() => {}
            }
        });
    }
    Handle {
        context,
        servers,
        clients,
        leases,
    }
}

/// Sends changes to the peer once a second. Empty updates detect a peer that has restarted.
async fn replicate<N: Network>(context: Arc<Context<N>>) {
    let mut refreshed = context.now();
    loop {
        let (plan, now) = (context.plan(), context.now());
        let mut table = context.store.table.lock().await;
        table.set_share(plan.share);
        table.prune(|ip| plan.served.iter().any(|it| it.contains(&ip)), now.ms);
        if plan.has_leases
            && (now.ms >= refreshed.ms + REFRESH_MS || now.has_stepped_since(refreshed))
        {
            table.set_saved(false);
            refreshed = now;
        }
        drop(table);
        let replicates = plan.has_leases && plan.share != Share::All;
        if replicates {
            context.store.push(&*context.network, Vec::new()).await;
        }
        context.store.save().await;
        let table = context.store.table.lock().await;
        context.status.send_modify(|status| {
            status.is_synchronized = replicates.then_some(table.is_synchronized);
            status.is_incomplete = table.is_incomplete(now.ms);
        });
        drop(table);
        context.tick(&plan).await;
    }
}

impl<N: Network> Handle<N> {
    /// Takes a frame for UDP port 67 or 68 that arrived on `interface`.
    pub fn deliver(&self, interface: Giid, frame: &[u8]) {
        let (context, plan) = (&self.context, self.context.plan());
        let Some(incoming) = Incoming::parse(frame) else {
            return context.network.count_drop(DropReason::Malformed);
        };
        context.count(interface, |it| it.received += 1);
        let queue = match (incoming.dst_port, incoming.message.is_reply) {
            (CLIENT_PORT, true) => &self.clients,
            (SERVER_PORT, false) if plan.servers.contains_key(&interface) => &self.servers,
            (SERVER_PORT, _) if self.relay(&plan, interface, &incoming) => return,
            _ => return context.count(interface, |it| it.ignored += 1),
        };
        if queue.offer((interface, incoming)).is_err() {
            context.network.count_drop(DropReason::QueueFull);
        }
    }

    /// Returns whether the message was passed on.
    fn relay(&self, plan: &Plan, interface: Giid, incoming: &Incoming) -> bool {
        let network = &self.context.network;
        if incoming.message.is_reply {
            let found = plan.relays.iter().find_map(|(giid, it)| {
                Some((
                    *giid,
                    relay::to_client(it, incoming.src, &incoming.message)?,
                ))
            });
            return found
                .inspect(|(giid, reply)| self.context.send(*giid, reply))
                .is_some();
        }
        let requests = plan
            .relays
            .get(&interface)
            .map(|it| relay::to_servers(it, &incoming.message))
            .unwrap_or_default();
        for frame in requests
            .iter()
            .filter_map(|it| it.frame(MacAddr::PUNT_INTERFACE))
        {
            network.route(&frame);
        }
        !requests.is_empty()
    }

    /// Merges and saves an update from the peer.
    pub async fn receive(&self, update: &Update) -> Option<Acknowledgement> {
        self.context.store.receive(update).await
    }

    /// The addresses that belong in the running configuration.
    pub fn leases(&self) -> watch::Receiver<Leases> {
        self.leases.clone()
    }

    /// The resolvers of each client's last lease, even if that has ended, for [`Plan::new`].
    pub fn last_resolvers(&self) -> watch::Receiver<Vec<IpAddr>> {
        self.context.last_resolvers.subscribe()
    }

    /// The current plan.
    pub fn plan(&self) -> Arc<Plan> {
        self.context.plan()
    }

    /// A snapshot of the services.
    pub fn status(&self) -> Status {
        self.context.status.cloned()
    }

    /// Whether a resolver has answered since this node's DNS forwarder began to serve; `None` while it does not.
    pub fn has_resolver_answered(&self) -> Option<bool> {
        self.context.status.get().has_resolver_answered
    }

    /// The current alarm conditions.
    pub fn faults(&self) -> Vec<Fault> {
        let write_error = self.context.store.write_error.cloned();
        self.context.status.get().faults(&self.plan(), write_error)
    }

    /// The unexpired leases of the servers.
    pub async fn granted(&self) -> Vec<Granted> {
        status::granted(
            &self.plan(),
            &*self.context.store.table.lock().await,
            self.context.now(),
        )
    }
}
