//! Starts the two actors, and gives the rest of the node access to them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use config::valid::LeasedAddress;
use runtime::mailbox::{MailboxSender, mailbox};
use runtime::{Clock, Subsystem, watch};
use tokio::sync::oneshot;
use types::Giid;

use crate::forwarder::Forwarder;
use crate::network::{DnsNetwork, Network};
use crate::plan::Plan;
use crate::service::{Call, Outputs, Service};
use crate::status::{self, DnsStatus, Fault, Granted, Status};
use crate::store::Store;
use crate::table::{Acknowledgement, Update};
use crate::time::Now;

/// Calls that may wait for the DHCP actor. Further callers wait.
const QUEUE_LEN: usize = 16;

/// The current leases of the DHCP clients.
pub type Leases = BTreeMap<Giid, LeasedAddress>;

/// Settings that do not change while the node runs.
pub struct Settings {
    /// The dnsmasq executable, for the DNS forwarder.
    pub program: PathBuf,
    /// The lease file.
    pub file: PathBuf,
    /// Whether the router is new or restored, so that a missing file is no fault.
    pub is_new: bool,
}

/// Access to the DHCP and DNS actors.
#[derive(Clone)]
pub struct Handle {
    calls: MailboxSender<Call>,
    outputs: Outputs,
    replication: watch::Receiver<bool>,
    dns: watch::Receiver<DnsStatus>,
}

/// Loads the lease file and starts the actors.
pub fn start(
    settings: Settings,
    mut network: impl Network,
    dns_network: impl DnsNetwork,
    clock: Clock,
    subsystem: &mut Subsystem,
) -> Handle {
    let (plan, outputs) = (network.replan(&[]), Outputs::default());
    let store = Store::open(settings.file, settings.is_new, &plan, Now::read(clock));
    outputs.plan.send_shared(plan);
    let (calls, queue) = mailbox(QUEUE_LEN);
    let replication = store.replication.subscribe();
    let service = Service::new(network, store, queue, outputs.clone(), clock);
    let forwarder = Forwarder::new(settings.program, dns_network, &outputs, clock);
    let dns = forwarder.status.subscribe();
    subsystem.spawn_actor("dhcp", clock, service);
    subsystem.spawn_actor("dns forwarder", clock, forwarder);
    Handle {
        calls,
        outputs,
        replication,
        dns,
    }
}

impl Handle {
    /// Returns `None` if the actor has ended or refuses the call.
    async fn call<T>(&self, call: impl FnOnce(oneshot::Sender<T>) -> Call) -> Option<T> {
        let (reply, result) = oneshot::channel();
        self.calls.send(call(reply)).await.ok()?;
        result.await.ok()
    }

    /// Whether this node replicates its leases. The value is sent again whenever a reply waits for an exchange.
    pub fn replication(&self) -> watch::Receiver<bool> {
        self.replication.clone()
    }

    /// Saves the lease table, and returns the next message for the peer. [`Handle::exchanged`] must follow.
    pub async fn next_update(&self) -> Option<Update> {
        self.call(Call::NextUpdate).await
    }

    /// Reports the peer's answer to the last update, or `None` for a failed or unreachable peer. Returns whether the
    /// peer is up to date.
    pub async fn exchanged(&self, answer: Option<Acknowledgement>) -> bool {
        self.call(|reply| Call::Exchanged(answer, reply)).await == Some(true)
    }

    /// Merges and saves an update from the peer.
    pub async fn receive(&self, update: &Update) -> Option<Acknowledgement> {
        self.call(|reply| Call::Merge(update.clone(), reply)).await
    }

    /// The unexpired leases of the servers.
    pub async fn granted(&self) -> Vec<Granted> {
        self.call(Call::Granted).await.unwrap_or_default()
    }

    /// The addresses that belong in the running configuration.
    pub fn leases(&self) -> watch::Receiver<Leases> {
        self.outputs.leases.subscribe()
    }

    /// The resolvers of each client's last lease, even if that has ended.
    pub fn last_resolvers(&self) -> watch::Receiver<Vec<IpAddr>> {
        self.outputs.last_resolvers.subscribe()
    }

    /// The current plan.
    pub fn plan(&self) -> Arc<Plan> {
        self.outputs.plan.get()
    }

    /// A snapshot of the DHCP services.
    pub fn status(&self) -> Arc<Status> {
        self.outputs.status.get()
    }

    /// Whether a resolver has answered since this node's DNS forwarder began to serve; `None` while it does not.
    pub fn has_resolver_answered(&self) -> Option<bool> {
        self.dns.get().has_resolver_answered
    }

    /// Wakes when the state of the DNS forwarder changes.
    pub fn dns_changes(&self) -> watch::Receiver<impl Send + Sync + use<>> {
        self.dns.clone()
    }

    /// The current alarm conditions.
    pub fn faults(&self) -> Vec<Fault> {
        status::faults(&self.plan(), &self.status(), &self.dns.get())
    }
}
