//! Starts the heartbeat thread and sends it requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU16, AtomicU32, AtomicU64, Ordering};

use arc_swap::{ArcSwap, ArcSwapOption};
use nix::sys::eventfd::{EfdFlags, EventFd};
use runtime::{Clock, Outlet, Subsystem};
use types::{Epoch, EpochGate, Giid, Instant, NodeId, PerGroup, SwitchoverReason};
use vrrp_machine::{Group, MemberId, PriorityPenalty};

use crate::bound_member::{BoundMember, BoundSettings};
use crate::driver::{Driver, Outputs};
use crate::event::Event;
use crate::link_checks::LinkCheckPlan;
use crate::member::Member;
use crate::monitor::Monitor;
use crate::plan::{GroupPlan, GroupSettings, MemberPlan, NeighborPlan, StartError};
use crate::socket::LinkProbe;
use crate::status::GroupStatus;

/// Each group has a thread, sockets and heartbeats of its own: none can hold up another.
const THREADS: PerGroup<&str> =
    PerGroup(["heartbeat", "heartbeat-2", "heartbeat-3", "heartbeat-4"]);

/// The reasons for a release, in the form in which they travel. Of two at once the first one of these counts.
const PARTINGS: [SwitchoverReason; 7] = [
    SwitchoverReason::Stop,
    SwitchoverReason::Order,
    SwitchoverReason::Maintenance,
    SwitchoverReason::Drill,
    SwitchoverReason::OutOfReach,
    SwitchoverReason::Apart,
    SwitchoverReason::Revert,
];
const NO_RELEASE: u8 = u8::MAX;

/// Beyond every node's number.
const NOBODY: u16 = u16::MAX;

/// Pending requests to the thread. Each is a single value rather than a queue: the highest epoch wins,
/// repeated releases merge, and the newest peer and neighbour list replace older ones.
#[derive(Debug)]
pub(crate) struct Requests {
    seen_epoch: AtomicU64,
    other_groups_epoch: AtomicU64,
    /// A place in [`PARTINGS`].
    release: AtomicU8,
    peer: AtomicU16,
    neighbors: ArcSwap<Vec<NeighborPlan>>,
    settings: ArcSwap<BoundSettings>,
    expected: ArcSwapOption<BTreeMap<Giid, String>>,
    handicap: ArcSwap<PriorityPenalty>,
    in_maintenance: AtomicBool,
    announce: AtomicBool,
    play_dead: AtomicBool,
    /// The number of an interface, or one that none has.
    injected_fault: AtomicU32,
    recall: AtomicBool,
    /// The findings of [`crate::carrier`].
    pub(crate) without_carrier: ArcSwap<Vec<String>>,
    pub(crate) link_checks: ArcSwap<LinkCheckPlan>,
    pub(crate) wake: EventFd,
}

impl Requests {
    fn new(plan: &GroupPlan, bound: BoundSettings) -> std::io::Result<Self> {
        let flags = EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC;
        Ok(Self {
            seen_epoch: AtomicU64::new(plan.initial_epoch.0),
            other_groups_epoch: AtomicU64::new(0),
            release: AtomicU8::new(NO_RELEASE),
            peer: AtomicU16::new(number_of(plan.peer)),
            neighbors: ArcSwap::from_pointee(plan.neighbors.clone()),
            settings: ArcSwap::from_pointee(bound),
            expected: ArcSwapOption::empty(),
            handicap: ArcSwap::default(),
            in_maintenance: AtomicBool::new(false),
            announce: AtomicBool::new(false),
            play_dead: AtomicBool::new(false),
            injected_fault: AtomicU32::new(u32::MAX),
            recall: AtomicBool::new(false),
            without_carrier: ArcSwap::default(),
            link_checks: ArcSwap::default(),
            wake: EventFd::from_value_and_flags(0, flags)?,
        })
    }

    /// The highest epoch that was handed in.
    pub(crate) fn seen_epoch(&self) -> Epoch {
        Epoch(self.seen_epoch.load(Ordering::Acquire))
    }

    /// The highest epoch of other groups that was handed in since the last call.
    pub(crate) fn take_other_groups_epoch(&self) -> Option<Epoch> {
        let epoch = Epoch(self.other_groups_epoch.swap(0, Ordering::AcqRel));
        (epoch != Epoch::NONE).then_some(epoch)
    }

    /// Why a release was ordered since the last call, if so.
    pub(crate) fn take_release(&self) -> Option<SwitchoverReason> {
        let place = self.release.swap(NO_RELEASE, Ordering::AcqRel);
        PARTINGS.get(usize::from(place)).copied()
    }

    /// The node that is expected on the HA links.
    pub(crate) fn peer(&self) -> Option<NodeId> {
        let number = self.peer.load(Ordering::Acquire);
        u8::try_from(number).ok().map(NodeId)
    }

    /// The wanted settings. Each change is a new `Arc`.
    pub(crate) fn settings(&self) -> Arc<BoundSettings> {
        self.settings.load_full()
    }

    /// Whether a commit is removing `member`; see [`Handle::expect_interfaces`].
    pub(crate) fn is_leaving(&self, member: &MemberPlan) -> bool {
        self.expected
            .load()
            .as_ref()
            .is_some_and(|expected| expected.get(&member.giid) != Some(&member.device))
    }

    /// What the node lacks beside neighbours.
    pub(crate) fn handicap(&self) -> PriorityPenalty {
        **self.handicap.load()
    }

    /// Whether somebody works on this node.
    pub(crate) fn in_maintenance(&self) -> bool {
        self.in_maintenance.load(Ordering::Acquire)
    }

    /// Whether the virtual addresses are to be announced anew.
    pub(crate) fn take_announce(&self) -> bool {
        self.announce.swap(false, Ordering::AcqRel)
    }

    /// Whether the peer is to take over as if this node were dead.
    pub(crate) fn take_play_dead(&self) -> bool {
        self.play_dead.swap(false, Ordering::AcqRel)
    }

    /// The interface whose link is to seem down.
    pub(crate) fn take_injected_fault(&self) -> Option<Giid> {
        let number = self.injected_fault.swap(u32::MAX, Ordering::AcqRel);
        u16::try_from(number).ok().map(Giid)
    }

    /// Whether a lent role is wanted back.
    pub(crate) fn take_recall(&self) -> bool {
        self.recall.swap(false, Ordering::AcqRel)
    }

    /// The neighbours that are to be tracked; another list is another `Arc`.
    pub(crate) fn neighbors(&self) -> Arc<Vec<NeighborPlan>> {
        self.neighbors.load_full()
    }
}

/// The form in which the expected node travels.
fn number_of(peer: Option<NodeId>) -> u16 {
    peer.map_or(NOBODY, |peer| peer.0.into())
}

/// A handle to the heartbeat thread; cheap to clone.
#[derive(Clone, Debug)]
pub struct Handle {
    orders: Arc<Requests>,
    status: Arc<ArcSwap<GroupStatus>>,
}

impl Handle {
    /// The cluster knows of this epoch; an Active node with a lower one withdraws at once.
    pub fn seen_epoch(&self, epoch: Epoch) {
        self.orders.seen_epoch.fetch_max(epoch.0, Ordering::AcqRel);
        self.wake();
    }

    /// Another group of the router has got as far as this epoch: the next claim of this one is above it.
    pub fn other_groups_epoch(&self, epoch: Epoch) {
        let highest = &self.orders.other_groups_epoch;
        highest.fetch_max(epoch.0, Ordering::AcqRel);
    }

    /// The pair's other node is `peer` from now on: what others say on the HA links does not count. Without
    /// one no heartbeats are sent; a node that forwards all the same, such as one that has not heard yet
    /// that it was removed, is still heard.
    pub fn expect_peer(&self, peer: Option<NodeId>) {
        let number = number_of(peer);
        if self.orders.peer.swap(number, Ordering::AcqRel) != number {
            self.wake();
        }
    }

    /// Tracks these neighbours from now on, and nobody else.
    pub fn track(&self, neighbors: Vec<NeighborPlan>) {
        if *self.orders.neighbors() != neighbors {
            self.orders.neighbors.store(Arc::new(neighbors));
            self.wake();
        }
    }

    /// Replaces the inputs of the link checks, from their next tick on.
    pub fn check_links(&self, plan: LinkCheckPlan) {
        if **self.orders.link_checks.load() != plan {
            self.orders.link_checks.store(Arc::new(plan));
        }
    }

    /// What else the node lacks counts like tracked neighbours.
    pub fn weigh(&self, handicap: PriorityPenalty) {
        if self.orders.handicap() != handicap {
            self.orders.handicap.store(Arc::new(handicap));
            self.wake();
        }
    }

    /// Changes the running group. Opening sockets may block for some milliseconds. A repeated call retries those that failed.
    pub fn reconfigure(&self, settings: GroupSettings) {
        let before = self.orders.settings();
        if before.settings != settings || !before.members.iter().all(BoundMember::is_open) {
            self.orders
                .settings
                .store(Arc::new(BoundSettings::open(settings, &before.members)));
            self.wake();
        }
    }

    /// Stops all advertisements and announcements, for a group that has lost its last interface.
    pub fn retire(&self) {
        let mut settings = self.orders.settings().settings.clone();
        for member in &mut settings.members {
            member.advertises = false;
            member.announced.clear();
            member.unicast_peers.clear();
        }
        self.reconfigure(settings);
    }

    /// Names the device of each interface in the configuration that the data plane is about to apply. The group ignores the
    /// link state of other members, because releasing a device can take its link down.
    pub fn expect_interfaces(&self, devices: BTreeMap<Giid, String>) {
        self.orders.expected.store(Some(Arc::new(devices)));
    }

    /// Somebody works on this node, or no longer: meanwhile it has the role only when the peer is gone or lacks a link that it
    /// has.
    pub fn maintain(&self, begins: bool) {
        if self.orders.in_maintenance.swap(begins, Ordering::AcqRel) != begins {
            self.wake();
        }
    }

    /// Tells all neighbours again where the virtual addresses are. A node that is not Active says nothing.
    pub fn announce(&self) {
        self.orders.announce.store(true, Ordering::Release);
        self.wake();
    }

    /// Hands the role over. A node that is not Active does nothing. Packets go on through this node until another one has the role; when nobody takes it
    /// within a few down intervals it comes back.
    pub fn release(&self, parting: SwitchoverReason) {
        tracing::info!(reason = ?parting, "redundancy group is asked to hand over");
        let place = PARTINGS.iter().position(|known| *known == parting);
        let place = place.and_then(|place| u8::try_from(place).ok());
        let place = place.unwrap_or(NO_RELEASE);
        self.orders.release.fetch_min(place, Ordering::AcqRel);
        self.wake();
    }

    /// Says nothing any more on any link, for [`REHEARSAL`](crate::REHEARSAL) advertisement intervals at most, and forwards until the
    /// other node has taken over, which cannot tell this from a dead one. A node that is not Active, or not heard, does nothing.
    pub fn play_dead(&self) {
        tracing::info!("redundancy group is asked to simulate a node failure");
        self.orders.play_dead.store(true, Ordering::Release);
        self.wake();
    }

    /// Behaves as if `interface` had lost its carrier until the other node has taken over, for
    /// [`REHEARSAL`](crate::REHEARSAL) advertisement intervals at most, and forwards meanwhile. A node that is not Active does
    /// nothing.
    pub fn feign_link_loss(&self, interface: Giid) {
        tracing::info!(%interface, "redundancy group is asked to simulate a link failure");
        self.orders
            .injected_fault
            .store(interface.0.into(), Ordering::Release);
        self.wake();
    }

    /// Tells the other node that a role which it has for a drill is wanted back now.
    pub fn recall(&self) {
        self.orders.recall.store(true, Ordering::Release);
        self.wake();
    }

    /// The newest snapshot, at most a tenth of a second old.
    pub fn status(&self) -> Arc<GroupStatus> {
        self.status.load_full()
    }

    fn wake(&self) {
        // It fails only when the counter is at its limit, and then the thread wakes anyway.
        let _woken_already = self.orders.wake.write(1);
    }
}

/// Opens every socket and starts the group's thread. The gate is closed until the group
/// becomes Active, and closed again when the subsystem stops.
/// The thread sets `forwards_flooded` while the standby may forward flooded frames.
pub fn start(
    plan: GroupPlan,
    gate: EpochGate,
    forwards_flooded: Arc<AtomicBool>,
    clock: Clock,
    events: Outlet<Event>,
    subsystem: &mut Subsystem,
) -> Result<Handle, StartError> {
    gate.close();
    let bound = BoundSettings::open(plan.settings.clone(), &[]);
    let members = (0..u8::MAX)
        .zip(&bound.members)
        .map(|(id, it)| Member::new(MemberId(id), it.clone(), plan.checksum))
        .collect();
    // Wall time makes later runs greater without a file that counts them. With the time since, it tells the peer this clock.
    let boot = clock.unix_nanos(Instant::START).max(1);
    let group = Group::new(plan.for_machine(&plan.settings, boot)?).map_err(StartError::Group)?;
    let orders = Arc::new(Requests::new(&plan, bound).map_err(StartError::Thread)?);
    let monitor = Monitor::open().map_err(StartError::Thread)?;
    let outputs = Outputs {
        gate,
        forwards_flooded,
        clock,
        events,
    };
    let name = THREADS[plan.place];
    let driver = Driver::new(plan, group, members, monitor, Arc::clone(&orders), outputs)?;
    let status = driver.status();
    subsystem
        .spawn_thread(name, move |shutdown| driver.run(&shutdown))
        .map_err(StartError::Thread)?;
    let (probe, requests) = (
        LinkProbe::open().map_err(StartError::Thread)?,
        Arc::clone(&orders),
    );
    subsystem
        .spawn_thread("carrier", move |shutdown| {
            crate::carrier::watch(&probe, &requests, &shutdown);
        })
        .map_err(StartError::Thread)?;
    Ok(Handle { orders, status })
}
