//! Map layouts shared with the XDP program. They mirror `bpf/fast_path.h`.
#![expect(unsafe_code, reason = "aya wants a promise that these are plain bytes")]

/// Devices that can take part.
pub(crate) const PLACES: u16 = 64;
/// Receive queues of a device of which session processors take frames at the driver.
pub(crate) const QUEUES: u16 = 64;
/// Neighbours that sessions leave to, at once.
pub(crate) const NEXT_HOPS: u16 = 16384;

/// Flows that one run of the program `recall` takes back.
pub(crate) const RECALLS: usize = 48;

/// Words of a redundancy group's gate.
pub(crate) const GATE: usize = 5;
/// Words that hold for all flows: the generation, and the gates.
pub(crate) const CONTROL: usize = 1 + types::MAX_GROUPS * GATE;

/// The packet leaves with other addresses or ports than it came with.
pub(crate) const TRANSLATES: u8 = 1;
/// It comes in behind the driver, in a buffer of the kernel's, which every device takes.
pub(crate) const GENERIC: u8 = 2;

/// A flow over IPv4 as it arrives; addresses and ports in network order.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(C)]
pub(crate) struct Key4 {
    pub(crate) src: [u8; 4],
    pub(crate) dst: [u8; 4],
    pub(crate) src_port: [u8; 2],
    pub(crate) dst_port: [u8; 2],
    pub(crate) place: u32,
}

/// A flow over IPv6 as it arrives.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(C)]
pub(crate) struct Key6 {
    pub(crate) src: [u8; 16],
    pub(crate) dst: [u8; 16],
    pub(crate) src_port: [u8; 2],
    pub(crate) dst_port: [u8; 2],
    pub(crate) place: u32,
}

/// What was decided about a flow, and what the program counts of it.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(C)]
pub(crate) struct Decision {
    pub(crate) packets: u64,
    pub(crate) bytes: u64,
    pub(crate) seen: u32,
    pub(crate) next_hop: u16,
    pub(crate) generation: u16,
    pub(crate) l3_change: u16,
    pub(crate) l4_change: u16,
    pub(crate) mac: [u8; 6],
    pub(crate) place: u8,
    pub(crate) flags: u8,
    pub(crate) src_port: [u8; 2],
    pub(crate) dst_port: [u8; 2],
}

/// A decision with the addresses that packets leave with.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(C)]
pub(crate) struct Flow4 {
    pub(crate) head: Decision,
    pub(crate) src: [u8; 4],
    pub(crate) dst: [u8; 4],
}

/// The same over IPv6.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(C)]
pub(crate) struct Flow6 {
    pub(crate) head: Decision,
    pub(crate) src: [u8; 16],
    pub(crate) dst: [u8; 16],
}

/// The order to take a flow back, and afterwards what was counted of it.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(C)]
pub(crate) struct Recall {
    /// A [`Key4`] lies in its first bytes.
    key: Key6,
    is_six: u32,
    pub(crate) seen: u32,
    pub(crate) packets: u64,
    pub(crate) bytes: u64,
}

impl From<Key4> for Recall {
    fn from(key: Key4) -> Self {
        let ([a, b], [c, d]) = (key.src_port, key.dst_port);
        let words = [key.src, key.dst, [a, b, c, d], key.place.to_ne_bytes()];
        let mut order = Self::default();
        order.key.src.copy_from_slice(words.as_flattened());
        order
    }
}

impl From<Key6> for Recall {
    fn from(key: Key6) -> Self {
        Self {
            key,
            is_six: 1,
            ..Self::default()
        }
    }
}

/// A cell of the traffic between two devices.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(C)]
pub(crate) struct Cell {
    pub(crate) packets: u64,
    pub(crate) bytes: u64,
}

/// How session processors take frames of a device at the driver.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(C)]
pub(crate) struct Row {
    pub(crate) first: u32,
    pub(crate) macs: [[u8; 6]; 3],
    pub(crate) unused: u16,
}

/// Marks types whose every bit pattern is a value and that have no padding.
pub(crate) trait Plain: Copy + Default {}
impl Plain for Key4 {}
impl Plain for Key6 {}
impl Plain for Flow4 {}
impl Plain for Flow6 {}
impl Plain for Recall {}

// SAFETY: two integers of eight bytes, no padding, any bits are a value.
unsafe impl aya::Pod for Cell {}
// SAFETY: 4 + 18 + 2 bytes, no padding, any bits are a value.
unsafe impl aya::Pod for Row {}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes that the C compiler gave the same structures: no padding, on either side.
    #[test]
    fn structures_are_as_large_as_the_programs() {
        assert_eq!(size_of::<Key4>(), 16);
        assert_eq!(size_of::<Key6>(), 40);
        assert_eq!(size_of::<Decision>(), 40);
        assert_eq!(size_of::<Flow4>(), 48);
        assert_eq!(size_of::<Flow6>(), 72);
        assert_eq!(size_of::<Recall>(), 64);
        assert_eq!(size_of::<Row>(), 24);
    }
}
