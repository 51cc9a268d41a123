//! Runs the relay agents, and reports those whose servers do not reply.

use std::collections::BTreeMap;

use config::valid::DhcpRelay;
use types::{Giid, MacAddr};

use super::context::Context;
use crate::datagram::IncomingMessage;
use crate::network::Network;
use crate::relay::{self, ReplyMonitor};

#[derive(Default)]
pub(super) struct Relays {
    /// The monitor of each agent that has relayed a request, with the settings to which its findings apply.
    monitors: BTreeMap<Giid, (DhcpRelay, ReplyMonitor)>,
}

impl Relays {
    /// Whether [`Relays::update_faults`] must be called periodically, even without a server or client.
    pub(super) fn is_awaiting_reply(&self) -> bool {
        self.monitors.values().any(|(_, it)| it.is_awaiting_reply())
    }

    /// Relays a DHCP request to the servers, or a reply to the client. Returns whether the message was forwarded.
    pub(super) fn forward(
        &mut self,
        context: &mut Context<impl Network>,
        interface: Giid,
        incoming: &IncomingMessage,
    ) -> bool {
        if incoming.message.is_reply {
            return self.forward_reply(context, incoming);
        }
        let Some(agent) = context.plan.relays.get(&interface) else {
            return false;
        };
        let requests = relay::relay_to_servers(agent, &incoming.message);
        if requests.is_empty() {
            return false;
        }
        let mac = MacAddr::PUNT_INTERFACE;
        for frame in requests.iter().filter_map(|it| it.to_frame(mac)) {
            context.network.send_via_routing_table(&frame);
        }
        let entry = self.monitors.entry(interface);
        let (_, monitor) = entry.or_insert_with(|| (agent.clone(), ReplyMonitor::default()));
        monitor.record_request(&incoming.message, context.now().monotonic_ms);
        true
    }

    fn forward_reply(
        &mut self,
        context: &mut Context<impl Network>,
        incoming: &IncomingMessage,
    ) -> bool {
        let found = context.plan.relays.iter().find_map(|(giid, agent)| {
            let reply = relay::relay_to_client(agent, incoming.src, &incoming.message)?;
            Some((*giid, reply))
        });
        let Some((interface, reply)) = found else {
            return false;
        };
        context.send(interface, &reply);
        if let Some((_, monitor)) = self.monitors.get_mut(&interface) {
            monitor.record_reply(incoming.message.chaddr);
        }
        context.status.unanswered_relays.remove(&interface);
        true
    }

    /// Publishes the agents whose servers are silent. A change of an agent's settings or role discards its findings.
    pub(super) fn update_faults(&mut self, context: &mut Context<impl Network>) {
        let now_ms = context.now().monotonic_ms;
        self.monitors.retain(|interface, (agent, monitor)| {
            monitor.expire(now_ms);
            context.plan.relays.get(interface) == Some(&*agent)
                && context.network.source_mac_if_active(*interface).is_some()
        });
        let monitors = self.monitors.iter();
        let silent = monitors.filter(|(_, (_, it))| it.are_servers_silent());
        context.status.unanswered_relays = silent.map(|(giid, _)| *giid).collect();
    }
}
