//! The per-interface maps: enabled hooks, PPPoE sessions, shaping queues and traffic counters.

use std::collections::{BTreeSet, VecDeque};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU32, Ordering};

use aya::maps::{Array, HashMap, IterableMap, MapData, PerCpuArray, PerCpuValues};
use types::shaping::QueueMark;
use types::{MacAddr, VlanId};

use crate::control::{Feature, SharedControlBlock};
use crate::device::{AttachMode, InterfaceSlot};
use crate::error::LoadError;
use crate::layout::{
    HOOK_FLAG_TC, HOOK_FLAG_XDP_GENERIC, HOOK_FLAG_XDP_NATIVE, MAX_INTERFACES,
    MISSED_FRAMES_BEFORE_TC_FALLBACK,
};
use crate::syscall::mmap_atomic_u32;

/// An interface's counters of traffic that the fast path has forwarded. A GSO frame counts as the packets on the wire.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct InterfaceTraffic {
    /// Packets that arrived on the interface.
    pub rx_packets: u64,
    /// The bytes received, including an untagged Ethernet header.
    pub rx_bytes: u64,
    /// Packets that were sent on the interface.
    pub tx_packets: u64,
    /// The bytes sent, including an untagged Ethernet header.
    pub tx_bytes: u64,
}

/// The table of interfaces that is shared with the BPF programs.
pub struct InterfaceTable {
    /// The `struct interface` of each slot: the enabled hooks, and the count of frames that the TC program missed.
    states: &'static [[AtomicU32; 2]],
    traffic: PerCpuArray<MapData, [u64; 4]>,
    trunks: HashMap<MapData, u32, u32>,
    pppoe_sessions: Array<MapData, [u8; 8]>,
    queue_marks: Array<MapData, [u32; 2]>,
    control: SharedControlBlock,
    shaped_slots: BTreeSet<u16>,
    free_slots: VecDeque<u16>,
}

impl InterfaceTable {
    pub(crate) fn new(
        states: &Array<MapData, [u32; 2]>,
        traffic: PerCpuArray<MapData, [u64; 4]>,
        trunks: HashMap<MapData, u32, u32>,
        pppoe_sessions: Array<MapData, [u8; 8]>,
        queue_marks: Array<MapData, [u32; 2]>,
        control: SharedControlBlock,
    ) -> Result<Self, LoadError> {
        let words = mmap_atomic_u32(states.map().fd().as_fd(), 2 * usize::from(MAX_INTERFACES));
        Ok(Self {
            states: words.map_err(LoadError::Mmap)?.as_chunks().0,
            traffic,
            trunks,
            pppoe_sessions,
            queue_marks,
            control,
            shaped_slots: BTreeSet::new(),
            free_slots: (0..MAX_INTERFACES).collect(),
        })
    }

    /// Adds an interface, with zeroed counters and no hook enabled.
    pub fn add(&mut self, ifindex: u32, vlan: VlanId) -> Result<InterfaceSlot, LoadError> {
        let slot = self.free_slots.pop_front();
        let slot = slot.ok_or(LoadError::TableFull(MAX_INTERFACES, "interfaces"))?;
        let cpus = self.traffic.get(&slot.into(), 0)?.len();
        let zeros = PerCpuValues::try_from(vec![[0; 4]; cpus]).map_err(LoadError::Mmap)?;
        self.traffic.set(slot.into(), zeros, 0)?;
        Ok(InterfaceSlot {
            ifindex,
            vlan,
            slot,
            is_pppoe: false,
        })
    }

    /// Sets the session ID and the concentrator of a PPPoE interface. Flows and next hops that refer to the returned
    /// value carry their packets in that session.
    pub fn use_pppoe(
        &mut self,
        interface: InterfaceSlot,
        session: Option<(u16, MacAddr)>,
    ) -> Result<InterfaceSlot, LoadError> {
        let (id, concentrator) = session.unwrap_or((0, MacAddr::ZERO));
        let mut entry = u64::from(id).to_be_bytes();
        entry[..6].copy_from_slice(&concentrator.0);
        self.pppoe_sessions.set(interface.slot.into(), &entry, 0)?;
        Ok(InterfaceSlot {
            is_pppoe: true,
            ..interface
        })
    }

    /// Sets the marks of an interface's upload and download queue. Its offloaded flows follow at once.
    pub fn set_queue_marks(
        &mut self,
        interface: InterfaceSlot,
        marks: [QueueMark; 2],
    ) -> Result<(), LoadError> {
        self.queue_marks
            .set(interface.slot.into(), &marks.map(|it| it.0), 0)?;
        if marks == [QueueMark::NONE; 2] {
            self.shaped_slots.remove(&interface.slot);
        } else {
            self.shaped_slots.insert(interface.slot);
        }
        self.control
            .set_in_use(Feature::Shaping, !self.shaped_slots.is_empty());
        Ok(())
    }

    /// Frees an interface's slot. The caller must start a new configuration generation.
    pub fn remove(&mut self, interface: InterfaceSlot) {
        self.enable_hooks(interface, []);
        let _cannot_fail_on_an_array = self.set_queue_marks(interface, [QueueMark::NONE; 2]);
        self.free_slots.push_back(interface.slot);
    }

    /// Selects the hooks that forward frames from `interface`. Also resets the count of missed frames that
    /// [`Self::has_tc_program_stopped`] checks.
    pub fn enable_hooks(
        &self,
        interface: InterfaceSlot,
        modes: impl IntoIterator<Item = AttachMode>,
    ) {
        let bits = modes.into_iter().map(|mode| match mode {
            AttachMode::Driver => HOOK_FLAG_XDP_NATIVE,
            AttachMode::Generic => HOOK_FLAG_XDP_GENERIC,
            AttachMode::Tc => HOOK_FLAG_TC,
        });
        if let Some([hooks, missed]) = self.states.get(usize::from(interface.slot)) {
            hooks.store(bits.fold(0, |all, bit| all | bit), Ordering::Relaxed);
            missed.store(0, Ordering::Relaxed);
        }
    }

    /// Whether the TC program has stopped running on `interface`: it has missed several consecutive frames that the
    /// socket filter left to it. The filter then passes frames to user space again.
    pub fn has_tc_program_stopped(&self, interface: InterfaceSlot) -> bool {
        let state = self.states.get(usize::from(interface.slot));
        state.is_some_and(|[_, missed]| {
            missed.load(Ordering::Relaxed) >= MISSED_FRAMES_BEFORE_TC_FALLBACK
        })
    }

    /// Sets whether the socket filter admits tagged frames of a device.
    pub fn set_accepts_tagged_frames(
        &mut self,
        ifindex: u32,
        is_trunk: bool,
    ) -> Result<(), LoadError> {
        match (is_trunk, self.trunks.get(&ifindex, 0).is_ok()) {
            (true, false) => Ok(self.trunks.insert(&ifindex, &1, 0)?),
            (false, true) => Ok(self.trunks.remove(&ifindex)?),
            (true, true) | (false, false) => Ok(()),
        }
    }

    /// The counters of an interface, summed over all CPUs.
    pub fn traffic(&self, interface: InterfaceSlot) -> Result<InterfaceTraffic, LoadError> {
        let mut sum = InterfaceTraffic::default();
        let per_cpu = self.traffic.get(&interface.slot.into(), 0)?;
        for [rx_packets, rx_bytes, tx_packets, tx_bytes] in per_cpu.iter() {
            sum.rx_packets += rx_packets;
            sum.rx_bytes += rx_bytes;
            sum.tx_packets += tx_packets;
            sum.tx_bytes += tx_bytes;
        }
        Ok(sum)
    }
}
