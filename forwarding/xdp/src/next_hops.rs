//! The next-hop map, which the XDP program reads for each packet.
//!
//! A neighbour keeps its slot while flows use it, so a MAC address change takes one write.

use std::io;
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicU32, Ordering, fence};

use types::MacAddr;

use crate::device::{DevicePlace, Takes};
use crate::layout::{GENERIC, NEXT_HOPS};
use crate::syscall::share_u32;

/// Words of one entry: see `struct next_hop`.
const WORDS: usize = 8;
const USED: usize = 7;

/// The place of a neighbour.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Place(pub(crate) u16);

impl Place {
    /// All there are.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..NEXT_HOPS).map(Self)
    }
}

/// How frames reach a neighbour.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct NextHop {
    /// The device that it is behind.
    pub egress: DevicePlace,
    /// What may be sent there.
    pub takes: Takes,
    /// Its address.
    pub dst: MacAddr,
    /// Ours: the virtual router's where there is one.
    pub src: MacAddr,
    /// The device's own, which stands for it while another node takes over.
    pub own: MacAddr,
    /// The largest IP packet that goes there.
    pub mtu: u16,
}

/// All neighbours; one writer at a time, which its owner sees to.
#[derive(Debug)]
pub struct NextHops(&'static [AtomicU32]);

impl NextHops {
    pub(crate) fn share(map: BorrowedFd<'_>) -> io::Result<Self> {
        share_u32(map, usize::from(NEXT_HOPS) * WORDS).map(Self)
    }

    /// Says how a neighbour is reached; `None`: nobody knows, its packets go to session processors.
    pub fn set(&mut self, place: Place, next_hop: Option<NextHop>) {
        let Some([version, words @ ..]) = self.entry(place) else {
            return;
        };
        let before = version.load(Ordering::Relaxed);
        // Odd: packets that read this now do not trust what they read.
        version.store(before.wrapping_add(1), Ordering::Relaxed);
        fence(Ordering::Release);
        for (word, value) in words.iter().zip(next_hop.map(words_of).unwrap_or_default()) {
            word.store(value, Ordering::Relaxed);
        }
        version.store(before.wrapping_add(2), Ordering::Release);
    }

    /// Whether packets went there since the last call.
    pub fn take_used(&self, place: Place) -> bool {
        let used = self.entry(place).and_then(|entry| entry.get(USED));
        used.is_some_and(|used| {
            used.load(Ordering::Relaxed) != 0 && used.swap(0, Ordering::Relaxed) != 0
        })
    }

    fn entry(&self, place: Place) -> Option<&'static [AtomicU32]> {
        let start = usize::from(place.0) * WORDS;
        self.0.get(start..start + WORDS)
    }
}

/// An entry without its version and its mark: MTU and addresses, one after another, then the device.
fn words_of(next_hop: NextHop) -> [u32; 6] {
    let mut bytes = [0; 24];
    let place = u16::from(next_hop.egress.number);
    let needs = match next_hop.takes {
        Takes::All => 0,
        Takes::Generic => u16::from(GENERIC),
    };
    let parts = [
        &next_hop.mtu.to_ne_bytes()[..],
        &next_hop.dst.0,
        &next_hop.src.0,
        &next_hop.own.0,
        &place.to_ne_bytes(),
        &needs.to_ne_bytes(),
    ];
    for (to, from) in bytes.iter_mut().zip(parts.into_iter().flatten()) {
        *to = *from;
    }
    let (words, _) = bytes.as_chunks::<4>();
    let mut result = [0; 6];
    for (to, from) in result.iter_mut().zip(words) {
        *to = u32::from_ne_bytes(*from);
    }
    result
}
