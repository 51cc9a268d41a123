//! Background sessions that both routers hold during a measurement.
//!
//! They are UDP flows from a LAN host to a WAN host that never replies, refreshed so that they do not time
//! out.

use std::net::Ipv4Addr;

use runtime::Clock;
use types::MacAddr;

use super::fast_path::datagram::Ends;
use super::fast_path::traffic::{Carousel, Offer};
use super::forwarding::session::own_mac;
use lab::host::{Change, Host};
use lab::link::Plug;
use lab::progress::Progress;
use lab::topology::pair_witness::net;
use lab::topology::{PairWitness, Side};

/// The first of sixteen addresses that speak.
const SPEAKER: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 128);
/// Whom they speak to.
const LISTENER: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 200);
/// The LAN's virtual router (RFC 9568 §7.3, VRID 10): whoever is active has its address.
const ROUTER: MacAddr = MacAddr([0, 0, 0x5e, 0, 1, 10]);
/// Bytes of a frame without its check sequence.
const LENGTH: usize = 60;
/// New sessions a second: what two cores copy that also run both routers, the witness and all traffic.
const PACE: f64 = 25_000.0;
/// The same for sessions that are there.
const PACE_AGAIN: f64 = 100_000.0;

/// Opens and refreshes the background sessions.
pub(super) struct BackgroundSessions {
    sessions: u32,
    pace: f64,
    offer: Offer,
    /// Keeps the listener's kernel from answering each datagram with an error, which costs a third of what a router needs
    /// to open its session. Only root can have it.
    silence: Option<Carousel>,
    hosts: [Host; 2],
}

impl BackgroundSessions {
    /// Plugs two more hosts into `network`; nobody speaks yet. `None` for a crowd of nobody.
    pub(super) fn gather(network: &PairWitness, sessions: u32) -> anyhow::Result<Option<Self>> {
        if sessions == 0 {
            return Ok(None);
        }
        let [speaker, listener] = [Host::new("speaker")?, Host::new("listener")?];
        network.switch.connect(&speaker, Plug::new("lan", "lan0"))?;
        network
            .switch
            .connect(&listener, Plug::new("wan", "wan0"))?;
        listener.apply(&[Change::Address("wan0", net(LISTENER, 24))])?;
        let ends = Ends {
            client_mac: own_mac(&speaker, "lan0")?,
            router_mac: ROUTER,
            client: SPEAKER.into(),
            server: LISTENER.into(),
        };
        let silence = Carousel::start(&listener, "wan0", &speaker);
        if let Err(error) = &silence {
            tracing::debug!(%error, "the listener answers datagrams with errors");
        }
        Ok(Some(Self {
            sessions,
            pace: PACE,
            offer: Offer::new(&speaker, ends, sessions, &[LENGTH])?.port_after_port(sessions),
            silence: silence.ok(),
            hosts: [speaker, listener],
        }))
    }

    /// From now on datagrams begin and end at the cables of that node, which has the same work with them. A switch is
    /// hardware elsewhere; here it takes a sixth of the cores that the routers are measured on.
    pub(super) fn pass_the_switches(
        &mut self,
        network: &PairWitness,
        side: Side,
    ) -> anyhow::Result<()> {
        let (switch, node) = (network.switch.host(), network.node(side));
        self.offer.leave_by(switch, node.lan.name())?;
        let [speaker, _] = &self.hosts;
        if let Some(silence) = &mut self.silence {
            *silence = Carousel::start(switch, node.wan.name(), speaker)?;
        }
        Ok(())
    }

    /// The next datagrams, each of a session that nobody has heard of lately, if there are enough of them.
    pub(super) fn come_and_go(
        &mut self,
        packets: u32,
        pace: f64,
        clock: Clock,
    ) -> anyhow::Result<()> {
        self.offer.send_paced(packets, pace, clock)
    }

    /// Each session's datagram once; the first time thrice, for those that found a router too busy.
    pub(super) fn speak(&mut self, clock: Clock, progress: &Progress) -> anyhow::Result<()> {
        progress.step(&format!(
            "{} background sessions, at {:.0} per second",
            self.sessions, self.pace
        ));
        if self.pace < PACE_AGAIN {
            self.offer.send_paced(self.sessions, PACE, clock)?;
            // Second packets cost as much as first ones: the fast path is taught with them.
            self.offer.send_paced(self.sessions, PACE, clock)?;
            self.pace = PACE_AGAIN;
        }
        self.offer.send_paced(self.sessions, self.pace, clock)
    }
}
