//! The server task. It answers requests in batches, with one commit of the leases per batch.

use std::sync::Arc;
use std::time::Duration;

use config::valid::DhcpServer;
use runtime::Mailbox;
use tokio::net::UdpSocket;
use types::Giid;
use wire::dhcp::{Kind, Message, option};

use super::context::Context;
use crate::datagram::{Incoming, Outgoing};
use crate::dnsmasq::{self, Supervisor};
use crate::network::Network;
use crate::plan::Plan;
use crate::server::{Decision, Offers, Request};
use crate::table::GRACE_MS;

const BATCH: usize = 128;
/// How long the alarm for an exhausted pool outlasts the last refusal.
const EXHAUSTED_MS: u64 = 120_000;
/// A later ACK would let the client's lease outlast the table's.
const MAX_DELAY: Duration = Duration::from_millis(GRACE_MS / 2);

struct Servers<N> {
    context: Arc<Context<N>>,
    daemon: Supervisor<UdpSocket>,
    offers: Offers,
}

pub(super) async fn run<N: Network>(
    context: Arc<Context<N>>,
    mut requests: Mailbox<(Giid, Incoming)>,
) {
    let mut servers = Servers {
        context: Arc::clone(&context),
        daemon: Supervisor::new(context.program.clone()),
        offers: Offers::new(),
    };
    let (mut plan, mut text) = (Arc::default(), None);
    let mut batch = Vec::new();
    loop {
        if !Arc::ptr_eq(&plan, &context.plan()) {
            plan = context.plan();
            text = dnsmasq::dhcp::configuration(&plan);
        }
        servers
            .daemon
            .maintain(text.as_deref(), context.clock.now())
            .await;
        servers.serve(&plan, &std::mem::take(&mut batch)).await;
        context.status.send_modify(|status| {
            status.dhcp_error.clone_from(&servers.daemon.error);
            status.exhausted_ms.retain(|giid, at_ms| {
                plan.servers.contains_key(giid)
                    && context.clock.unix_millis().abs_diff(*at_ms) < EXHAUSTED_MS
            });
        });
        // Cancel safe: both only wait.
        tokio::select! {
            Some(first) = requests.next() => batch.push(first),
            () = context.tick(&plan) => {}
        }
        batch.extend(std::iter::from_fn(|| requests.try_next()).take(BATCH));
    }
}

impl<N: Network> Servers<N> {
    async fn serve(&mut self, plan: &Plan, batch: &[(Giid, Incoming)]) {
        let context = Arc::clone(&self.context);
        let requests: Vec<_> = batch
            .iter()
            .filter_map(|(giid, it)| Some((*giid, plan.servers.get(giid)?, &it.message)))
            .collect();
        let table = context.store.table.lock().await;
        let claims: Vec<_> = requests
            .iter()
            .filter_map(|(_, server, message)| {
                Request::new(server, message, &table, context.clock.unix_millis())?.claim(&table)
            })
            .collect();
        drop(table);
        if !claims.is_empty() {
            context.store.push(&*context.network, claims).await;
        }
        let (started, mut held) = (context.clock.now(), Vec::new());
        for (interface, server, request) in requests {
            let decision = self.decide(interface, server, request).await;
            match (decision, self.reply(server, request, decision).await) {
                (Decision::Ack(_), Some(reply)) => held.push((interface, reply)),
                (_, Some(reply)) => context.send(interface, &reply),
                (Decision::Recorded, None) => {}
                (_, None) => context.count(interface, |it| it.ignored += 1),
            }
        }
        let may_send = !held.is_empty()
            && context.store.commit(&*context.network).await
            && context.clock.now() - started < MAX_DELAY;
        for (interface, reply) in held {
            if may_send {
                context.send(interface, &reply);
            } else {
                context.count(interface, |it| it.ignored += 1);
            }
        }
    }

    async fn decide(
        &mut self,
        interface: Giid,
        server: &DhcpServer,
        message: &Message,
    ) -> Decision {
        let mut table = self.context.store.table.lock().await;
        let now_ms = self.context.clock.unix_millis();
        let request =
            Request::new(server, message, &table, now_ms).filter(|_| self.daemon.error.is_none());
        let decision = request.map_or(Decision::Ignore, |it| {
            it.decide(&mut table, &mut self.offers)
        });
        if decision == Decision::Exhausted && !table.is_incomplete(now_ms) {
            self.context.status.send_modify(|status| {
                status.exhausted_ms.insert(interface, now_ms);
            });
        }
        tracing::debug!(client = %message.chaddr, ?decision, "DHCP request");
        decision
    }

    async fn reply(
        &mut self,
        server: &DhcpServer,
        request: &Message,
        decision: Decision,
    ) -> Option<Outgoing> {
        let mut reply = match decision {
            Decision::Offer(address) | Decision::Ack(address) | Decision::Inform(address) => {
                self.daemon
                    .compose(server, request, address, self.context.clock.now())
                    .await?
            }
            Decision::Nak => Message::new(Kind::NAK, request.xid, request.chaddr),
            Decision::Recorded | Decision::Exhausted | Decision::Ignore => return None,
        };
        reply.broadcast = request.broadcast;
        reply.set(option::SERVER_ID, server.address.addr().octets());
        // RFC 6842, and RFC 3046 §2.2 for switches that add the relay agent option.
        for code in [option::CLIENT_ID, option::RELAY_AGENT] {
            if let Some(value) = request.get(code) {
                reply.set(code, value);
            }
        }
        Some(Outgoing::to_client(server.address.addr(), reply))
    }
}
