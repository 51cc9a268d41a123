//! A socket filter that rejects frames of other VLANs.

/// A classic BPF socket filter that admits only untagged and priority-tagged (VLAN 0) frames. The kernel strips the tag
/// before delivery, so frames of other VLANs would otherwise look untagged.
pub(super) const UNTAGGED_ONLY: [libc::sock_filter; 7] = [
    // Loads SKF_AD_OFF + SKF_AD_VLAN_TAG_PRESENT, which is nonzero if the frame had a tag.
    instruction(LOAD_WORD, 0, 0xffff_f000 + 48),
    instruction(IF_EQUAL, 4, 0),
    // SKF_AD_VLAN_TAG, without the priority bits.
    instruction(LOAD_WORD, 0, 0xffff_f000 + 44),
    instruction(AND, 0, 0xfff),
    instruction(IF_EQUAL, 1, 0),
    instruction(RETURN, 0, 0),
    instruction(RETURN, 0, u32::MAX),
];

/// The filter of a trunk, which admits every frame.
pub(super) const ALL_VLANS: [libc::sock_filter; 1] = [instruction(RETURN, 0, u32::MAX)];

/// `BPF_LD | BPF_W | BPF_ABS`, `BPF_JMP | BPF_JEQ | BPF_K` and `BPF_RET | BPF_K`.
const LOAD_WORD: u16 = 0x20;
const IF_EQUAL: u16 = 0x15;
const RETURN: u16 = 0x06;
/// `BPF_ALU | BPF_AND | BPF_K`.
const AND: u16 = 0x54;

/// Builds a classic BPF instruction. `skip` is the number of instructions to jump over if a comparison is true.
const fn instruction(code: u16, skip: u8, k: u32) -> libc::sock_filter {
    libc::sock_filter {
        code,
        jt: skip,
        jf: 0,
        k,
    }
}
