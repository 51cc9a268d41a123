//! Runs the DHCP clients. Both nodes publish the stored leases, and the active node maintains them.
//!
//! Only a running client withdraws an address. The standby keeps an expired one with its sessions,
//! because the active node may have renewed the lease.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::Ipv4Net;
use types::Giid;

use super::context::Context;
use crate::client::{Client, Lease, ReplyOutcome};
use crate::datagram::IncomingMessage;
use crate::handle::Leases;
use crate::network::Network;
use crate::status::ClientStatus;

/// The clients of the interfaces on which this node is active.
#[derive(Default)]
pub(super) struct Clients(BTreeMap<Giid, Client>);

impl Clients {
    /// Starts, stops and advances the clients. Returns the leases in use, and the resolvers of the last leases.
    pub(super) fn poll(&mut self, context: &mut Context<impl Network>) -> (Leases, Vec<IpAddr>) {
        let (plan, now) = (Arc::clone(&context.plan), context.now());
        let (mut subnets, mut leases, mut resolvers) =
            (plan.subnets.clone(), Leases::new(), Vec::new());
        let mut before = std::mem::take(&mut self.0);
        context.status.clients.clear();
        for (&interface, id) in &plan.clients {
            if let Some(mac) = context.serving_mac(interface) {
                let running = before.remove(&interface).filter(|it| it.mac == mac);
                let mut client =
                    running.unwrap_or_else(|| Client::new(mac, id.clone(), now.monotonic_ms));
                maintain_lease(context, &mut client, interface, &subnets);
                self.0.insert(interface, client);
            }
            let last = context
                .store
                .table
                .client_lease_in_unix_time(interface, now);
            let last = last.filter(|it| it.check_overlap(&subnets).is_ok());
            let servers = last.iter().flat_map(|it| &it.resolvers);
            resolvers.extend(servers.copied().map(IpAddr::V4));
            let lease = last.filter(|it| !it.is_withdrawn());
            subnets.extend(lease.as_ref().map(|it| it.address));
            leases.extend(lease.as_ref().map(|it| (interface, it.to_leased_address())));
            let client = self.0.get(&interface);
            let status = ClientStatus {
                state: client.map(Client::state_name),
                lease,
                refusal: client.and_then(|it| Some(it.last_offer_error?.to_string())),
            };
            context.status.clients.insert(interface, status);
        }
        (leases, resolvers)
    }

    /// Passes a server's reply to the DHCP client on `interface`. An offer must not overlap other `leases`.
    pub(super) fn receive(
        &mut self,
        context: &mut Context<impl Network>,
        leases: &Leases,
        interface: Giid,
        reply: &IncomingMessage,
    ) {
        let mut subnets = context.plan.subnets.clone();
        let others = leases.iter().filter(|(other, _)| **other != interface);
        subnets.extend(others.map(|(_, it)| it.address));
        let Some(client) = self.0.get_mut(&interface) else {
            return context.counters(interface).ignored += 1;
        };
        client.last_granted_or_refused =
            match client.receive(&reply.message, reply.src_mac, &subnets) {
                ReplyOutcome::Ignored => return context.counters(interface).ignored += 1,
                ReplyOutcome::OfferAccepted => return,
                ReplyOutcome::Leased(lease) => Some(lease),
                ReplyOutcome::Revoked => {
                    let lease = context.store.table.client_lease(interface);
                    lease.map(Lease::withdrawn)
                }
            };
        if let Some(answer) = &client.last_granted_or_refused {
            let now = context.now();
            context.store.table.set_client_lease(interface, answer, now);
        }
        // The lease is used even if it cannot be saved, which raises an alarm.
        context.store.replicate_to_peer(None);
    }
}

/// Updates the stored lease of `client`, and sends its next DHCP message if one is due.
fn maintain_lease(
    context: &mut Context<impl Network>,
    client: &mut Client,
    interface: Giid,
    subnets: &[Ipv4Net],
) {
    let (now, table) = (context.now(), &mut context.store.table);
    let has_expired = |it: &mut Lease| !it.is_withdrawn() && it.expires_ms <= now.monotonic_ms;
    client.last_granted_or_refused.take_if(has_expired);
    // A returning peer's old record has a higher version if its clock was ahead.
    let stored_end = table.client_lease(interface).map(|it| it.expires_ms);
    if let Some(answer) = &client.last_granted_or_refused
        && stored_end != Some(answer.expires_ms)
    {
        table.set_client_lease(interface, answer, now);
    }
    let last = table.client_lease(interface);
    if let Some(lease) = &last
        && !lease.is_withdrawn()
        && !client.may_use_lease(lease, now.monotonic_ms)
    {
        table.withdraw_client_lease(interface);
    }
    let last = last.filter(|it| it.check_overlap(subnets).is_ok());
    if let Some(request) = client.poll(last.as_ref(), now.monotonic_ms, rand::random()) {
        context.send(interface, &request);
    }
}
