//! A host on the LAN sends VRRP advertisements and conflict probes for the pair's virtual routers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::sockets::{bind_udp, frame_sender, udp_round_trip};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, LAN_GATEWAY, LAN_GATEWAY_V6, SERVER, WAN_ADDRESS};
use types::{ClusterVersion, ConflictProbe, Epoch, MacAddr, NodeId, Vrid};
use wire::vrrp::{ChecksumForm, Header};

use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(foreign_router_raises_an_alarm_and_moves_no_role),
    case!(host_with_the_addresses_of_the_nodes_moves_no_role),
];

const HOST_MAC: MacAddr = MacAddr([2, 0, 0, 0, 0, 0x77]);
const OBSERVATION_TIME: Duration = Duration::from_millis(1_500);
const SEND_INTERVAL: Duration = Duration::from_millis(20);
/// The number of rounds after which the sender stops by itself: two minutes.
const MAX_ROUNDS: usize = 6_000;

/// Sends frames from a host until it is dropped.
pub(crate) struct Sender(Arc<AtomicBool>);

impl Sender {
    pub(crate) fn start(host: &Host, device: &str, frames: Vec<Vec<u8>>) -> Result<Self> {
        let mut link = frame_sender(host, device)?;
        let is_stopped = Arc::new(AtomicBool::new(false));
        let sender = Self(Arc::clone(&is_stopped));
        std::thread::spawn(move || {
            for _ in (0..MAX_ROUNDS).take_while(|_| !is_stopped.load(Ordering::Relaxed)) {
                for frame in &frames {
                    let _lost = link.send_to(frame, None);
                }
                std::thread::sleep(SEND_INTERVAL);
            }
        });
        Ok(sender)
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Advertisements of both families from these addresses, with the extremes of priority and interval.
pub(crate) fn advertisements(v4: Ipv4Addr, v6: Ipv6Addr) -> Result<Vec<Vec<u8>>> {
    let (mut frames, virtual_v6) = (Vec::new(), ["fe80::5e00:20a".parse()?, LAN_GATEWAY_V6]);
    // The last interval decides how long the router counts as present after it has stopped.
    for (priority, max_advertise_interval_cs) in [(0, 1), (1, 1), (255, 4_095), (200, 10)] {
        let header = Header {
            vrid: Vrid::new(10).context("VRID")?,
            priority,
            max_advertise_interval_cs,
        };
        let (mut four, mut six, form) = (Vec::new(), Vec::new(), ChecksumForm::PseudoHeader);
        wire::build::vrrp_advertisement_v4(&mut four, v4, header, &[LAN_GATEWAY], form)?;
        wire::build::vrrp_advertisement_v6(&mut six, v6, header, &virtual_v6)?;
        frames.extend([four, six]);
    }
    for frame in &mut frames {
        wire::rewrite::set_source_mac(frame, HOST_MAC);
    }
    Ok(frames)
}

fn foreign_router_raises_an_alarm_and_moves_no_role(sandbox: &Sandbox) -> Result<()> {
    let mut frames = advertisements(Ipv4Addr::new(192, 0, 2, 77), HOST_MAC.link_local())?;
    // Like a real router, it also claims a virtual address. The test's own traffic does not use this one.
    let (mut claim, mac, ip) = (Vec::new(), HOST_MAC, LAN_GATEWAY_V6);
    wire::build::unsolicited_na(&mut claim, wire::ndp::HostAddresses { mac, ip });
    frames.push(claim);
    check_frames_are_ignored(sandbox, frames, "192.0.2.77")
}

fn host_with_the_addresses_of_the_nodes_moves_no_role(sandbox: &Sandbox) -> Result<()> {
    let mut frames = Vec::new();
    for (side, node) in Side::BOTH.into_iter().zip([1, 2]) {
        frames.extend(advertisements(
            side.lan_address(),
            side.mac(1).link_local(),
        )?);
        for address in [IpAddr::from(LAN_GATEWAY), LAN_GATEWAY_V6.into()] {
            let probe = ConflictProbe {
                epoch: Epoch::new(900, NodeId(node)),
                links_down: 0,
                hears_us: true,
            };
            let mut frame = Vec::new();
            wire::probe::write(&mut frame, HOST_MAC, address, probe);
            frames.push(frame);
        }
    }
    check_frames_are_ignored(sandbox, frames, "uses a node's address")
}

/// Checks the role with and without the HA links, at a takeover, and at the start of a node alone and beside its peer.
fn check_frames_are_ignored(sandbox: &Sandbox, frames: Vec<Vec<u8>>, alarm: &str) -> Result<()> {
    let (mut pair, first) = Pair::launch(sandbox, router())?;
    pair.wait_for_cluster_version(ClusterVersion::NEWEST_SUPPORTED)?;
    let (second, epoch) = (first.other(), pair.ha_status(first)?.epoch);
    let sender = Sender::start(&pair.network.client, "lan0", frames)?;
    let expect_serving = |pair: &Pair, side| {
        pair.wait_until_active(side)?;
        let client = bind_udp(&pair.network.client, CLIENT.into())?;
        let server = bind_udp(&pair.network.server, SERVER.into())?;
        udp_round_trip(&client, &server, 100, WAN_ADDRESS.into()).map(drop)
    };
    pair.expect_no_failover(first, OBSERVATION_TIME)?;
    let alarms = pair.wait_for_alarm(first, "foreign-vrrp-router")?;
    ensure!(alarms.iter().any(|it| it.contains(alarm)), "{alarms:?}");

    pair.network.cut_ha_links(second)?;
    pair.expect_no_failover(first, OBSERVATION_TIME)?;
    ensure!(
        pair.ha_status(first)?.epoch == epoch,
        "the epoch has changed"
    );
    expect_serving(&pair, first)?;

    pair.kill(Member::Node(first))?;
    expect_serving(&pair, second)?;
    pair.start(Member::Node(first))?;
    wait::until("the node to run", || pair.ha_status(first).map(Some))?;
    pair.expect_no_failover(second, OBSERVATION_TIME)?;

    for side in Side::BOTH {
        pair.kill(Member::Node(side))?;
    }
    pair.start(Member::Node(first))?;
    expect_serving(&pair, first)?;
    wait::check_repeatedly_for(OBSERVATION_TIME, || expect_serving(&pair, first))?;

    drop(sender);
    pair.network.restore_ha_links(second)?;
    pair.start(Member::Node(second))?;
    pair.wait_for_ha_verdict(first, "protected").map(drop)
}
