//! Carries DNS packets between the punt path and the DNS forwarder's network namespace.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ::dhcp::{
    DnsNetwork, DnsTrafficFilter, DnsmasqPacketPort, GeneratedFrame, Plan, SCREEN_PORT,
    TLS_RELAY_PORT, query_source_address,
};
use forwarding::io::port::{BATCH_SIZE, Offload};
use forwarding::{
    LocalFlowOrigin, PuntHandle, PuntService, PuntSocket, PuntVerdict, PuntedFrame, Subscription,
    flow_of,
};
use runtime::{Clock, watch};
use types::{DropReason, Endpoint, Giid, Instant, MacAddr, Protocol};
use wire::{Frame, Payload, rewrite};

const DNS_PORT: u16 = 53;
/// How long the relay may keep its thread from the forwarder's timers and TCP connections.
const YIELD_INTERVAL: Duration = Duration::from_millis(1);
/// How long the answers of a removed server are still accepted. dnsmasq's process for a TCP connection keeps the servers
/// that it started with, and runs for this time at most.
const REMOVED_SERVER_GRACE_TIME: Duration = Duration::from_secs(150);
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
    /// The servers whose answers the punt filter accepts. A removed server has the end of its grace time.
    accepted_servers: BTreeMap<IpAddr, Option<Instant>>,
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
        previous: Option<DnsmasqPacketRelay>,
    ) -> io::Result<DnsmasqPacketRelay> {
        let socket = PuntSocket::open(ifindex)?;
        if let Some(previous) = previous {
            return Ok(DnsmasqPacketRelay { socket, ..previous });
        }
        plan.mark_changed();
        Ok(DnsmasqPacketRelay {
            socket,
            punt: self.0.clone(),
            packets: self.0.subscribe_to_local_packets(PuntService::Dns),
            plan,
            accepted_servers: BTreeMap::new(),
        })
    }
}

impl DnsmasqPacketPort for DnsmasqPacketRelay {
    async fn forward(&mut self, traffic: &mut DnsTrafficFilter, clock: Clock) -> io::Error {
        let mut yield_at = clock.now();
        // The caller starts this future again after each health check.
        let mut grace_ends = self.accepted_servers.values().flatten();
        if grace_ends.any(|at| yield_at >= *at) {
            self.update_punt_filter(yield_at);
        }
        loop {
            let now = clock.now();
            self.send_generated(traffic, now);
            // One wake-up for all frames since the last wait.
            self.punt.flush();
            let paused_until = traffic.input_paused_until(now);
            let deadlines = [paused_until, traffic.next_repeat_at()];
            let plan = self.plan.get();
            let mut returned = Vec::new();
            let send = |frame: &mut [u8], offload| {
                restore_dns_port(frame, offload);
                if !traffic.admit_frame_from_dnsmasq(frame, clock.now()) {
                    return;
                }
                match turn_around_for_tls(frame, &plan) {
                    Some(turned) => returned.push((turned, offload)),
                    None => self
                        .punt
                        .queue_with_nat_session(DNS_FLOW_ORIGIN, frame, offload),
                }
            };
            // Cancel safe: a frame is taken only when its branch wins.
            tokio::select! {
                Ok(()) = self.plan.changed() => self.update_punt_filter(clock.now()),
                () = clock.wait_until(deadlines.into_iter().flatten().min()) => {}
                first = self.packets.next(), if paused_until.is_none() => {
                    traffic.set_system_time(clock.unix_millis());
                    self.deliver_batch(first, traffic, clock.now());
                    self.socket.flush();
                }
                received = self.socket.receive(send) => {
                    if let Err(error) = received {
                        return error;
                    }
                }
            }
            for ((frame, is_answer), offload) in returned {
                if !is_answer
                    || traffic.admit_frame_to_dnsmasq(Giid::LOCALLY_ORIGINATED, &frame, clock.now())
                        == Ok(true)
                {
                    self.socket.send(&frame, offload);
                }
            }
            if now >= yield_at {
                self.punt.flush();
                tokio::task::yield_now().await;
                yield_at = clock.now() + YIELD_INTERVAL;
            }
        }
    }
}

impl DnsmasqPacketRelay {
    fn update_punt_filter(&mut self, now: Instant) {
        let (plan, servers) = (self.plan.get(), &mut self.accepted_servers);
        servers.retain(|_, end| now < *end.get_or_insert(now + REMOVED_SERVER_GRACE_TIME));
        servers.extend(plan.dns_servers().into_iter().map(|it| (it, None)));
        set_dns_punt_filter(&self.packets, plan, servers.keys().copied().collect());
    }

    /// Queues `first` and the frames that wait behind it for dnsmasq, as far as `traffic` admits them.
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
            Ok(true) => {
                redirect_to_screen(&mut punted.frame);
                self.socket.queue(&punted.frame, punted.offload);
            }
            Ok(false) => {}
            Err(reason) => self.punt.count_drop(reason),
        }
    }

    fn send_generated(&mut self, traffic: &mut DnsTrafficFilter, now: Instant) {
        while let Some(generated) = traffic.next_generated_frame(now) {
            match generated {
                GeneratedFrame::ToClient(frame) => {
                    self.punt
                        .queue_with_nat_session(DNS_FLOW_ORIGIN, &frame, Offload::None);
                }
                GeneratedFrame::ToDnsmasq(mut frame) => {
                    redirect_to_screen(&mut frame);
                    self.socket.send(&frame, Offload::None);
                }
            }
        }
    }
}

fn set_dns_punt_filter(packets: &Subscription, plan: Arc<Plan>, servers: BTreeSet<IpAddr>) {
    let addresses = plan.all_dns_listen_addresses();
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
            Some((port, 1024..)) if plan.tls_port_of(ip.src) == Some(port) => {
                UPSTREAM_ANSWER_PUNT_VERDICT
            }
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

fn parse_ip(frame: &[u8]) -> Option<wire::IpPacket> {
    let Ok(Frame::Ip(ip)) = wire::packet::parse(frame) else {
        return None;
    };
    Some(ip)
}

/// Sends a client's TCP segment to the screen instead of dnsmasq.
fn redirect_to_screen(frame: &mut [u8]) {
    if let Some(
        ip @ wire::IpPacket {
            payload: Payload::Tcp {
                dst_port: DNS_PORT, ..
            },
            ..
        },
    ) = parse_ip(frame)
    {
        let _was_parsed = rewrite::translate(
            frame,
            &ip,
            flow_of(&ip).src,
            Endpoint::new(ip.dst, SCREEN_PORT),
        );
    }
}

/// Reverses [`redirect_to_screen`].
fn restore_dns_port(frame: &mut [u8], offload: Offload) {
    let Some(
        ip @ wire::IpPacket {
            payload:
                Payload::Tcp {
                    src_port: SCREEN_PORT,
                    ..
                },
            ..
        },
    ) = parse_ip(frame)
    else {
        return;
    };
    if offload == Offload::None {
        let _was_parsed = rewrite::translate(
            frame,
            &ip,
            Endpoint::new(ip.src, DNS_PORT),
            flow_of(&ip).dst,
        );
    } else if let Some(port) = frame
        .get_mut(ip.layout.l4_offset..)
        .and_then(<[u8]>::first_chunk_mut)
    {
        // An unfinished checksum does not cover the ports.
        *port = DNS_PORT.to_be_bytes();
    }
}

/// Turns a packet for a server that is reached by TLS into one from that server: dnsmasq's query goes to the TLS relay,
/// and the relay's answer to dnsmasq. Returns the frame, and whether it is an answer.
fn turn_around_for_tls(frame: &[u8], plan: &Plan) -> Option<(Vec<u8>, bool)> {
    let ip = parse_ip(frame).filter(|it| matches!(it.protocol, Protocol::TCP | Protocol::UDP))?;
    let flow = flow_of(&ip);
    let is_answer = flow.src.port == TLS_RELAY_PORT;
    let (from, to) = match flow.dst.port {
        port if is_answer => (DNS_PORT, port),
        DNS_PORT if plan.tls_port_of(ip.dst).is_some() => (flow.src.port, TLS_RELAY_PORT),
        _ => return None,
    };
    let mut frame = frame.to_vec();
    let _was_parsed = rewrite::translate(
        &mut frame,
        &ip,
        Endpoint::new(ip.dst, from),
        Endpoint::new(query_source_address(ip.dst), to),
    );
    rewrite::set_macs(&mut frame, MacAddr::PUNT_INTERFACE, ip.src_mac);
    Some((frame, is_answer))
}
