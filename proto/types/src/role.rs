//! The epoch fence that enables forwarding, and the role reported to the peer.
//!
//! The redundancy group's thread writes the [`EpochGate`]; packet workers read it once per batch. A takeover is one
//! store, because sessions, neighbours and the FIB are already installed.
//!
//! ```text
//!  closed ──open──► open ──drain──► open, but draining ──close──► closed
//! ```

use core::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};

use crate::id::Epoch;
use crate::time::Instant;

/// The epoch fence of a redundancy group: a shared value that tells the packet workers whether this node may forward.
/// It is open, and holds the node's epoch, while the node forwards; it is closed on standby.
#[derive(Clone, Debug, Default)]
pub struct EpochGate(Arc<EpochGateState>);

#[derive(Debug, Default)]
struct EpochGateState {
    epoch: AtomicU64,
    /// Non-zero while the node is draining; see [`EpochGate::start_drain`].
    draining: AtomicU64,
    /// The lease deadline set by [`EpochGate::renew_lease`], in nanoseconds; 0 before the first call.
    lease_until: AtomicU64,
    kernel_copy: OnceLock<KernelEpochGate>,
}

/// A copy of the epoch fence in memory shared with the kernel's fast path, which keeps running if this process stalls.
#[derive(Clone, Copy, Debug)]
pub struct KernelEpochGate {
    /// The epoch under which this node forwards; 0 on standby.
    pub epoch: &'static AtomicU64,
    /// Non-zero while the node is draining after it has handed the role over.
    pub draining: &'static AtomicU64,
    /// When the lease of the kernel's epoch fence expires, in nanoseconds of the kernel's clock.
    pub lease_expiry_ns: &'static AtomicU64,
    /// The kernel's clock value at time zero of this process's clock.
    pub clock_offset_ns: u64,
}

impl EpochGate {
    /// Creates a closed epoch fence, with which the node does not forward.
    pub fn new_closed() -> Self {
        Self::default()
    }

    /// Enables forwarding under `epoch`. The store pairs with the acquire load in [`EpochGate::epoch`].
    pub fn open(&self, epoch: Epoch) {
        self.set_draining(0);
        self.store_epoch(epoch.0);
    }

    /// Starts draining for a switchover. Until [`EpochGate::close`], this node forwards the packets that still arrive,
    /// but only from its own MAC addresses, so that switches do not relearn the virtual ones here.
    pub fn start_drain(&self) {
        self.set_draining(1);
    }

    /// Closes the epoch fence, so that this node stops forwarding and replying for the redundancy group.
    pub fn close(&self) {
        // The drain flag stays set for a reader that has just loaded the epoch; only `open` clears it.
        self.store_epoch(0);
    }

    /// Extends the fence's lease to `until`; the owner must renew it before then. A fence that is never renewed does
    /// not expire, which suits a node without a peer.
    pub fn renew_lease(&self, until: Instant) {
        self.0
            .lease_until
            .store(until.as_nanos().max(1), Ordering::SeqCst);
        if let Some(copy) = self.0.kernel_copy.get() {
            copy.renew_lease(until.as_nanos());
        }
    }

    /// Writes the epoch fence to the kernel's `copy` too from now on. Only the first registered copy is used.
    pub fn mirror_to_kernel(&self, copy: KernelEpochGate) {
        let copy = self.0.kernel_copy.get_or_init(|| copy);
        loop {
            let [epoch, draining, until] = self.load_epoch_draining_and_lease();
            copy.renew_lease(if until == 0 { u64::MAX } else { until });
            copy.draining.store(draining, Ordering::SeqCst);
            copy.epoch.store(epoch, Ordering::SeqCst);
            // Retry if another thread changed the fence meanwhile, since its update of the copy may have been
            // overwritten.
            if [epoch, draining, until] == self.load_epoch_draining_and_lease() {
                return;
            }
        }
    }

    fn load_epoch_draining_and_lease(&self) -> [u64; 3] {
        [&self.0.epoch, &self.0.draining, &self.0.lease_until]
            .map(|word| word.load(Ordering::SeqCst))
    }

    fn set_draining(&self, draining: u64) {
        self.0.draining.store(draining, Ordering::SeqCst);
        if let Some(copy) = self.0.kernel_copy.get() {
            copy.draining.store(draining, Ordering::SeqCst);
        }
    }

    fn store_epoch(&self, epoch: u64) {
        self.0.epoch.store(epoch, Ordering::SeqCst);
        if let Some(copy) = self.0.kernel_copy.get() {
            copy.epoch.store(epoch, Ordering::SeqCst);
        }
    }

    /// The epoch under which this node forwards; `None` on standby.
    pub fn epoch(&self) -> Option<Epoch> {
        match self.0.epoch.load(Ordering::Acquire) {
            0 => None,
            epoch => Some(Epoch(epoch)),
        }
    }

    /// Whether the node is draining; see [`EpochGate::start_drain`].
    pub fn is_draining(&self) -> bool {
        self.0.draining.load(Ordering::Acquire) != 0
    }

    /// The epoch under which this node has the active role; `None` on standby and while draining.
    pub fn active_epoch(&self) -> Option<Epoch> {
        self.epoch().filter(|_| !self.is_draining())
    }

    /// Whether this node is active, draining or standby, with its epoch.
    pub fn forwarding_state(&self) -> ForwardingState {
        match self.epoch() {
            None => ForwardingState::Standby,
            Some(epoch) if self.is_draining() => ForwardingState::Draining(epoch),
            Some(epoch) => ForwardingState::Active(epoch),
        }
    }
}

/// A node's forwarding state in a redundancy group.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum ForwardingState {
    /// The node has the active role.
    Active(Epoch),
    /// The node has handed the role over, and forwards the packets that still arrive; see [`EpochGate::start_drain`].
    Draining(Epoch),
    /// The node does not forward.
    #[default]
    Standby,
}

impl ForwardingState {
    /// The epoch under which the node forwards; `None` on standby.
    pub const fn epoch(self) -> Option<Epoch> {
        match self {
            Self::Active(epoch) | Self::Draining(epoch) => Some(epoch),
            Self::Standby => None,
        }
    }

    /// Whether the node forwards packets, which it does while active or draining.
    pub const fn is_forwarding(self) -> bool {
        self.epoch().is_some()
    }

    /// Whether the node is active, and so may use and announce the virtual addresses.
    pub const fn is_active(self) -> bool {
        matches!(self, Self::Active(_))
    }
}

impl KernelEpochGate {
    fn renew_lease(&self, until: u64) {
        let until = until.saturating_add(self.clock_offset_ns);
        self.lease_expiry_ns.store(until, Ordering::SeqCst);
    }
}

/// A node's VRRP state as reported to its peer in heartbeats.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum PeerState {
    /// The node is starting or stopping.
    Initialize,
    /// The node is standby and ready to take over.
    Backup,
    /// The node has the active role and forwards.
    Active,
    /// One of the node's links is down.
    Fault,
    /// The node has handed the active role over and will not reclaim it for a hold time.
    Released,
}

impl PeerState {
    /// The state's name for display.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Initialize => "initialize",
            Self::Backup => "backup",
            Self::Active => "active",
            Self::Fault => "fault",
            Self::Released => "released",
        }
    }
}

impl fmt::Display for PeerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Why a node releases the active role.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum SwitchoverReason {
    /// An operator requested the switchover.
    Order,
    /// The node's process is stopping.
    Stop,
    /// The peer has links, or reaches tracked neighbours, that this node does not.
    OutOfReach,
    /// The revert policy returns the role to the higher-priority peer.
    Revert,
    /// This node is entering maintenance.
    Maintenance,
    /// A drill (a test failover); this node reclaims the role afterwards.
    Drill,
    /// The peer is active for the router's first redundancy group, and the inter-node link (the fabric) cannot carry
    /// packets. This group therefore moves to the peer too.
    Apart,
    /// A drill (a test failover) that disrupted traffic is aborted; this node reclaims the role at once.
    Recall,
}

impl SwitchoverReason {
    /// Whether the switchover is deliberate, so that the peer takes the role even if it has faults.
    pub const fn ignores_peer_faults(self) -> bool {
        match self {
            Self::Order | Self::Stop | Self::Maintenance | Self::Drill | Self::Recall => true,
            Self::OutOfReach | Self::Revert | Self::Apart => false,
        }
    }
}

/// How complete the local session tables are, which determines how a packet without a session is handled.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum SessionSyncState {
    /// The tables are complete, so a packet without a session belongs to no known flow.
    Complete,
    /// Records are still being replicated, so a missing session may arrive at any moment.
    #[default]
    CatchingUp,
    /// Neither the peer nor the state group is reachable, so a missing session may exist elsewhere.
    Severed,
}

impl SessionSyncState {
    /// The state's name for display.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Complete => "complete",
            Self::CatchingUp => "catching up",
            Self::Severed => "severed",
        }
    }
}

impl fmt::Display for SessionSyncState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaked_atomic() -> &'static AtomicU64 {
        Box::leak(Box::default())
    }

    #[test]
    fn kernel_copy_of_the_epoch_gate_has_the_same_epoch_and_lease() {
        let copy = KernelEpochGate {
            epoch: leaked_atomic(),
            draining: leaked_atomic(),
            lease_expiry_ns: leaked_atomic(),
            clock_offset_ns: 1_000,
        };
        let read = || [copy.epoch, copy.lease_expiry_ns].map(|word| word.load(Ordering::SeqCst));
        let gate = EpochGate::new_closed();
        gate.open(Epoch(7));
        gate.mirror_to_kernel(copy);
        assert_eq!(
            read(),
            [7, u64::MAX],
            "a lease that was never renewed does not expire"
        );
        gate.renew_lease(Instant::from_nanos(50));
        assert_eq!(read(), [7, 1_050]);
        gate.close();
        assert_eq!(read(), [0, 1_050]);

        let gate = EpochGate::new_closed();
        gate.renew_lease(Instant::from_nanos(60));
        gate.mirror_to_kernel(copy);
        assert_eq!(read(), [0, 1_060]);
    }

    #[test]
    fn draining_node_forwards_without_the_active_role() {
        let copy = KernelEpochGate {
            epoch: leaked_atomic(),
            draining: leaked_atomic(),
            lease_expiry_ns: leaked_atomic(),
            clock_offset_ns: 0,
        };
        let read = || [copy.epoch, copy.draining].map(|word| word.load(Ordering::SeqCst));
        let gate = EpochGate::new_closed();
        gate.open(Epoch(7));
        assert_eq!(
            (gate.epoch(), gate.active_epoch()),
            (Some(Epoch(7)), Some(Epoch(7)))
        );
        gate.start_drain();
        gate.mirror_to_kernel(copy);
        assert_eq!((gate.epoch(), gate.active_epoch()), (Some(Epoch(7)), None));
        assert_eq!(read(), [7, 1]);
        gate.close();
        assert_eq!(
            (gate.epoch(), gate.active_epoch(), read()),
            (None, None, [0, 1])
        );
        gate.open(Epoch(8));
        gate.start_drain();
        gate.open(Epoch(9));
        assert_eq!((gate.active_epoch(), read()), (Some(Epoch(9)), [9, 0]));
    }
}
