//! Manages the kernel fast path for workers, the neighbour actor and status queries.
//!
//! ```text
//!  shard ── FlowEntry ─► FlowInstaller ─────┐
//!  neighbour actor ── MACs ─► NextHopSlots ─┼─► XDP or TC ───► known flows: forwarded
//!  epoch gate ──────────────────────────────┤        └───────► other packets: to workers
//!  XdpMonitor ── device state, sweeps ──────┘
//! ```
//!
//! Without the privileges or kernel support for BPF, workers forward all packets and the interface
//! status gives the reason.

mod attachment;
mod level;
mod next_hops;
mod receive_mode;
mod shaping;
mod slot_pool;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ahash::HashMap;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use runtime::Clock;
use types::shaping::Marking;
use types::{Epoch, FlowKey, Giid, GroupEpochGates, GroupId, MacAddr};
use xdp::{
    AttachMode, Flow, FlowMapWriter, FlowRedundancyGroups, InterfaceSlot, InterfaceTraffic,
    LoadError, Program, ShaperCache, SharedControlBlock,
};

use crate::fabric::{Fabric, LinkUsage};
use crate::io::device::Device;
use crate::io::port::Port;
use crate::io::waker::Waker;
use crate::model::error::error_chain;
use crate::model::plan::{Interface, Topology};
use crate::neighbors::table::{NeighborKey, NeighborMap};
use attachment::{Attachment, Attachments, BpfProgramAttacher};
use next_hops::NextHopSlots;
use receive_mode::AfXdpStatusByIfindex;

/// The number of offloaded flows per session: one for each direction.
const FLOWS_PER_SESSION: usize = 2;
/// The flow maps start with capacity for at most this many sessions, and grow to `max-sessions` when half of them exist
/// in their address family.
const INITIAL_FLOW_MAP_SESSION_CAPACITY: usize = 1 << 15;
/// The minimum number of sessions for which the flow maps have capacity, because outdated flows stay until they are
/// swept.
const MIN_FLOW_MAP_SESSION_CAPACITY: usize = 1 << 11;

/// The forwarding decision for one direction of a session, to be offloaded to the kernel.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct FlowEntry {
    /// The ingress interface.
    pub ingress: Giid,
    /// The destination MAC address of the flow's incoming frames.
    pub ingress_destination_mac: MacAddr,
    /// The flow key of incoming packets.
    pub ingress_key: FlowKey,
    /// The flow key after rewriting.
    pub egress_key: FlowKey,
    /// The next hop.
    pub neighbor: NeighborKey,
    /// The SVR peer's waypoint (its address on the path), if the flow is sent to a peer.
    pub svr_peer_address: Option<IpAddr>,
    /// The redundancy groups for which this node must be forwarding, or the kernel does not use the entry.
    pub required_active_groups: FlowRedundancyGroups,
    /// The session's priority and DSCP.
    pub marking: Marking,
}

/// Whether an interface uses the kernel fast path.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum FastPathState {
    /// The kernel forwards offloaded flows in this mode, bypassing the session processors.
    Fast(AttachMode),
    /// All packets go through the session processors, for the given reason.
    Slow(String),
}

/// The loaded BPF programs, their attachments, and the maps that all flows share.
pub(crate) struct FastPath {
    attacher: Mutex<BpfProgramAttacher>,
    /// The interfaces and devices that the programs were last attached for.
    attached_for: Mutex<(Arc<Topology>, Vec<Device>)>,
    control: SharedControlBlock,
    gates: GroupEpochGates,
    next_hop_slots: Mutex<NextHopSlots>,
    attachments: ArcSwap<Attachments>,
    shapers: Mutex<ShaperCache>,
    receive_modes: AfXdpStatusByIfindex,
    /// Whether `attachments` has changed since the next-hop map was last written.
    next_hops_outdated: AtomicBool,
    /// For IPv4 and IPv6, whether the flows have reached half of the initial capacity, so that their maps must grow.
    needs_full_capacity: [AtomicBool; 2],
    /// Wakes the `fast-path` thread.
    pub(crate) monitor_waker: Waker,
}

impl FastPath {
    /// Loads the program and attaches it to the devices of `topology`. It forwards only while `gates` are open.
    pub(crate) fn start(
        topology: &Arc<Topology>,
        found: &[Device],
        (gates, fabric): (&GroupEpochGates, &Fabric),
        clock: Clock,
    ) -> Result<Self, LoadError> {
        let flows = flow_capacity(topology, false);
        let (program, control, next_hops) = Program::load(flows).inspect_err(|error| {
            if let LoadError::Rejected { log } = error {
                tracing::debug!(log, "BPF verifier output");
            }
        })?;
        let preference = topology.plan.fast_path_preference.unwrap_or_default();
        let fast_path = Self {
            attacher: Mutex::new(BpfProgramAttacher::new(program, preference)),
            attached_for: Mutex::new((Arc::clone(topology), found.to_vec())),
            control,
            gates: gates.clone(),
            next_hop_slots: Mutex::new(NextHopSlots::new(next_hops, Arc::clone(topology))),
            attachments: ArcSwap::default(),
            shapers: Mutex::default(),
            receive_modes: AfXdpStatusByIfindex::default(),
            next_hops_outdated: AtomicBool::new(false),
            needs_full_capacity: Default::default(),
            monitor_waker: Waker::new().map_err(LoadError::Mmap)?,
        };
        fast_path.attach(topology, found, fabric);
        fast_path.invalidate_offloaded_flows(topology);
        fast_path.set_queue_marks(topology);
        fast_path.enable_af_xdp(topology);
        for (group, fence) in gates.iter() {
            fence.mirror_to_kernel(
                control
                    .epoch_fence(group, clock.now())
                    .map_err(LoadError::Mmap)?,
            );
        }
        Ok(fast_path)
    }

    /// Applies a new plan. Offloaded flows stay, unless an interface has changed or is gone.
    pub(crate) fn apply_plan(&self, topology: &Arc<Topology>, found: &[Device], fabric: &Fabric) {
        let mut attached_for = self.attached_for.lock();
        let (old, old_found) = &*attached_for;
        let keeps_device = |(interface, device): (&Interface, &Device)| {
            let planned = topology.by_giid(interface.plan.giid);
            let now = planned.and_then(|it| found.get(it.port.0));
            now.is_some_and(|now| now.ifindex == device.ifindex)
        };
        let keeps_flows = old.interfaces.iter().zip(old_found).all(keeps_device)
            && self
                .next_hop_slots
                .lock()
                .adopt_topology_if_flows_stay_valid(topology);
        if !keeps_flows {
            // No flow has this generation, so none uses a slot while it changes its owner.
            self.control
                .set_generation(self.control.generation().wrapping_add(1));
            self.attach(topology, found, fabric);
            self.invalidate_offloaded_flows(topology);
        } else if old.interfaces.len() != topology.interfaces.len() {
            self.attach(topology, found, fabric);
        }
        self.set_queue_marks(topology);
        self.enable_af_xdp(topology);
        *attached_for = (Arc::clone(topology), found.to_vec());
    }

    fn attach(&self, topology: &Topology, found: &[Device], fabric: &Fabric) {
        let mut attachments = self.attacher.lock().update(topology, found);
        update_egress_state(&mut attachments, fabric, &mut self.shapers.lock());
        self.attachments.store(Arc::new(attachments));
        self.next_hops_outdated.store(true, Ordering::Release);
    }

    fn invalidate_offloaded_flows(&self, topology: &Arc<Topology>) {
        let mut slots = self.next_hop_slots.lock();
        slots.invalidate_flows_and_free_slots(Arc::clone(topology));
        self.control.set_generation(slots.valid_flow_generation());
    }

    /// Attaches the socket filter that TC forwarding needs to the packet socket of a new `port`.
    pub(crate) fn attach_socket_filter(&self, port: &dyn Port, device: Device) {
        let mut sockets = Vec::new();
        port.poll_fds(&mut sockets);
        let mut attacher = self.attacher.lock();
        let attach = |socket| attacher.program.attach_socket_filter(socket);
        if let Err(error) = sockets.into_iter().try_for_each(attach) {
            let reason = format!("packet socket: {}", error_chain(&error));
            attacher.disable_tc(device.ifindex, reason);
        }
    }

    /// Requests larger flow maps if the node's number of IPv4 or IPv6 `flows` nears their initial capacity. A standby does
    /// so too, so that the maps are ready at a takeover.
    pub(crate) fn request_flow_map_growth_if_needed(&self, flows: [usize; 2]) {
        for (flows, is_needed) in flows.into_iter().zip(&self.needs_full_capacity) {
            if flows >= INITIAL_FLOW_MAP_SESSION_CAPACITY * FLOWS_PER_SESSION / 2
                && !is_needed.swap(true, Ordering::Relaxed)
            {
                self.monitor_waker.wake();
            }
        }
    }

    /// The capacities that the IPv4 and IPv6 flow maps should have.
    pub(crate) fn wanted_flow_capacity(&self) -> [u32; 2] {
        let topology = &self.attached_for.lock().0;
        let needs = self.needs_full_capacity.each_ref();
        needs.map(|is_full| flow_capacity(topology, is_full.load(Ordering::Relaxed)))
    }

    /// Reattaches a TC program that another process has removed.
    pub(crate) fn reattach_tc(&self, fabric: &Fabric) {
        let attached_for = self.attached_for.lock();
        let is_changed = self.attacher.lock().reattach_stalled_tc();
        if is_changed {
            self.attach(&attached_for.0, &attached_for.1, fabric);
        }
    }

    /// Checks whether devices still accept XDP redirects (the peer of a veth may have changed).
    pub(crate) fn refresh_redirect_targets(&self, neighbors: &NeighborMap, fabric: &Fabric) {
        let old = self.attachments.load_full();
        let mut attachments = HashMap::clone(&old);
        update_egress_state(&mut attachments, fabric, &mut self.shapers.lock());
        if self.next_hops_outdated.swap(false, Ordering::Acquire) || attachments != *old {
            // A concurrent plan change may have replaced the attachments.
            let new = Arc::new(attachments);
            let before = self.attachments.compare_and_swap(&old, new);
            if Arc::ptr_eq(&before, &old) {
                self.update_next_hops(neighbors);
            }
        }
    }

    /// Frees unused next-hop slots in two steps. Each call retires the slots of removed neighbours, which means that no
    /// new flow gets them. It also frees the slots that earlier calls have retired, if no flow refers to them.
    ///
    /// Between two calls, workers must have had time to write the flows that they were offloading.
    pub(crate) fn reclaim_unused_next_hop_slots(
        &self,
        flows: &FlowMapWriter,
        neighbors: &ArcSwap<NeighborMap>,
    ) {
        // The lock is not held during the scan, which can take a second.
        let is_ready_to_stop = self.next_hop_slots.lock().pool.has_slots_awaiting_reclaim();
        let referenced = is_ready_to_stop.then(|| flows.referenced_next_hops());
        let mut slots = self.next_hop_slots.lock();
        match referenced {
            Some(Ok(referenced)) => slots.pool.reclaim(|it| referenced.contains(&it)),
            Some(Err(error)) => tracing::debug!(%error, "the fast path's flows cannot be listed"),
            None => {}
        }
        slots.retire_slots_of_removed_neighbors(&neighbors.load());
    }

    /// The host that was last refused a next-hop slot, and the number of refusals since the last call.
    pub(crate) fn take_next_hop_allocation_failures(&self) -> Option<(types::Host, u64)> {
        self.next_hop_slots
            .lock()
            .last_refused_host_and_count
            .take()
    }

    /// Rewrites all next-hop slots from the current neighbour table.
    pub(crate) fn update_next_hops(&self, neighbors: &NeighborMap) {
        let mut slots = self.next_hop_slots.lock();
        slots.rewrite_all(neighbors, &self.attachments.load());
    }

    /// Sets the SVR `paths` whose offloaded flows go to the session processors instead; see
    /// [`Outbox::set_paths_bypassing_fast_path`](crate::state::outbox::Outbox::set_paths_bypassing_fast_path).
    pub(crate) fn set_svr_paths_kept_in_user_space(
        &self,
        paths: &[(Giid, IpAddr)],
        neighbors: &ArcSwap<NeighborMap>,
    ) {
        let mut slots = self.next_hop_slots.lock();
        slots.svr_paths_kept_in_user_space = paths.iter().copied().collect();
        // Read under the lock, or a newer map might be overwritten.
        slots.rewrite_all(&neighbors.load(), &self.attachments.load());
    }

    /// Whether the fast path has sent packets to `neighbor` since the last call.
    pub(crate) fn take_neighbor_used_flag(&self, neighbor: &NeighborKey) -> bool {
        self.next_hop_slots.lock().take_neighbor_used_flag(neighbor)
    }

    /// The counter with which new flows are stamped. The kernel ignores flows with another value.
    pub(crate) fn valid_flow_generation(&self) -> u16 {
        self.control.generation()
    }

    /// How long ago the first packet was forwarded for `group` under `epoch`.
    pub(crate) fn time_since_first_packet_of_epoch(
        &self,
        group: GroupId,
        epoch: Epoch,
    ) -> Option<Duration> {
        self.control.time_since_epoch_first_packet(group, epoch)
    }

    pub(crate) fn attached_ifindexes(&self) -> Vec<u32> {
        let attachments = self.attachments.load();
        let attached = attachments.values().flatten();
        attached.map(|it| it.slot.ifindex()).collect()
    }

    pub(crate) fn flow_map_writer(&self) -> FlowMapWriter {
        self.attacher.lock().program.flow_writer()
    }

    pub(crate) fn open_report_ring(&self, worker: usize) -> Result<xdp::ReportRing, LoadError> {
        self.attacher.lock().program.open_report_ring(worker)
    }

    pub(crate) fn capture(&self) -> Result<xdp::Capture, LoadError> {
        self.attacher.lock().program.capture()
    }

    pub(crate) fn interface_in_slot(&self, slot: u16) -> Option<Giid> {
        let attachments = self.attachments.load();
        attachments.iter().find_map(|(giid, attachment)| {
            (attachment.as_ref().ok()?.slot.slot() == slot).then_some(*giid)
        })
    }

    /// The mode, XDP or TC, in which the fast path forwards frames from `interface`, or why it does not.
    pub(crate) fn interface_state(&self, interface: Giid) -> FastPathState {
        let attachment = self.attachment(interface);
        let mode = attachment.and_then(|attachment| match attachment.xdp_attach_result {
            _ if attachment.uses_peer_link => {
                Err("the interface uses the other node's link".to_owned())
            }
            Ok(AttachMode::Driver) if !self.any_device_accepts_xdp_redirect() => {
                attachment.tc_attach_result
            }
            xdp => xdp.or(attachment.tc_attach_result),
        });
        mode.map_or_else(FastPathState::Slow, FastPathState::Fast)
    }

    fn any_device_accepts_xdp_redirect(&self) -> bool {
        let attachments = self.attachments.load();
        attachments
            .values()
            .flatten()
            .any(|it| it.xdp_redirect_cpu_count > 0)
    }

    /// Why flows from or to an interface use TC; empty if XDP carries them.
    pub(crate) fn tc_fallback_reason(&self, interface: Giid) -> String {
        match self.attachment(interface) {
            Ok(Attachment { xdp_attach_result: Err(reason), .. }) => reason,
            Ok(Attachment { xdp_attach_result: Ok(AttachMode::Driver), xdp_redirect_cpu_count: 0, .. }) => {
                "flows to this device use TC, because it has a shaper or is not known to accept redirects".to_owned()
            }
            Ok(_) | Err(_) => String::new(),
        }
    }

    /// The traffic that the fast path has received and sent on `interface`.
    pub(crate) fn traffic(&self, interface: Giid) -> InterfaceTraffic {
        let Some(slot) = self.device_slot(interface) else {
            return InterfaceTraffic::default();
        };
        let traffic = self.attacher.lock().program.interfaces.traffic(slot);
        traffic.unwrap_or_default()
    }

    /// Converts `entry` into an entry of the BPF flow map; `None` if its ingress is not attached or no next-hop slot is
    /// available.
    pub(crate) fn to_map_entry(
        &self,
        entry: &FlowEntry,
        neighbors: &ArcSwap<NeighborMap>,
    ) -> Option<Flow> {
        let ingress = self.device_slot(entry.ingress)?;
        // A slot is valid for one generation, so both are read under one lock.
        let mut slots = self.next_hop_slots.lock();
        let (neighbors, attachments) = (neighbors.load(), self.attachments.load());
        let slot = slots.slot_for(
            (entry.neighbor, entry.svr_peer_address),
            &neighbors,
            &attachments,
        );
        let config_generation = slots.valid_flow_generation();
        drop(slots);
        Some(Flow {
            ingress,
            ingress_dst_mac: entry.ingress_destination_mac,
            ingress_key: entry.ingress_key,
            egress_key: entry.egress_key,
            next_hop: slot?,
            marking: entry.marking,
            config_generation,
            redundancy_groups: FlowRedundancyGroups {
                session_owner: self
                    .gates
                    .configured_or_first_group(entry.required_active_groups.session_owner),
                ..entry.required_active_groups
            },
        })
    }

    /// The slot of `interface` in the BPF interface map, if the program is attached to it.
    pub(crate) fn device_slot(&self, interface: Giid) -> Option<InterfaceSlot> {
        let attachments = self.attachments.load();
        Some(attachments.get(&interface)?.as_ref().ok()?.slot)
    }

    fn attachment(&self, interface: Giid) -> Result<Attachment, String> {
        let attachment = self.attachments.load().get(&interface).cloned();
        attachment.unwrap_or_else(|| Err("the fast path is not attached to the device".to_owned()))
    }
}

/// The capacity of the flow map of each address family: the full one if `is_full`, or else the initial one. It is a
/// power of two, to which the kernel rounds its buckets anyway.
fn flow_capacity(topology: &Topology, is_full: bool) -> u32 {
    let most = if is_full {
        1 << 26
    } else {
        INITIAL_FLOW_MAP_SESSION_CAPACITY
    };
    let sessions = topology
        .plan
        .limits
        .max_sessions
        .clamp(MIN_FLOW_MAP_SESSION_CAPACITY, most);
    u32::try_from((sessions * FLOWS_PER_SESSION).next_power_of_two()).unwrap_or(u32::MAX)
}

/// Updates whether each interface accepts XDP redirects and whether it uses the peer's link, with one query per device.
fn update_egress_state(attachments: &mut Attachments, fabric: &Fabric, shapers: &mut ShaperCache) {
    let mut devices = HashMap::default();
    for (interface, attachment) in attachments {
        if let Ok(attachment) = attachment {
            let cpus = devices.entry(attachment.slot.ifindex());
            attachment.xdp_redirect_cpu_count =
                *cpus.or_insert_with(|| attachment.query_xdp_redirect_cpu_count(shapers));
            attachment.uses_peer_link = fabric.current_link_usage(*interface) == LinkUsage::ViaPeer;
        }
    }
}
