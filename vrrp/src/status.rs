//! Status for `show vrrp` and `show ha links`: an immutable snapshot, replaced ten times a second and at
//! every transition.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use types::{Durations, Epoch, Giid, Instant, Name, NodeId, PeerState, SwitchoverReason, Vrid};
use vrrp_machine::group::links_down;
use vrrp_machine::{AdvertInterval, DualActive, Family, GroupState, Standing, StateName};

use crate::announce::Announcements;
use crate::event::Transition;
use crate::frame::Invalid;
use crate::link_checks::LinkCheckStatus;
use crate::liveness::{CONFIRM_INTERVAL, CONFIRM_PROBES, PathState};

/// How the heartbeat thread is scheduled.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Scheduling {
    /// Real time, by this priority.
    Fifo(i32),
    /// Like everybody else, but in the shortest slices, because the kernel refused real time.
    ShortSlices {
        /// What the kernel said.
        refusal: String,
    },
    /// Like everybody else, because the kernel refused both.
    Normal {
        /// What the kernel said.
        refusal: String,
    },
}

impl fmt::Display for Scheduling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const NEXT: &str = "grant CAP_SYS_NICE, or LimitRTPRIO=50 in a systemd unit";
        match self {
            Self::Fifo(priority) => write!(f, "in real time, priority {priority}"),
            Self::ShortSlices { refusal } => {
                write!(
                    f,
                    "in the shortest slices, real time is refused ({refusal}): {NEXT}"
                )
            }
            Self::Normal { refusal } => {
                write!(
                    f,
                    "as any other thread, real time is refused ({refusal}): {NEXT}"
                )
            }
        }
    }
}

/// The group.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct GroupStatus {
    /// Its name.
    pub group: Name,
    /// This node.
    pub node: NodeId,
    /// Its state.
    pub state: GroupState,
    /// It plays dead, see [`Handle::play_dead`](crate::Handle::play_dead).
    pub is_silent: bool,
    /// The nodes may run different priorities or members, because a commit has just changed them.
    pub is_settling: bool,
    /// When the hold time after startup is over, and a heartbeat has told the peer.
    pub ready_at: Instant,
    /// The highest epoch known; while Active, ours.
    pub epoch: Epoch,
    /// Election weight as configured.
    pub priority: u8,
    /// The same as advertisements carry it: what tracking leaves of it, a little after the peer knows.
    pub effective_priority: u8,
    /// The weight of what this node does not reach: tracked neighbours, and links that are down.
    pub lost: u16,
    /// How long after a loss it is sure that the peer would have said so if it had the same.
    pub doubt: Duration,
    /// Whether a better priority takes the role from a living peer.
    pub preempt: bool,
    /// Time between two advertisements.
    pub interval: Duration,
    /// Time between two heartbeats.
    pub heartbeat: Duration,
    /// The last change of state.
    pub last_transition: Option<Transition>,
    /// Why this node left the role last.
    pub last_departure: Option<vrrp_machine::Cause>,
    /// The last time that this node gave the role away and another one took it.
    pub last_handover: Option<Handover>,
    /// When this node last gave way to a peer that was Active too.
    pub last_dual_active: Option<DualActive>,
    /// It stands by, and conflict probes are all that it hears of the active node.
    pub is_held_by_probes: bool,
    /// When both nodes were last active at the same time, and no more.
    pub conflict_over_at: Option<Instant>,
    /// How often the state changed.
    pub transitions: u64,
    /// What the peer said last, while it is heard.
    pub peer: Option<PeerStatus>,
    /// The virtual routers.
    pub members: Vec<MemberStatus>,
    /// The tracked neighbours.
    pub neighbors: Vec<NeighborStatus>,
    /// The HA links.
    pub links: Vec<LinkStatus>,
    /// The connectivity of the shared networks.
    pub link_checks: Arc<LinkCheckStatus>,
    /// How the thread is scheduled.
    pub scheduling: Scheduling,
    /// How often the thread woke later than half an advertisement interval.
    pub late: u64,
    /// The worst lateness since the start.
    pub worst_lateness: Duration,
    /// When this snapshot was taken.
    pub at: Instant,
}

/// A coordinated switchover from this node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Handover {
    /// When the other one was first heard with it.
    pub at: Instant,
    /// How long that was after this node had given it away.
    pub after: Duration,
}

/// The other node, as it says over the HA links.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PeerStatus {
    /// Its number.
    pub node: NodeId,
    /// Its role.
    pub state: PeerState,
    /// Its epoch while Active, else the highest that it has seen.
    pub epoch: Epoch,
    /// Its election weight as configured.
    pub priority: u8,
    /// The weight of what it does not reach: tracked neighbours, and links that are down.
    pub lost: u16,
    /// Why it has given the role away, if it has not had it since.
    pub parting: Option<SwitchoverReason>,
}

impl GroupStatus {
    /// How far the peer's clock is ahead, in microseconds, by the quickest HA link that has measured it.
    pub fn clock_ahead_us(&self) -> Option<i64> {
        let told = self
            .links
            .iter()
            .filter(|link| link.clock_ahead_us.is_some());
        told.min_by_key(|link| (!link.up, link.rtt))?.clock_ahead_us
    }

    /// The time in which liveness probes or BFD detect a failure of the active node, if either works on every link.
    pub fn missed_after(&self) -> Option<Duration> {
        let mut members = self.members.iter().filter(|it| it.advertises);
        let is_probed = self.peer.is_some() && members.all(|it| it.liveness != PathState::Unknown);
        let by_probes = is_probed
            .then(|| self.heartbeat * crate::link::MISSED + CONFIRM_INTERVAL * CONFIRM_PROBES);
        by_probes.into_iter().chain(self.bfd_detection_time()).min()
    }

    fn bfd_detection_time(&self) -> Option<Duration> {
        let on = |member: &MemberStatus| {
            let mut others = self.neighbors.iter().filter(|it| it.is_other_router);
            let other = others.find(|it| it.device == member.device)?;
            other
                .bfd
                .filter(|bfd| bfd.state == types::bfd::State::Up)?
                .detection_time
        };
        let times: Option<Vec<_>> = self
            .members
            .iter()
            .filter(|it| it.advertises)
            .map(on)
            .collect();
        times?.into_iter().max()
    }

    /// The network-interfaces of the group, each once.
    pub fn interfaces(&self) -> impl Iterator<Item = Giid> {
        let devices = self
            .members
            .chunk_by(|a, b| a.giid == b.giid)
            .filter_map(<[_]>::first);
        devices.flat_map(|it| it.interfaces.iter().copied())
    }

    /// The neighbours by which a node is weighed.
    pub fn weighed_by(&self) -> impl Iterator<Item = &NeighborStatus> {
        self.neighbors.iter().filter(|it| !it.is_other_router)
    }

    /// How many virtual routers have no link here.
    pub const fn links_down(&self) -> u16 {
        links_down(self.lost)
    }
}

impl PeerStatus {
    /// How many virtual routers have no link there.
    pub const fn links_down(&self) -> u16 {
        links_down(self.lost)
    }
}

/// One tracked neighbour.
#[derive(Clone, Debug)]
pub struct NeighborStatus {
    /// Its address.
    pub address: IpAddr,
    /// The neighbour behind which it is, if it is none itself.
    pub gateway: Option<IpAddr>,
    /// The service that has to answer there.
    pub tcp_port: Option<u16>,
    /// The page that it has to serve.
    pub http_path: Option<String>,
    /// The status with which that came last.
    pub http_status: Option<u16>,
    /// The Linux device that leads there.
    pub device: String,
    /// What is taken from the priority while it is out of reach.
    pub weight: u8,
    /// It shares the virtual addresses with this node: that it is missed says nothing of what either of them reaches.
    pub is_other_router: bool,
    /// What is known of it.
    pub standing: Standing,
    /// Questions that it was sent.
    pub asked: u64,
    /// Answers that came.
    pub answered: u64,
    /// When it answered last.
    pub answered_at: Option<Instant>,
    /// BFD is configured, and no session has come up yet.
    pub lacks_bfd: bool,
    /// The BFD session with it, if there is one.
    pub bfd: Option<bfd::Status>,
}

/// One virtual router.
#[derive(Clone, Debug)]
pub struct MemberStatus {
    /// The network-interface of the election, or the device's first one if it has no election.
    pub giid: Giid,
    /// All network-interfaces of the device.
    pub interfaces: Vec<Giid>,
    /// The Linux device.
    pub device: String,
    /// Which virtual router.
    pub vrid: Vrid,
    /// Of which family.
    pub family: Family,
    /// Its state, as RFC 9568 names it; Fault when its link is down.
    pub state: StateName,
    /// Whether the device has a carrier and passes traffic.
    pub link_up: bool,
    /// Whether it sends and receives advertisements. Otherwise it follows its group.
    pub advertises: bool,
    /// The result of the standby's liveness probes.
    pub liveness: PathState,
    /// The virtual addresses.
    pub addresses: Vec<IpAddr>,
    /// Where our adverts come from.
    pub source: IpAddr,
    /// Our election weight after tracking.
    pub priority: u8,
    /// The interval that it counts with: ours while Active, else the Active router's.
    pub interval: AdvertInterval,
    /// Where the Active router's adverts come from, as far as it has been heard.
    pub active_router: Option<IpAddr>,
    /// When an Active router was last heard.
    pub heard_at: Option<Instant>,
    /// Who was last heard to speak VRRPv2 for the same virtual router.
    pub older_router: Option<OlderRouter>,
    /// The last router with this VRID but none of its addresses, and until when it counts as present.
    pub foreign_router: Option<(IpAddr, Instant)>,
    /// How often it became Active.
    pub became_active: u64,
    /// How often its state has changed in each way.
    pub steps: Vec<(Step, u64)>,
    /// Priority 0 sent.
    pub resignations_sent: u64,
    /// Adverts sent.
    pub adverts_sent: u64,
    /// Adverts that could not be sent.
    pub send_errors: u64,
    /// Valid adverts received.
    pub adverts_received: u64,
    /// Priority 0 received.
    pub resignations_received: u64,
    /// Frames not heard, by reason; reasons that never occurred are left out.
    pub invalid: Vec<(Invalid, u64)>,
    /// Adverts whose address list differs from ours.
    pub other_addresses: u64,
    /// Adverts whose IPv4 checksum covers the pseudo-header.
    pub pseudo_header_checksums: u64,
    /// Gratuitous ARPs and unsolicited NAs sent.
    pub announcements_sent: u64,
    /// What their schedule has done.
    pub announcements: Announcements,
    /// When its state last changed.
    pub last_change: Option<Instant>,
}

/// A virtual router's change of state.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Step {
    /// The state until then.
    pub from: StateName,
    /// The state from then on.
    pub to: StateName,
    /// The [word](vrrp_machine::Cause::word) for its group's change; `link` where it has changed alone.
    pub cause: &'static str,
}

/// A router that speaks VRRPv2 (RFC 3768), which ours does not answer and is not obeyed by.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct OlderRouter {
    /// Where its advertisements come from.
    pub address: Ipv4Addr,
    /// Its election weight.
    pub priority: u8,
    /// Between two of its advertisements.
    pub interval: Duration,
    /// When it was last heard.
    pub heard_at: Instant,
}

/// One HA link.
#[derive(Clone, Debug)]
pub struct LinkStatus {
    /// Its name.
    pub name: Name,
    /// Our endpoint.
    pub local: SocketAddr,
    /// The peer's endpoint.
    pub remote: SocketAddr,
    /// Whether the peer is heard.
    pub up: bool,
    /// How often it has begun to be.
    pub up_transitions: u64,
    /// Whether the peer says that it hears us.
    pub peer_hears_us: bool,
    /// The smoothed round trip.
    pub rtt: Option<Duration>,
    /// Each that was measured.
    pub round_trips: Durations,
    /// By how many microseconds the peer's wall clock was ahead of ours when it was last heard here.
    pub clock_ahead_us: Option<i64>,
    /// Heartbeats sent.
    pub sent: u64,
    /// Heartbeats that could not be sent.
    pub send_errors: u64,
    /// Heartbeats taken.
    pub received: u64,
    /// Heartbeats of the peer that did not arrive.
    pub lost: u64,
    /// The share of the peer's heartbeats that did not arrive in the last 10 to 20 seconds, 0 to 1; 1 while
    /// nothing is heard.
    pub loss: f64,
    /// The same in a hundred, without outages: what got lost among heartbeats that arrived; 0 while it is a few.
    pub scattered_percent: u8,
    /// Datagrams that were no heartbeat of our pair, or an old one.
    pub refused: u64,
}
