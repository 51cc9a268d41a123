//! Socket filters that select VLANs. They also reject this host's outgoing frames, which a fanout group receives in spite of
//! `PACKET_IGNORE_OUTGOING`.

/// A classic BPF socket filter that admits only untagged and priority-tagged (VLAN 0) frames. The kernel strips the tag
/// before delivery, so frames of other VLANs would otherwise look untagged.
pub(super) const UNTAGGED_ONLY: [libc::sock_filter; 9] = [
    LOAD_PACKET_TYPE,
    instruction(BPF_JUMP_IF_EQUAL, 5, PACKET_OUTGOING),
    // Loads SKF_AD_OFF + SKF_AD_VLAN_TAG_PRESENT, which is nonzero if the frame had a tag.
    instruction(BPF_LOAD_WORD, 0, 0xffff_f000 + 48),
    instruction(BPF_JUMP_IF_EQUAL, 4, 0),
    // SKF_AD_VLAN_TAG, without the priority bits.
    instruction(BPF_LOAD_WORD, 0, 0xffff_f000 + 44),
    instruction(BPF_AND_CONSTANT, 0, 0xfff),
    instruction(BPF_JUMP_IF_EQUAL, 1, 0),
    instruction(BPF_RETURN, 0, 0),
    instruction(BPF_RETURN, 0, u32::MAX),
];

/// A classic BPF socket filter for a VLAN trunk, which admits every VLAN.
pub(super) const ALL_VLANS: [libc::sock_filter; 4] = [
    LOAD_PACKET_TYPE,
    instruction(BPF_JUMP_IF_EQUAL, 1, PACKET_OUTGOING),
    instruction(BPF_RETURN, 0, u32::MAX),
    instruction(BPF_RETURN, 0, 0),
];

/// Loads `SKF_AD_OFF + SKF_AD_PKTTYPE`.
const LOAD_PACKET_TYPE: libc::sock_filter = instruction(BPF_LOAD_WORD, 0, 0xffff_f000 + 4);
const PACKET_OUTGOING: u32 = 4;

/// The classic BPF opcode `BPF_LD | BPF_W | BPF_ABS`, which loads a 32-bit word.
const BPF_LOAD_WORD: u16 = 0x20;
const BPF_JUMP_IF_EQUAL: u16 = 0x15;
const BPF_RETURN: u16 = 0x06;
/// The classic BPF opcode `BPF_ALU | BPF_AND | BPF_K`, a bitwise AND with a constant.
const BPF_AND_CONSTANT: u16 = 0x54;

/// Builds a classic BPF instruction. `skip` is the number of instructions to jump over if a comparison is true.
const fn instruction(code: u16, skip: u8, k: u32) -> libc::sock_filter {
    libc::sock_filter {
        code,
        jt: skip,
        jf: 0,
        k,
    }
}
