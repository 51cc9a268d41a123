//! Carries DNS packets between the punt path and the forwarder's namespace.

use std::io;
use std::sync::Arc;

use ::dhcp::{DnsNetwork, DnsPort, DnsTraffic, Plan, query_source};
use forwarding::{PuntHandle, PuntService, PuntSocket, PuntVerdict, Subscription, flow_of};
use runtime::watch;
use types::{DropReason, Endpoint, Giid, MacAddr};
use wire::{Frame, Payload, rewrite};

const PORT: u16 = 53;
/// Answers have their own rate limit, which queries cannot use up.
const ANSWERS: PuntVerdict = PuntVerdict::AcceptClass(1);

#[derive(Clone)]
pub(super) struct DnsDataPlane(pub(super) PuntHandle);

pub(super) struct Port {
    socket: PuntSocket,
    punt: PuntHandle,
    packets: Subscription,
    plan: watch::Receiver<Plan>,
}

impl DnsNetwork for DnsDataPlane {
    type Port = Port;

    fn is_active(&self, interface: Giid) -> bool {
        self.0.is_active(interface)
    }

    fn open(&self, ifindex: u32, mut plan: watch::Receiver<Plan>) -> io::Result<Port> {
        plan.mark_changed();
        Ok(Port {
            socket: PuntSocket::open(ifindex)?,
            punt: self.0.clone(),
            packets: self.0.subscribe(PuntService::Dns),
            plan,
        })
    }
}

impl DnsPort for Port {
    async fn carry(&mut self, traffic: &mut DnsTraffic) -> io::Error {
        loop {
            let send = |frame: &mut [u8], offload| {
                traffic.outbound(frame);
                self.punt.send_routed(frame, offload);
            };
            // Cancel safe: a frame is taken only when its branch wins.
            tokio::select! {
                Ok(()) = self.plan.changed() => set_filter(&self.packets, self.plan.get()),
                mut punted = self.packets.next() => match address_to_forwarder(&mut punted.frame) {
                    Some(()) => {
                        traffic.inbound(&punted.frame);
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

fn set_filter(packets: &Subscription, plan: Arc<Plan>) {
    let addresses = plan.dns_addresses();
    packets.set_filter(move |packet| {
        let ip = packet.ip;
        let is_whole = ip.fragment.is_none()
            && matches!(ip.payload, Payload::Tcp { .. } | Payload::Udp { .. });
        match packet.ports.filter(|_| packet.is_local && is_whole) {
            Some((_, PORT)) => (plan.forwarders.contains_key(&packet.interface.giid)
                && addresses.contains(&ip.dst))
            .into(),
            Some((PORT, 1024..)) if plan.resolvers.contains(&ip.src) => ANSWERS,
            Some(_) | None => PuntVerdict::Ignore,
        }
    });
}

/// Sets the MAC address and, for a resolver's answer, undoes the translation of the query.
fn address_to_forwarder(frame: &mut [u8]) -> Option<()> {
    let Ok(Frame::Ip(ip)) = wire::packet::parse(frame) else {
        return None;
    };
    let flow = flow_of(&ip);
    if flow.dst.port != PORT {
        let dst = Endpoint::new(query_source(ip.src), flow.dst.port);
        rewrite::translate(frame, &ip, flow.src, dst).ok()?;
    }
    rewrite::set_macs(frame, MacAddr::PUNT_INTERFACE, ip.src_mac);
    Some(())
}
