//! Measures the CPU time of a hub with many idle peers.
//!
//! The peers are not routers, but threads of this process. Each runs the product's path state machine with default
//! timers on a UDP socket of its own, so the hub sees the hellos and probes of real branches behind one NAT address.

use std::fmt::Write as _;
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, anyhow};
use runtime::Clock;
use serde_json::{Value, json};
use svr::path::{Action, Event, Hello};
use svr::{PathPlan, PathTimers, PeerPath, SecurityPolicy};
use types::peering::PeerConnectivity;
use types::{Endpoint, Giid};
use wire::svr::{Attributes, Capabilities, Header, MetadataBlock, MetadataKey, PORT, SenderId};

use super::case_without_baseline;
use super::chain::{ChainRouter, RouterChain};
use crate::fast_path::BenchContext;
use crate::report::BenchCase;
use lab::host::NetChange;
use lab::topology::pair_witness::ip_prefix;
use lab::topology::svr_peers::SVR_KEY_SECRET;

const PEERS_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);
const HUB_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 2);
/// The duration of the measurement. It covers four link tests and two MTU checks of each path.
const MEASUREMENT_TIME: Duration = Duration::from_secs(40);
/// The time over which the peers start, so that their link tests do not coincide.
const START_PERIOD: Duration = Duration::from_secs(10);
const MAX_PERCENT_OF_A_CORE: f64 = 10.0;
/// An upper bound for the headers and metadata of an MTU probe.
const MTU_PROBE_OVERHEAD: usize = 160;

/// One branch's end of a path.
struct SimulatedPeer {
    name: String,
    socket: UdpSocket,
    path: PeerPath,
    clock: Clock,
    last_sent_us: u64,
}

impl BenchContext<'_> {
    /// Measures all threads of a hub that has learned a path from each of `count` peers.
    pub(super) fn measure_idle_peers(&self, count: u16) -> Result<BenchCase> {
        let mut chain = RouterChain::build(self.sandbox)?;
        let net =
            "config authority router hub node hub device-interface net0 network-interface net0";
        let mut lines = format!("{net} inter-router-security lab\n");
        let address = NetChange::Address("net0", ip_prefix(PEERS_ADDRESS, 24));
        chain.branch.host.apply(&[address])?;
        let mut peers = Vec::new();
        for number in 0..count {
            writeln!(lines, "{net} adjacency 0.0.0.0 branch{number} cost 0")?;
            let socket = chain.branch.host.run(|| UdpSocket::bind("0.0.0.0:0"))??;
            peers.push(SimulatedPeer::new(number, socket, self.clock));
        }
        chain.hub.start_with_extra_config(None, &lines)?;
        let is_over = &AtomicBool::new(false);
        let ([all, processors], paths_up) = std::thread::scope(|scope| {
            let spawn = |peer: SimulatedPeer| {
                std::thread::sleep(START_PERIOD / u32::from(count));
                scope.spawn(move || peer.run(is_over))
            };
            let threads: Vec<_> = peers.into_iter().map(spawn).collect();
            let measured = self.measure_cpu_once_paths_are_up(&chain.hub, count);
            is_over.store(true, Ordering::Relaxed);
            for thread in threads {
                thread
                    .join()
                    .map_err(|_| anyhow!("a peer's thread exited"))??;
            }
            measured
        })?;
        let bar = format!(
            "{all:.1} % of a core (target {MAX_PERCENT_OF_A_CORE}), of which the session processor uses \
             {processors:.1} %; {paths_up} paths have stayed up"
        );
        let pass = all < MAX_PERCENT_OF_A_CORE && paths_up == usize::from(count);
        let details = json!({ "processors_percent": processors, "paths_up": paths_up });
        Ok(case_without_baseline(
            format!("a hub with {count} idle peers"),
            all,
            bar,
            pass,
            details,
        ))
    }

    /// Returns the percentage of a core that all threads and the session processors use, and how many paths stayed up.
    fn measure_cpu_once_paths_are_up(
        &self,
        hub: &ChainRouter,
        count: u16,
    ) -> Result<([f64; 2], usize)> {
        self.wait_until("all paths", || {
            Ok(count_paths_up_for(hub, Duration::ZERO)? == usize::from(count))
        })?;
        let times = || {
            anyhow::Ok([
                hub.cpu_time_of_threads("")?,
                hub.session_processor_cpu_time()?,
            ])
        };
        let before = times()?;
        std::thread::sleep(MEASUREMENT_TIME);
        let ([all, processors], [all_before, processors_before]) = (times()?, before);
        let spent = [
            all.saturating_sub(all_before),
            processors.saturating_sub(processors_before),
        ];
        let percent = spent.map(|it| it.div_duration_f64(MEASUREMENT_TIME) * 100.0);
        Ok((percent, count_paths_up_for(hub, MEASUREMENT_TIME)?))
    }
}

fn count_paths_up_for(hub: &ChainRouter, time: Duration) -> Result<usize> {
    let reply = hub.observer().show("peers")?;
    let paths = reply
        .get("paths")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let up = paths.filter(|it| it.get("status").is_some_and(|it| it == "up"));
    let ages = up.filter_map(|it| it.get("status_ms")?.as_u64());
    Ok(ages.filter(|it| Duration::from_millis(*it) >= time).count())
}

impl SimulatedPeer {
    fn new(number: u16, socket: UdpSocket, clock: Clock) -> Self {
        let plan = PathPlan {
            peer: "hub".into(),
            interface: Giid(1),
            interface_name: "wan".into(),
            local_ip: PEERS_ADDRESS.into(),
            remote_ip: HUB_ADDRESS.into(),
            peer_interface: None,
            connectivity: PeerConnectivity::Auto,
            gateway: None,
            path_label: None,
            cost: 0,
            responder_ports: 16_384..=65_535,
            max_sessions: 0,
            nat_keepalive_interval: None,
            timers: PathTimers {
                desired_min_tx: Duration::from_secs(1),
                required_min_rx: Duration::from_secs(1),
                detect_mult: 3,
                hold_down: Duration::from_secs(5),
                test_interval: Duration::from_secs(10),
                probes_per_test: 10,
            },
            security: Arc::new(SecurityPolicy {
                name: "lab".into(),
                authentication_keys: vec![(1, MetadataKey::derive(SVR_KEY_SECRET))],
                signatures_expire: true,
                encrypts_attributes: true,
            }),
        };
        Self {
            name: format!("branch{number}"),
            socket,
            path: PeerPath::new(Arc::new(plan), number.into(), clock.now()),
            clock,
            last_sent_us: 0,
        }
    }

    fn run(mut self, is_over: &AtomicBool) -> Result<()> {
        let mut buffer = [0; 1_500];
        self.handle(Event::LinkUp { mtu: 1_500 })?;
        while !is_over.load(Ordering::Relaxed) {
            let due = self
                .path
                .next_deadline()
                .map(|it| self.clock.time_until(it));
            let wait = due.unwrap_or_default().max(Duration::from_millis(1));
            self.socket.set_read_timeout(Some(wait))?;
            if let Ok(length) = self.socket.recv(&mut buffer) {
                self.receive(buffer.get(..length).unwrap_or_default())?;
            }
            self.handle(Event::Tick)?;
        }
        Ok(())
    }

    /// Handles a datagram from the hub, without checking its signature.
    fn receive(&mut self, payload: &[u8]) -> Result<()> {
        if let Ok(MetadataBlock { header, .. }) = MetadataBlock::read(payload) {
            if let Some(probe) = header.path_probe_reply {
                return self.handle(Event::ProbeReply(probe));
            }
            let reply = Header {
                path_probe_reply: header.path_probe_request,
                ..Header::default()
            };
            return self.send(&[], &reply, 0);
        }
        parse_hello(payload).map_or(Ok(()), |hello| self.handle(Event::Hello(hello)))
    }

    fn handle(&mut self, event: Event) -> Result<()> {
        for action in self.path.handle(event, self.clock.now()) {
            let probe_header = |probe| Header {
                path_probe_request: Some(probe),
                ..Header::default()
            };
            match action {
                Action::SendHello(control) => {
                    let header = Header {
                        capabilities: Some(Capabilities::SUPPORTED),
                        sender_id: Some(SenderId {
                            cluster_id: 1,
                            node: 1,
                            incarnation: 1,
                        }),
                        sender_interface: Some("wan"),
                        ..Header::default()
                    };
                    self.send(&wire::bfd::encode(&control), &header, 0)?;
                }
                Action::SendProbe(probe) => self.send(&[], &probe_header(probe), 0)?,
                Action::SendMtuProbe(probe, length) => {
                    let padding = usize::from(length).saturating_sub(MTU_PROBE_OVERHEAD);
                    self.send(&[], &probe_header(probe), padding)?;
                }
                Action::LatencySample(_) | Action::HellosMissed(_) => {}
            }
        }
        Ok(())
    }

    fn send(&mut self, front: &[u8], header: &Header<'_>, padding: usize) -> Result<()> {
        let unix_ms = self.clock.unix_millis();
        self.last_sent_us = (self.last_sent_us + 1).max(unix_ms * 1_000);
        let header = Header {
            sender_name: Some(&self.name),
            receiver_name: Some("hub"),
            sent_at_unix_us: Some(self.last_sent_us),
            ..*header
        };
        let (mut payload, security) = (front.to_vec(), &self.path.plan().security);
        let parts = (&header, &Attributes::default());
        security.write_signed(&mut payload, parts, &vec![0; padding], unix_ms, [0; 16])?;
        self.socket.send_to(&payload, (HUB_ADDRESS, PORT))?;
        Ok(())
    }
}

fn parse_hello(payload: &[u8]) -> Option<Hello> {
    let (bfd, metadata) = payload.split_at_checked(wire::bfd::PACKET_LEN)?;
    let header = MetadataBlock::read(metadata).ok()?.header;
    Some(Hello {
        bfd_packet: wire::bfd::decode(bfd).ok()?,
        from: Endpoint::new(HUB_ADDRESS.into(), PORT),
        sender: header.sender_id?,
        time_since_start_without_sessions: None,
        sent_us: header.sent_at_unix_us?,
        local_seen_by_peer: header.observed_receiver_endpoint,
        capabilities: header.capabilities?,
        is_outbound_only: false,
    })
}
