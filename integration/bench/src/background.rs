//! Background sessions that both routers hold during a measurement.
//!
//! They are UDP flows from a LAN host to a WAN host that never replies, refreshed so that they do not time
//! out.

use std::net::Ipv4Addr;

use runtime::Clock;
use types::MacAddr;

use super::fast_path::datagram::Endpoints;
use super::fast_path::traffic::{FrameSource, Recirculator};
use super::forwarding::session::device_mac;
use lab::host::{Host, NetChange};
use lab::link::PortConfig;
use lab::progress::Progress;
use lab::topology::PairNetwork;
use lab::topology::pair_witness::ip_prefix;

/// The first of the sixteen source addresses of the background sessions.
const FIRST_SOURCE_IP: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 128);
/// The destination address of all background sessions.
const DESTINATION_IP: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 200);
/// The virtual MAC address of the LAN's virtual router (RFC 9568 §7.3, VRID 10), held by the active node.
const VIRTUAL_MAC: MacAddr = MacAddr([0, 0, 0x5e, 0, 1, 10]);
/// Length of each generated frame, without the frame check sequence.
const FRAME_BYTES: usize = 60;
/// New sessions per second: the rate that two cores can replicate while they also run both routers, the witness and all
/// traffic.
const NEW_SESSIONS_PER_SECOND: f64 = 25_000.0;
/// Packets per second when refreshing existing sessions.
const SESSION_KEEPALIVE_PPS: f64 = 100_000.0;

/// Opens and refreshes the background sessions.
pub(super) struct BackgroundSessions {
    session_count: u32,
    refresh_pps: f64,
    frame_source: FrameSource,
    /// Drops the datagrams at the destination. Its kernel would otherwise answer each with an ICMP error, which costs a
    /// third as much as opening the session. Requires root.
    _sink: Option<Recirculator>,
    _hosts: [Host; 2],
}

impl BackgroundSessions {
    /// Adds a source and a destination host to `network`, without sending yet. Returns `None` if `sessions` is 0.
    pub(super) fn add_hosts(
        network: &PairNetwork,
        session_count: u32,
    ) -> anyhow::Result<Option<Self>> {
        if session_count == 0 {
            return Ok(None);
        }
        let [sender, listener] = [Host::new("speaker")?, Host::new("listener")?];
        network
            .switch
            .connect(&sender, PortConfig::new("lan", "lan0"))?;
        network
            .switch
            .connect(&listener, PortConfig::new("wan", "wan0"))?;
        listener.apply(&[NetChange::Address("wan0", ip_prefix(DESTINATION_IP, 24))])?;
        let ends = Endpoints {
            client_mac: device_mac(&sender, "lan0")?,
            router_mac: VIRTUAL_MAC,
            client: FIRST_SOURCE_IP.into(),
            server: DESTINATION_IP.into(),
        };
        let sink = Recirculator::start(&listener, "wan0", &sender);
        if let Err(error) = &sink {
            tracing::debug!(%error, "the listener answers datagrams with errors");
        }
        Ok(Some(Self {
            session_count,
            refresh_pps: NEW_SESSIONS_PER_SECOND,
            frame_source: FrameSource::new(&sender, ends, session_count, &[FRAME_BYTES])?
                .grouped_by_source_port(session_count),
            _sink: sink.ok(),
            _hosts: [sender, listener],
        }))
    }

    /// Sends one datagram for each background session. The first call sends three, in case a busy router drops some.
    pub(super) fn send_keepalive_per_session(
        &mut self,
        clock: Clock,
        progress: &Progress,
    ) -> anyhow::Result<()> {
        progress.print_step(&format!(
            "{} background sessions, at {:.0} per second",
            self.session_count, self.refresh_pps
        ));
        if self.refresh_pps < SESSION_KEEPALIVE_PPS {
            self.frame_source
                .send_paced(self.session_count, NEW_SESSIONS_PER_SECOND, clock)?;
            // Second packets cost as much as first ones, because they install the XDP flows.
            self.frame_source
                .send_paced(self.session_count, NEW_SESSIONS_PER_SECOND, clock)?;
            self.refresh_pps = SESSION_KEEPALIVE_PPS;
        }
        self.frame_source
            .send_paced(self.session_count, self.refresh_pps, clock)
    }
}
