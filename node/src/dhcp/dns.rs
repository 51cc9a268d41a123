//! Carries DNS packets between the punt path and the DNS forwarder's network namespace.

use std::io;
use std::sync::Arc;

use ::dhcp::{
    DnsNetwork, DnsTrafficFilter, DnsmasqPacketPort, GeneratedFrame, Plan, query_source_address,
};
use forwarding::io::port::{BATCH_SIZE, Offload};
use forwarding::{
    LocalFlowOrigin, PuntHandle, PuntService, PuntSocket, PuntVerdict, PuntedFrame, Subscription,
    flow_of,
};
use runtime::{Clock, watch};
use types::{DropReason, Endpoint, Giid, Instant, MacAddr};
use wire::{Frame, Payload, rewrite};

const DNS_PORT: u16 = 53;
/// The punt verdict for answers from upstream DNS servers. They have their own rate limit, which queries cannot use up.
const UPSTREAM_ANSWER_PUNT_VERDICT: PuntVerdict = PuntVerdict::AcceptClass(1);
const DNS_FLOW_ORIGIN: LocalFlowOrigin = LocalFlowOrigin {
    service: PuntService::Dns,
    uplink: None,
};

#[derive(Clone)]
pub(super) struct DnsDataPlane(pub(super) PuntHandle);

pub(super) struct DnsmasqPacketRelay {
    socket: PuntSocket,
    punt: PuntHandle,
    packets: Subscription,
    plan: watch::Receiver<Plan>,
}

impl DnsNetwork for DnsDataPlane {
    type Port = DnsmasqPacketRelay;

    fn is_active(&self, interface: Giid) -> bool {
        self.0.is_active(interface)
    }

    fn open(
        &self,
        ifindex: u32,
        mut plan: watch::Receiver<Plan>,
    ) -> io::Result<DnsmasqPacketRelay> {
        plan.mark_changed();
        Ok(DnsmasqPacketRelay {
            socket: PuntSocket::open(ifindex)?,
            punt: self.0.clone(),
            packets: self.0.subscribe_to_local_packets(PuntService::Dns),
            plan,
        })
    }
}

impl DnsmasqPacketPort for DnsmasqPacketRelay {
    async fn forward(&mut self, traffic: &mut DnsTrafficFilter, clock: Clock) -> io::Error {
        loop {
            self.send_generated(traffic);
            let paused_until = traffic.input_paused_until(clock.now());
            let send = |frame: &mut [u8], offload| {
                if traffic.admit_frame_from_dnsmasq(frame, clock.now()) {
                    self.punt
                        .send_with_nat_session(DNS_FLOW_ORIGIN, frame, offload);
                }
            };
            // Cancel safe: a frame is taken only when its branch wins.
            tokio::select! {
                Ok(()) = self.plan.changed() => set_dns_punt_filter(&self.packets, self.plan.get()),
                () = clock.wait_until(paused_until) => {}
                first = self.packets.next(), if paused_until.is_none() => {
                    self.deliver_batch(first, traffic, clock.now());
                }
                received = self.socket.receive(send) => {
                    if let Err(error) = received {
                        return error;
                    }
                }
            }
            // A flood must not keep the thread from the node's other tasks.
            tokio::task::yield_now().await;
        }
    }
}

impl DnsmasqPacketRelay {
    /// Passes `first` and the frames that wait behind it to dnsmasq, as far as `traffic` admits them.
    fn deliver_batch(&mut self, first: PuntedFrame, traffic: &mut DnsTrafficFilter, now: Instant) {
        self.deliver_to_dnsmasq(first, traffic, now);
        for _ in 1..BATCH_SIZE {
            if traffic.input_paused_until(now).is_some() {
                return;
            }
            let Some(punted) = self.packets.try_next() else {
                return;
            };
            self.deliver_to_dnsmasq(punted, traffic, now);
        }
    }

    fn deliver_to_dnsmasq(
        &mut self,
        mut punted: PuntedFrame,
        traffic: &mut DnsTrafficFilter,
        now: Instant,
    ) {
        let rewritten = rewrite_frame_for_dnsmasq(&mut punted.frame).ok_or(DropReason::Malformed);
        match rewritten
            .and_then(|()| traffic.admit_frame_to_dnsmasq(punted.interface, &punted.frame, now))
        {
            Ok(true) => self.socket.send(&punted.frame, punted.offload),
            Ok(false) => {}
            Err(reason) => self.punt.count_drop(reason),
        }
    }

    fn send_generated(&mut self, traffic: &mut DnsTrafficFilter) {
        while let Some(generated) = traffic.next_generated_frame() {
            match generated {
                GeneratedFrame::ToClient(frame) => {
                    self.punt
                        .send_with_nat_session(DNS_FLOW_ORIGIN, &frame, Offload::None);
                }
                GeneratedFrame::ToDnsmasq(frame) => self.socket.send(&frame, Offload::None),
            }
        }
    }
}

fn set_dns_punt_filter(packets: &Subscription, plan: Arc<Plan>) {
    let (addresses, servers) = (plan.all_dns_listen_addresses(), plan.dns_servers());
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
            Some((DNS_PORT, 1024..)) if servers.contains(&ip.src) => UPSTREAM_ANSWER_PUNT_VERDICT,
            Some(_) | None => PuntVerdict::Ignore,
        }
    });
}

/// Rewrites a punted frame for the DNS forwarder: sets the destination MAC address and, for an upstream answer,
/// reverses the query's address translation.
fn rewrite_frame_for_dnsmasq(frame: &mut [u8]) -> Option<()> {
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
