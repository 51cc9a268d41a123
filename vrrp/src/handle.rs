//! Starts the heartbeat thread and sends it requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU16, AtomicU32, AtomicU64, Ordering};

use arc_swap::{ArcSwap, ArcSwapOption};
use nix::sys::eventfd::{EfdFlags, EventFd};
use runtime::{Clock, MailboxSender, Subsystem};
use types::{
    ClusterVersion, Epoch, EpochGate, Giid, MAX_HA_LINKS, NodeId, PerGroup, SwitchoverReason,
};
use vrrp_machine::{Group, MemberId, PriorityPenalty};

use crate::bound_member::{MemberWithSockets, SettingsWithSockets};
use crate::driver::{Driver, DriverOutputs};
use crate::event::Event;
use crate::link_checks::LinkCheckPlan;
use crate::member::Member;
use crate::monitor::LinkMonitor;
use crate::plan::{
    GroupPlan, GroupSettings, HaLinkPlan, MemberPlan, StartError, TrackedNeighborPlan,
};
use crate::socket::{LinkEvents, LinkStateQuery};
use crate::status::GroupStatus;

/// The heartbeat thread's name for each group. Each group has its own thread, sockets and heartbeats, so that none can
/// delay another.
const THREAD_NAMES: PerGroup<&str> =
    PerGroup(["heartbeat", "heartbeat-2", "heartbeat-3", "heartbeat-4"]);

/// The switchover reasons by precedence. A request is stored as an index into this list, and the lowest pending index
/// wins.
const RELEASE_REASONS: [SwitchoverReason; 7] = [
    SwitchoverReason::Stop,
    SwitchoverReason::Order,
    SwitchoverReason::Maintenance,
    SwitchoverReason::Drill,
    SwitchoverReason::OutOfReach,
    SwitchoverReason::Apart,
    SwitchoverReason::Revert,
];
const NO_RELEASE_REQUESTED: u8 = u8::MAX;

/// The value that encodes "no peer" in the atomic peer field; it is outside the range of node IDs.
const NO_PEER_SENTINEL: u16 = u16::MAX;

/// Pending requests to the heartbeat thread. Each is a single value rather than a queue: the highest epoch wins,
/// repeated releases merge, and the newest peer and neighbour list replace older ones.
#[derive(Debug)]
pub(crate) struct DriverRequests {
    highest_epoch_recorded_in_raft: AtomicU64,
    other_groups_epoch: AtomicU64,
    /// The pending release request: an index into [`RELEASE_REASONS`], or `NO_RELEASE_REQUESTED`.
    release: AtomicU8,
    expected_peer: AtomicU16,
    serving_peer: AtomicU16,
    pub(crate) has_had_traffic: AtomicBool,
    tracked_neighbors: ArcSwap<Vec<TrackedNeighborPlan>>,
    settings: ArcSwap<SettingsWithSockets>,
    expected_devices: ArcSwapOption<BTreeMap<Giid, String>>,
    non_neighbor_priority_penalty: ArcSwap<PriorityPenalty>,
    in_maintenance: AtomicBool,
    /// Whether the cluster version has signed advertisements and conflict probes.
    pub(crate) signs_vrrp: AtomicBool,
    pub(crate) announcement_requested: AtomicBool,
    pub(crate) simulate_node_failure: AtomicBool,
    /// The ID of the interface whose link failure is to be simulated; `u32::MAX` for none.
    injected_fault: AtomicU32,
    pub(crate) active_role_requested_back: AtomicBool,
    /// The devices that [`crate::carrier`] has found without a carrier.
    pub(crate) devices_without_carrier: ArcSwap<Vec<String>>,
    /// The HA links. They change only once, from none to those of a peer that joins.
    pub(crate) ha_links: ArcSwap<Vec<HaLinkPlan>>,
    /// For each HA link, whether [`crate::carrier`] has found a carrier loss that the thread has not handled yet.
    pub(crate) lost_ha_carriers: [AtomicBool; MAX_HA_LINKS],
    pub(crate) link_check_plan: ArcSwap<LinkCheckPlan>,
    pub(crate) wake_fd: EventFd,
}

impl DriverRequests {
    fn new(plan: &GroupPlan, bound: SettingsWithSockets) -> std::io::Result<Self> {
        let flags = EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC;
        Ok(Self {
            highest_epoch_recorded_in_raft: AtomicU64::new(plan.initial_epoch.0),
            other_groups_epoch: AtomicU64::new(0),
            release: AtomicU8::new(NO_RELEASE_REQUESTED),
            expected_peer: AtomicU16::new(encode_peer(plan.peer)),
            serving_peer: AtomicU16::new(NO_PEER_SENTINEL),
            has_had_traffic: AtomicBool::new(false),
            tracked_neighbors: ArcSwap::from_pointee(plan.neighbors.clone()),
            settings: ArcSwap::from_pointee(bound),
            expected_devices: ArcSwapOption::empty(),
            non_neighbor_priority_penalty: ArcSwap::default(),
            in_maintenance: AtomicBool::new(false),
            signs_vrrp: AtomicBool::new(plan.cluster_version >= ClusterVersion::V18),
            announcement_requested: AtomicBool::new(false),
            simulate_node_failure: AtomicBool::new(false),
            injected_fault: AtomicU32::new(u32::MAX),
            active_role_requested_back: AtomicBool::new(false),
            devices_without_carrier: ArcSwap::default(),
            ha_links: ArcSwap::from_pointee(plan.links.clone()),
            lost_ha_carriers: Default::default(),
            link_check_plan: ArcSwap::default(),
            wake_fd: EventFd::from_value_and_flags(0, flags)?,
        })
    }

    /// The highest epoch that the node has reported from the control group.
    pub(crate) fn highest_epoch_recorded_in_raft(&self) -> Epoch {
        Epoch(self.highest_epoch_recorded_in_raft.load(Ordering::Acquire))
    }

    /// The highest epoch of other groups that was reported since the last call.
    pub(crate) fn take_other_groups_epoch(&self) -> Option<Epoch> {
        let epoch = Epoch(self.other_groups_epoch.swap(0, Ordering::AcqRel));
        (epoch != Epoch::NONE).then_some(epoch)
    }

    pub(crate) fn take_role_release_request(&self) -> Option<SwitchoverReason> {
        let index = self.release.swap(NO_RELEASE_REQUESTED, Ordering::AcqRel);
        RELEASE_REASONS.get(usize::from(index)).copied()
    }

    pub(crate) fn expected_peer(&self) -> Option<NodeId> {
        let number = self.expected_peer.load(Ordering::Acquire);
        u8::try_from(number).ok().map(NodeId)
    }

    pub(crate) fn take_serving_peer(&self) -> Option<NodeId> {
        let number = self.serving_peer.swap(NO_PEER_SENTINEL, Ordering::AcqRel);
        u8::try_from(number).ok().map(NodeId)
    }

    /// The most recently requested group settings, with their sockets. Each change is a new `Arc`.
    pub(crate) fn settings(&self) -> Arc<SettingsWithSockets> {
        self.settings.load_full()
    }

    /// Whether a commit is removing `member`; see [`VrrpGroupHandle::set_pending_interface_devices`].
    pub(crate) fn is_being_removed(&self, member: &MemberPlan) -> bool {
        let devices = self.expected_devices.load();
        devices
            .as_ref()
            .is_some_and(|it| it.get(&member.giid) != Some(&member.device))
    }

    pub(crate) fn non_neighbor_priority_penalty(&self) -> PriorityPenalty {
        **self.non_neighbor_priority_penalty.load()
    }

    pub(crate) fn in_maintenance(&self) -> bool {
        self.in_maintenance.load(Ordering::Acquire)
    }

    pub(crate) fn take_injected_fault(&self) -> Option<Giid> {
        let number = self.injected_fault.swap(u32::MAX, Ordering::AcqRel);
        u16::try_from(number).ok().map(Giid)
    }

    /// The neighbours to track. Each change is a new `Arc`.
    pub(crate) fn tracked_neighbors(&self) -> Arc<Vec<TrackedNeighborPlan>> {
        self.tracked_neighbors.load_full()
    }
}

fn encode_peer(peer: Option<NodeId>) -> u16 {
    peer.map_or(NO_PEER_SENTINEL, |peer| peer.0.into())
}

/// A handle to the heartbeat thread; cheap to clone.
#[derive(Clone, Debug)]
pub struct VrrpGroupHandle {
    requests: Arc<DriverRequests>,
    status: Arc<ArcSwap<GroupStatus>>,
}

impl VrrpGroupHandle {
    /// Reports an epoch that the control group has recorded. An Active node with a lower epoch steps down at once.
    pub fn report_epoch_recorded_in_raft(&self, epoch: Epoch) {
        let highest = &self.requests.highest_epoch_recorded_in_raft;
        highest.fetch_max(epoch.0, Ordering::AcqRel);
        self.wake();
    }

    /// Reports the epoch that another redundancy group of the router has reached, so that this group's next claim is
    /// higher.
    pub fn report_other_groups_epoch(&self, epoch: Epoch) {
        let highest = &self.requests.other_groups_epoch;
        highest.fetch_max(epoch.0, Ordering::AcqRel);
    }

    /// Sets the pair's other node; heartbeats of any other node are ignored. With `None`, no heartbeats are sent, but
    /// any node's are accepted, because a removed node may still be forwarding.
    pub fn set_expected_peer(&self, peer: Option<NodeId>) {
        let number = encode_peer(peer);
        if self.requests.expected_peer.swap(number, Ordering::AcqRel) != number {
            self.wake();
        }
    }

    /// Gives a group that has started without HA links its first ones.
    pub fn add_ha_links(&self, links: Vec<HaLinkPlan>) {
        if self.requests.ha_links.load().is_empty() {
            self.requests.ha_links.store(Arc::new(links));
            self.wake();
        }
    }

    /// Reports that the cluster connection shows `peer` in the active role. An unproven node leaves the role to it.
    pub fn report_serving_peer(&self, peer: NodeId) {
        let number = encode_peer(Some(peer));
        self.requests.serving_peer.store(number, Ordering::Release);
        self.wake();
    }

    /// Reports that the group's interfaces have accepted packets in the last second, which improves the node's standing.
    pub fn report_second_with_traffic(&self) {
        self.set_flag_and_wake(&self.requests.has_had_traffic);
    }

    /// Reports the cluster version. From version 18, the nodes sign advertisements and conflict probes.
    pub fn set_cluster_version(&self, version: ClusterVersion) {
        let signs = version >= ClusterVersion::V18;
        self.requests.signs_vrrp.fetch_or(signs, Ordering::AcqRel);
    }

    /// Replaces the list of tracked neighbours.
    pub fn track_neighbors(&self, neighbors: Vec<TrackedNeighborPlan>) {
        if *self.requests.tracked_neighbors() != neighbors {
            self.requests.tracked_neighbors.store(Arc::new(neighbors));
            self.wake();
        }
    }

    /// Replaces the networks and hosts that the link checks test, from their next tick on.
    pub fn set_link_checks(&self, plan: LinkCheckPlan) {
        if **self.requests.link_check_plan.load() != plan {
            self.requests.link_check_plan.store(Arc::new(plan));
        }
    }

    /// Sets the priority penalty for tracked conditions other than neighbours. It is added to the penalty for lost
    /// neighbours.
    pub fn set_non_neighbor_priority_penalty(&self, penalty: PriorityPenalty) {
        if self.requests.non_neighbor_priority_penalty() != penalty {
            self.requests
                .non_neighbor_priority_penalty
                .store(Arc::new(penalty));
            self.wake();
        }
    }

    /// Applies new settings to the running redundancy group. Opening sockets may block for some milliseconds. A
    /// repeated call retries the sockets that failed to open.
    pub fn reconfigure(&self, settings: GroupSettings) {
        let before = self.requests.settings();
        if before.settings != settings || !before.members.iter().all(MemberWithSockets::is_open) {
            let bound = SettingsWithSockets::open(settings, &before.members);
            self.requests.settings.store(Arc::new(bound));
            self.wake();
        }
    }

    /// Stops all advertisements and announcements, for a group that has lost its last interface.
    pub fn stop_advertising(&self) {
        let mut settings = self.requests.settings().settings.clone();
        for member in &mut settings.members {
            member.advertises = false;
            member.announced_addresses.clear();
            member.pppoe_sessions.clear();
            member.unicast_peers.clear();
        }
        self.reconfigure(settings);
    }

    /// Sets the device of each interface in the configuration that the data plane is about to apply. The group ignores
    /// the link state of members that are not listed, because releasing a device can take its link down.
    pub fn set_pending_interface_devices(&self, devices: BTreeMap<Giid, String>) {
        self.requests
            .expected_devices
            .store(Some(Arc::new(devices)));
    }

    /// Starts or ends maintenance mode, in which this node is Active only if the peer is down or lacks a link that this
    /// node has.
    pub fn set_maintenance(&self, begins: bool) {
        if self.requests.in_maintenance.swap(begins, Ordering::AcqRel) != begins {
            self.wake();
        }
    }

    /// Announces the virtual addresses to all neighbours again. Does nothing unless this node is Active.
    pub fn announce_virtual_addresses(&self) {
        self.set_flag_and_wake(&self.requests.announcement_requested);
    }

    /// Releases the active role; does nothing unless this node is Active. The node keeps forwarding until another one
    /// takes over, and reclaims the role if none does within a few down intervals.
    pub fn release_active_role(&self, reason: SwitchoverReason) {
        tracing::info!(reason = ?reason, "redundancy group is asked to hand over");
        let index = RELEASE_REASONS.iter().position(|known| *known == reason);
        let index = index.and_then(|index| u8::try_from(index).ok());
        let index = index.unwrap_or(NO_RELEASE_REQUESTED);
        self.requests.release.fetch_min(index, Ordering::AcqRel);
        self.wake();
    }

    /// Simulates a node failure: stops advertisements and heartbeats for at most
    /// [`MAX_SIMULATED_FAILURE_ADVERT_INTERVALS`](crate::MAX_SIMULATED_FAILURE_ADVERT_INTERVALS) advertisement intervals, but forwards until
    /// the peer has taken over. Does nothing unless this node is Active and in contact with its peer.
    pub fn simulate_node_failure(&self) {
        tracing::info!("redundancy group is asked to simulate a node failure");
        self.set_flag_and_wake(&self.requests.simulate_node_failure);
    }

    /// Simulates a carrier loss on `interface` until the other node has taken over, for
    /// [`MAX_SIMULATED_FAILURE_ADVERT_INTERVALS`](crate::MAX_SIMULATED_FAILURE_ADVERT_INTERVALS) advertisement intervals at most, and
    /// forwards meanwhile. A node that is not Active does nothing.
    pub fn simulate_link_failure(&self, interface: Giid) {
        tracing::info!(%interface, "redundancy group is asked to simulate a link failure");
        self.requests
            .injected_fault
            .store(interface.0.into(), Ordering::Release);
        self.wake();
    }

    /// Requests the active role back from the peer after a drill (a failover test).
    pub fn request_active_role_back(&self) {
        self.set_flag_and_wake(&self.requests.active_role_requested_back);
    }

    /// The redundancy group's newest status snapshot, about a tenth of a second old at most.
    pub fn status(&self) -> Arc<GroupStatus> {
        self.status.load_full()
    }

    fn set_flag_and_wake(&self, flag: &AtomicBool) {
        flag.store(true, Ordering::Release);
        self.wake();
    }

    fn wake(&self) {
        // It fails only when the counter is at its limit, and then the thread wakes anyway.
        let _woken_already = self.requests.wake_fd.write(1);
    }
}

/// Opens every socket and starts the group's heartbeat thread. The epoch fence `gate` is closed until the group becomes
/// Active, and closed again when the subsystem stops. The thread sets `forwards_flooded_frames` while the standby may forward
/// flooded frames.
pub fn start(
    plan: GroupPlan,
    epoch_gate: EpochGate,
    forwards_flooded_frames: Arc<AtomicBool>,
    clock: Clock,
    events: MailboxSender<Event>,
    subsystem: &mut Subsystem,
) -> Result<VrrpGroupHandle, StartError> {
    epoch_gate.close();
    let bound = SettingsWithSockets::open(plan.settings.clone(), &[]);
    let members = (0..u8::MAX)
        .zip(&bound.members)
        .map(|(id, it)| Member::new(MemberId(id), it.clone(), plan.advert_checksum_form))
        .collect();
    // The start time makes each incarnation's ID greater without a stored counter. Adding a heartbeat's timestamp to it
    // gives the peer this node's wall clock.
    let boot = clock.unix_nanos_at_start().max(1);
    let group =
        Group::new(plan.to_machine_plan(&plan.settings, boot)?).map_err(StartError::Group)?;
    let requests = Arc::new(DriverRequests::new(&plan, bound).map_err(StartError::Thread)?);
    let monitor = LinkMonitor::open().map_err(StartError::Thread)?;
    let outputs = DriverOutputs {
        epoch_gate,
        forwards_flooded_frames,
        clock,
        events,
    };
    let name = THREAD_NAMES[plan.group_id];
    let shared = Arc::clone(&requests);
    let driver = Driver::new(plan, group, members, monitor, shared, outputs)?;
    let status = driver.status();
    subsystem
        .spawn_thread(name, move |shutdown| driver.run(&shutdown))
        .map_err(StartError::Thread)?;
    let probe = LinkStateQuery::open().map_err(StartError::Thread)?;
    let link_events = LinkEvents::open().map_err(StartError::Thread)?;
    let carrier_requests = Arc::clone(&requests);
    subsystem
        .spawn_thread("carrier", move |shutdown| {
            crate::carrier::poll_carriers(&probe, &link_events, &carrier_requests, &shutdown);
        })
        .map_err(StartError::Thread)?;
    Ok(VrrpGroupHandle { requests, status })
}
