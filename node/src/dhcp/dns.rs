//! Carries DNS packets between the punt path and the DNS forwarder's network namespace.

use std::io;
use std::sync::Arc;

use ::dhcp::{DnsNetwork, DnsPort, DnsTrafficObserver, Plan, query_source_address};
use forwarding::{PuntHandle, PuntService, PuntSocket, PuntVerdict, Subscription, flow_of};
use runtime::watch;
use types::{DropReason, Endpoint, Giid, MacAddr};
use wire::{Frame, Payload, rewrite};

const DNS_PORT: u16 = 53;
/// The punt verdict for answers from upstream DNS servers. They have their own rate limit, which queries cannot use up.
const ACCEPT_DNS_ANSWER: PuntVerdict = PuntVerdict::AcceptClass(1);

#[derive(Clone)]
pub(super) struct DnsDataPlane(pub(super) PuntHandle);

pub(super) struct PuntDnsPort {
    socket: PuntSocket,
    punt: PuntHandle,
    packets: Subscription,
    plan: watch::Receiver<Plan>,
}

impl DnsNetwork for DnsDataPlane {
    type Port = PuntDnsPort;

    fn is_active(&self, interface: Giid) -> bool {
        self.0.is_active(interface)
    }

    fn open(&self, ifindex: u32, mut plan: watch::Receiver<Plan>) -> io::Result<PuntDnsPort> {
        plan.mark_changed();
        Ok(PuntDnsPort {
            socket: PuntSocket::open(ifindex)?,
            punt: self.0.clone(),
            packets: self.0.subscribe(PuntService::Dns),
            plan,
        })
    }
}

impl DnsPort for PuntDnsPort {
    async fn forward(&mut self, traffic: &mut DnsTrafficObserver) -> io::Error {
        loop {
            let send = |frame: &mut [u8], offload| {
                traffic.observe_outbound(frame);
                self.punt.send_routed(frame, offload);
            };
            // Cancel safe: a frame is taken only when its branch wins.
            tokio::select! {
                Ok(()) = self.plan.changed() => set_dns_punt_filter(&self.packets, self.plan.get()),
                mut punted = self.packets.next() => match rewrite_for_forwarder(&mut punted.frame) {
                    Some(()) => {
                        traffic.observe_inbound(&punted.frame);
                        self.socket.send(&punted.frame, punted.offload);
                    }
                    None => self.punt.count_drop(DropReason::Malformed),
                },
                received = self.socket.receive(send) => {
                    if let Err(error) = received {
                        return error;
                    }
                }
            }
        }
    }
}

fn set_dns_punt_filter(packets: &Subscription, plan: Arc<Plan>) {
    let addresses = plan.dns_addresses();
    packets.set_filter(move |packet| {
        let ip = packet.ip;
        let is_whole = ip.fragment.is_none()
            && matches!(ip.payload, Payload::Tcp { .. } | Payload::Udp { .. });
        match packet.ports.filter(|_| packet.is_local && is_whole) {
            Some((_, DNS_PORT)) => (plan
                .dns_listen_addresses
                .contains_key(&packet.interface.giid)
                && addresses.contains(&ip.dst))
            .into(),
            Some((DNS_PORT, 1024..)) if plan.resolvers.contains(&ip.src) => ACCEPT_DNS_ANSWER,
            Some(_) | None => PuntVerdict::Ignore,
        }
    });
}

/// Rewrites a punted frame for the DNS forwarder: sets the destination MAC address and, for an upstream answer,
/// reverses the query's address translation.
fn rewrite_for_forwarder(frame: &mut [u8]) -> Option<()> {
    let Ok(Frame::Ip(ip)) = wire::packet::parse(frame) else {
        return None;
    };
    let flow = flow_of(&ip);
    if flow.dst.port != DNS_PORT {
        let dst = Endpoint::new(query_source_address(ip.src), flow.dst.port);
        rewrite::translate(frame, &ip, flow.src, dst).ok()?;
    }
    rewrite::set_macs(frame, MacAddr::PUNT_INTERFACE, ip.src_mac);
    Some(())
}
