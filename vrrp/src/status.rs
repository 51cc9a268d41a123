//! Status for `show vrrp` and `show ha links`: an immutable snapshot, replaced ten times a second and at
//! every transition.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use types::{
    DurationHistogram, Epoch, Giid, Instant, Name, NodeId, PeerState, SwitchoverReason, Vrid,
};
use vrrp_machine::group::links_down;
use vrrp_machine::{
    AdvertInterval, DualActive, Family, GroupState, NeighborReachability, Standing, StateName,
};

use crate::announce::AnnouncementCounts;
use crate::event::Transition;
use crate::frame::Invalid;
use crate::link_checks::LinkCheckStatus;
use crate::liveness::{
    FAILURE_CONFIRM_PROBE_INTERVAL, LivenessPathState, PROBES_TO_CONFIRM_FAILURE,
};

/// How the heartbeat thread is scheduled.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ThreadScheduling {
    /// Real-time scheduling (`SCHED_FIFO`) with this priority.
    Fifo(i32),
    /// Normal scheduling with the shortest time slices, because the kernel refused real-time scheduling.
    ShortSlices {
        /// The error with which the kernel refused real-time scheduling.
        refusal: String,
    },
    /// Normal scheduling, because the kernel refused both real-time scheduling and short time slices.
    Normal {
        /// The error with which the kernel refused real-time scheduling.
        refusal: String,
    },
}

impl fmt::Display for ThreadScheduling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const HINT: &str = "grant CAP_SYS_NICE, or LimitRTPRIO=50 in a systemd unit";
        let (how, refusal) = match self {
            Self::Fifo(priority) => return write!(f, "in real time, priority {priority}"),
            Self::ShortSlices { refusal } => ("in the shortest slices", refusal),
            Self::Normal { refusal } => ("as any other thread", refusal),
        };
        write!(f, "{how}, real time is refused ({refusal}): {HINT}")
    }
}

/// A status snapshot of one redundancy group on this node.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct GroupStatus {
    /// The group's name.
    pub group: Name,
    /// The local node's ID.
    pub node: NodeId,
    /// The group's state on this node.
    pub state: GroupState,
    /// How certain this node is that it has not missed another Active router.
    pub standing: Standing,
    /// Whether this node is simulating its failure; see
    /// [`VrrpGroupHandle::simulate_node_failure`](crate::VrrpGroupHandle::simulate_node_failure).
    pub is_simulating_failure: bool,
    /// Whether the nodes may run different priorities or members, because a commit has just changed them.
    pub is_config_change_recent: bool,
    /// The time by which the hold time after startup has ended and a heartbeat has reported that to the peer.
    pub ready_at: Instant,
    /// The highest known epoch, which is this node's own while it is Active.
    pub epoch: Epoch,
    /// The configured VRRP priority.
    pub priority: u8,
    /// The priority in advertisements, after penalties. A tracking penalty applies slightly later than heartbeats
    /// report it.
    pub effective_priority: u8,
    /// This node's total priority penalty for unreachable tracked neighbours and links that are down.
    pub priority_penalty: u16,
    /// How much later than this node the peer may detect and report the loss of the same tracked neighbour.
    pub peer_failure_detection_lag: Duration,
    /// Whether a node with a higher priority takes the active role from a working peer.
    pub preempt: bool,
    /// Time between two advertisements.
    pub advert_interval: Duration,
    /// Time between two heartbeats.
    pub heartbeat_interval: Duration,
    /// The redundancy group's last state change.
    pub last_transition: Option<Transition>,
    /// Why this node last left the active role.
    pub last_step_down_cause: Option<vrrp_machine::TransitionCause>,
    /// The last switchover in which this node released the active role and another router took it.
    pub last_handover: Option<Handover>,
    /// The last dual-active incident that this node ended by stepping down.
    pub last_dual_active: Option<DualActive>,
    /// Whether this node stays standby only because of the active node's conflict probes.
    pub conflict_probes_block_takeover: bool,
    /// When the last dual-active conflict that this node won ended.
    pub dual_active_ended_at: Option<Instant>,
    /// When the heartbeats of a peer that was silent or Active last began to report another state. Until then the peer
    /// may have used the virtual addresses.
    pub peer_inactive_since: Option<Instant>,
    /// The number of state changes of the redundancy group since startup.
    pub transition_count: u64,
    /// The peer's state from its latest heartbeat; `None` after a heartbeat timeout.
    pub peer: Option<PeerStatus>,
    /// Whether a heartbeat arrived within [`PEER_ALIVE_TIMEOUT`](crate::PEER_ALIVE_TIMEOUT). The HA links stay up for
    /// longer if the peer's process stalls.
    pub is_peer_alive: bool,
    /// Whether the active node's kernel answers pings and its process is punctual, so that a short silence means failure.
    pub detects_silence: bool,
    /// The status of each virtual router in the group.
    pub members: Vec<MemberStatus>,
    /// The status of each tracked neighbour.
    pub neighbors: Vec<NeighborStatus>,
    /// The status of each HA link.
    pub links: Vec<LinkStatus>,
    /// The connectivity of the shared networks.
    pub link_checks: Arc<LinkCheckStatus>,
    /// How the heartbeat thread is scheduled.
    pub thread_scheduling: ThreadScheduling,
    /// How often the heartbeat thread woke at least half an advertisement interval late.
    pub late_wakeups: u64,
    /// The heartbeat thread's longest wake-up delay since startup.
    pub max_wakeup_delay: Duration,
    /// When this snapshot was taken.
    pub captured_at: Instant,
}

/// The timing of a planned switchover from this node to another router.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Handover {
    /// When the router that took over was first seen to be Active.
    pub completed_at: Instant,
    /// The time from this node's release of the active role until the other router was seen to be Active.
    pub duration: Duration,
}

/// The peer node's state, as its heartbeats report it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PeerStatus {
    /// The peer's node ID.
    pub node: NodeId,
    /// The peer's state in the redundancy group.
    pub state: PeerState,
    /// The peer's epoch while it is Active, or else the highest that it has seen.
    pub epoch: Epoch,
    /// The peer's configured VRRP priority.
    pub priority: u8,
    /// The peer's total priority penalty for unreachable tracked neighbours and links that are down.
    pub priority_penalty: u16,
    /// Why the peer released the active role, if it has not been Active since.
    pub switchover_reason: Option<SwitchoverReason>,
}

impl GroupStatus {
    /// Whether the two snapshots differ only in counters, measurements and the times of periodic messages.
    pub(crate) fn equals_ignoring_statistics(&self, other: &Self) -> bool {
        let group = |it: &Self| {
            (
                (it.epoch, it.transition_count, it.peer, it.last_handover),
                (
                    it.priority,
                    it.effective_priority,
                    it.priority_penalty,
                    it.preempt,
                ),
                (it.advert_interval, it.peer_failure_detection_lag),
                (
                    it.ready_at,
                    it.dual_active_ended_at,
                    it.conflict_probes_block_takeover,
                ),
                (
                    it.is_simulating_failure,
                    it.is_config_change_recent,
                    it.is_peer_alive,
                ),
            )
        };
        let member = |it: &MemberStatus| {
            (
                (
                    it.giid,
                    it.state,
                    it.link_up,
                    it.advertises,
                    it.liveness_path_state,
                ),
                it.device_interfaces.len(),
                it.vrrpv2_router.map(|router| router.address),
                it.other_router_using_same_vrid.map(|(address, _)| address),
                it.ignored_router,
            )
        };
        let neighbor = |it: &NeighborStatus| (it.address, it.reachability, it.is_bfd_unestablished);
        let link = |it: &LinkStatus| (it.up, it.is_bidirectional);
        (&self.state, self.standing) == (&other.state, other.standing)
            && group(self) == group(other)
            && self.link_checks == other.link_checks
            && is_equal_by(&self.members, &other.members, member)
            && is_equal_by(&self.neighbors, &other.neighbors, neighbor)
            && is_equal_by(&self.links, &other.links, link)
    }

    /// How far the peer's clock is ahead, in microseconds, as measured on the HA link with the lowest round-trip time.
    pub fn clock_ahead_us(&self) -> Option<i64> {
        let measured = self.links.iter().filter(|it| it.clock_ahead_us.is_some());
        measured.min_by_key(|it| (!it.up, it.rtt))?.clock_ahead_us
    }

    /// The time in which liveness probes or BFD detect a failure of the active node, if either works on every link.
    pub fn failure_detection_time(&self) -> Option<Duration> {
        let mut members = self.members.iter().filter(|it| it.advertises);
        let is_probed = self.peer.is_some()
            && members.all(|it| it.liveness_path_state != LivenessPathState::Unknown);
        let by_probes = is_probed.then(|| {
            if self.detects_silence {
                return vrrp_machine::fast_detection::SILENCE_DETECTION_TIME;
            }
            self.heartbeat_interval * crate::link::HEARTBEAT_TIMEOUT_INTERVALS
                + FAILURE_CONFIRM_PROBE_INTERVAL * PROBES_TO_CONFIRM_FAILURE
        });
        by_probes.into_iter().chain(self.bfd_detection_time()).min()
    }

    fn bfd_detection_time(&self) -> Option<Duration> {
        let on = |member: &MemberStatus| {
            let mut others = self.neighbors.iter().filter(|it| it.is_other_router);
            let other = others.find(|it| it.device == member.device)?;
            let bfd = other.bfd.filter(|it| it.state == types::bfd::State::Up)?;
            bfd.detection_time
        };
        let advertising = self.members.iter().filter(|it| it.advertises);
        let times: Option<Vec<_>> = advertising.map(on).collect();
        times?.into_iter().max()
    }

    /// The network-interfaces of the group, each once.
    pub fn interfaces(&self) -> impl Iterator<Item = Giid> {
        let chunks = self.members.chunk_by(|a, b| a.giid == b.giid);
        let devices = chunks.filter_map(<[_]>::first);
        devices.flat_map(|it| it.device_interfaces.iter().copied())
    }

    /// The tracked neighbours whose loss lowers the node's priority, which excludes the other VRRP router.
    pub fn neighbors_affecting_priority(&self) -> impl Iterator<Item = &NeighborStatus> {
        self.neighbors.iter().filter(|it| !it.is_other_router)
    }

    /// The number of this node's virtual routers whose link is down.
    pub const fn links_down(&self) -> u16 {
        links_down(self.priority_penalty)
    }
}

fn is_equal_by<T, K: PartialEq>(left: &[T], right: &[T], key: impl Fn(&T) -> K) -> bool {
    left.iter().map(&key).eq(right.iter().map(&key))
}

impl PeerStatus {
    /// The number of the peer's virtual routers whose link is down.
    pub const fn links_down(&self) -> u16 {
        links_down(self.priority_penalty)
    }
}

/// The status of one tracked neighbour.
#[derive(Clone, Debug)]
pub struct NeighborStatus {
    /// The IP address that is probed.
    pub address: IpAddr,
    /// The on-link gateway through which the address is reached; `None` if the address is on-link.
    pub gateway: Option<IpAddr>,
    /// The TCP port that must accept connections, if any.
    pub tcp_port: Option<u16>,
    /// The HTTP path that the service must serve, if any.
    pub http_path: Option<String>,
    /// The status code of the last HTTP response.
    pub http_status: Option<u16>,
    /// The name of the Linux device through which the neighbour is reached.
    pub device: String,
    /// The amount subtracted from the priority while the neighbour is unreachable.
    pub weight: u8,
    /// Whether the neighbour is the other VRRP router. Losing that router does not mean that either node has a
    /// connectivity problem.
    pub is_other_router: bool,
    /// The neighbour's current reachability.
    pub reachability: NeighborReachability,
    /// The number of probes sent.
    pub probes_sent: u64,
    /// The number of probes that were answered.
    pub replies_received: u64,
    /// When the last reply arrived.
    pub last_reply_at: Option<Instant>,
    /// Whether BFD is configured, but no session has come up yet.
    pub is_bfd_unestablished: bool,
    /// The status of the BFD session with the neighbour, if there is one.
    pub bfd: Option<bfd::Status>,
}

/// The status and counters of one virtual router.
#[derive(Clone, Debug)]
pub struct MemberStatus {
    /// The global ID of the network-interface on which VRRP runs, or the device's first one if it runs on none.
    pub giid: Giid,
    /// All network-interfaces of the device.
    pub device_interfaces: Vec<Giid>,
    /// The name of the Linux device on which the virtual router runs.
    pub device: String,
    /// The virtual router ID.
    pub vrid: Vrid,
    /// The virtual router's address family.
    pub family: Family,
    /// The virtual router's RFC 9568 state, or Fault while its link is down.
    pub state: StateName,
    /// Whether the device has a carrier and passes traffic.
    pub link_up: bool,
    /// Whether the virtual router sends and receives advertisements. Otherwise it follows its group's state.
    pub advertises: bool,
    /// The result of the standby's liveness probes.
    pub liveness_path_state: LivenessPathState,
    /// The virtual addresses.
    pub addresses: Vec<IpAddr>,
    /// The source address of the local advertisements.
    pub source: IpAddr,
    /// The local VRRP priority after penalties.
    pub priority: u8,
    /// The advertisement interval in use: the local one while Active, or else the Active router's.
    pub interval: AdvertInterval,
    /// The source address of the Active router's advertisements, if known.
    pub active_router: Option<IpAddr>,
    /// When the last advertisement of an Active router was received.
    pub last_advert_at: Option<Instant>,
    /// The last VRRP version 2 router seen with the same VRID.
    pub vrrpv2_router: Option<Vrrpv2Router>,
    /// The address of the last router that used this VRID with none of the local virtual addresses, and the time until
    /// which it counts as present.
    pub other_router_using_same_vrid: Option<(IpAddr, Instant)>,
    /// A router that advertises the virtual addresses, and is neither the peer nor configured.
    pub ignored_router: Option<crate::IgnoredRouter>,
    /// The source MAC address and the time of the last ignored advertisement.
    pub last_ignored_advert: Option<(types::MacAddr, Instant)>,
    /// How often the virtual router became Active.
    pub became_active_count: u64,
    /// The number of state changes of each kind.
    pub state_changes: Vec<(MemberStateChange, u64)>,
    /// The number of priority 0 advertisements sent.
    pub priority_zero_sent: u64,
    /// The number of advertisements sent.
    pub adverts_sent: u64,
    /// The number of advertisements that could not be sent.
    pub send_errors: u64,
    /// The number of valid advertisements received.
    pub adverts_received: u64,
    /// The number of priority 0 advertisements received.
    pub priority_zero_received: u64,
    /// The number of discarded frames by reason; reasons that never occurred are omitted.
    pub invalid_frames: Vec<(Invalid, u64)>,
    /// The number of advertisements whose address list differs from the local one.
    pub address_list_mismatches: u64,
    /// The number of received advertisements whose IPv4 checksum covers the pseudo-header.
    pub pseudo_header_checksum_adverts: u64,
    /// Gratuitous ARPs and unsolicited NAs sent.
    pub announcements_sent: u64,
    /// The counters of the announcement schedule.
    pub announcement_counts: AnnouncementCounts,
    /// When the virtual router's state last changed.
    pub state_changed_at: Option<Instant>,
}

/// A virtual router's change of state.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct MemberStateChange {
    /// The previous state.
    pub from: StateName,
    /// The new state.
    pub to: StateName,
    /// The [label](vrrp_machine::TransitionCause::label) of the cause of the group's transition, or `link` if only this virtual
    /// router changed.
    pub cause: &'static str,
}

/// A router that uses VRRP version 2 (RFC 3768). It and the local version 3 router ignore each other's advertisements.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Vrrpv2Router {
    /// The source address of the router's advertisements.
    pub address: Ipv4Addr,
    /// The router's VRRP priority.
    pub priority: u8,
    /// The router's advertisement interval.
    pub interval: Duration,
    /// When the router's last advertisement was received.
    pub last_seen_at: Instant,
}

/// The status and counters of one HA link.
#[derive(Clone, Debug)]
pub struct LinkStatus {
    /// The link's name.
    pub name: Name,
    /// The local UDP endpoint.
    pub local: SocketAddr,
    /// The peer's UDP endpoint.
    pub remote: SocketAddr,
    /// Whether the peer's heartbeats arrive on the link.
    pub up: bool,
    /// How often the link has come up.
    pub up_transitions: u64,
    /// Whether the peer's echoes show that it receives this node's heartbeats on the link.
    pub is_bidirectional: bool,
    /// When the peer's last heartbeat arrived on the link.
    pub last_heartbeat_at: Option<Instant>,
    /// The smoothed round-trip time.
    pub rtt: Option<Duration>,
    /// The distribution of all measured round-trip times.
    pub rtt_histogram: DurationHistogram,
    /// How many microseconds the peer's wall clock was ahead of the local one at its last heartbeat on this link.
    pub clock_ahead_us: Option<i64>,
    /// Heartbeats sent.
    pub heartbeats_sent: u64,
    /// Heartbeats that could not be sent.
    pub send_errors: u64,
    /// Heartbeats received and accepted.
    pub heartbeats_received: u64,
    /// Heartbeats of the peer that did not arrive.
    pub heartbeats_lost: u64,
    /// The share of the peer's heartbeats lost in the last 10 to 20 seconds, from 0 to 1; 1 while the link is down.
    pub loss_ratio: f64,
    /// The percentage of recent heartbeats lost in short gaps, excluding outages; 0 while too few were lost to be
    /// significant.
    pub sporadic_loss_percent: u8,
    /// The number of datagrams rejected as unauthenticated, from another node, or replayed.
    pub rejected_datagrams: u64,
}
