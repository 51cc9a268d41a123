//! The client task. Both nodes publish the stored leases, and the active node maintains them.

use std::collections::BTreeMap;
use std::sync::Arc;

use runtime::Mailbox;
use tokio::sync::watch;
use types::Giid;

use super::Leases;
use super::context::Context;
use crate::client::{Client, Outcome};
use crate::datagram::Incoming;
use crate::network::Network;
use crate::plan::Plan;
use crate::status::ClientStatus;

struct Clients<N> {
    context: Arc<Context<N>>,
    active: BTreeMap<Giid, Client>,
    leases: watch::Sender<Leases>,
}

pub(super) async fn run<N: Network>(
    context: Arc<Context<N>>,
    mut replies: Mailbox<(Giid, Incoming)>,
    leases: watch::Sender<Leases>,
) {
    let mut clients = Clients {
        context: Arc::clone(&context),
        active: BTreeMap::new(),
        leases,
    };
    loop {
        let plan = context.plan();
        clients.poll(&plan).await;
        // Cancel safe: all three only wait.
        tokio::select! {
            Some((interface, reply)) = replies.next() => clients.receive(&plan, interface, &reply).await,
            () = context.store.merged.notified() => {}
            () = context.tick(&plan) => {}
        }
    }
}

impl<N: Network> Clients<N> {
    async fn poll(&mut self, plan: &Plan) {
        let context = &self.context;
        let table = context.store.table.lock().await;
        let now_ms = context.clock.unix_millis();
        let (mut subnets, mut leases, mut statuses) =
            (plan.subnets.clone(), Leases::new(), BTreeMap::new());
        let mut before = std::mem::take(&mut self.active);
        for (&interface, id) in &plan.clients {
            let last = table
                .uplink(interface)
                .filter(|it| it.check(&subnets).is_ok());
            let lease = last.filter(|it| now_ms < it.expires_ms);
            subnets.extend(lease.map(|it| it.address));
            leases.extend(lease.map(|it| (interface, it.settings())));
            let mut status = ClientStatus {
                state: None,
                lease: lease.cloned(),
                refusal: None,
            };
            if let Some(mac) = context
                .network
                .active_mac(interface)
                .filter(|_| context.network.has_link(interface))
            {
                let mut client = before
                    .remove(&interface)
                    .filter(|it| it.mac == mac)
                    .unwrap_or_else(|| Client::new(mac, id.clone()));
                if let Some(request) = client.poll(last, now_ms, rand::random()) {
                    context.send(interface, &request);
                }
                (status.state, status.refusal) = (
                    Some(client.state()),
                    client.refusal.map(|it| it.to_string()),
                );
                self.active.insert(interface, client);
            }
            statuses.insert(interface, status);
        }
        context
            .status
            .send_modify(|status| status.clients = statuses);
        if *self.leases.borrow() != leases {
            tracing::info!(?leases, "DHCP client leases changed");
            self.leases.send_replace(leases);
        }
    }

    async fn receive(&mut self, plan: &Plan, interface: Giid, reply: &Incoming) {
        let context = &self.context;
        let mut subnets = plan.subnets.clone();
        subnets.extend(
            self.leases
                .borrow()
                .iter()
                .filter(|(other, _)| **other != interface)
                .map(|(_, it)| it.address),
        );
        let lease = match self
            .active
            .get_mut(&interface)
            .map(|it| it.receive(&reply.message, reply.src_mac, &subnets))
        {
            None | Some(Outcome::Ignored) => return context.count(interface, |it| it.ignored += 1),
            Some(Outcome::Accepted) => return,
            Some(Outcome::Leased(lease)) => Some(lease),
            Some(Outcome::Revoked) => None,
        };
        context
            .store
            .table
            .lock()
            .await
            .set_uplink(interface, lease, context.clock.unix_millis());
        // The lease is used even if it cannot be saved, which raises an alarm.
        context.store.commit(&*context.network).await;
    }
}
