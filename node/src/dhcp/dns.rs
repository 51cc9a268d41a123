//! Carries DNS packets between the punt path and the forwarder's namespace.

use std::sync::Arc;

use ::dhcp::{DnsTraffic, Plan, query_source};
use forwarding::{PuntHandle, PuntService, PuntSocket, PuntVerdict, Subscription, flow_of};
use runtime::watch;
use types::{DropReason, Endpoint, MacAddr};
use wire::{Frame, Payload, rewrite};

const PORT: u16 = 53;
/// Answers have their own rate limit, which queries cannot use up.
const ANSWERS: PuntVerdict = PuntVerdict::AcceptClass(1);

pub(super) async fn carry(
    mut socket: PuntSocket,
    punt: PuntHandle,
    mut plan: watch::Receiver<Plan>,
    traffic: DnsTraffic,
) {
    let mut packets = punt.subscribe(PuntService::Dns);
    plan.mark_changed();
    let send = |frame: &mut [u8], offload| {
        traffic.outbound(frame);
        punt.send_routed(frame, offload);
    };
    loop {
        // Cancel safe: a frame is taken only when its branch wins.
        tokio::select! {
            Ok(()) = plan.changed() => set_filter(&packets, plan.get_and_update()),
            mut punted = packets.next() => match address_to_forwarder(&mut punted.frame) {
                Some(()) => {
                    traffic.inbound(&punted.frame);
                    socket.send(&punted.frame, punted.offload);
                }
                None => punt.count_drop(DropReason::Malformed),
            },
            received = socket.receive(send) => {
                if let Err(error) = received {
                    return tracing::error!(%error, "cannot receive from the DNS forwarder");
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
        rewrite::translate(
            frame,
            &ip,
            flow.src,
            Endpoint::new(query_source(ip.src), flow.dst.port),
        )
        .ok()?;
    }
    rewrite::set_macs(frame, MacAddr::PUNT_INTERFACE, ip.src_mac);
    Some(())
}
