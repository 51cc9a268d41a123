//! Runs the DHCP clients. Both nodes publish the stored leases, and the active node maintains them.
//!
//! Only a running client withdraws an address. The standby keeps an expired one with its sessions,
//! because the active node may have renewed the lease.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use ipnet::Ipv4Net;
use types::{DropReason, Giid, Instant};
use wire::arp::HostAddresses;

use super::context::Context;
use crate::client::{
    Action, Client, ClientCommand, ClientCommandError, ClientCounters, ClientPlan, ClientStatus,
    Lease, ReplyOutcome,
};
use crate::datagram::IncomingMessage;
use crate::handle::ClientLeases;
use crate::network::Network;
use crate::resolvers::{remove_resolvers_of_other_subnets, usable_resolvers};

#[derive(Default)]
pub(super) struct Clients {
    /// The clients of the interfaces on which this node is active.
    running: BTreeMap<Giid, Client>,
    /// The counters of each interface with `dhcp v4`. They outlast a change of role.
    counters: BTreeMap<Giid, ClientCounters>,
    poll_at: Option<Instant>,
}

impl Clients {
    /// When [`Clients::poll`] must be called before the next tick.
    pub(super) const fn next_poll_at(&self) -> Option<Instant> {
        self.poll_at
    }

    /// Starts, stops and advances the clients. Returns the leases in use, and the resolvers of the last leases.
    pub(super) fn poll(
        &mut self,
        context: &mut Context<impl Network>,
    ) -> (ClientLeases, Vec<IpAddr>) {
        let (plan, now) = (Arc::clone(&context.plan), context.now());
        let (mut subnets, mut leases, mut last_leases) =
            (plan.subnets.clone(), ClientLeases::new(), Vec::new());
        self.remove_unconfigured(context);
        self.read_arp_replies(context);
        context.status.clients.clear();
        for (&interface, client_plan) in &plan.clients {
            let identifier = self.run_client(context, interface, client_plan, &subnets);
            let last = context
                .store
                .table
                .client_lease_in_unix_time(interface, now);
            let is_released = last.as_ref().is_some_and(Lease::is_released);
            let last = last.filter(|it| it.check_no_subnet_overlap(&subnets).is_ok());
            last_leases.extend(last.as_ref().map(Lease::to_leased_address));
            let lease = last.filter(|it| !it.is_withdrawn());
            subnets.extend(lease.as_ref().map(|it| it.address));
            leases.extend(lease.as_ref().map(|it| (interface, it.to_leased_address())));
            let client = self.running.get(&interface);
            let status = ClientStatus {
                state: client.map(Client::state_name),
                lease,
                identifier,
                counters: *self.counters.entry(interface).or_default(),
                offer_rejection_reason: client
                    .and_then(|it| Some(it.last_offer_error?.to_string())),
                is_released,
                is_uplink_without_route: client_plan.is_uplink_without_route,
            };
            context.status.clients.insert(interface, status);
        }
        let is_checking = self.running.values().any(Client::is_probing_address);
        context.network.listen_for_arp(is_checking);
        let due_ms = self.running.values().filter_map(Client::next_deadline_ms);
        let delay = |at_ms: u64| Duration::from_millis(at_ms.saturating_sub(now.monotonic_ms));
        self.poll_at = due_ms.min().map(|it| context.clock.now() + delay(it));
        for lease in leases.values_mut() {
            remove_resolvers_of_other_subnets(lease, &subnets);
        }
        (leases, usable_resolvers(last_leases, &subnets))
    }

    /// Removes the clients of interfaces that no longer have `dhcp v4`. If an operator had released the lease there,
    /// that state is cleared too.
    fn remove_unconfigured(&mut self, context: &mut Context<impl Network>) {
        let plan = Arc::clone(&context.plan);
        let is_removed = |it: &Giid, _: &mut ClientCounters| !plan.clients.contains_key(it);
        for (interface, _) in self.counters.extract_if(.., is_removed) {
            self.running.remove(&interface);
            clear_released_flag(context, interface);
        }
    }

    /// Declines each probed address for which another host has answered.
    fn read_arp_replies(&mut self, context: &mut Context<impl Network>) {
        for (interface, sender) in context.network.arp_replies() {
            let client = self.running.get_mut(&interface);
            if let Some(decline) =
                client.and_then(|it| it.receive_arp(sender, context.now().monotonic_ms))
            {
                tracing::warn!(address = %sender.ip, host = %sender.mac, "declining a leased address that is in use");
                self.counters.entry(interface).or_default().declines += 1;
                context.send(interface, &decline);
            }
        }
    }

    /// Advances the client on `interface` if this node serves it, and stops it otherwise. Returns its identifier.
    fn run_client(
        &mut self,
        context: &mut Context<impl Network>,
        interface: Giid,
        plan: &ClientPlan,
        subnets: &[Ipv4Net],
    ) -> Vec<u8> {
        let mut running = self.running.remove(&interface);
        let mac = context.mac_if_active_and_link_up(interface);
        if let Some(client) = running.as_mut().filter(|_| mac.is_some()) {
            restore_lease_replaced_by_peer(context, client, interface);
        }
        let last = context.store.table.client_lease(interface);
        let identifier = plan.select_client_id(last.as_ref(), context.network.cluster_name());
        let Some(mac) = mac else {
            return identifier.0;
        };
        let identity = plan.identity(mac, identifier);
        let running = running.filter(|it| it.identity == identity);
        let mut client =
            running.unwrap_or_else(|| Client::new(identity, context.now().monotonic_ms));
        let counters = self.counters.entry(interface).or_default();
        maintain_lease(context, (&mut client, counters), interface, subnets);
        let id = client.identity.id.clone();
        self.running.insert(interface, client);
        id
    }

    /// Passes a server's reply to the DHCP client on `interface`. An offer must not overlap other `leases`.
    pub(super) fn receive(
        &mut self,
        context: &mut Context<impl Network>,
        leases: &ClientLeases,
        interface: Giid,
        reply: &IncomingMessage,
    ) {
        let mut subnets = context.plan.subnets.clone();
        let others = leases.iter().filter(|(other, _)| **other != interface);
        subnets.extend(others.map(|(_, it)| it.address));
        let Some(client) = self.running.get_mut(&interface) else {
            return context.counters(interface).ignored_messages += 1;
        };
        let counters = self.counters.entry(interface).or_default();
        let last = context.store.table.client_lease(interface);
        match client.receive(reply, last.as_ref(), &subnets) {
            ReplyOutcome::Ignored => context.counters(interface).ignored_messages += 1,
            ReplyOutcome::Malformed => {
                counters.malformed_replies += 1;
                context.network.count_drop(DropReason::Malformed);
            }
            ReplyOutcome::Accepted => {}
            ReplyOutcome::OfferRetracted => counters.naks += 1,
            ReplyOutcome::Leased(lease) => {
                counters.accepted_leases += 1;
                store_client_lease(context, client, interface, lease);
            }
            ReplyOutcome::Revoked => {
                counters.naks += 1;
                if let Some(lease) = last {
                    store_client_lease(context, client, interface, lease.into_withdrawn());
                }
            }
        }
    }

    /// Executes an operator's `command` for the client on `interface`. [`Clients::poll`] must follow.
    pub(super) fn execute(
        &mut self,
        context: &mut Context<impl Network>,
        interface: Giid,
        command: ClientCommand,
    ) -> Result<(), ClientCommandError> {
        if context.network.source_mac_if_active(interface).is_none() {
            return Err(ClientCommandError::Standby);
        }
        let client = self.running.get_mut(&interface);
        let client = client.ok_or(ClientCommandError::NoLink)?;
        match command {
            ClientCommand::Renew => {
                client
                    .lease_of_last_ack_or_nak
                    .take_if(|it| it.is_released());
                clear_released_flag(context, interface);
            }
            ClientCommand::Release { then_renew } => {
                let lease = context.store.table.client_lease(interface);
                let lease = lease.filter(|it| !it.is_withdrawn());
                let lease = lease.ok_or(ClientCommandError::NoLease)?;
                context.send(interface, &client.release_message(&lease, rand::random()));
                let ended = lease.into_withdrawn_by_operator(!then_renew);
                store_client_lease(context, client, interface, ended);
            }
        }
        client.restart();
        Ok(())
    }
}

/// Stores the lease that `client` has obtained or lost. It is used even if it cannot be saved, which raises an alarm.
fn store_client_lease(
    context: &mut Context<impl Network>,
    client: &mut Client,
    interface: Giid,
    lease: Lease,
) {
    let now = context.now();
    context.store.table.set_client_lease(interface, &lease, now);
    context.store.replicate_to_peer(None);
    client.lease_of_last_ack_or_nak = Some(lease);
}

/// Lets the client on `interface` request a lease again, if an operator has released its last one.
fn clear_released_flag(context: &mut Context<impl Network>, interface: Giid) {
    let (now, store) = (context.now(), &mut context.store);
    if let Some(lease) = store
        .table
        .client_lease(interface)
        .filter(Lease::is_released)
    {
        let ended = lease.into_withdrawn_by_operator(false);
        store.table.set_client_lease(interface, &ended, now);
        store.replicate_to_peer(None);
    }
}

/// Writes the lease that a server last granted or refused to `client` back into the lease table, if another record has
/// replaced it. That happens when a returning peer's old record has a higher version because its clock was ahead.
fn restore_lease_replaced_by_peer(
    context: &mut Context<impl Network>,
    client: &mut Client,
    interface: Giid,
) {
    let (now, table) = (context.now(), &mut context.store.table);
    let has_expired = |it: &mut Lease| !it.is_withdrawn() && it.expires_ms <= now.monotonic_ms;
    client.lease_of_last_ack_or_nak.take_if(has_expired);
    let stored_end = table.client_lease(interface).map(|it| it.expires_ms);
    if let Some(answer) = &client.lease_of_last_ack_or_nak
        && stored_end != Some(answer.expires_ms)
    {
        table.set_client_lease(interface, answer, now);
    }
}

/// Withdraws the lease of `client` once it has ended, and performs the client's next action if one is due.
fn maintain_lease(
    context: &mut Context<impl Network>,
    (client, counters): (&mut Client, &mut ClientCounters),
    interface: Giid,
    subnets: &[Ipv4Net],
) {
    let (now, table) = (context.now(), &mut context.store.table);
    let last = table.client_lease(interface);
    if let Some(lease) = &last
        && !lease.is_withdrawn()
        && !client.may_use_lease(lease, now.monotonic_ms)
    {
        table.withdraw_client_lease(interface);
    }
    let last = last.filter(|it| it.is_released() || it.check_no_subnet_overlap(subnets).is_ok());
    let gateway = last.as_ref().and_then(Lease::gateway_to_monitor);
    client.set_uplink_health(context.network.uplink_health(interface, gateway));
    match client.poll(last.as_ref(), now.monotonic_ms, rand::random()) {
        None => {}
        Some(Action::Send(request)) => context.send(interface, &request),
        Some(Action::Probe(address)) => {
            // A probe has no sender address, so it changes no ARP cache (RFC 5227 §2.1.1).
            let (mac, ip) = (client.identity.mac, Ipv4Addr::UNSPECIFIED);
            let mut frame = Vec::new();
            wire::build::arp_request(&mut frame, HostAddresses { mac, ip }, address);
            context.network.listen_for_arp(true);
            context.network.send(interface, &frame);
        }
        Some(Action::Bind(lease)) => {
            counters.accepted_leases += 1;
            store_client_lease(context, client, interface, lease);
        }
    }
}
