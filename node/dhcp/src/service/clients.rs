//! The client task. Both nodes publish the stored leases, and the active node maintains them.
//!
//! Only a running client withdraws an address. The standby keeps an expired one with its sessions,
//! because the active node may have renewed the lease.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::Ipv4Net;
use runtime::{Mailbox, watch};
use types::Giid;

use super::Leases;
use super::context::Context;
use crate::client::{Client, Lease, Outcome};
use crate::datagram::Incoming;
use crate::network::Network;
use crate::plan::Plan;
use crate::status::ClientStatus;
use crate::table::Table;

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
        // Cancel safe: all three branches only wait.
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
        let mut table = context.store.table.lock().await;
        let (now, mut resolvers) = (context.now(), Vec::new());
        let (mut subnets, mut leases, mut statuses) =
            (plan.subnets.clone(), Leases::new(), BTreeMap::new());
        let mut before = std::mem::take(&mut self.active);
        for (&interface, id) in &plan.clients {
            if let Some(mac) = context.serving_mac(interface) {
                let mut client = before
                    .remove(&interface)
                    .filter(|it| it.mac == mac)
                    .unwrap_or_else(|| Client::new(mac, id.clone(), now.ms));
                self.maintain(&mut client, interface, &mut table, &subnets);
                self.active.insert(interface, client);
            }
            let last = table
                .displayed_uplink(interface, now)
                .filter(|it| it.check(&subnets).is_ok());
            resolvers.extend(
                last.iter()
                    .flat_map(|it| &it.resolvers)
                    .copied()
                    .map(IpAddr::V4),
            );
            let lease = last.filter(|it| !it.is_withdrawn());
            subnets.extend(lease.as_ref().map(|it| it.address));
            leases.extend(lease.as_ref().map(|it| (interface, it.settings())));
            let client = self.active.get(&interface);
            let status = ClientStatus {
                state: client.map(Client::state),
                lease,
                refusal: client.and_then(|it| Some(it.refusal?.to_string())),
            };
            statuses.insert(interface, status);
        }
        if *context.last_resolvers.get() != resolvers {
            context.last_resolvers.send(resolvers);
        }
        context
            .status
            .send_modify(|status| status.clients = statuses);
        if *self.leases.get() != leases {
            tracing::info!(?leases, "DHCP client leases changed");
            self.leases.send(leases);
        }
    }

    /// Updates the stored lease, and sends the message that is due.
    fn maintain(
        &self,
        client: &mut Client,
        interface: Giid,
        table: &mut Table,
        subnets: &[Ipv4Net],
    ) {
        let now = self.context.now();
        client
            .answer
            .take_if(|it| !it.is_withdrawn() && it.expires_ms <= now.ms);
        // A returning peer's old record has a higher version if its clock was ahead.
        if let Some(answer) = &client.answer
            && table
                .uplink(interface)
                .is_none_or(|it| it.expires_ms != answer.expires_ms)
        {
            table.set_uplink(interface, answer, now);
        }
        let last = table.uplink(interface);
        if last
            .as_ref()
            .is_some_and(|it| !it.is_withdrawn() && !client.may_use(it, now.ms))
        {
            table.withdraw_uplink(interface);
        }
        let last = last.filter(|it| it.check(subnets).is_ok());
        if let Some(request) = client.poll(last.as_ref(), now.ms, rand::random()) {
            self.context.send(interface, &request);
        }
    }

    async fn receive(&mut self, plan: &Plan, interface: Giid, reply: &Incoming) {
        let context = &self.context;
        let mut subnets = plan.subnets.clone();
        subnets.extend(
            self.leases
                .get()
                .iter()
                .filter(|(other, _)| **other != interface)
                .map(|(_, it)| it.address),
        );
        let Some(client) = self.active.get_mut(&interface) else {
            return context.count(interface, |it| it.ignored += 1);
        };
        let mut table = context.store.table.lock().await;
        client.answer = match client.receive(&reply.message, reply.src_mac, &subnets) {
            Outcome::Ignored => return context.count(interface, |it| it.ignored += 1),
            Outcome::Accepted => return,
            Outcome::Leased(lease) => Some(lease),
            Outcome::Revoked => table.uplink(interface).map(Lease::withdrawn),
        };
        if let Some(answer) = &client.answer {
            table.set_uplink(interface, answer, context.now());
        }
        drop(table);
        // The lease is used even if it cannot be saved, which raises an alarm.
        context.store.commit(&*context.network).await;
    }
}
