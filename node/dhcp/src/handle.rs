//! Starts the DHCP and DNS actors, and gives the rest of the node access to them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use config::valid::LeasedAddress;
use runtime::actor::Actor;
use runtime::mailbox::{MailboxSender, mailbox};
use runtime::{Clock, Subsystem, watch};
use tokio::sync::oneshot;
use types::Giid;

use crate::client::{ClientCommand, ClientCommandError, ClientStatus};
use crate::forwarder::Forwarder;
use crate::network::{DnsNetwork, Network};
use crate::plan::Plan;
use crate::service::{ActorRequest, ClearedLeases, DhcpActor, LeaseSelector, PublishedState};
use crate::status::{self, DnsStatus, Fault, GrantedLease, Status};
use crate::store::LeaseStore;
use crate::table::{Acknowledgement, LeaseUpdate};
use crate::time::Now;
use crate::traffic::DnsCounters;

/// The capacity of the DHCP actor's call queue. Callers wait when it is full.
const CALL_QUEUE_CAPACITY: usize = 16;

/// The current leases of the DHCP clients.
pub type ClientLeases = BTreeMap<Giid, LeasedAddress>;

/// The DHCP and DNS settings that do not change while the node runs.
pub struct Settings {
    /// The dnsmasq executable, for the DNS forwarder.
    pub dnsmasq_program: PathBuf,
    /// The lease file.
    pub lease_file: PathBuf,
    /// Whether the router is new or restored, so that a missing lease file is no fault.
    pub is_new_router: bool,
}

/// Access to the DHCP and DNS actors.
#[derive(Clone)]
pub struct Handle {
    calls: MailboxSender<ActorRequest>,
    outputs: PublishedState,
    is_replicating: watch::Receiver<bool>,
    dns_status: watch::Receiver<DnsStatus>,
    dns_counters: watch::Receiver<DnsCounters>,
    dns_host_limit_violations: types::LimitHits,
}

/// Loads the lease file and starts the DHCP actor. The caller runs the returned DNS actor.
pub fn start<N: Network, D: DnsNetwork>(
    settings: Settings,
    mut network: N,
    dns_network: D,
    clock: Clock,
    subsystem: &mut Subsystem,
) -> (Handle, impl Actor + use<N, D>) {
    let (plan, outputs) = (network.rebuild_plan(&[]), PublishedState::default());
    let now = Now::read(clock);
    let store = LeaseStore::open(settings.lease_file, settings.is_new_router, &plan, now);
    outputs.plan.send_arc(plan);
    let (calls, queue) = mailbox(CALL_QUEUE_CAPACITY);
    let is_replicating = store.is_replicating.subscribe();
    let service = DhcpActor::new(network, store, queue, outputs.clone(), clock);
    let forwarder = Forwarder::new(settings.dnsmasq_program, dns_network, &outputs, clock);
    let dns_status = forwarder.status.subscribe();
    let (dns_counters, dns_host_limit_violations) = (
        forwarder.counters.subscribe(),
        forwarder.per_host_limit_violations(),
    );
    subsystem.spawn_actor("dhcp", clock, service);
    let handle = Handle {
        calls,
        outputs,
        is_replicating,
        dns_status,
        dns_counters,
        dns_host_limit_violations,
    };
    (handle, forwarder)
}

impl Handle {
    /// Sends a call to the DHCP actor and waits for the reply; `None` if the actor has ended or refuses the call.
    async fn call<T>(&self, call: impl FnOnce(oneshot::Sender<T>) -> ActorRequest) -> Option<T> {
        let (reply, result) = oneshot::channel();
        self.calls.send(call(reply)).await.ok()?;
        result.await.ok()
    }

    /// Watches whether this node replicates its leases. The receiver also wakes whenever a DHCP reply waits for an
    /// exchange with the peer.
    pub fn watch_lease_replication_enabled(&self) -> watch::Receiver<bool> {
        self.is_replicating.clone()
    }

    /// Saves the lease table, and returns the next message for the peer. [`Handle::report_peer_lease_ack`] must follow.
    pub async fn next_update_for_peer(&self) -> Option<LeaseUpdate> {
        self.call(ActorRequest::NextUpdate).await
    }

    /// Reports the peer's acknowledgement of the last lease update, or `None` for a failed or unreachable peer. Returns
    /// whether the peer is up to date.
    pub async fn report_peer_lease_ack(&self, answer: Option<Acknowledgement>) -> bool {
        self.call(|reply| ActorRequest::FinishExchange(answer, reply))
            .await
            == Some(true)
    }

    /// Merges and saves a lease update from the peer, and returns the acknowledgement for it.
    pub async fn merge_peer_lease_update(&self, update: &LeaseUpdate) -> Option<Acknowledgement> {
        self.call(|reply| ActorRequest::MergeUpdate(update.clone(), reply))
            .await
    }

    /// The unexpired leases that the DHCP servers have granted.
    pub async fn granted_leases(&self) -> Vec<GrantedLease> {
        self.call(ActorRequest::ListGranted)
            .await
            .unwrap_or_default()
    }

    /// Ends the selected leases of one DHCP server or of all, and waits for the disk and a reachable peer. Returns
    /// `None` if the actor has ended.
    pub async fn clear_leases(
        &self,
        selector: LeaseSelector,
        interface: Option<Giid>,
    ) -> Option<ClearedLeases> {
        self.call(|reply| ActorRequest::ClearLeases(selector, interface, reply))
            .await
    }

    /// The requests that were refused because their host was at a limit.
    pub fn dhcp_host_limit_violations(&self) -> types::LimitHits {
        self.outputs.host_limit_violations.clone()
    }

    /// Gives `command` to the DHCP client on `interface`, and returns its state before any server has answered.
    pub async fn send_dhcp_client_command(
        &self,
        interface: Giid,
        command: ClientCommand,
    ) -> Result<ClientStatus, ClientCommandError> {
        let call = |reply| ActorRequest::CommandClient((interface, command), reply);
        let result = self.call(call).await;
        result.unwrap_or(Err(ClientCommandError::Stopped))
    }

    /// Watches the snapshots of the DHCP services.
    pub fn watch_status(&self) -> watch::Receiver<Status> {
        self.outputs.status.subscribe()
    }

    /// Watches the addresses leased by this router's DHCP clients, which enter the running configuration.
    pub fn client_leases(&self) -> watch::Receiver<ClientLeases> {
        self.outputs.client_leases.subscribe()
    }

    /// Watches the DNS resolvers of each DHCP client's last lease, even if the lease has ended.
    pub fn watch_dhcp_learned_resolvers(&self) -> watch::Receiver<Vec<IpAddr>> {
        self.outputs.dhcp_learned_resolvers.subscribe()
    }

    /// The DHCP and DNS settings that are currently applied.
    pub fn plan(&self) -> Arc<Plan> {
        self.outputs.plan.get()
    }

    /// A snapshot of the DHCP services.
    pub fn status(&self) -> Arc<Status> {
        self.outputs.status.get()
    }

    /// Whether a resolver has answered since this node's DNS forwarder began to serve; `None` while it does not.
    /// `is_active` gives the current role on an interface, which the forwarder reads only once a second.
    pub fn has_resolver_answered(&self, is_active: impl Fn(Giid) -> bool) -> Option<bool> {
        let answered = self.dns_status.get().has_resolver_answered;
        answered.filter(|_| self.plan().is_active_for_dns(is_active))
    }

    /// The counters of the DNS forwarder, which are up to a second old.
    pub fn dns_counters(&self) -> DnsCounters {
        self.dns_counters.cloned()
    }

    /// The record of the hosts that have exceeded their share of the DNS forwarder.
    pub fn dns_host_limit_violations(&self) -> types::LimitHits {
        self.dns_host_limit_violations.clone()
    }

    /// Returns a receiver that wakes when the state of the DNS forwarder changes.
    pub fn dns_status_changes(&self) -> watch::Receiver<impl Send + Sync + use<>> {
        self.dns_status.clone()
    }

    /// The current DHCP and DNS faults, each of which raises an alarm.
    pub fn faults(&self) -> Vec<Fault> {
        status::faults(&self.plan(), &self.status(), &self.dns_status.get())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolver_state_follows_the_role_before_the_forwarders_next_check() {
        let dns_status = watch::Sender::new(DnsStatus {
            has_resolver_answered: Some(false),
            ..DnsStatus::default()
        });
        let handle = Handle {
            calls: mailbox(1).0,
            outputs: PublishedState::default(),
            is_replicating: watch::channel(false).1,
            dns_status: dns_status.subscribe(),
            dns_counters: watch::channel(DnsCounters::default()).1,
            dns_host_limit_violations: types::LimitHits::default(),
        };
        assert_eq!(handle.has_resolver_answered(|_| false), Some(false));

        let mut plan = Plan::default();
        plan.dns_interfaces_that_fail_over.push(Giid(1));
        handle.outputs.plan.send(plan);
        assert_eq!(handle.has_resolver_answered(|it| it == Giid(2)), None);
        assert_eq!(
            handle.has_resolver_answered(|it| it == Giid(1)),
            Some(false)
        );

        dns_status.send(DnsStatus::default());
        assert_eq!(handle.has_resolver_answered(|_| true), None);
    }
}
