//! Manages the kernel fast path for workers, the neighbour actor and status queries.
//!
//! ```text
//!  shard ── FlowEntry ─► FlowInstaller ─────┐
//!  neighbour actor ── MACs ─► Directory ────┼─► XDP or TC ───► known flows: forwarded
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

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ahash::HashMap;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use runtime::Clock;
use types::{Epoch, FlowKey, Gates, Giid, GroupId, MacAddr};
use xdp::{Control, DevicePlace, Flow, Flows, Groups, LoadError, Mode, Program, Traffic};

use crate::fabric::{Fabric, Use};
use crate::io::device::Device;
use crate::io::port::Port;
use crate::model::error::why;
use crate::model::plan::{Interface, Topology};
use crate::neighbors::table::{NeighborKey, NeighborMap};
use attachment::{Attacher, Attachment, Attachments};
use next_hops::Directory;
use receive_mode::ReceiveModes;

/// Flows of a session: one for each direction.
const DIRECTIONS: usize = 2;

/// The forwarding decision for one direction of a session, to be offloaded to the kernel.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct FlowEntry {
    /// The interface that it arrives by.
    pub ingress: Giid,
    /// Whom its frames are for.
    pub mac: MacAddr,
    /// Its key on arrival.
    pub arrives: FlowKey,
    /// Its key when it leaves.
    pub leaves: FlowKey,
    /// Whom it leaves to.
    pub neighbor: NeighborKey,
    /// The peer's waypoint, if it goes there.
    pub waypoint: Option<IpAddr>,
    /// Whose gates it passes.
    pub groups: Groups,
}

/// Whether an interface uses the kernel fast path.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum FastPathState {
    /// Known flows never reach a session processor.
    Fast(Mode),
    /// All packets do, for this reason.
    Slow(String),
}

/// The program and what it is told for all flows.
pub(crate) struct FastPath {
    attacher: Mutex<Attacher>,
    /// The interfaces and devices that the programs were last attached for.
    served: Mutex<(Arc<Topology>, Vec<Device>)>,
    control: Control,
    gates: Gates,
    directory: Mutex<Directory>,
    members: ArcSwap<Attachments>,
    reception: ReceiveModes,
    /// `members` has changed since the next hops were written.
    is_outdated: AtomicBool,
}

impl FastPath {
    /// Puts the program into the kernel and onto the devices of `topology`; `gates` let it forward.
    pub(crate) fn start(
        topology: &Arc<Topology>,
        found: &[Device],
        (gates, fabric): (&Gates, &Fabric),
        clock: Clock,
    ) -> Result<Self, LoadError> {
        // The maps cannot grow, so they leave room for a commit that raises a small limit.
        let flows = topology
            .plan
            .limits
            .max_sessions
            .max(1 << 20)
            .saturating_mul(DIRECTIONS);
        let flows = u32::try_from(flows).unwrap_or(u32::MAX).max(1);
        let (program, control, next_hops) = Program::load(flows).inspect_err(|error| {
            if let LoadError::Rejected { log } = error {
                tracing::debug!(log, "BPF verifier output");
            }
        })?;
        let fast_path = Self {
            attacher: Mutex::new(Attacher::new(
                program,
                topology.plan.fast_path.unwrap_or_default(),
            )),
            served: Mutex::new((Arc::clone(topology), found.to_vec())),
            control,
            gates: gates.clone(),
            directory: Mutex::new(Directory::new(next_hops, Arc::clone(topology))),
            members: ArcSwap::default(),
            reception: ReceiveModes::default(),
            is_outdated: AtomicBool::new(false),
        };
        fast_path.serve(topology, found, fabric);
        fast_path.begin_generation(topology);
        fast_path.take_frames(topology);
        for (group, its) in gates.iter() {
            its.copy_to(control.gate(group, clock.now()).map_err(LoadError::Share)?);
        }
        Ok(fast_path)
    }

    /// Applies a new plan. Offloaded flows stay, unless an interface has changed or is gone.
    pub(crate) fn follow(&self, topology: &Arc<Topology>, found: &[Device], fabric: &Fabric) {
        let mut served = self.served.lock();
        let (old, old_found) = &*served;
        let has_its_device = |(interface, device): (&Interface, &Device)| {
            let now = topology
                .by_giid(interface.plan.giid)
                .and_then(|it| found.get(it.port.0));
            now.is_some_and(|now| now.ifindex == device.ifindex)
        };
        let keeps_flows = old.interfaces.iter().zip(old_found).all(has_its_device)
            && self.directory.lock().keeps(topology);
        if !keeps_flows {
            // No flow has this generation, so none uses a slot while it changes its owner.
            self.control
                .set_generation(self.control.generation().wrapping_add(1));
            self.serve(topology, found, fabric);
            self.begin_generation(topology);
        } else if old.interfaces.len() != topology.interfaces.len() {
            self.serve(topology, found, fabric);
        }
        self.take_frames(topology);
        *served = (Arc::clone(topology), found.to_vec());
    }

    fn serve(&self, topology: &Topology, found: &[Device], fabric: &Fabric) {
        let mut members = self.attacher.lock().update(topology, found);
        query_egress(&mut members, fabric);
        self.members.store(Arc::new(members));
        self.is_outdated.store(true, Ordering::Release);
    }

    fn begin_generation(&self, topology: &Arc<Topology>) {
        let mut directory = self.directory.lock();
        directory.begin(Arc::clone(topology));
        self.control.set_generation(directory.generation());
    }

    /// Attaches the TC level's filter to the packet socket of a new `port`.
    pub(crate) fn filter(&self, port: &dyn Port, device: Device) {
        let mut sockets = Vec::new();
        port.poll_fds(&mut sockets);
        let mut attacher = self.attacher.lock();
        if let Err(error) = sockets
            .into_iter()
            .try_for_each(|it| attacher.program.filter(it))
        {
            attacher.disable_tc(device.ifindex, format!("packet socket: {}", why(&error)));
        }
    }

    /// Reattaches a TC program that another process has removed.
    pub(crate) fn repair(&self, fabric: &Fabric) {
        let served = self.served.lock();
        let is_changed = self.attacher.lock().reattach_stalled();
        if is_changed {
            self.serve(&served.0, &served.1, fabric);
        }
    }

    /// Whether devices still take what is redirected to them (the other end of a virtual one may have changed), and
    /// whether there is room for new neighbours.
    pub(crate) fn refresh(&self, neighbors: &NeighborMap, fabric: &Fabric) {
        let mut directory = self.directory.lock();
        if directory.grow_old() {
            self.control.set_generation(directory.generation());
        }
        drop(directory);
        let old = self.members.load_full();
        let mut members = HashMap::clone(&old);
        query_egress(&mut members, fabric);
        if self.is_outdated.swap(false, Ordering::Acquire) || members != *old {
            // Another plan may have come meanwhile, with members of its own.
            let before = self.members.compare_and_swap(&old, Arc::new(members));
            if Arc::ptr_eq(&before, &old) {
                self.learn(neighbors);
            }
        }
    }

    /// Says where all neighbours are by now.
    pub(crate) fn learn(&self, neighbors: &NeighborMap) {
        let mut directory = self.directory.lock();
        directory.renew(neighbors, &self.members.load());
    }

    /// See [`Outbox::divert`](crate::state::outbox::Outbox::divert).
    pub(crate) fn divert(&self, paths: &[(Giid, IpAddr)], neighbors: &ArcSwap<NeighborMap>) {
        let mut directory = self.directory.lock();
        directory.diverted = paths.iter().copied().collect();
        // Read under the lock, or a newer map might be overwritten.
        directory.renew(&neighbors.load(), &self.members.load());
    }

    /// Whether packets went to a neighbour since the last call.
    pub(crate) fn take_used(&self, neighbor: &NeighborKey) -> bool {
        self.directory.lock().take_used(neighbor)
    }

    /// The configuration under which flows are taught.
    pub(crate) fn generation(&self) -> u16 {
        self.control.generation()
    }

    /// How long ago the first packet was forwarded for `group` under `epoch`.
    pub(crate) fn first_packet(&self, group: GroupId, epoch: Epoch) -> Option<Duration> {
        self.control.first_packet(group, epoch)
    }

    /// The devices that take part.
    pub(crate) fn devices(&self) -> Vec<u32> {
        let members = self.members.load();
        let places = members.values().flatten();
        places.map(|member| member.place.ifindex()).collect()
    }

    pub(crate) fn flows(&self) -> io::Result<Flows> {
        self.attacher.lock().program.flows()
    }

    pub(crate) fn capture(&self) -> Result<xdp::Capture, LoadError> {
        self.attacher.lock().program.capture()
    }

    /// The interface that has `slot` in the maps.
    pub(crate) fn interface_at(&self, slot: u16) -> Option<Giid> {
        let members = self.members.load();
        members.iter().find_map(|(giid, member)| {
            (member.as_ref().ok()?.place.slot() == slot).then_some(*giid)
        })
    }

    /// The first level that forwards frames from an interface.
    pub(crate) fn path(&self, interface: Giid) -> FastPathState {
        let level = self.member(interface).and_then(|member| match member.xdp {
            _ if member.is_borrowed => Err("the interface uses the other node's link".to_owned()),
            Ok(Mode::Driver) if !self.has_redirect_target() => member.tc,
            xdp => xdp.or(member.tc),
        });
        level.map_or_else(FastPathState::Slow, FastPathState::Fast)
    }

    fn has_redirect_target(&self) -> bool {
        self.members
            .load()
            .values()
            .flatten()
            .any(|it| it.xdp_cpus > 0)
    }

    /// Why flows from or to an interface use TC; empty if XDP carries them.
    pub(crate) fn tc_reason(&self, interface: Giid) -> String {
        match self.member(interface) {
            Ok(Attachment { xdp: Err(reason), .. }) => reason,
            Ok(Attachment { xdp: Ok(Mode::Driver), xdp_cpus: 0, .. }) => {
                "flows to this device use TC, because it has a shaper or is not known to accept redirects".to_owned()
            }
            Ok(_) | Err(_) => String::new(),
        }
    }

    /// What went in and out by an interface without reaching a session processor.
    pub(crate) fn traffic(&self, interface: Giid) -> Traffic {
        match self.members.load().get(&interface) {
            Some(Ok(member)) => {
                let place = member.place;
                self.attacher
                    .lock()
                    .program
                    .interfaces
                    .traffic(place)
                    .unwrap_or_default()
            }
            Some(Err(_)) | None => Traffic::default(),
        }
    }

    /// The map entry for `entry`; `None` if its ingress is not attached or no next-hop slot is available.
    pub(crate) fn resolve(
        &self,
        entry: &FlowEntry,
        neighbors: &ArcSwap<NeighborMap>,
    ) -> Option<Flow> {
        let ingress = self.device_place(entry.ingress)?;
        // A slot is valid for one generation, so both are read under one lock.
        let mut directory = self.directory.lock();
        let (neighbors, members) = (neighbors.load(), self.members.load());
        let place = directory.place((entry.neighbor, entry.waypoint), &neighbors, &members);
        let generation = directory.generation();
        drop(directory);
        Some(Flow {
            ingress,
            mac: entry.mac,
            arrives: entry.arrives,
            leaves: entry.leaves,
            next_hop: place?,
            generation,
            groups: Groups {
                owner: self.gates.stands_for(entry.groups.owner),
                ..entry.groups
            },
        })
    }

    /// The slot of `interface`, if the program is attached to it.
    pub(crate) fn device_place(&self, interface: Giid) -> Option<DevicePlace> {
        Some(self.members.load().get(&interface)?.as_ref().ok()?.place)
    }

    fn member(&self, interface: Giid) -> Result<Attachment, String> {
        let member = self.members.load().get(&interface).cloned();
        member.unwrap_or_else(|| Err("the fast path is not attached to the device".to_owned()))
    }
}

/// Updates how each interface can transmit, with one query per device.
fn query_egress(members: &mut Attachments, fabric: &Fabric) {
    let mut devices = HashMap::default();
    for (interface, member) in members {
        if let Ok(member) = member {
            member.xdp_cpus = *devices
                .entry(member.place.ifindex())
                .or_insert_with(|| member.query_xdp_cpus());
            member.is_borrowed = fabric.usage(*interface) == Use::Borrowed;
        }
    }
}
