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

/// The direction bits of `epb_flags`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Direction {
    /// Neither received nor sent at this time.
    Unknown = 0,
    /// Received.
    Inbound = 1,
    /// Sent.
    Outbound = 2,
}

/// An Enhanced Packet Block.
#[derive(Debug)]
pub struct Packet<'a> {
    /// The position of its interface among those of the section.
    pub interface: u32,
    /// When it was captured.
    pub unix_ns: u64,
    /// Its direction on that interface.
    pub direction: Direction,
    /// The captured bytes.
    pub frame: &'a [u8],
    /// The original length.
    pub length: usize,
    /// Omitted if empty.
    pub comment: &'a str,
}

/// Starts a file of unspecified length.
pub fn section(out: &mut Vec<u8>) {
    let words = [BYTE_ORDER_MAGIC, VERSION_1_0, u32::MAX, u32::MAX];
    let options = [(SHB_USERAPPL, b"tandem".as_slice())];
    block(out, SECTION_HEADER, &words, &[], &options);
}

/// Describes the next Ethernet interface, with timestamps in nanoseconds.
pub fn interface(out: &mut Vec<u8>, name: &str, snap_length: u32) {
    let words = [LINKTYPE_ETHERNET, snap_length];
    let options: [(u16, &[u8]); 2] = [(IF_NAME, name.as_bytes()), (IF_TSRESOL, &[9])];
    block(out, INTERFACE_DESCRIPTION, &words, &[], &options);
}

/// Adds a packet of an interface that is already described.
pub fn packet(out: &mut Vec<u8>, packet: &Packet<'_>) {
    let words = [
        packet.interface,
        word(packet.unix_ns >> 32),
        word(packet.unix_ns & 0xffff_ffff),
        word(packet.frame.len()),
        word(packet.length),
    ];
    let flags = (packet.direction as u32).to_le_bytes();
    let options = [
        (OPT_COMMENT, packet.comment.as_bytes()),
        (EPB_FLAGS, flags.as_slice()),
    ];
    block(out, ENHANCED_PACKET, &words, packet.frame, &options);
}

fn block(out: &mut Vec<u8>, kind: u32, words: &[u32], data: &[u8], options: &[(u16, &[u8])]) {
    let start = out.len();
    for word in [kind, 0].iter().chain(words) {
        out.extend(word.to_le_bytes());
    }
    padded(out, data);
    for (code, value) in options {
        if let Ok(length @ 1..) = u16::try_from(value.len()) {
            out.extend(code.to_le_bytes());
            out.extend(length.to_le_bytes());
            padded(out, value);
        }
    }
    // The end of the options.
    out.extend([0; 4]);
    let length = word(out.len() - start + 4).to_le_bytes();
    out.extend(length);
    out.splice(start + 4..start + 8, length);
}

fn padded(out: &mut Vec<u8>, data: &[u8]) {
    let end = out.len() + data.len().next_multiple_of(4);
    out.extend_from_slice(data);
    out.resize(end, 0);
}

fn word(number: impl TryInto<u32>) -> u32 {
    number.try_into().unwrap_or(u32::MAX)
}
