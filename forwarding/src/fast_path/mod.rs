//! Manages the XDP fast path for workers, the neighbour actor and status queries.
//!
//! ```text
//!  shard ── FlowEntry ─► FlowInstaller ─────┐
//!  neighbour actor ── MACs ─► Directory ────┼─► XDP program ─► known flows: forwarded
//!  epoch gate ──────────────────────────────┤        └───────► other packets: to workers
//!  XdpMonitor ── device state, sweeps ──────┘
//! ```
//!
//! Without the privileges or kernel support for XDP, workers forward all packets and the interface
//! status gives the reason.

mod attachment;
mod next_hops;
mod receive_mode;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ahash::HashMap;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use runtime::Clock;
use types::{Epoch, FlowKey, Gates, Giid, GroupId, MacAddr};
use xdp::{Control, DevicePlace, Flow, Flows, Groups, LoadError, Mode, Program, Takes, Traffic};

use crate::fabric::Fabric;
use crate::io::device::Device;
use crate::model::error::why;
use crate::model::plan::{Interface, Topology, Vlans};
use crate::neighbors::table::{NeighborKey, NeighborMap};
use attachment::Attachment;
use next_hops::Directory;
use receive_mode::ReceiveModes;

/// Flows of a session: one for each direction.
const DIRECTIONS: usize = 2;

/// The forwarding decision for one direction of a session, to be offloaded to XDP.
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

/// Whether an interface uses the XDP fast path.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum FastPathState {
    /// Known flows never reach a session processor.
    Fast(Mode),
    /// All packets do, for this reason.
    Slow(String),
}

/// The program and what it is told for all flows.
pub(crate) struct FastPath {
    program: Mutex<Program>,
    control: Control,
    gates: Gates,
    directory: Mutex<Directory>,
    members: ArcSwap<HashMap<Giid, Result<Attachment, String>>>,
    reception: ReceiveModes,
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
        let (program, control, next_hops) = Program::load(flows)?;
        let fast_path = Self {
            program: Mutex::new(program),
            control,
            gates: gates.clone(),
            directory: Mutex::new(Directory::new(next_hops, Arc::clone(topology))),
            members: ArcSwap::default(),
            reception: ReceiveModes::default(),
        };
        fast_path.serve(topology, found, fabric);
        fast_path.take_frames(topology, found);
        for (group, its) in gates.iter() {
            its.copy_to(control.gate(group, clock.now()).map_err(LoadError::Share)?);
        }
        Ok(fast_path)
    }

    /// Takes over a new plan. Where it has other interfaces, whatever was taught before is decided anew.
    pub(crate) fn follow(&self, topology: &Arc<Topology>, found: &[Device], fabric: &Fabric) {
        let members = self.members.load_full();
        let is_kept = |(interface, device): (&Interface, &Device)| {
            let member = members.get(&interface.plan.giid);
            member.is_some_and(|member| match member {
                Ok(member) => member.place.ifindex() == device.ifindex,
                Err(_) => self.reception.has_refused(*device),
            })
        };
        let are_kept = topology.interfaces.iter().zip(found).all(is_kept);
        if !are_kept || !self.directory.lock().keeps(topology) {
            self.serve(topology, found, fabric);
        }
        self.take_frames(topology, found);
    }

    fn serve(&self, topology: &Arc<Topology>, found: &[Device], fabric: &Fabric) {
        // Nothing may leave by a device whose place is about to be another one's.
        let next = self.control.generation().wrapping_add(1);
        self.control.set_generation(next);
        let mut program = self.program.lock();
        let old = self.members.load_full();
        let kept = |ifindex| found.iter().any(|device| device.ifindex == ifindex);
        for member in old.values().flatten() {
            let ifindex = member.place.ifindex();
            if !kept(ifindex)
                && let Err(error) = program.detach(ifindex)
            {
                tracing::warn!(ifindex, error = %why(&error), "cannot detach the XDP program from a device");
            }
        }
        let interfaces = topology.interfaces.iter().zip(found);
        let vlans = topology.plan.fast_path.unwrap_or(Vlans::Possible);
        let attached: Vec<_> = interfaces
            .map(|(interface, device)| {
                let attached =
                    attachment::attach(&mut program, &interface.plan.device, *device, vlans);
                (interface.plan.giid, attached)
            })
            .collect();
        drop(program);
        let refused = attached
            .iter()
            .zip(found)
            .filter_map(|((_, attached), device)| {
                let why = match attached.as_ref().map(DevicePlace::mode) {
                    Ok(Mode::Driver) => return None,
                    Ok(Mode::Generic) => "the driver rejected native XDP; using generic XDP",
                    Err(why) => why,
                };
                Some((device.ifindex, why.to_owned()))
            });
        self.reception.refuse(refused.collect());
        // A driver may take redirected frames only since the program is there: so they are asked last.
        let members = attached.into_iter().map(|(interface, attached)| {
            let member = attached.map(|place| Attachment::ask(place, fabric.usage(interface)));
            (interface, member)
        });
        self.members.store(Arc::new(members.collect()));
        let mut directory = self.directory.lock();
        directory.begin(Arc::clone(topology));
        self.control.set_generation(directory.generation());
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
        for (interface, member) in &mut members {
            if let Ok(member) = member {
                *member = Attachment::ask(member.place, fabric.usage(*interface));
            }
        }
        if members != *old {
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
        self.program.lock().flows()
    }

    /// How an interface takes part.
    pub(crate) fn path(&self, interface: Giid) -> FastPathState {
        match self.members.load().get(&interface) {
            Some(Ok(member)) => match (member.place.mode(), member.takes) {
                (mode, Some(Takes::All)) | (mode @ Mode::Generic, Some(Takes::Generic)) => {
                    FastPathState::Fast(mode)
                }
                (Mode::Driver, Some(Takes::Generic)) | (_, None) => {
                    FastPathState::Slow("the device does not accept XDP redirects".to_owned())
                }
            },
            Some(Err(why)) => FastPathState::Slow(why.clone()),
            None => FastPathState::Slow("XDP is not attached to the device".to_owned()),
        }
    }

    /// What went in and out by an interface without reaching a session processor.
    pub(crate) fn traffic(&self, interface: Giid) -> Traffic {
        match self.members.load().get(&interface) {
            Some(Ok(member)) => {
                let place = member.place;
                self.program.lock().traffic(place).unwrap_or_default()
            }
            Some(Err(_)) | None => Traffic::default(),
        }
    }

    /// The XDP map entry for `shortcut`; `None` if its ingress is not attached or no next-hop slot is available.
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

    /// The XDP device slot of `interface`, if the program is attached to it.
    pub(crate) fn device_place(&self, interface: Giid) -> Option<DevicePlace> {
        Some(self.member(interface)?.place)
    }

    fn member(&self, interface: Giid) -> Option<Attachment> {
        match self.members.load().get(&interface) {
            Some(Ok(member)) => Some(*member),
            Some(Err(_)) | None => None,
        }
    }
}
