//! The epoch fence that enables forwarding, and the role reported to the peer.
//!
//! The redundancy group's thread writes the [`EpochGate`]; packet workers read it once per batch. A takeover
//! is one store, because sessions, neighbours and the FIB are already installed.
//!
//! ```text
//!  closed ──open──► open ──linger──► open, but draining ──close──► closed
//! ```

use core::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};

use crate::id::Epoch;
use crate::time::Instant;

/// Open under an epoch: active. Closed: standby.
#[derive(Clone, Debug, Default)]
pub struct EpochGate(Arc<Words>);

#[derive(Debug, Default)]
struct Words {
    epoch: AtomicU64,
    /// See [`EpochGate::linger`]; 0 for no.
    lingers: AtomicU64,
    /// See [`EpochGate::vouch`]; 0 before the first call.
    until: AtomicU64,
    copy: OnceLock<GateCopy>,
}

/// Where somebody reads the gate who cannot read this process's memory and goes on when it stands still: the kernel.
#[derive(Clone, Copy, Debug)]
pub struct GateCopy {
    /// The epoch; 0 on standby.
    pub epoch: &'static AtomicU64,
    /// Whether the node has handed the role over and forwards what still comes, if anything; 0 for no.
    pub lingers: &'static AtomicU64,
    /// Until when that counts, in nanoseconds of the reader's clock.
    pub until: &'static AtomicU64,
    /// What the reader's clock said when this process's said 0.
    pub origin: u64,
}

impl EpochGate {
    /// A closed gate.
    pub fn closed() -> Self {
        Self::default()
    }

    /// From now on this node forwards under `epoch`. The release pairs with [`EpochGate::epoch`].
    pub fn open(&self, epoch: Epoch) {
        self.set_lingers(0);
        self.store(epoch.0);
    }

    /// Another node is about to take the role. Until [`EpochGate::close`] this one forwards what still comes to it, and shows
    /// only its own MAC addresses: no switch may look for the virtual ones here again.
    pub fn linger(&self) {
        self.set_lingers(1);
    }

    /// From now on this node neither forwards nor answers.
    pub fn close(&self) {
        // Whoever has read the epoch just before still reads that it lingers: only `open` ends that.
        self.store(0);
    }

    /// The gate's owner is alive and will say so again before `until`. An owner that never says it is believed for
    /// ever: nobody takes over from a node that is alone.
    pub fn vouch(&self, until: Instant) {
        self.0
            .until
            .store(until.as_nanos().max(1), Ordering::SeqCst);
        if let Some(copy) = self.0.copy.get() {
            copy.vouch(until.as_nanos());
        }
    }

    /// From now on `copy` always says the same; the first one counts.
    pub fn copy_to(&self, copy: GateCopy) {
        let copy = self.0.copy.get_or_init(|| copy);
        loop {
            let [epoch, lingers, until] = self.words();
            copy.vouch(if until == 0 { u64::MAX } else { until });
            copy.lingers.store(lingers, Ordering::SeqCst);
            copy.epoch.store(epoch, Ordering::SeqCst);
            // Somebody may have moved the gate in between, and written the copy first.
            if [epoch, lingers, until] == self.words() {
                return;
            }
        }
    }

    fn words(&self) -> [u64; 3] {
        let Words {
            epoch,
            lingers,
            until,
            ..
        } = &*self.0;
        [epoch, lingers, until].map(|word| word.load(Ordering::SeqCst))
    }

    fn set_lingers(&self, lingers: u64) {
        self.0.lingers.store(lingers, Ordering::SeqCst);
        if let Some(copy) = self.0.copy.get() {
            copy.lingers.store(lingers, Ordering::SeqCst);
        }
    }

    fn store(&self, epoch: u64) {
        self.0.epoch.store(epoch, Ordering::SeqCst);
        if let Some(copy) = self.0.copy.get() {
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

    /// Whether it forwards only what still comes, if anything: see [`EpochGate::linger`].
    pub fn lingers(&self) -> bool {
        self.0.lingers.load(Ordering::Acquire) != 0
    }

    /// The epoch under which this node has the role; `None` on standby, and from the moment on that it hands the role over.
    pub fn role(&self) -> Option<Epoch> {
        self.epoch().filter(|_| !self.lingers())
    }

    /// All of that in one word.
    pub fn part(&self) -> Part {
        match self.epoch() {
            None => Part::Standby,
            Some(epoch) if self.lingers() => Part::Leaving(epoch),
            Some(epoch) => Part::Active(epoch),
        }
    }
}

/// A node's part in a redundancy group at one moment.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Part {
    /// It has the role.
    Active(Epoch),
    /// It has given the role away, and still forwards what comes: see [`EpochGate::linger`].
    Leaving(Epoch),
    /// Neither.
    #[default]
    Standby,
}

impl Part {
    /// The epoch under which it forwards.
    pub const fn epoch(self) -> Option<Epoch> {
        match self {
            Self::Active(epoch) | Self::Leaving(epoch) => Some(epoch),
            Self::Standby => None,
        }
    }

    /// Whether it does.
    pub const fn forwards(self) -> bool {
        self.epoch().is_some()
    }

    /// Whether the virtual addresses are its own to show.
    pub const fn has_role(self) -> bool {
        matches!(self, Self::Active(_))
    }
}

impl GateCopy {
    fn vouch(&self, until: u64) {
        let until = until.saturating_add(self.origin);
        self.until.store(until, Ordering::SeqCst);
    }
}

/// A node's role as it tells its peer over the HA links.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum PeerState {
    /// Starting or stopping.
    Initialize,
    /// Ready to take over.
    Backup,
    /// Forwarding.
    Active,
    /// A link of it is down.
    Fault,
    /// It has handed its role over and does not want it back for a while.
    Released,
}

impl PeerState {
    /// The text that operators read.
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
    /// An operator wants it.
    Order,
    /// Its process ends.
    Stop,
    /// The peer has links, or reaches tracked neighbours, that it does not.
    OutOfReach,
    /// The peer has the higher priority, and it was time.
    Revert,
    /// Somebody works on this node.
    Maintenance,
    /// To see that the peer can take it; this node wants it back.
    Drill,
    /// The peer has the router's first group, and packets cannot cross between the nodes.
    Apart,
    /// As for a drill, which has done harm: this node wants it back now.
    Recall,
}

impl SwitchoverReason {
    /// Whether the role is meant for the peer whatever that lacks: whoever gives it for such a reason knows.
    pub const fn is_for_anybody(self) -> bool {
        match self {
            Self::Order | Self::Stop | Self::Maintenance | Self::Drill | Self::Recall => true,
            Self::OutOfReach | Self::Revert | Self::Apart => false,
        }
    }
}

/// How complete the local session tables are. Decides how a packet without a session is handled.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum Coverage {
    /// All of it: a packet without a session is a stranger's.
    Complete,
    /// Records are on their way: its session may come at any moment.
    #[default]
    CatchingUp,
    /// Neither the peer nor the group can be asked: its session may stand where nobody can look.
    Severed,
}

impl Coverage {
    /// The text that operators read.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Complete => "complete",
            Self::CatchingUp => "catching up",
            Self::Severed => "severed",
        }
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn word() -> &'static AtomicU64 {
        Box::leak(Box::default())
    }

    #[test]
    fn the_copy_says_what_the_gate_says_for_as_long_as_somebody_vouches_for_it() {
        let copy = GateCopy {
            epoch: word(),
            lingers: word(),
            until: word(),
            origin: 1_000,
        };
        let read = || [copy.epoch, copy.until].map(|word| word.load(Ordering::SeqCst));
        let gate = EpochGate::closed();
        gate.open(Epoch(7));
        gate.copy_to(copy);
        assert_eq!(read(), [7, u64::MAX], "nobody else will take over");
        gate.vouch(Instant::from_nanos(50));
        assert_eq!(read(), [7, 1_050]);
        gate.close();
        assert_eq!(read(), [0, 1_050]);

        let gate = EpochGate::closed();
        gate.vouch(Instant::from_nanos(60));
        gate.copy_to(copy);
        assert_eq!(read(), [0, 1_060]);
    }

    #[test]
    fn a_node_that_hands_over_forwards_without_the_role() {
        let copy = GateCopy {
            epoch: word(),
            lingers: word(),
            until: word(),
            origin: 0,
        };
        let read = || [copy.epoch, copy.lingers].map(|word| word.load(Ordering::SeqCst));
        let gate = EpochGate::closed();
        gate.open(Epoch(7));
        assert_eq!(
            (gate.epoch(), gate.role()),
            (Some(Epoch(7)), Some(Epoch(7)))
        );
        gate.linger();
        gate.copy_to(copy);
        assert_eq!((gate.epoch(), gate.role()), (Some(Epoch(7)), None));
        assert_eq!(read(), [7, 1]);
        gate.close();
        assert_eq!((gate.epoch(), gate.role(), read()), (None, None, [0, 1]));
        gate.open(Epoch(8));
        gate.linger();
        gate.open(Epoch(9));
        assert_eq!((gate.role(), read()), (Some(Epoch(9)), [9, 0]));
    }
}
