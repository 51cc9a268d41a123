//! Appends little-endian pcapng blocks to a buffer.

const SECTION_HEADER: u32 = 0x0a0d_0d0a;
const INTERFACE_DESCRIPTION: u32 = 1;
const ENHANCED_PACKET: u32 = 6;
const BYTE_ORDER_MAGIC: u32 = 0x1a2b_3c4d;
const VERSION_1_0: u32 = 1;
const LINKTYPE_ETHERNET: u32 = 1;
const OPT_COMMENT: u16 = 1;
const SHB_USERAPPL: u16 = 4;
const IF_NAME: u16 = 2;
const IF_TSRESOL: u16 = 9;
const EPB_FLAGS: u16 = 2;

/// The direction of a captured packet, as encoded in pcapng's `epb_flags`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Direction {
    /// The packet was captured at a point where it was neither being received nor sent.
    Unknown = 0,
    /// The packet was received on the interface.
    Inbound = 1,
    /// The packet was sent on the interface.
    Outbound = 2,
}

/// A captured packet, written as a pcapng Enhanced Packet Block.
#[derive(Debug)]
pub struct Packet<'a> {
    /// The index of the packet's interface among the section's Interface Description Blocks.
    pub interface_index: u32,
    /// The capture time, in nanoseconds of Unix time.
    pub unix_ns: u64,
    /// Whether the packet was received or sent on its interface.
    pub direction: Direction,
    /// The captured bytes.
    pub frame: &'a [u8],
    /// The frame's length in bytes before truncation.
    pub original_len: usize,
    /// The packet's pcapng comment; omitted if empty.
    pub comment: &'a str,
}

/// Appends a Section Header Block of unspecified section length, which starts a pcapng file.
pub fn write_section(out: &mut Vec<u8>) {
    let words = [BYTE_ORDER_MAGIC, VERSION_1_0, u32::MAX, u32::MAX];
    let options = [(SHB_USERAPPL, b"tandem".as_slice())];
    write_block(out, SECTION_HEADER, &words, &[], &options);
}

/// Appends an Interface Description Block for an Ethernet interface with nanosecond timestamps.
pub fn write_interface(out: &mut Vec<u8>, name: &str, snap_length: u32) {
    let words = [LINKTYPE_ETHERNET, snap_length];
    let options: [(u16, &[u8]); 2] = [(IF_NAME, name.as_bytes()), (IF_TSRESOL, &[9])];
    write_block(out, INTERFACE_DESCRIPTION, &words, &[], &options);
}

/// Appends an Enhanced Packet Block. The packet's interface must already have been written.
pub fn write_packet(out: &mut Vec<u8>, packet: &Packet<'_>) {
    let words = [
        packet.interface_index,
        saturating_u32(packet.unix_ns >> 32),
        saturating_u32(packet.unix_ns & 0xffff_ffff),
        saturating_u32(packet.frame.len()),
        saturating_u32(packet.original_len),
    ];
    let flags = (packet.direction as u32).to_le_bytes();
    let options = [
        (OPT_COMMENT, packet.comment.as_bytes()),
        (EPB_FLAGS, flags.as_slice()),
    ];
    write_block(out, ENHANCED_PACKET, &words, packet.frame, &options);
}

fn write_block(out: &mut Vec<u8>, kind: u32, words: &[u32], data: &[u8], options: &[(u16, &[u8])]) {
    let start = out.len();
    for word in [kind, 0].iter().chain(words) {
        out.extend(word.to_le_bytes());
    }
    write_padded(out, data);
    for (code, value) in options {
        if let Ok(length @ 1..) = u16::try_from(value.len()) {
            out.extend(code.to_le_bytes());
            out.extend(length.to_le_bytes());
            write_padded(out, value);
        }
    }
    // The end of the options.
    out.extend([0; 4]);
    let length = saturating_u32(out.len() - start + 4).to_le_bytes();
    out.extend(length);
    out.splice(start + 4..start + 8, length);
}

fn write_padded(out: &mut Vec<u8>, data: &[u8]) {
    let end = out.len() + data.len().next_multiple_of(4);
    out.extend_from_slice(data);
    out.resize(end, 0);
}

fn saturating_u32(number: impl TryInto<u32>) -> u32 {
    number.try_into().unwrap_or(u32::MAX)
}
