//! Corrupts message bytes.

use proptest::collection::vec;
use proptest::prelude::*;

/// A corruption of one recorded message, which may splice in part of another.
#[derive(Clone, Debug)]
pub(crate) struct Corruption {
    pub(crate) message_index: usize,
    pub(crate) spliced_message_index: usize,
    kind: CorruptionKind,
}

#[derive(Clone, Debug)]
enum CorruptionKind {
    FlipBits(Vec<(prop::sample::Index, u8)>),
    Truncate(prop::sample::Index),
    Extend(Vec<u8>),
    RemoveRange(prop::sample::Index, prop::sample::Index),
    Splice(prop::sample::Index, prop::sample::Index),
    ZeroRange(prop::sample::Index, u8),
}

/// A strategy that generates a corruption of one of `count` messages.
pub(crate) fn any_corruption(count: usize) -> impl Strategy<Value = Corruption> {
    let at = any::<prop::sample::Index>;
    let kind = prop_oneof![
        4 => vec((at(), 1..=u8::MAX), 1..4).prop_map(CorruptionKind::FlipBits),
        1 => at().prop_map(CorruptionKind::Truncate),
        1 => vec(any::<u8>(), 1..40).prop_map(CorruptionKind::Extend),
        1 => (at(), at()).prop_map(|(from, to)| CorruptionKind::RemoveRange(from, to)),
        2 => (at(), at()).prop_map(|(here, there)| CorruptionKind::Splice(here, there)),
        1 => (at(), any::<u8>()).prop_map(|(from, len)| CorruptionKind::ZeroRange(from, len)),
    ];
    (0..count, any::<usize>(), kind).prop_map(|(message_index, spliced_message_index, kind)| {
        Corruption {
            message_index,
            spliced_message_index,
            kind,
        }
    })
}

impl Corruption {
    pub(crate) fn apply(&self, bytes: &[u8], other: &[u8]) -> Vec<u8> {
        let mut bytes = bytes.to_vec();
        match &self.kind {
            CorruptionKind::FlipBits(places) => {
                for (at, bits) in places {
                    *at.get_mut(&mut bytes) ^= bits;
                }
            }
            CorruptionKind::Truncate(at) => bytes.truncate(at.index(bytes.len())),
            CorruptionKind::Extend(more) => bytes.extend(more),
            CorruptionKind::RemoveRange(from, to) => {
                let ends = [from, to].map(|at| at.index(bytes.len()));
                let [from, to] = [ends[0].min(ends[1]), ends[0].max(ends[1])];
                bytes.drain(from..to);
            }
            CorruptionKind::Splice(here, there) => {
                bytes.truncate(here.index(bytes.len()));
                bytes.extend(&other[there.index(other.len())..]);
            }
            CorruptionKind::ZeroRange(from, len) => {
                let from = from.index(bytes.len());
                let to = bytes.len().min(from + usize::from(*len));
                bytes[from..to].fill(0);
            }
        }
        bytes
    }
}
