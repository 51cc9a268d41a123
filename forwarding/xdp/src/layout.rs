//! Map layouts shared with the programs. `bpf/fast_path.h` documents the fields.
#![expect(unsafe_code, reason = "aya's Pod trait is unsafe to implement")]

pub(crate) const MAX_INTERFACES: u16 = 8192;
pub(crate) const MAX_XSK_DEVICES: u16 = 64;
pub(crate) const MAX_XSK_QUEUES: u16 = 64;
pub(crate) const MAX_NEXT_HOPS: u16 = 16384;
pub(crate) const EVICT_BATCH_SIZE: usize = 48;

/// The size of the BPF `struct next_hop` in 32-bit words.
pub(crate) const NEXT_HOP_U32_COUNT: usize = 10;
/// The size of the BPF `struct gate`, an epoch fence, in 64-bit words.
pub(crate) const EPOCH_FENCE_U64_COUNT: usize = 5;
/// The size of the BPF `struct control` in 64-bit words.
pub(crate) const CONTROL_BLOCK_U64_COUNT: usize =
    2 + types::MAX_REDUNDANCY_GROUPS * EPOCH_FENCE_U64_COUNT + 2;

/// Set in the VLAN field of a key whose frames arrive in a PPPoE session.
pub(crate) const KEY_FLAG_PPPOE: u16 = 0x1000;

pub(crate) const HOOK_FLAG_XDP_NATIVE: u32 = 1;
pub(crate) const HOOK_FLAG_XDP_GENERIC: u32 = 2;
pub(crate) const HOOK_FLAG_TC: u32 = 4;
pub(crate) const MISSED_FRAMES_BEFORE_TC_FALLBACK: u32 = 8;

/// The BPF `struct key` of a flow map, with an address type `A`. Ports and addresses are in network order.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(C)]
pub(crate) struct RawKey<A> {
    pub(crate) ifindex: u32,
    pub(crate) vlan: u16,
    pub(crate) protocol: u8,
    pub(crate) is_v6: u8,
    pub(crate) ports: [[u8; 2]; 2],
    pub(crate) addresses: [A; 2],
}

/// The value of a flow map, with an address type `A`; mirrors the BPF program's `struct flow`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(C)]
pub(crate) struct RawFlow<A> {
    pub(crate) header: FlowHeader,
    pub(crate) addresses: [A; 2],
}

pub(crate) type Key4 = RawKey<[u8; 4]>;
pub(crate) type Key6 = RawKey<[u8; 16]>;
pub(crate) type Flow4 = RawFlow<[u8; 4]>;
pub(crate) type Flow6 = RawFlow<[u8; 16]>;

/// The part of the BPF `struct flow` that is the same for IPv4 and IPv6.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(C)]
pub(crate) struct FlowHeader {
    pub(crate) packets: u64,
    pub(crate) bytes: u64,
    pub(crate) last_packet_tick: u32,
    pub(crate) entry_digest: u16,
    pub(crate) packed_groups_and_marking: u16,
    pub(crate) next_hop: u16,
    pub(crate) generation: u16,
    pub(crate) ingress_dst_mac: [u8; 6],
    pub(crate) ingress_slot: u16,
    pub(crate) ports: [[u8; 2]; 2],
}

impl<A> RawFlow<A>
where
    Self: PlainData,
    RawKey<A>: PlainData,
{
    /// Builds the map value for `key`, and computes its digest.
    pub(crate) fn new(key: &RawKey<A>, header: FlowHeader, addresses: [A; 2]) -> Self {
        let mut flow = Self { header, addresses };
        let decision = flow
            .bytes()
            .get(std::mem::offset_of!(FlowHeader, next_hop)..);
        let sum = digest(
            digest(0, key.bytes()),
            &header.packed_groups_and_marking.to_le_bytes(),
        );
        let sum = digest(sum, decision.unwrap_or_default());
        flow.header.entry_digest = (sum >> 48) as u16;
        flow
    }

    /// The value with its counters zeroed, as user space wrote it.
    pub(crate) const fn without_counters(mut self) -> Self {
        (
            self.header.packets,
            self.header.bytes,
            self.header.last_packet_tick,
        ) = (0, 0, 0);
        self
    }
}

/// Continues the digest `sum` over `bytes`, padded with zeros to 64-bit words, as `digest` in `bpf/sums.h` does.
pub(crate) fn digest(sum: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let last = rest
        .iter()
        .rev()
        .map(|it| u64::from(*it))
        .reduce(|word, byte| word << 8 | byte);
    let words = words.iter().map(|it| u64::from_le_bytes(*it)).chain(last);
    words.fold(sum, |sum, word| {
        sum.wrapping_add(word).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    })
}

/// An entry of the next-hop map: the BPF `struct next_hop` without its trailing digest and used flag.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct RawNextHop {
    pub(crate) ifindex: u32,
    pub(crate) macs: [[u8; 6]; 3],
    pub(crate) mtu: u16,
    pub(crate) egress_slot: u16,
    pub(crate) vlan: u16,
    pub(crate) xdp_redirect_cpu_limit: u16,
    pub(crate) is_to_svr_peer: u8,
    pub(crate) is_pppoe: u8,
}

/// A request to evict one flow, in which the program returns the flow's counters; mirrors `struct recall`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(C)]
pub(crate) struct EvictRequest {
    key: [[u8; 4]; 11],
    pub(crate) last_packet_tick: u32,
    pub(crate) packets: u64,
    pub(crate) bytes: u64,
}

impl<A> From<RawKey<A>> for EvictRequest
where
    RawKey<A>: PlainData,
{
    fn from(key: RawKey<A>) -> Self {
        let mut request = Self::default();
        for (to, from) in request.key.iter_mut().zip(key.bytes().as_chunks().0) {
            *to = *from;
        }
        request
    }
}

/// An interface's `AF_XDP` redirect (BPF `struct row`): its device's first socket and the accepted MAC addresses.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(C)]
pub(crate) struct XskRedirect {
    pub(crate) first_socket_index: u32,
    pub(crate) macs: [[u8; 6]; 3],
    pub(crate) unused: u16,
}

/// Marks plain-old-data types: every bit pattern is valid, and there is no padding.
pub(crate) trait PlainData: Copy + Default {
    fn bytes(&self) -> &[u8] {
        // SAFETY: the types below have no padding, so all their bytes are initialised.
        unsafe { std::slice::from_raw_parts(std::ptr::from_ref(self).cast(), size_of::<Self>()) }
    }
}
impl PlainData for u32 {}
impl PlainData for Key4 {}
impl PlainData for Key6 {}
impl PlainData for Flow4 {}
impl PlainData for Flow6 {}
impl PlainData for RawNextHop {}
impl PlainData for EvictRequest {}

// SAFETY: 4 + 18 + 2 bytes, no padding, any bits are a value.
unsafe impl aya::Pod for XskRedirect {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn structures_have_no_padding() {
        assert_eq!(size_of::<Key4>(), 20);
        assert_eq!(size_of::<Key6>(), 44);
        assert_eq!(size_of::<FlowHeader>(), 40);
        assert_eq!(size_of::<Flow4>(), 48);
        assert_eq!(size_of::<Flow6>(), 72);
        assert_eq!(size_of::<RawNextHop>(), 32);
        assert_eq!(size_of::<EvictRequest>(), 64);
        assert_eq!(size_of::<XskRedirect>(), 24);
    }
}
