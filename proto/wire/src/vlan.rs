//! IEEE 802.1Q tags. Ports add and remove them, so the other parsers see untagged frames only.

use types::VlanId;

/// The tag protocol identifier of a customer VLAN.
pub const TPID: u16 = 0x8100;
/// The length of an 802.1Q tag, in bytes.
pub const TAG_LEN: usize = 4;
/// The offset of the 802.1Q tag in a frame, after both MAC addresses.
pub const TAG_OFFSET: usize = 12;

/// Appends `frame` to `out`, with a tag unless `vlan` is the native one.
pub fn push(out: &mut Vec<u8>, frame: &[u8], vlan: VlanId) {
    let (macs, rest) = frame.split_at(TAG_OFFSET.min(frame.len()));
    out.extend_from_slice(macs);
    if vlan.is_tagged() {
        out.extend_from_slice(&TPID.to_be_bytes());
        out.extend_from_slice(&vlan.0.to_be_bytes());
    }
    out.extend_from_slice(rest);
}

/// Removes the outer tag, if there is one. The untagged frame then starts [`TAG_LEN`] bytes into `frame`.
pub fn pop(frame: &mut [u8]) -> Option<VlanId> {
    let [a, b, c, d] = *frame.get(TAG_OFFSET..)?.first_chunk()?;
    (u16::from_be_bytes([a, b]) == TPID).then(|| {
        frame.copy_within(..TAG_OFFSET, TAG_LEN);
        VlanId::from_tci(u16::from_be_bytes([c, d]))
    })
}
